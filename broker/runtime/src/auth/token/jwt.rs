//! Verifies one token against a set of keys, and maps its claims. It does no I/O.
//!
//! The header fields that name or carry a key (`jku`, `jwk`, `x5u` and `x5c`) are ignored.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, ensure};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Validation};
use replicamq_config::Issuer;
use serde_json::Value;

use super::TokenLogin;

/// The same on every protocol, so it has to fit into a STOMP header.
const TOKEN_BYTES_MAX: usize = 16 << 10;
/// The core shortens longer names.
const USER_BYTES_MAX: usize = 256;
const KEYS_MAX: usize = 100;
/// Limits the signature checks for a token without a key id.
const CANDIDATES_MAX: usize = 8;

pub(super) const EXPIRED: &str = "the token has expired";
const MALFORMED: &str = "the token is malformed, encrypted or unsigned";

/// Why a token was not accepted.
#[derive(Debug, thiserror::Error)]
pub(super) enum Rejection {
    #[error("this node has no keys of the token's issuer")]
    NoKeys,
    #[error("no key of the issuer matches the token's signature")]
    Signature,
    #[error("{0}")]
    Invalid(&'static str),
    #[error("{0:#}")]
    Provider(anyhow::Error),
    #[error("the token's algorithm {0:?} is not supported")]
    Algorithm(String),
}

impl From<&'static str> for Rejection {
    fn from(reason: &'static str) -> Self {
        Self::Invalid(reason)
    }
}

/// Whom a token must be for.
#[derive(Debug, Clone, Copy)]
pub(super) enum Audience<'a> {
    /// An access token with the issuer's `audience`.
    Broker,
    /// An ID token for this client.
    Client(&'a str),
    /// An access token that the provider has just handed to the console.
    Any,
}

/// Whether text has the form of a token, valid or not: three or more parts, of which the first is a JOSE header.
pub(crate) fn is_jwt(text: &str) -> bool {
    let Some((header, rest)) = bare(text).split_once('.') else {
        return false;
    };
    let names_algorithm = |json: Vec<u8>| json.windows(5).any(|it| it == b"\"alg\"");
    rest.contains('.')
        && BASE64_URL_SAFE_NO_PAD
            .decode(header.trim_end_matches('='))
            .is_ok_and(names_algorithm)
}

/// Applications often pass the content of a file, or the value of an HTTP header.
fn bare(text: &str) -> &str {
    text.strip_prefix("Bearer ").unwrap_or(text).trim()
}

fn is_name(name: &str) -> bool {
    !name.is_empty() && !name.contains(char::is_control)
}

fn unsupported_algorithm(token: &str) -> Option<String> {
    let header = BASE64_URL_SAFE_NO_PAD
        .decode(token.split('.').next()?)
        .ok()?;
    let header: Value = serde_json::from_slice(&header).ok()?;
    let name = header["alg"].as_str()?;
    let is_signature = !name.eq_ignore_ascii_case("none") && header.get("enc").is_none();
    (is_signature && name.parse::<Algorithm>().is_err()).then(|| format!("{name:.32}"))
}

/// Some providers pad an RSA modulus, or keep the sign byte of Java's `BigInteger`.
fn with_canonical_modulus(mut jwk: Value) -> Value {
    let text = jwk["n"].as_str().map(|it| it.trim_end_matches('='));
    if let Some(Ok(bytes)) = text.map(|it| BASE64_URL_SAFE_NO_PAD.decode(it)) {
        jwk["n"] = BASE64_URL_SAFE_NO_PAD
            .encode(bytes.strip_prefix(&[0]).unwrap_or(&bytes))
            .into();
    }
    jwk
}

/// A public key for signatures.
pub(super) struct Key {
    pub(super) id: Option<String>,
    algorithm: Option<Algorithm>,
    public: DecodingKey,
}

impl Key {
    /// Reads a JSON Web Key Set. Skips shared secrets, keys for encryption and keys of unknown types.
    pub(super) fn parse_set(json: &str) -> anyhow::Result<Vec<Self>> {
        let set: Value = serde_json::from_str(json).context("not a JSON Web Key Set")?;
        let keys = set["keys"]
            .as_array()
            .context("not a JSON Web Key Set: `keys` is missing")?;
        ensure!(
            keys.len() <= KEYS_MAX,
            "the key set has more than {KEYS_MAX} keys"
        );
        Ok(keys.iter().filter_map(Self::parse).collect())
    }

    fn parse(jwk: &Value) -> Option<Self> {
        let public = DecodingKey::from_jwk(
            &serde_json::from_value(with_canonical_modulus(jwk.clone())).ok()?,
        )
        .ok()?;
        let verifies = jwk.get("use").is_none_or(|it| it == "sig")
            && jwk["key_ops"]
                .as_array()
                .is_none_or(|all| all.iter().any(|it| it == "verify"));
        (verifies && public.family() != AlgorithmFamily::Hmac).then_some(Self {
            id: jwk["kid"].as_str().map(str::to_owned),
            algorithm: jwk["alg"].as_str().map(str::parse).transpose().ok()?,
            public,
        })
    }

