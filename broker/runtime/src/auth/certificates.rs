//! Maps the subjects of client certificates to user names. The TLS handshake has verified the certificates.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use regex::Regex;
use replicamq_config::{Dn, trim_text};
use x509_cert::Certificate;
use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::{Decode, Encode};

use super::properties;
use super::sources::{Invalid, NamedFile};

pub(super) enum Subjects {
    CommonName,
    Listed {
        exact: BTreeMap<Dn, String>,
        /// In the order of the file. They match the whole subject as Java prints it.
        patterns: Vec<(Regex, String)>,
    },
}

impl Subjects {
    /// Reads `user=DN` and `user=/regular expression/` lines.
    pub(super) fn read(
        path: &Path,
        is_strict: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Self, Invalid> {
        let key = "certificate_users";
        let file = NamedFile { key, path };
        let mut lines: Vec<_> = properties::read(file, is_strict, warnings)?
            .into_iter()
            .collect();
        lines.sort_by_key(|(_, (_, number))| *number);
        let (mut exact, mut patterns) = (BTreeMap::new(), Vec::new());
        for (user, (written, number)) in lines {
            let invalid =
                |problem: &str, hint| file.invalid(&format!("line {number} {problem}"), hint);
            let value = trim_text(&written);
            let mut is_ignored_unless = |expected: &str| {
                let is_ignored = is_strict && written != expected;
                if is_ignored {
                    warnings.push(file.describe(&format!(
                        "line {number} is ignored, as in ActiveMQ, because its subject is not written exactly as {expected:?}"
                    )));
                }
                is_ignored
            };
            if let Some(pattern) = value.strip_prefix('/').and_then(|it| it.strip_suffix('/')) {
                let whole =
                    Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")));
                let hint = "correct it; look-around and backreferences are not supported";
                let whole =
                    whole.map_err(|_| invalid("has an invalid regular expression", hint))?;
                if !is_ignored_unless(value) {
                    patterns.push((whole, user));
                }
                continue;
            }
            let subject: Dn = value.parse().map_err(|problem| {
                let hint = "write USER=DN, with the subject that `keytool -printcert` or `openssl x509 -subject -nameopt RFC2253` prints";
                invalid(&format!("has no valid subject: {problem}"), hint)
            })?;
            if !is_ignored_unless(&subject.to_string()) && exact.insert(subject, user).is_some() {
                return Err(invalid(
                    "repeats a subject",
                    "give each subject to one user",
                ));
            }
        }
        Ok(Self::Listed { exact, patterns })
    }

    /// Each subject or pattern, with its user.
    pub(super) fn entries(&self) -> Vec<(String, &str)> {
        let Self::Listed { exact, patterns } = self else {
            return vec![("any CN".to_owned(), "")];
        };
        let exact = exact.iter().map(|(dn, user)| (dn.to_string(), &**user));
        let patterns = patterns.iter().map(|(it, user)| (it.to_string(), &**user));
        exact.chain(patterns).collect()
    }

    pub(super) fn user<'a>(&'a self, subject: &'a Dn) -> Option<&'a str> {
        match self {
            Self::CommonName => subject.common_name().filter(|name| !name.is_empty()),
            Self::Listed { exact, patterns } => {
                let printed = subject.to_string();
                let matching = || patterns.iter().find(|(it, _)| it.is_match(&printed));
                let user = exact.get(subject).or_else(|| Some(&matching()?.1));
                user.map(String::as_str)
            }
        }
    }
}

/// `None` for a certificate without a readable subject.
pub(super) fn subject(der: &[u8]) -> Option<Dn> {
    let encoded = |attribute: &AttributeTypeAndValue| {
        let mut text = format!("{}=#", attribute.oid);
        for byte in attribute.value.to_der().ok()? {
            write!(text, "{byte:02x}").expect("a string grows");
        }
        Some(text)
    };
    let certificate = Certificate::from_der(der).ok()?;
    let mut components = Vec::new();
    for component in certificate.tbs_certificate().subject().iter_rdn() {
        let attributes: Option<Vec<_>> = component.iter().map(encoded).collect();
        components.push(attributes?.join("+"));
    }
    components.reverse();
    components.join(",").parse().ok()
}
