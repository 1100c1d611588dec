//! Blocking requests to an identity provider. Every URL comes from the configuration or from the provider's metadata.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use replicamq_config::{Issuer, KeyLocation, comments, read_text};
use replicamq_transport::tls::service::authorities;
use serde_json::Value;
use ureq::http::Response;
use ureq::{Agent, Body};

use super::jwt::Key;
use crate::auth::sources::Invalid;
use crate::base::http_client;

/// Discovery and the request for the keys together end before a client's default `connect_timeout`.
const TIMEOUT: Duration = Duration::from_secs(4);
const DOCUMENT_BYTES_MAX: u64 = 1 << 20;

/// A provider's discovery document.
pub(super) struct Metadata(Value);

impl Metadata {
    pub(super) fn fetch(issuer: &Issuer) -> anyhow::Result<Self> {
        let url = format!(
            "{}/.well-known/openid-configuration",
            issuer.url.trim_end_matches('/')
        );
        let document: Value =
            serde_json::from_str(&get(issuer, &url)?).with_context(|| format!("parse {url}"))?;
        let named = document["issuer"].as_str().unwrap_or_default();
        ensure!(
            named == issuer.url,
            "{url} names the issuer \"{named:.200}\", which differs from url"
        );
        Ok(Self(document))
    }

    pub(super) fn endpoint(&self, issuer: &Issuer, name: &str) -> anyhow::Result<&str> {
        let is_safe =
            |url: &&str| Issuer::is_protected_url(url) && (is_https(url) || !is_https(&issuer.url));
        let url = self.0[name].as_str().filter(is_safe);
        url.with_context(|| format!("the provider's metadata has no HTTPS URL in {name}"))
    }

    pub(super) fn accepts_basic_authentication(&self) -> bool {
        let methods = self.0["token_endpoint_auth_methods_supported"].as_array();
        methods.is_none_or(|all| all.iter().any(|it| it == "client_secret_basic"))
    }
}

pub(super) fn key_set(issuer: &Issuer) -> anyhow::Result<String> {
    Ok(match &issuer.keys {
        KeyLocation::Discovery => get(
            issuer,
            Metadata::fetch(issuer)?.endpoint(issuer, "jwks_uri")?,
        )?,
        KeyLocation::Url(url) => get(issuer, url)?,
        KeyLocation::File(path) => read(path)?,
    })
}

/// Reads the files of all issuers, and contacts no server.
pub(in crate::auth) fn check(issuers: &[Issuer]) -> Result<(), Invalid> {
    issuers.iter().try_for_each(|issuer| {
        check_files(issuer).map_err(|error| Invalid {
            key: "issuer",
            problem: format!("the [[issuer]] {:?} cannot use its {error:#}", issuer.name),
            hint: "correct the file, and make it readable for this user",
        })
    })
}

fn check_files(issuer: &Issuer) -> anyhow::Result<()> {
    if let KeyLocation::File(path) = &issuer.keys {
        let named = || format!("keys_file: {}", path.display());
        let keys = Key::parse_set(&read(path).context("keys_file")?).with_context(named)?;
        ensure!(
            !keys.is_empty(),
            "{}: it has no public key for signatures",
            named()
        );
    }
    if let Some(path) = &issuer.tls_ca {
        authorities(Some(path)).context("tls_ca")?;
    }
    if let Some(path) = &issuer.bearer_file {
        read(path).context("bearer_file")?;
    }
    Ok(())
}

fn read(path: &Path) -> anyhow::Result<String> {
    read_text(path, DOCUMENT_BYTES_MAX, comments::none)
        .map_err(|error| anyhow!("{}: {}", path.display(), error.with_hint()))
}

fn is_https(url: &str) -> bool {
    url.starts_with("https:")
}

fn agent(issuer: &Issuer, url: &str) -> anyhow::Result<Agent> {
    http_client::agent(url, issuer.tls_ca.as_deref(), TIMEOUT)
}

fn get(issuer: &Issuer, url: &str) -> anyhow::Result<String> {
    let mut request = agent(issuer, url)?.get(url);
    if let Some(path) = &issuer.bearer_file {
        request = request.header("authorization", format!("Bearer {}", read(path)?.trim()));
    }
    body(request.call()).with_context(|| format!("GET {url}"))
}

pub(super) fn user_info(issuer: &Issuer, url: &str, access_token: &str) -> anyhow::Result<Value> {
    let request = agent(issuer, url)?
        .get(url)
        .header("authorization", format!("Bearer {access_token}"));
    let text = body(request.call()).with_context(|| format!("GET {url}"))?;
    serde_json::from_str(&text).with_context(|| format!("parse {url}"))
}

pub(super) fn post(
    issuer: &Issuer,
    url: &str,
    authorization: Option<String>,
    form: Vec<(&str, &str)>,
) -> anyhow::Result<String> {
    let mut request = agent(issuer, url)?.post(url);
    if let Some(value) = authorization {
        request = request.header("authorization", value);
    }
    body(request.send_form(form)).with_context(|| format!("POST {url}"))
}

fn body(response: Result<Response<Body>, ureq::Error>) -> anyhow::Result<String> {
    let response = response.map_err(|error| {
        if error.to_string().contains("CaUsedAsEndEntity") {
            anyhow!("{error}: give the provider a certificate with basicConstraints=CA:FALSE")
        } else {
            error.into()
        }
    });
    let (head, body) = response?.into_parts();
    ensure!(
        !head.status.is_redirection(),
        "{}: redirects are not followed, so set keys_url to the final address",
        head.status
    );
    let text = body
        .into_with_config()
        .limit(DOCUMENT_BYTES_MAX)
        .read_to_string()?;
    if head.status.is_success() {
        return Ok(text);
    }
    let details: Value = serde_json::from_str(&text).unwrap_or_default();
    let description = details["error_description"]
        .as_str()
        .map(|it| format!(" ({it:.200})"));
    match details["error"].as_str() {
        Some(code) => bail!(
            "{}: {code:.64}{}",
            head.status,
            description.unwrap_or_default()
        ),
        None => bail!("{}", head.status),
    }
}