    fn suits(&self, token: &Unverified<'_>) -> bool {
        self.public.family() == token.algorithm.family()
            && self.algorithm.is_none_or(|it| it == token.algorithm)
            && (self.id.is_none() || token.key_id.is_none() || self.id == token.key_id)
    }
}

/// A token whose signature has not been checked.
pub(super) struct Unverified<'a> {
    text: &'a str,
    algorithm: Algorithm,
    key_id: Option<String>,
    claims: Claims,
    media_type: Option<String>,
}

impl<'a> Unverified<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, Rejection> {
        let text = bare(text);
        if text.len() > TOKEN_BYTES_MAX {
            return Err("the token is larger than 16 KiB".into());
        }
        let token = jsonwebtoken::dangerous::insecure_decode(text).map_err(|_| {
            unsupported_algorithm(text).map_or(MALFORMED.into(), Rejection::Algorithm)
        })?;
        Ok(Self {
            text,
            algorithm: token.header.alg,
            key_id: token.header.kid,
            media_type: token.header.typ,
            claims: Claims(token.claims),
        })
    }

    pub(super) fn issuer(&self) -> &str {
        self.claims.text("iss").unwrap_or_default()
    }

    pub(super) fn has_expired(&self, now_ms: u64) -> bool {
        self.claims.expires_ms().is_ok_and(|ms| ms <= now_ms)
    }

    pub(super) fn issued_ms(&self) -> u64 {
        self.claims.time_ms("iat").ok().flatten().unwrap_or(0)
    }

    /// The claims that explain most refusals, for the audit log.
    pub(super) fn summary(&self) -> String {
        let claims = ["iss", "aud", "sub", "groups"]
            .into_iter()
            .filter_map(|name| {
                Some(format!(
                    "{name}={:.200}",
                    self.claims.get(name)?.to_string()
                ))
            });
        claims.collect::<Vec<_>>().join(" ")
    }

    fn has_type(&self, wanted: &str) -> bool {
        let mut types = self
            .media_type
            .as_deref()
            .into_iter()
            .chain(self.claims.text("typ"));
        types.any(|it| {
            it.trim_start_matches("application/")
                .eq_ignore_ascii_case(wanted)
        })
    }

    /// Checks the algorithm, the signature, the issuer, the audience and the times.
    pub(super) fn verify(
        &self,
        issuer: &Issuer,
        audience: Audience<'_>,
        keys: &[Key],
        now_ms: u64,
    ) -> Result<Claims, Rejection> {
        if !issuer
            .algorithms
            .iter()
            .any(|name| name.parse().ok() == Some(self.algorithm))
        {
            return Err("the token's algorithm is not among the issuer's algorithms".into());
        }
        // First, so that an old token, whose key may be retired, causes no request for keys.
        self.claims.check_times(issuer.clock_skew, now_ms)?;
        if matches!(audience, Audience::Broker)
            && issuer
                .token_type
                .as_ref()
                .is_some_and(|it| !self.has_type(it))
        {
            return Err("the token's typ is not the issuer's token_type".into());
        }
        let mut validation = Validation::new(self.algorithm);
        // The library accepts a token during the second after its expiry.
        validation.validate_exp = false;
        validation.set_required_spec_claims(&["iss"]);
        validation.set_issuer(&[&issuer.url]);
        validation.validate_aud = false;
        for key in keys
            .iter()
            .filter(|key| key.suits(self))
            .take(CANDIDATES_MAX)
        {
            let error = match jsonwebtoken::decode(self.text, &key.public, &validation) {
                Ok(token) => return Ok(Claims(token.claims).for_audience(issuer, audience)?),
                Err(error) => error,
            };
            return Err(Rejection::Invalid(match error.kind() {
                ErrorKind::InvalidIssuer => "the token is from another issuer",
                ErrorKind::MissingRequiredClaim(_) => "the token names no issuer",
                ErrorKind::InvalidToken | ErrorKind::Json(_) | ErrorKind::Base64(_) => MALFORMED,
                _ => continue,
            }));
        }
        Err(if keys.is_empty() {
            Rejection::NoKeys
        } else {
            Rejection::Signature
        })
    }
}

/// The payload of a token.
pub(super) struct Claims(pub(super) Value);

impl Claims {
    /// A name that starts with a slash is a JSON Pointer.
    fn get(&self, name: &str) -> Option<&Value> {
        if name.starts_with('/') {
            self.0.pointer(name)
        } else {
            self.0.get(name)
        }
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str()
    }

