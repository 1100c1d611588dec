//! `replicamq kubernetes secrets`: creates missing passwords and certificates through the API.
//!
//! Helm does not own these Secrets, so no upgrade, rendering or uninstallation changes them.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Args;
use replicamq_transport::clock;
use serde_json::{Value, json};
use ureq::http::StatusCode;

use super::api::{self, Api, object_name};
use super::certificate;
use crate::cluster::init::authority::{Authority, Issued};

/// How often the command starts over because another writer changed a Secret.
const CONFLICTS_MAX: usize = 10;

const TLS_TYPE: &str = "kubernetes.io/tls";
const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";
const CA: &str = "ca.crt";

/// Create the Secrets and keys that are missing, and renew the brokers' certificate.
///
/// Existing passwords and the CA never change. The same CA issues a new certificate when a host is missing from the current
/// one, or when less than a third of its validity remains.
#[derive(Debug, Args)]
pub(super) struct SecretsArgs {
    /// A key that gets 64 random hexadecimal digits if it is missing; repeatable
    #[arg(long, value_name = "NAME/KEY", value_parser = entry)]
    random: Vec<Entry>,

    /// A key that gets this value, such as a user name, if it is missing; repeatable
    #[arg(long, value_name = "NAME/KEY=VALUE", value_parser = literal)]
    literal: Vec<Entry>,

    /// The Secret for the brokers' certificate, with the keys tls.crt, tls.key and ca.crt
    #[arg(long, value_name = "NAME", value_parser = object_name, requires_all = ["ca_secret", "host"])]
    tls_secret: Option<String>,

    /// The Secret for the CA, which no pod needs to mount
    #[arg(long, value_name = "NAME", value_parser = object_name, requires = "tls_secret")]
    ca_secret: Option<String>,

    /// A DNS name or an IP address for the certificate; repeatable
    #[arg(long, value_name = "HOST", num_args = 1.., value_parser = certificate::host, requires = "tls_secret")]
    host: Vec<String>,

    /// Validity of a new certificate, 1 to 3650 days
    #[arg(long, value_name = "DAYS", default_value_t = 1825, value_parser = clap::value_parser!(u16).range(1..=3650))]
    certificate_days: u16,

    /// Issue a new certificate and private key even if renewal is not due
    #[arg(long, requires = "tls_secret")]
    renew: bool,

    /// A label for new Secrets; repeatable
    #[arg(long, value_name = "KEY=VALUE", value_parser = assignment)]
    label: Vec<(String, String)>,
}

#[derive(Debug, Clone)]
struct Entry {
    secret: String,
    key: String,
    /// `None` for a random value.
    value: Option<String>,
}

fn entry(text: &str) -> Result<Entry, String> {
    let (secret, key) = text
        .split_once('/')
        .ok_or("write the Secret's name, / and the key")?;
    if key.is_empty()
        || !key
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    {
        return Err("a key consists of letters, digits, -, _ and .".to_owned());
    }
    Ok(Entry {
        secret: object_name(secret)?,
        key: key.to_owned(),
        value: None,
    })
}

fn literal(text: &str) -> Result<Entry, String> {
    let (target, value) = assignment(text)?;
    Ok(Entry {
        value: Some(value),
        ..entry(&target)?
    })
}

fn assignment(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("=VALUE is missing")?;
    Ok((key.to_owned(), value.to_owned()))
}

pub(super) fn secrets(api: &Api, args: &SecretsArgs) -> anyhow::Result<()> {
    ensure!(
        args.tls_secret.is_none() || args.tls_secret != args.ca_secret,
        "--tls-secret and --ca-secret must be different Secrets"
    );
    let attempt = || add_keys(api, args).and_then(|()| provide_certificate(api, args));
    for _ in 0..CONFLICTS_MAX {
        match attempt() {
            Err(error) if api::status(&error) == Some(StatusCode::CONFLICT) => {}
            result => return result,
        }
    }
    attempt()
}

