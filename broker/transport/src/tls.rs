//! TLS, for those who listen and those who connect: what their PEM files hold, and what went wrong.
//!
//! Nothing here falls back to less: a file that cannot be used is an error with its cure.

#[cfg(any(test, feature = "test-support"))]
#[expect(clippy::unwrap_used, reason = "only tests use this module")]
pub mod authority;
mod connector;
pub mod database;
mod expiry;
mod file_check;
mod files;
mod handshake_signature;
pub(crate) mod keystore;
mod listener;
mod network;
mod nodes;
mod offer;
mod revocation;
pub mod service;
mod sni;
mod trust_store;

use std::io;

use tokio_rustls::rustls::{AlertDescription, CertificateError, Error};

pub use connector::{Trust, TrustPem, server_name};
pub use expiry::Expiries;
pub use file_check::FileCheck;
pub use listener::{Acceptor, check, subject};
pub use network::check_network;
pub use nodes::{NodeTls, check_links};
pub use offer::{Offer, check_cipher_suites};

/// Whether a handshake failed by what was said, and not by the network.
pub fn is_refusal(error: &io::Error) -> bool {
    refusal(error).is_some()
}

/// The TLS error among the causes of an error.
pub fn refusal_behind<'e>(error: &'e (dyn std::error::Error + 'static)) -> Option<&'e Error> {
    let mut causes = std::iter::successors(Some(error), |error| error.source());
    causes.find_map(|cause| refusal(cause.downcast_ref()?))
}

fn refusal(error: &io::Error) -> Option<&Error> {
    error.get_ref().and_then(|inner| inner.downcast_ref())
}

/// A failed handshake in words, with the cure where there is a usual one.
pub fn reason(error: &io::Error) -> String {
    let Some(inner) = refusal(error) else {
        return match error.kind() {
            io::ErrorKind::UnexpectedEof => {
                "the peer closed the connection during the handshake".to_owned()
            }
            _ => error.to_string(),
        };
    };
    let hint = match inner {
        Error::AlertReceived(
            AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::DecryptError
            | AlertDescription::CertificateUnknown,
        ) => {
            "the peer does not trust our certificate: configure it with the CA that signed the certificate"
        }
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "the broker requires a client certificate: use --tls-certificate and --tls-key"
        }
        Error::NoCertificatesPresented => {
            "the client presented no certificate, but tls_client_auth = need requires one"
        }
        // The last two where an authority of the same name has another key.
        Error::InvalidCertificate(
            CertificateError::UnknownIssuer
            | CertificateError::BadSignature
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => {
            "the certificate is not signed by a trusted CA: specify the CA with --tls-ca on a client or tls_client_ca on a broker"
        }
        Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => "the certificate does not match the host name used to connect",
        _ => return inner.to_string(),
    };
    format!("{inner}: {hint}")
}

#[cfg(test)]
mod tests;
