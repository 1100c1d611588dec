//! TLS toward LDAP and SQL servers, whose certificates are often self-signed or name the host only in the CN.

use std::io;
use std::path::Path;
use std::sync::Arc;

use anyhow::anyhow;
use replicamq_config::StoreAccess;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{CertificateError, ClientConfig, Error};

use super::files::{Pem, Role};
use super::trust_store::ServerVerifier;
use super::{Trust, keystore, refusal};

/// Trusts the certificates in `ca`, or else the system's CAs. The file is a Java trust store if `store` is set, and PEM otherwise.
pub fn ldap_config(
    ca: Option<&Path>,
    store: Option<&StoreAccess>,
) -> anyhow::Result<Arc<ClientConfig>> {
    let verifier = match (ca, store) {
        (None, _) => return Trust::default().config(),
        (Some(path), Some(access)) => {
            // The error's own remedy names the keys of the broker's trust store.
            let trusted = keystore::trusted(path, access)
                .map_err(|error| anyhow!("{}: {}", path.display(), error.problem))?;
            ServerVerifier::new(&trusted)
        }
        (Some(path), None) => {
            let read = || Pem::read(Role::Authorities, path);
            ServerVerifier::new(&read()?.certificates()?).with_authorities(read()?.authorities()?)
        }
    };
    let config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    Ok(Arc::new(config))
}

/// The certificates in the PEM file `ca`, or else the system's CAs.
pub fn authorities(ca: Option<&Path>) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    match ca {
        Some(path) => Ok(Pem::read(Role::Authorities, path)?.certificates()?),
        None => Ok(rustls_native_certs::load_native_certs().certs),
    }
}

/// Describes a failed handshake, and what the server's certificate needs. `ca_key` is the key for the trusted certificates.
pub fn explain(error: &io::Error, ca_key: &str) -> String {
    let Some(Error::InvalidCertificate(problem)) = refusal(error) else {
        return error.to_string();
    };
    let cause = match problem {
        CertificateError::Other(other) => other.0.downcast_ref::<webpki::Error>(),
        _ => None,
    };
    let requirement = match (problem, cause) {
        (_, Some(webpki::Error::UnsupportedCertVersion)) => format!(
            "must be X.509 version 3: reissue it with a subjectAltName, or put the certificate itself in {ca_key}"
        ),
        (_, Some(webpki::Error::CaUsedAsEndEntity)) => format!(
            "is marked as a CA, as self-signed ones often are: put the certificate itself in {ca_key}, or reissue it with CA:FALSE"
        ),
        (
            CertificateError::UnknownIssuer
            | CertificateError::BadSignature
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
            _,
        ) => format!(
            "must be signed by a CA in {ca_key}; if it is self-signed, put the certificate itself in {ca_key}"
        ),
        (
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            _,
        ) => format!(
            "must list the host in its subjectAltName; the CN counts only with {ca_key}, for a DNS name, if the certificate lists no other"
        ),
        (CertificateError::UnsupportedSignatureAlgorithmContext { .. }, _) => {
            // The original text lists every supported algorithm.
            return format!(
                "invalid peer certificate: unsupported signature algorithm: reissue the server's certificate with SHA-256, or put the certificate itself in {ca_key}"
            );
        }
        _ => return error.to_string(),
    };
    format!("{error}: the server's certificate {requirement}")
}
