//! The options after the `?` of a database URL. Tuning options are ignored; unsupported security options are refused.

use super::url::{Scheme, UrlError, refuse};
use super::{DatabaseTlsMode, Dialect};

/// An option whose name contains one of these affects encryption, authentication or the route to the server.
const SECURITY_WORDS: [&str; 23] = [
    "auth",
    "cert",
    "channelbinding",
    "cipher",
    "credential",
    "encrypt",
    "gss",
    "hostaddr",
    "jaas",
    "kerberos",
    "keystore",
    "krb",
    "passfile",
    "password",
    "publickey",
    "pwd",
    "requirepeer",
    "service",
    "socketfactory",
    "socks",
    "ssl",
    "tls",
    "truststore",
];

struct Entry {
    /// As written, for errors.
    name: String,
    /// In lower case without separators, since drivers write `sslMode`, `ssl-mode` and `sslmode`.
    key: String,
    value: String,
}

/// The options that have not been read yet.
pub(super) struct Options(Vec<Entry>);

impl Options {
    pub(super) fn parse(query: &str, scheme: Scheme) -> Result<Self, UrlError> {
        let mut entries = Vec::new();
        for option in query.split('&') {
            // A URL copied from XML has `&amp;` between its options.
            let option = option.trim_start_matches("amp;").trim_start();
            if option.is_empty() {
                continue;
            }
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            let name = name.trim_end();
            let is_in_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.');
            if !name.chars().all(is_in_name) {
                return refuse(
                    "an option has an invalid name",
                    "write options as NAME=VALUE with `&` between them, and percent-encode special characters in a password",
                );
            }
            let key = name.replace(['_', '-'], "").to_ascii_lowercase();
            if key != "password" && hides_security_option(value) {
                return refuse(
                    format!("the value of `{name}` contains a security option"),
                    "put `&` between options",
                );
            }
            // pgjdbc reads `ssl` without a value as `ssl=true`.
            let is_flag = key == "ssl" && value.is_empty();
            if !is_flag && is_security(&key) && !option.contains('=') {
                return refuse(format!("`{name}` needs a value"), "write NAME=VALUE");
            }
            entries.push(Entry {
                name: name.to_owned(),
                key,
                value: scheme.decode_value(if is_flag { "true" } else { value })?,
            });
        }
        Ok(Self(entries))
    }

    /// Removes every option with one of these keys. Returns the last value, unless it is empty.
    pub(super) fn take(&mut self, keys: &[&str]) -> Option<String> {
        self.take_entry(keys).map(|entry| entry.value)
    }

    fn take_entry(&mut self, keys: &[&str]) -> Option<Entry> {
        let taken = self.0.extract_if(.., |entry| keys.contains(&&*entry.key));
        taken.last().filter(|entry| !entry.value.is_empty())
    }

    pub(super) fn take_flag(&mut self, keys: &[&str]) -> Result<Option<bool>, UrlError> {
        let Some(Entry { name, value, .. }) = self.take_entry(keys) else {
            return Ok(None);
        };
        match value.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Ok(Some(true)),
            "false" | "no" | "off" | "0" => Ok(Some(false)),
            _ => refuse(
                format!("`{name}` has an invalid value"),
                "use true or false",
            ),
        }
    }

    /// PostgreSQL's search path, from pgjdbc's `currentSchema` or libpq's `options=-c search_path=…`.
    pub(super) fn take_schema(&mut self, dialect: Dialect) -> Option<String> {
        let settings = self.take(&["options"]).unwrap_or_default();
        let from_settings = settings.split_once("search_path=");
        let from_settings = from_settings.and_then(|(_, rest)| rest.split_whitespace().next());
        let schema = self.take(&["currentschema", "searchpath", "schema"]);
        schema
            .or(from_settings.map(str::to_owned))
            .filter(|_| dialect == Dialect::Postgres)
    }

    /// Fails if a remaining option asks for protection that the broker does not provide.
    pub(super) fn refuse_unsupported(&self, mode: DatabaseTlsMode) -> Result<(), UrlError> {
        let is_unsupported = |entry: &&Entry| is_security(&entry.key) && !is_met(entry, mode);
        let Some(Entry { name, key, .. }) = self.0.iter().find(is_unsupported) else {
            return Ok(());
        };
        let hint = if key.contains("keystore") || key.contains("truststore") {
            "Java key stores cannot be read: export PEM files, then set sql_tls_ca, and sslcert and sslkey in the URL"
        } else if key == "allowpublickeyretrieval" {
            "add sslMode=REQUIRED or a stricter mode, so that no public key is requested, or remove the option"
        } else {
            "remove it if the connection is safe without it; sslmode, sslrootcert, sslcert and sslkey are supported"
        };
        refuse(
            format!("the security option `{name}` is not supported"),
            hint,
        )
    }
}

fn is_security(key: &str) -> bool {
    SECURITY_WORDS.iter().any(|word| key.contains(word))
}

/// Whether a value is like the one in `a=1;useSSL=true`, where the wrong separator would hide the second option.
fn hides_security_option(value: &str) -> bool {
    let mut later = value.split([';', '?']).skip(1);
    later.any(|part| {
        let name = part.split_once('=').unwrap_or_default().0;
        is_security(&name.to_ascii_lowercase())
    })
}

/// Whether the broker's connections satisfy a security option without reading it. They use TLS 1.2 or 1.3.
fn is_met(entry: &Entry, mode: DatabaseTlsMode) -> bool {
    let value = entry.value.to_ascii_lowercase();
    let is_encrypted = !matches!(mode, DatabaseTlsMode::Disable | DatabaseTlsMode::Prefer);
    match entry.key.as_str() {
        "sslcompression" | "sslnegotiation" | "sslresponsetimeout" | "sslsni" => true,
        "allowpublickeyretrieval" => value != "false" || is_encrypted,
        "channelbinding" | "gssencmode" => matches!(&*value, "disable" | "allow" | "prefer"),
        "enabledsslprotocolsuites" | "enabledtlsprotocols" | "tlsversion" | "tlsversions" => {
            value.contains("tlsv1.2")
        }
        "sslminprotocolversion" => matches!(&*value, "tlsv1" | "tlsv1.1" | "tlsv1.2"),
        _ => value.is_empty(),
    }
}
