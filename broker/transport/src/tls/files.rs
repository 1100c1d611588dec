//! Certificates and keys in PEM files, and what was found in their place.

use std::ops::Range;
use std::path::{Path, PathBuf};

use thiserror::Error;
use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::pki_types::pem::{PemObject, SectionKind};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

use replicamq_config::{
    self as config, BOM, Loaded, Refusal, TextError, comments, decode_text, text_lines, trim_text,
};

/// No such file is longer; a wrong path may be a huge file.
const FILE_BYTES_MAX: u64 = 4 << 20;

const BEGIN: &str = "-----BEGIN ";

/// What a file is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Certificate,
    Key,
    Authorities,
    Revocations,
}

/// A file that is of no use, with the cure.
#[derive(Debug, Error)]
#[error("{}: {problem}; {cure}", .path.display())]
pub struct Unusable {
    pub role: Role,
    pub path: PathBuf,
    pub problem: String,
    pub cure: String,
}

impl Unusable {
    /// Blames the key that names the file.
    pub(super) fn refusal(&self, loaded: &Loaded, key: &str) -> Refusal {
        let problem = format!("{key} = {}: {}", self.path.display(), self.problem);
        loaded.refuse(key, problem, &self.cure)
    }
}

/// One file, read.
pub(super) struct Pem<'p> {
    role: Role,
    path: &'p Path,
    sections: Vec<(SectionKind, Vec<u8>)>,
    /// The normalized content, for libraries that parse PEM themselves.
    pub(super) text: String,
}

impl<'p> Pem<'p> {
    pub(super) fn read(role: Role, path: &'p Path) -> Result<Self, Unusable> {
        let unusable = |problem: String, cure: &str| Unusable {
            role,
            path: path.to_owned(),
            problem,
            cure: cure.to_owned(),
        };
        let bytes = read_bytes(role, path, "a PEM file")?;
        if let Some((found, cure)) = foreign(&bytes) {
            return Err(unusable(format!("the file contains {found}"), cure));
        }
        let text = normalized(role, path, &bytes)?;
        let sections = PemObject::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>();
        let sections = sections.map_err(|error| {
            unusable(
                format!("the file is not valid PEM: {error}"),
                "generate or copy the file again",
            )
        })?;
        Ok(Self {
            role,
            path,
            sections,
            text,
        })
    }

    pub(super) fn certificates(self) -> Result<Vec<CertificateDer<'static>>, Unusable> {
        let is_wanted = |kind: &SectionKind| *kind == SectionKind::Certificate;
        if !self.sections.iter().any(|(kind, _)| is_wanted(kind)) {
            return Err(self.lacks("no certificate"));
        }
        let found = self.sections.into_iter();
        let certificates = found.filter(|(kind, _)| is_wanted(kind));
        Ok(certificates.map(|(_, der)| der.into()).collect())
    }

    pub(super) fn key(self) -> Result<PrivateKeyDer<'static>, Unusable> {
        let mut sections = self.sections.iter().cloned();
        let key = sections.find_map(|(kind, der)| PrivateKeyDer::from_pem(kind, der));
        key.ok_or_else(|| self.lacks("no private key"))
    }

    pub(super) fn authorities(self) -> Result<RootCertStore, Unusable> {
        let (role, path) = (self.role, self.path);
        let mut roots = RootCertStore::empty();
        for certificate in self.certificates()? {
            roots.add(certificate).map_err(|error| Unusable {
                role,
                path: path.to_owned(),
                problem: format!("the file contains an invalid CA certificate: {error}"),
                cure: "specify the certificate file of the signing CA".to_owned(),
            })?;
        }
        Ok(roots)
    }

    fn lacks(&self, what: &str) -> Unusable {
        let found = match self.sections.first() {
            None => "no PEM data".to_owned(),
            Some((SectionKind::Certificate, _)) => "a certificate".to_owned(),
            Some((
                SectionKind::PrivateKey | SectionKind::RsaPrivateKey | SectionKind::EcPrivateKey,
                _,
            )) => "a private key".to_owned(),
            Some((other, _)) => format!("{other:?}"),
        };
        Unusable {
            role: self.role,
            path: self.path.to_owned(),
            problem: format!("the file contains {what} (found {found})"),
            cure: match self.role {
                Role::Key => "specify the private key file (-----BEGIN PRIVATE KEY-----)",
                Role::Certificate | Role::Authorities | Role::Revocations => {
                    "specify the certificate file (-----BEGIN CERTIFICATE-----)"
                }
            }
            .to_owned(),
        }
    }
}

