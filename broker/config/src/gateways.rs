//! The settings of the optional gateways.

use std::fmt;
use std::str::FromStr;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use url::Url;

use super::endpoint::List;
use super::value::reads_like_a_flag;

/// An entry of `ws_notification_push_allow`: an origin, and the path under which notifications may be posted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PushTarget(Url);

impl PushTarget {
    /// Whether `url` has this origin, and this path or one below it.
    pub fn allows(&self, url: &Url) -> bool {
        let below = url.path().strip_prefix(self.0.path().trim_end_matches('/'));
        // A receiver might decode these into a way out of the allowed path.
        let is_ambiguous = |path: &str| {
            let path = path.to_ascii_lowercase();
            ["%2f", "%5c", "..;"].iter().any(|it| path.contains(it))
        };
        url.origin() == self.0.origin()
            && url.scheme() == self.0.scheme()
            && !has_credentials(url)
            && below.is_some_and(|it| it.is_empty() || it.starts_with('/') && !is_ambiguous(it))
    }
}

fn has_credentials(url: &Url) -> bool {
    !url.username().is_empty() || url.password().is_some()
}

impl FromStr for PushTarget {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_plain = |url: &Url| {
            matches!(url.scheme(), "http" | "https")
                && !has_credentials(url)
                && url.query().is_none()
                && url.fragment().is_none()
                && !url.as_str().contains(['*', ','])
        };
        let url = Url::parse(text.trim()).ok().filter(is_plain);
        url.map(Self).ok_or_else(|| {
            "an entry is not a receiver's address: use the form https://erp.example.com:8443/notify, without a login, query or wildcard".to_owned()
        })
    }
}

impl fmt::Display for PushTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

reads_like_a_flag!(
    List<PushTarget>,
    "URLs such as \"https://erp.example.com/notify\", or \"none\"" or list
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_push_target_allows_its_origin_at_and_below_its_path() {
        let target: PushTarget = " http://Erp.example/notify/ ".parse().unwrap();
        let allows = |url: &str| target.allows(&url.parse().unwrap());
        for url in [
            "http://erp.example:80/notify",
            "http://erp.example/notify/a?b",
        ] {
            assert!(allows(url), "{url}");
        }
        for url in [
            "https://erp.example/notify",
            "http://erp.example:81/notify",
            "http://erp.example.org/notify",
            "http://erp.example@other.example/notify",
            "http://user@erp.example/notify",
            "http://erp.example/notifying",
            "http://erp.example/notify/../admin",
            "http://erp.example/notify/%2e%2e/admin",
            "http://erp.example/notify/..%2Fadmin",
            "http://erp.example/notify/..;/admin",
        ] {
            assert!(!allows(url), "{url}");
        }
    }

    #[test]
    fn a_push_target_is_a_plain_http_url() {
        for text in [
            "",
            "erp:80",
            "ftp://a/",
            "http://*.a/",
            "http://u:p@a/",
            "http://a/?b",
        ] {
            assert!(text.parse::<PushTarget>().is_err(), "{text}");
        }
    }
}
