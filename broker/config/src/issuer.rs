//! The `[[issuer]]` tables: identity providers whose signed tokens are accepted as logins.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use url::{Host, Url};

use crate::origin::Origins;
use crate::paths::{Expansion, Variables, expand};
use crate::permission::Groups;
use crate::refusal::Refusal;
use crate::secrets::read_token;
use crate::value::{Interval, Secret};

/// The name of the tables.
pub(super) const ISSUER: &str = "issuer";

/// The settings of a table, in the order in which they are shown.
pub(super) const SETTINGS: &[&str] = &[
    "name",
    "url",
    "audience",
    "audience_claim",
    "required_claims",
    "token_type",
    "algorithms",
    "clock_skew",
    "close_at_expiry",
    "keys_url",
    "keys_file",
    "keys_refresh",
    "tls_ca",
    "bearer_file",
    "user_claim",
    "fallback_user_claim",
    "user_prefix",
    "group_claims",
    "group_prefix",
    "groups",
    "client_id",
    "client_secret_file",
    "client_secret_post",
    "scopes",
    "console_url",
    "console_session",
];

/// Only public-key signatures: with a shared secret, every broker could issue tokens.
const ALGORITHMS: [&str; 9] = [
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA",
];

const NAME_BYTES_MAX: usize = 64;
const CLOCK_SKEW: Interval = Interval::from_ms(30_000);
const CLOCK_SKEW_MS: RangeInclusive<u64> = 0..=600_000;
const FILE_REFRESH: Interval = Interval::from_ms(5_000);
const URL_REFRESH: Interval = Interval::from_ms(300_000);
const REFRESH_MS: RangeInclusive<u64> = 1_000..=86_400_000;
const SESSION_MS: RangeInclusive<u64> = 1_000..=43_200_000;

/// One `[[issuer]]`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Table {
    name: Option<String>,
    url: Option<String>,
    audience: Option<Groups>,
    audience_claim: Option<String>,
    required_claims: Option<Groups>,
    algorithms: Option<Groups>,
    clock_skew: Option<Interval>,
    close_at_expiry: Option<bool>,
    keys_url: Option<String>,
    keys_file: Option<PathBuf>,
    keys_refresh: Option<Interval>,
    tls_ca: Option<PathBuf>,
    bearer_file: Option<PathBuf>,
    user_claim: Option<String>,
    fallback_user_claim: Option<String>,
    user_prefix: Option<String>,
    group_claims: Option<Groups>,
    group_prefix: Option<String>,
    groups: Option<Groups>,
    client_id: Option<String>,
    client_secret_file: Option<PathBuf>,
    scopes: Option<Groups>,
    console_url: Option<String>,
    console_session: Option<Interval>,
    client_secret_post: Option<bool>,
    token_type: Option<String>,
}

/// An identity provider.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Issuer {
    /// Consists of letters, digits, `-` and `_`.
    pub name: String,
    /// The exact value of the `iss` claim.
    pub url: String,
    /// An access token must name one of these. Empty if the issuer serves only the console.
    pub audience: BTreeSet<String>,
    /// The claim that names the audience of an access token, if that is not `aud`.
    pub audience_claim: Option<String>,
    /// Each of these claims must have one of its values. A value that starts with `*` is a suffix.
    pub required_claims: BTreeMap<String, Vec<String>>,
    pub algorithms: BTreeSet<String>,
    /// How far `nbf` and `iat` may lie in the future. It does not apply to `exp`.
    pub clock_skew: Duration,
    pub close_at_expiry: bool,
    pub keys: KeyLocation,
    pub keys_refresh: Duration,
    /// `None`: the system's certificate authorities.
    pub tls_ca: Option<PathBuf>,
    /// Holds the bearer token for requests for the keys.
    pub bearer_file: Option<PathBuf>,
    pub user_claim: String,
    /// For tokens without `user_claim`.
    pub fallback_user_claim: Option<String>,
    /// `None`: the issuer's name and a colon.
    pub user_prefix: Option<String>,
    pub group_claims: BTreeSet<String>,
    pub group_prefix: String,
    /// The groups of all users of this issuer.
    pub groups: BTreeSet<String>,
    pub console: Option<ConsoleClient>,
    /// The `typ` that an access token must have in its header or claims.
    pub token_type: Option<String>,
    /// Another table has the same URL.
    shares_url: bool,
}

/// Where an issuer's JSON Web Key Set is.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyLocation {
    Discovery,
    Url(String),
    File(PathBuf),
}

/// The console's registration at an identity provider.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsoleClient {
    pub id: String,
    /// `None` for a public client.
    pub secret: Option<Secret>,
    /// Separated by spaces, and including `openid`.
    pub scope: String,
    /// The origin at which browsers reach the console. `None`: that of the request.
    pub origin: Option<String>,
    /// Sends the secret in the form, whatever the provider's metadata offers.
    pub posts_secret: bool,
    /// Replaces the ID token's expiry as the end of a console login.
    pub session: Option<Duration>,
}