/// `kind` names the expected file in the remedy.
pub(super) fn read_bytes(role: Role, path: &Path, kind: &str) -> Result<Vec<u8>, Unusable> {
    config::read_bytes(path, FILE_BYTES_MAX).map_err(|error| Unusable {
        role,
        path: path.to_owned(),
        problem: error.to_string(),
        cure: match error {
            TextError::TooLarge(_) => format!("specify {kind}"),
            _ => format!("specify {kind} that this user can read"),
        },
    })
}

/// Decodes a PEM file, and puts each boundary line alone at the start of a line. The PEM parser silently skips a section
/// that follows a byte order mark, indentation, or the end of another file that had no final newline.
pub(super) fn normalized(role: Role, path: &Path, bytes: &[u8]) -> Result<String, Unusable> {
    let text = decode_text(bytes, outside_sections).map_err(|error| Unusable {
        role,
        path: path.to_owned(),
        problem: error.to_string(),
        cure: error.hint_or("generate or copy the file again").to_owned(),
    })?;
    let text = text.replace(BOM, "");
    let text = text.replace("----------BEGIN ", "-----\n-----BEGIN ");
    let lines: Vec<&str> = text_lines(&text).map(trim_text).collect();
    Ok(lines.join("\n"))
}

/// The lines between sections are comments, if there is a section.
fn outside_sections(text: &str) -> Vec<Range<usize>> {
    if !text.contains(BEGIN) {
        return Vec::new();
    }
    let mut is_inside = false;
    comments::lines_where(text, |line| {
        let boundary = line.rfind(BEGIN).map(|at| (at, true));
        let boundary = boundary.max(line.rfind("-----END ").map(|at| (at, false)));
        is_inside = boundary.map_or(is_inside, |(_, is_begin)| is_begin);
        !is_inside
    })
}

/// Whether a file is binary ASN.1 instead of PEM.
pub(super) fn is_der(bytes: &[u8]) -> bool {
    const SEQUENCE: u8 = 0x30;
    bytes.first() == Some(&SEQUENCE) && !String::from_utf8_lossy(bytes).contains(BEGIN)
}

/// What others keep their keys in, and how it becomes PEM.
fn foreign(bytes: &[u8]) -> Option<(&'static str, &'static str)> {
    const JAVA_KEY_STORE: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
    let text = String::from_utf8_lossy(bytes);
    if bytes.starts_with(&JAVA_KEY_STORE) {
        Some((
            "a Java key store",
            "convert it to PEM: `keytool -importkeystore -srckeystore FILE -destkeystore FILE.p12`, then `openssl pkcs12 -in FILE.p12 -nodes`; tls_keystore and tls_truststore take it as it is",
        ))
    } else if is_der(bytes) {
        Some((
            "binary data, DER or PKCS #12",
            "convert it to PEM with `openssl x509 -inform DER`, `openssl pkey -inform DER` or `openssl pkcs12 -nodes`",
        ))
    } else if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains(",ENCRYPTED") {
        Some((
            "an encrypted private key",
            "decrypt it into a file that only this user can read: `openssl pkey -in FILE -out FILE.key`",
        ))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<Vec<Vec<u8>>, Unusable> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        let chain = Pem::read(Role::Certificate, file.path())?.certificates()?;
        Ok(chain.iter().map(|der| der.to_vec()).collect())
    }

    #[test]
    fn a_chain_is_complete_however_it_was_saved() {
        let section =
            |base64| format!("-----BEGIN CERTIFICATE-----\n{base64}\n-----END CERTIFICATE-----");
        let (leaf, issuer) = (section("bGVhZg=="), section("aXNzdWVy"));
        let clean = format!("{leaf}\n{issuer}\n");
        for text in [
            format!("{BOM}{clean}"),
            format!("{BOM}{leaf}{BOM}{issuer}"),
            format!("{leaf}{issuer}"),
            format!("0 s:CN = leaf\n{clean}"),
            format!("{clean}# {}", issuer.replace('\n', "\n# ")),
            clean.replace('\n', " \r\n  "),
            clean.replace('\n', "\r"),
        ] {
            let chain = read(text.as_bytes()).unwrap();
            assert_eq!(chain, [&b"leaf"[..], b"issuer"], "{text:?}");
        }
        let utf16: Vec<u8> = clean.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(read(&utf16).unwrap_err().cure, "save it as UTF-8");
        for bytes in [
            [b"\xff\xfe", &utf16[..]].concat(),
            [b"subject=M\xfcller\n", clean.as_bytes(), b"\xfc"].concat(),
        ] {
            assert_eq!(read(&bytes).unwrap(), [&b"leaf"[..], b"issuer"]);
        }
        let damaged = read(b"\xfc\n-----BEGIN CERTIFICATE-----\nbGVh\xa0Zg==\n").unwrap_err();
        assert_eq!(damaged.problem, "line 3 is not valid UTF-8");
    }
}