fn add_keys(api: &Api, args: &SecretsArgs) -> anyhow::Result<()> {
    let mut wanted = BTreeMap::<&str, Vec<&Entry>>::new();
    for entry in args.random.iter().chain(&args.literal) {
        wanted.entry(&entry.secret).or_default().push(entry);
    }
    for (name, mut entries) in wanted {
        let mut secret = Secret::open(api, name, "Opaque", args)?;
        entries.retain(|entry| secret.object["data"][&entry.key].is_null());
        if entries.is_empty() {
            tracing::info!("{name}: unchanged");
            continue;
        }
        for entry in &entries {
            let random = || hex::encode(rand::random::<[u8; 32]>());
            secret.set(&entry.key, &entry.value.clone().unwrap_or_else(random));
        }
        secret.save(api)?;
        let keys: Vec<_> = entries.iter().map(|entry| entry.key.as_str()).collect();
        tracing::info!("{name}: added {}", keys.join(", "));
    }
    Ok(())
}

fn provide_certificate(api: &Api, args: &SecretsArgs) -> anyhow::Result<()> {
    let (Some(name), Some(ca_name)) = (&args.tls_secret, &args.ca_secret) else {
        return Ok(());
    };
    let mut secret = Secret::open(api, name, TLS_TYPE, args)?;
    let now = Duration::from_millis(clock::unix_ms());
    let reason = certificate::renewal_reason(&secret.text(CERTIFICATE), &args.host, now);
    let Some(reason) = reason.or_else(|| args.renew.then(|| "of --renew".to_owned())) else {
        tracing::info!("{name}: unchanged");
        return Ok(());
    };
    let mut ca = Secret::open(api, ca_name, TLS_TYPE, args)?;
    if !ca.exists && !secret.exists {
        ca.set_pair(&Authority::generate()?);
        ca.save(api)?;
        tracing::info!("{ca_name}: created a CA");
    }
    let pair = Issued {
        certificate: ca.text(CERTIFICATE),
        key: ca.text(KEY),
    };
    if secret.text(CA).is_empty() {
        secret.set(CA, &pair.certificate);
    }
    // Running brokers and their clients would reject a certificate from another CA.
    let authority =
        Authority::from_pem(&pair).filter(|_| secret.text(CA).contains(pair.certificate.trim()));
    let authority = authority.with_context(|| {
        format!("the Secret {ca_name} does not hold the CA that this command made for {name}: restore it, or delete both Secrets to get a new CA")
    })?;
    secret.set_pair(&authority.issue_for("ReplicaMQ broker", &args.host, args.certificate_days)?);
    secret.save(api)?;
    tracing::info!("{name}: issued a certificate because {reason}");
    Ok(())
}

/// A Secret as it was read, with everything that others have added, or a new one.
struct Secret {
    path: String,
    object: Value,
    exists: bool,
}

impl Secret {
    fn open(api: &Api, name: &str, kind: &str, args: &SecretsArgs) -> anyhow::Result<Self> {
        let path = format!("secrets/{name}");
        let stored = api.get(&path)?;
        let new = || {
            let labels: BTreeMap<_, _> = args.label.iter().cloned().collect();
            json!({
                "apiVersion": "v1",
                "kind": "Secret",
                "type": kind,
                "metadata": {"name": name, "labels": labels},
            })
        };
        Ok(Self {
            path,
            exists: stored.is_some(),
            object: stored.unwrap_or_else(new),
        })
    }

    /// Empty if the key is missing or its value is not text.
    fn text(&self, key: &str) -> String {
        let encoded = self.object["data"][key].as_str().unwrap_or_default();
        String::from_utf8(BASE64_STANDARD.decode(encoded).unwrap_or_default()).unwrap_or_default()
    }

    fn set(&mut self, key: &str, value: &str) {
        self.object["data"][key] = BASE64_STANDARD.encode(value).into();
    }

    fn set_pair(&mut self, pair: &Issued) {
        self.set(CERTIFICATE, &pair.certificate);
        self.set(KEY, &pair.key);
    }

    fn save(&self, api: &Api) -> anyhow::Result<()> {
        if self.exists {
            api.update(&self.path, &self.object)
        } else {
            api.create("secrets", &self.object)
        }
    }
}