impl Issuer {
    /// The most issuers in a configuration.
    pub const COUNT_MAX: usize = 64;

    /// Identifies the table in logins and between nodes: its URL, and its name if the URL is ambiguous.
    #[must_use]
    pub fn id(&self) -> String {
        if self.shares_url {
            format!("{}#{}", self.url, self.name)
        } else {
            self.url.clone()
        }
    }

    /// An id with a name stays valid after the other tables with its URL were removed.
    #[must_use]
    pub fn has_id(&self, id: &str) -> bool {
        id == self.url && !self.shares_url || id.rsplit_once('#') == Some((&self.url, &self.name))
    }

    /// Whether `url` uses HTTPS, or HTTP to a loopback address, and has no credentials.
    pub fn is_protected_url(url: &str) -> bool {
        url.bytes()
            .all(|byte| byte.is_ascii_graphic() && !b"\\#".contains(&byte))
            && Url::parse(url).is_ok_and(|url| !url.authority().contains('@'))
            && (url.starts_with("https://")
                || url.starts_with("http://") && Self::is_loopback_url(url))
    }

    pub fn is_loopback_url(url: &str) -> bool {
        Url::parse(url).is_ok_and(|url| match url.host() {
            Some(Host::Domain(name)) => name == "localhost",
            Some(Host::Ipv4(address)) => address.is_loopback(),
            Some(Host::Ipv6(address)) => address.is_loopback(),
            None => false,
        })
    }
}

/// A problem and its remedy.
type Problem = (String, String);

fn problem<T>(text: &str, remedy: &str) -> Result<T, Problem> {
    Err((text.to_owned(), remedy.to_owned()))
}

pub(super) fn resolve(
    tables: &[Table],
    origins: &Origins,
    variables: Variables,
) -> Result<Vec<Issuer>, Refusal> {
    let mut issuers: Vec<Issuer> = Vec::new();
    for (index, table) in tables.iter().enumerate() {
        let issuer = table.issuer(variables).and_then(|new| {
            if issuers.iter().any(|it| it.name == new.name) {
                problem(
                    "repeats the name of another",
                    "give each table its own name",
                )
            } else if index == Issuer::COUNT_MAX {
                problem("is one too many", &format!("use at most {index} issuers"))
            } else {
                Ok(new)
            }
        });
        issuers.push(issuer.map_err(|(text, remedy)| {
            Refusal::at(
                origins.of_table(ISSUER, index),
                format!("this [[issuer]] {text}"),
            )
            .cure(&remedy)
        })?);
    }
    for issuer in &mut issuers {
        issuer.shares_url = tables
            .iter()
            .filter(|it| it.url.as_ref() == Some(&issuer.url))
            .count()
            > 1;
    }
    Ok(issuers)
}

impl Table {
    fn issuer(&self, variables: Variables) -> Result<Issuer, Problem> {
        let name = self.name.clone().unwrap_or_default();
        let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.chars().all(is_plain) {
            let remedy = format!(
                "add name = \"NAME\", with up to {NAME_BYTES_MAX} letters, digits, - and _"
            );
            return problem("has no valid name", &remedy);
        }
        let Some(url) = self.url.clone().filter(|url| !url.is_empty()) else {
            return problem("has no url", "set url to the iss claim of its tokens");
        };
        let (audience, console) = (
            names(self.audience.as_ref(), &[]),
            self.console(&url, variables)?,
        );
        if audience.is_empty() && console.is_none() {
            return problem(
                "has no audience",
                "set audience to the aud claim of the tokens for this broker",
            );
        }
        let algorithms = names(self.algorithms.as_ref(), &ALGORITHMS);
        if algorithms.is_empty()
            || algorithms
                .iter()
                .any(|it| !ALGORITHMS.contains(&it.as_str()))
        {
            return problem(
                "has unsupported algorithms",
                &format!("choose from {}", ALGORITHMS.join(", ")),
            );
        }
        let refresh = if self.keys_file.is_some() {
            FILE_REFRESH
        } else {
            URL_REFRESH
        };
        Ok(Issuer {
            shares_url: false,
            keys: self.keys(&url, variables)?,
            name,
            url,
            audience,
            algorithms,
            audience_claim: self.audience_claim.clone(),
            required_claims: self.required_claims()?,
            token_type: self.token_type.clone(),
            fallback_user_claim: self.fallback_user_claim.clone(),
            clock_skew: within(
                "clock_skew",
                self.clock_skew.unwrap_or(CLOCK_SKEW),
                &CLOCK_SKEW_MS,
            )?,
            close_at_expiry: self.close_at_expiry == Some(true),
            keys_refresh: within(
                "keys_refresh",
                self.keys_refresh.unwrap_or(refresh),
                &REFRESH_MS,
            )?,
            tls_ca: path(self.tls_ca.as_deref(), variables)?,
            bearer_file: path(self.bearer_file.as_deref(), variables)?,
            user_claim: self.user_claim.clone().unwrap_or_else(|| "sub".to_owned()),
            user_prefix: self.user_prefix.clone(),
            group_claims: names(self.group_claims.as_ref(), &["groups"]),
            group_prefix: self.group_prefix.clone().unwrap_or_default(),
            groups: names(self.groups.as_ref(), &[]),
            console,
        })
    }

