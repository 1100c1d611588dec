//! Verifies client certificates against their CAs and the revocation lists of `tls_client_crl`.

use std::path::Path;
use std::sync::Arc;

use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::CertificateRevocationListDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;

use super::files::{Role, Unusable, is_der, normalized, read_bytes};

/// With a file of `lists`, a certificate is also refused if its CA has no list there or an expired one, as in Java.
/// `authorities` must not be empty.
pub(super) fn verifier(
    authorities: Arc<RootCertStore>,
    is_mandatory: bool,
    lists: Option<&Path>,
) -> Result<Arc<dyn ClientCertVerifier>, Unusable> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let mut builder = WebPkiClientVerifier::builder_with_provider(authorities, provider);
    if !is_mandatory {
        builder = builder.allow_unauthenticated();
    }
    let Some(path) = lists else {
        return Ok(builder.build().expect("there is an authority"));
    };
    let unusable = |error: String| {
        Unusable {
        role: Role::Revocations,
        path: path.to_owned(),
        problem: format!("the file is not a valid revocation list: {error}"),
        cure: "specify a version 2 CRL in PEM or DER format; `openssl ca -gencrl` writes one if crlnumber is configured".to_owned(),
    }
    };
    let bytes = read_bytes(Role::Revocations, path, "a revocation list")?;
    let mut lists = Vec::new();
    if !is_der(&bytes) {
        let text = normalized(Role::Revocations, path, &bytes)?;
        let parsed = CertificateRevocationListDer::pem_slice_iter(text.as_bytes());
        lists = parsed
            .collect::<Result<_, _>>()
            .map_err(|error| unusable(error.to_string()))?;
    }
    if lists.is_empty() {
        lists.push(bytes.into());
    }
    let builder = builder.with_crls(lists).enforce_revocation_expiration();
    builder.build().map_err(|error| unusable(error.to_string()))
}
