//! TLS toward a SQL server, with the meaning that PostgreSQL's client gives to each `sslmode`.

use std::io;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use replicamq_config::{DatabaseTls, DatabaseTlsMode};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme,
};

use super::files::{Pem, Role};
use super::trust_store::{ServerVerifier, is_version_1};
use super::{Trust, keystore, refusal};

/// Reads the files, and so blocks. A CA file replaces the system's CAs.
pub fn connector(tls: &DatabaseTls) -> anyhow::Result<TlsConnector> {
    let trusted = match &tls.ca {
        _ if !verifies(tls.mode) => Vec::new(),
        Some(path) => Pem::read(Role::Authorities, path)?.certificates()?,
        // Anyone can get a certificate from a public CA, so `verify-ca` must check the host name too.
        None => {
            let identity = tls.identity.clone();
            return Ok(Trust { ca: None, identity }.config()?.into());
        }
    };
    let verifier = Verifier {
        full: ServerVerifier::new(&trusted),
        mode: tls.mode,
    };
    let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let config = match &tls.identity {
        None => builder.with_no_client_auth(),
        Some((certificate, key)) => {
            let identity = identity(certificate, key)
                .with_context(|| format!("use {} with {}", certificate.display(), key.display()))?;
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
        }
    };
    Ok(Arc::new(config).into())
}

fn identity(certificate: &Path, key: &Path) -> anyhow::Result<CertifiedKey> {
    let (chain, secret) = keystore::identity(certificate, key, None)?;
    if is_version_1(&chain[0]) {
        return Ok(CertifiedKey::new(
            chain,
            aws_lc_rs::sign::any_supported_type(&secret)?,
        ));
    }
    Ok(CertifiedKey::from_der(
        chain,
        secret,
        &aws_lc_rs::default_provider(),
    )?)
}

/// Whether the mode checks the server's certificate.
pub fn verifies(mode: DatabaseTlsMode) -> bool {
    matches!(
        mode,
        DatabaseTlsMode::VerifyCa | DatabaseTlsMode::VerifyFull
    )
}

/// Whether one side rejected the other's certificate or parameters. False for data that was corrupted in transit.
pub fn is_misconfiguration(error: &io::Error) -> bool {
    match refusal(error) {
        Some(Error::AlertReceived(alert)) => *alert != AlertDescription::BadRecordMac,
        Some(Error::InvalidCertificate(_) | Error::PeerIncompatible(_)) => true,
        _ => false,
    }
}

/// Leaves out the checks that the mode does not ask for.
#[derive(Debug)]
struct Verifier {
    full: ServerVerifier,
    mode: DatabaseTlsMode,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !verifies(self.mode) {
            return Ok(ServerCertVerified::assertion());
        }
        // Trusting the certificate itself leaves its validity and name to check.
        let own_only = (is_version_1(own) && self.full.has_issued(own))
            .then(|| ServerVerifier::new(&[own.clone().into_owned()]));
        // The name is checked last, so this error implies a valid chain.
        match own_only.as_ref().unwrap_or(&self.full).verify_server_cert(
            own,
            intermediates,
            host,
            ocsp,
            now,
        ) {
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if self.mode == DatabaseTlsMode::VerifyCa => Ok(ServerCertVerified::assertion()),
            outcome => outcome,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.full
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.full
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.full.supported_verify_schemes()
    }
}