    fn required_claims(&self) -> Result<BTreeMap<String, Vec<String>>, Problem> {
        let mut claims: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for rule in names(self.required_claims.as_ref(), &[]) {
            let parts = rule
                .split_once('=')
                .map(|(claim, value)| (claim.trim(), value.trim()));
            let Some((claim, value)) =
                parts.filter(|(claim, value)| !claim.is_empty() && !value.is_empty())
            else {
                return problem(
                    "has an invalid item in required_claims",
                    "write CLAIM=VALUE, such as \"hd=example.com\"",
                );
            };
            claims
                .entry(claim.to_owned())
                .or_default()
                .push(value.to_owned());
        }
        Ok(claims)
    }

    fn keys(&self, url: &str, variables: Variables) -> Result<KeyLocation, Problem> {
        match (&self.keys_url, path(self.keys_file.as_deref(), variables)?) {
            (None, None) => check_url("url", url).map(|()| KeyLocation::Discovery),
            (Some(url), None) => check_url("keys_url", url).map(|()| KeyLocation::Url(url.clone())),
            (None, Some(file)) => Ok(KeyLocation::File(file)),
            (Some(_), Some(_)) => {
                problem("has both keys_url and keys_file", "set only one of them")
            }
        }
    }

    fn console(&self, url: &str, variables: Variables) -> Result<Option<ConsoleClient>, Problem> {
        let Some(id) = self.client_id.clone().filter(|id| !id.is_empty()) else {
            if self.client_secret_file.is_some()
                || self.scopes.is_some()
                || self.console_url.is_some()
            {
                return problem(
                    "has no client_id",
                    "add it, or remove client_secret_file, scopes and console_url",
                );
            }
            return Ok(None);
        };
        check_url("url", url)?;
        let secret = path(self.client_secret_file.as_deref(), variables)?.map(|file| {
            read_token(&file).or_else(|(text, remedy)| {
                problem(
                    &format!("cannot use client_secret_file = {}: {text}", file.display()),
                    remedy,
                )
            })
        });
        let origin = self
            .console_url
            .as_deref()
            .map(|text| match Url::parse(text) {
                Ok(url)
                    if matches!(url.scheme(), "http" | "https")
                        && !url.path().trim_end_matches('/').ends_with("/admin") =>
                {
                    Ok(url.origin().ascii_serialization() + url.path().trim_end_matches('/'))
                }
                _ => problem(
                    "has an invalid console_url",
                    "use the form https://mq.example.com, without /admin/",
                ),
            });
        let mut scopes = names(self.scopes.as_ref(), &["profile", "email"]);
        scopes.insert("openid".to_owned());
        Ok(Some(ConsoleClient {
            id,
            secret: secret.transpose()?,
            scope: Vec::from_iter(scopes).join(" "),
            origin: origin.transpose()?,
            posts_secret: self.client_secret_post == Some(true),
            session: self
                .console_session
                .map(|it| within("console_session", it, &SESSION_MS))
                .transpose()?,
        }))
    }
}

fn names(given: Option<&Groups>, default: &[&str]) -> BTreeSet<String> {
    given.map_or_else(
        || default.iter().map(|&it| it.to_owned()).collect(),
        |it| it.0.clone(),
    )
}

fn check_url(key: &str, url: &str) -> Result<(), Problem> {
    if Issuer::is_protected_url(url) {
        return Ok(());
    }
    problem(
        &format!("has a {key} that is not a valid HTTPS URL"),
        "use https://HOST/PATH without credentials; http:// is accepted only for a loopback address",
    )
}

fn within(key: &str, value: Interval, range_ms: &RangeInclusive<u64>) -> Result<Duration, Problem> {
    if range_ms.contains(&value.as_ms()) {
        return Ok(value.0);
    }
    let [min, max] = [*range_ms.start(), *range_ms.end()].map(Interval::from_ms);
    problem(
        &format!("has {key} = {value}, which is out of range"),
        &format!("use {min} to {max}"),
    )
}

fn path(given: Option<&Path>, variables: Variables) -> Result<Option<PathBuf>, Problem> {
    let expanded = given.map(|path| match expand(path, variables) {
        Ok(Expansion::Path(expanded)) => Ok(expanded),
        Ok(Expansion::Literal) => Ok(path.to_owned()),
        Err(text) => problem(
            &format!("cannot use {}: {text}", path.display()),
            "write the full path",
        ),
    });
    expanded.transpose()
}