    /// The value of a claim, or the items of an array.
    fn values(&self, name: &str) -> &[Value] {
        match self.get(name) {
            Some(Value::Array(items)) => items,
            other => other.map_or(&[], std::slice::from_ref),
        }
    }

    fn for_audience(self, issuer: &Issuer, audience: Audience<'_>) -> Result<Self, &'static str> {
        let (claim, client) = match audience {
            Audience::Broker => (issuer.audience_claim.as_deref().unwrap_or("aud"), None),
            Audience::Client(id) => ("aud", Some(id)),
            Audience::Any => return Ok(self),
        };
        self.get(claim).ok_or("the token names no audience")?;
        let is_wanted =
            |name| client.map_or_else(|| issuer.audience.contains(name), |id| id == name);
        let is_meant = self
            .values(claim)
            .iter()
            .filter_map(Value::as_str)
            .any(is_wanted);
        is_meant
            .then_some(self)
            .ok_or("the token is for another audience")
    }

    fn has(&self, claim: &str, wanted: &str) -> bool {
        self.values(claim).iter().any(|value| {
            let text = value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned);
            wanted
                .strip_prefix('*')
                .map_or(text == wanted, |suffix| text.ends_with(suffix))
        })
    }

    fn time_ms(&self, name: &str) -> Result<Option<u64>, &'static str> {
        let parse = |value: &Value| {
            let time = Duration::try_from_secs_f64(value.as_f64()?).ok()?;
            u64::try_from(time.as_millis()).ok()
        };
        self.get(name)
            .map(|it| parse(it).ok_or("the token has a malformed time"))
            .transpose()
    }

    fn expires_ms(&self) -> Result<u64, &'static str> {
        self.time_ms("exp")?.ok_or("the token has no expiry")
    }

    fn check_times(&self, skew: Duration, now_ms: u64) -> Result<(), &'static str> {
        if self.expires_ms()? <= now_ms {
            return Err(EXPIRED);
        }
        let starts_ms = self.time_ms("nbf")?.max(self.time_ms("iat")?).unwrap_or(0);
        if Duration::from_millis(starts_ms.saturating_sub(now_ms)) > skew {
            return Err(
                "the token is not valid yet: compare the clocks of the broker and the issuer",
            );
        }
        Ok(())
    }

    pub(super) fn login(&self, issuer: &Issuer) -> Result<TokenLogin, &'static str> {
        let mut required = issuer.required_claims.iter();
        if !required.all(|(claim, values)| values.iter().any(|it| self.has(claim, it))) {
            return Err("the token lacks one of the issuer's required_claims");
        }
        let fallback = issuer
            .fallback_user_claim
            .as_ref()
            .filter(|_| self.get(&issuer.user_claim).is_none());
        let user_claim = fallback.unwrap_or(&issuer.user_claim);
        let subject = self.text(user_claim).filter(|it| is_name(it));
        let subject = subject.filter(|it| user_name(issuer, it).len() <= USER_BYTES_MAX);
        let subject =
            subject.ok_or("the token has no valid user name in the issuer's user_claim")?;
        let is_unverified = self
            .get("email_verified")
            .is_some_and(|it| it != true && it != "true");
        if (user_claim == "email" || issuer.required_claims.contains_key("email")) && is_unverified
        {
            return Err("the token's email address is not verified");
        }
        if issuer.group_claims.contains("groups") && self.get("/_claim_names/groups").is_some() {
            let text = "the provider omitted the token's groups as too many: use application roles";
            tracing::warn!(issuer = issuer.name, subject, "{text}");
        }
        Ok(TokenLogin {
            issuer: issuer.id(),
            subject: subject.to_owned(),
            groups: self.groups(issuer),
            expires_ms: self.expires_ms()?,
            display_name: None,
        })
    }

    pub(super) fn display_name(&self) -> Option<String> {
        let mut names = ["preferred_username", "name"]
            .into_iter()
            .filter_map(|it| self.text(it));
        names.find(|it| is_name(it)).map(|it| format!("{it:.64}"))
    }

    pub(super) fn groups(&self, issuer: &Issuer) -> Vec<String> {
        let mut groups = BTreeSet::new();
        for claim in &issuer.group_claims {
            match self.get(claim) {
                Some(Value::Array(items)) => groups.extend(items.iter().filter_map(Value::as_str)),
                Some(Value::String(text)) if claim == "scope" || claim == "scp" => {
                    groups.extend(text.split(' '));
                }
                other => groups.extend(other.and_then(Value::as_str)),
            }
        }
        groups
            .into_iter()
            .filter(|it| is_name(it))
            .map(str::to_owned)
            .collect()
    }
}

/// The default prefix keeps the users of an issuer apart from local users and from those of other issuers.
pub(super) fn user_name(issuer: &Issuer, subject: &str) -> String {
    match &issuer.user_prefix {
        Some(prefix) => format!("{prefix}{subject}"),
        None => format!("{}:{subject}", issuer.name),
    }
}
