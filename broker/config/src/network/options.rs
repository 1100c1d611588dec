//! The options after the `?` of a network or discovery URI. An option takes effect or is refused.

use std::fmt;
use std::ops::RangeInclusive;

use crate::text::{lookalike, split_option};
use crate::value::{Factor, closest};

const INITIAL_DELAY: &str = "initialReconnectDelay";
const DELAY_MAX: &str = "maxReconnectDelay";
const EXPONENTIAL: &str = "useExponentialBackOff";
const MULTIPLIER: &str = "backOffMultiplier";
const STABLE: &str = "minConnectTime";
pub(super) const RECONNECT_OPTIONS: [&str; 5] =
    [INITIAL_DELAY, DELAY_MAX, EXPONENTIAL, MULTIPLIER, STABLE];

/// From a millisecond to a day.
pub(super) const MILLISECONDS: RangeInclusive<u64> = 1..=86_400_000;

/// Options that are accepted with the values that describe what every connector does, and that behavior.
const IMPLIED: [(&str, &[&str], &str); 4] = [
    (
        "maxReconnectAttempts",
        &["0", "-1"],
        "a connector never gives up",
    ),
    ("randomize", &["false"], "addresses are tried in order"),
    (
        "updateURIsSupported",
        &["false"],
        "only the listed addresses are used",
    ),
    (
        "verifyHostName",
        &["true"],
        "the host name in a certificate is always verified",
    ),
];

/// The delays between connection attempts; `None` where the URI leaves the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Reconnect {
    pub initial_delay_ms: Option<u64>,
    pub delay_max_ms: Option<u64>,
    pub is_exponential: Option<bool>,
    pub multiplier: Option<Factor>,
    /// A bridge that ends sooner counts as a failed attempt.
    pub stable_ms: Option<u64>,
}

impl Reconnect {
    /// Returns whether `name` is one of its options.
    pub(super) fn set(&mut self, name: &str, value: &str) -> Result<bool, String> {
        let invalid = |expected| format!("the option {name}={value} must be {expected}");
        match name {
            INITIAL_DELAY => self.initial_delay_ms = Some(number(name, value, MILLISECONDS)?),
            DELAY_MAX => self.delay_max_ms = Some(number(name, value, MILLISECONDS)?),
            STABLE => self.stable_ms = Some(number(name, value, MILLISECONDS)?),
            EXPONENTIAL => {
                let flag = value.to_ascii_lowercase().parse();
                self.is_exponential = Some(flag.map_err(|_| invalid("true or false"))?);
            }
            MULTIPLIER => {
                self.multiplier = Some(value.parse().map_err(|_| invalid("from 1 to 100"))?);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    pub(super) fn write(&self, query: &mut Query) {
        query.add(INITIAL_DELAY, self.initial_delay_ms);
        query.add(DELAY_MAX, self.delay_max_ms);
        query.add(EXPONENTIAL, self.is_exponential);
        query.add(MULTIPLIER, self.multiplier.map(f64::from));
        query.add(STABLE, self.stable_ms);
    }
}

pub(super) fn number(name: &str, value: &str, range: RangeInclusive<u64>) -> Result<u64, String> {
    let (least, most) = (range.start(), range.end());
    let number = value.parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| format!("the option {name}={value} must be from {least} to {most}"))
}

/// Passes each option of `query` to `set`, which returns whether it knows the name. `known` supplies the hints.
pub(super) fn read_query(
    query: &str,
    known: &[&str],
    mut set: impl FnMut(&str, &str) -> Result<bool, String>,
) -> Result<(), String> {
    for option in query.split('&').filter(|option| !option.trim().is_empty()) {
        let (name, value) = split_option(option)?;
        if !set(name, value)? {
            check_implied(name, value, known)?;
        }
    }
    Ok(())
}

fn check_implied(name: &str, value: &str, known: &[&str]) -> Result<(), String> {
    let bare = name.strip_prefix("socket.").unwrap_or(name);
    let hint = match IMPLIED.iter().find(|(option, ..)| *option == bare) {
        Some((_, values, _)) if values.contains(&&*value.to_ascii_lowercase()) => return Ok(()),
        Some((.., behavior)) => format!("remove it; {behavior}"),
        None if RECONNECT_OPTIONS.contains(&name) => {
            "it belongs at the end of the uri of a [[network]], after any `)`".to_owned()
        }
        None => match (closest(name, known), super::table::setting_for(name)) {
            (_, Some(setting)) => format!("set `{setting}` in the [[network]] table instead"),
            (Some(near), None) => format!("did you mean `{near}`?"),
            (None, None) => "remove it".to_owned(),
        },
    };
    Err(format!(
        "the option {name}={value} is not supported here: {hint}"
    ))
}

/// Removes the spaces and angle brackets around a URI. Refuses credentials without quoting them.
pub(super) fn unwrap_uri(text: &str) -> Result<&str, String> {
    let (_, options) = text.split_once('?').unwrap_or_default();
    if text.contains('@') || options.to_ascii_lowercase().contains("password") {
        return Err(
            "a network URI must not contain credentials: set user and password in the [[network]] table"
                .to_owned(),
        );
    }
    let text = crate::trim_text(text);
    if let Some((name, hint)) = text.chars().find_map(lookalike) {
        return Err(format!("the URI contains {name}: {hint}"));
    }
    let inner = text.strip_prefix('<').and_then(|it| it.strip_suffix('>'));
    Ok(inner.unwrap_or(text).trim())
}

/// Splits `scheme:rest` or `scheme://rest`, with the scheme in lower case.
pub(super) fn split_scheme(text: &str) -> (String, &str) {
    let (scheme, rest) = text.split_once(':').unwrap_or((text, ""));
    let rest = rest.trim_start();
    let rest = rest.strip_prefix("//").unwrap_or(rest);
    (scheme.trim().to_ascii_lowercase(), rest.trim_start())
}

/// The options of a URI that is being written, from the `?` on.
#[derive(Default)]
pub(super) struct Query(Vec<String>);

impl Query {
    pub(super) fn add(&mut self, name: &str, value: Option<impl fmt::Display>) {
        self.0.extend(value.map(|value| format!("{name}={value}")));
    }
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return Ok(());
        }
        write!(f, "?{}", self.0.join("&"))
    }
}
