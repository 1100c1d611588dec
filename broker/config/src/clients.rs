//! What a connector asks of browsers and of TLS clients.

use std::fmt;
use std::str::FromStr;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::value::reads_like_a_flag;

/// From which pages browsers may connect.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct WebOrigins(pub Vec<String>);

/// Every page.
pub const ANY_ORIGIN: &str = "*";

impl FromStr for WebOrigins {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.split(',')
            .map(origin)
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

/// As a browser writes it: a scheme, a host, a port that is not the usual one, and no path.
fn origin(text: &str) -> Result<String, String> {
    let text = text.trim();
    let is_page = text.split_once("://").is_some_and(|(scheme, authority)| {
        let plain = |c: char| c.is_ascii_alphanumeric() || "-._:[]".contains(c);
        !scheme.is_empty() && !authority.is_empty() && authority.chars().all(plain)
    });
    if is_page || text == ANY_ORIGIN || text == "null" {
        return Ok(text.to_ascii_lowercase());
    }
    Err(format!(
        "`{text}` is not a web origin: use the form https://shop.example.com, without a path, or * for any origin"
    ))
}

impl fmt::Display for WebOrigins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join(","))
    }
}

reads_like_a_flag!(
    WebOrigins,
    "web origins such as \"https://shop.example.com\", or \"*\"" or list
);

/// Whether TLS clients prove who they are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    /// They are not asked.
    None,
    /// Those that have a certificate show it.
    Want,
    /// Those without one are refused.
    Need,
}

impl FromStr for ClientAuth {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "none" => Ok(Self::None),
            "want" => Ok(Self::Want),
            "need" => Ok(Self::Need),
            _ => Err(format!(
                "`{text}` is not a client authentication mode: use none, want or need"
            )),
        }
    }
}

impl fmt::Display for ClientAuth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "none",
            Self::Want => "want",
            Self::Need => "need",
        })
    }
}

reads_like_a_flag!(ClientAuth, "\"none\", \"want\" or \"need\"");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_are_as_browsers_write_them() {
        let origins: WebOrigins = "https://Shop.example:8443, null,*".parse().unwrap();
        assert_eq!(origins.0, ["https://shop.example:8443", "null", "*"]);
        assert_eq!(origins.to_string().parse(), Ok(origins));
        for text in ["", "shop.example", "https://shop.example/", "https://"] {
            let refused = text.parse::<WebOrigins>().unwrap_err();
            assert!(refused.contains("https://shop.example.com"), "{refused}");
        }
    }
}
