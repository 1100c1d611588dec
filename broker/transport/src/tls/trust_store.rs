//! Verifies peers against a trust store, by Java's rules.
//!
//! A peer is trusted if its own certificate is in the store, or if a CA in the store has signed it. A certificate that
//! is not a CA's never vouches for another: its holder could otherwise take any identity.

use std::path::Path;
use std::sync::Arc;

use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use x509_cert::der::{Decode, Encode};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, NameConstraints, SubjectAltName};
use x509_cert::{Certificate, TbsCertificate, Version};

use super::files::Unusable;
use super::handshake_signature::{verify_tls12, verify_tls13};
use super::revocation;

#[derive(Debug)]
struct Trusted {
    certificates: Vec<CertificateDer<'static>>,
    authorities: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trusted {
    fn new(certificates: &[CertificateDer<'static>]) -> Self {
        let mut authorities = RootCertStore::empty();
        let signers = certificates
            .iter()
            .filter(|it| fields(it).is_some_and(|it| is_authority(&it)));
        authorities.add_parsable_certificates(signers.cloned());
        Self {
            certificates: certificates.to_vec(),
            authorities: Arc::new(authorities),
            algorithms: aws_lc_rs::default_provider().signature_verification_algorithms,
        }
    }

    /// Whether the certificate itself is in the store. It is an error if it is there, but not valid at this time.
    fn contains(&self, certificate: &CertificateDer<'_>, now: UnixTime) -> Result<bool, Error> {
        if !self.certificates.iter().any(|it| it == certificate) {
            return Ok(false);
        }
        let validity = *fields(certificate)
            .ok_or(CertificateError::BadEncoding)?
            .validity();
        if now.as_secs() < validity.not_before.to_unix_duration().as_secs() {
            return Err(CertificateError::NotValidYet.into());
        }
        if now.as_secs() > validity.not_after.to_unix_duration().as_secs() {
            return Err(CertificateError::Expired.into());
        }
        Ok(true)
    }
}

fn fields(der: &[u8]) -> Option<TbsCertificate> {
    Some(Certificate::from_der(der).ok()?.tbs_certificate().clone())
}

/// Version 1 has no extensions, so a self-signed certificate of that version counts as a CA.
fn is_authority(certificate: &TbsCertificate) -> bool {
    match certificate.get_extension::<BasicConstraints>() {
        Ok(Some((_, constraints))) => constraints.ca,
        _ => certificate.version() == Version::V1 && certificate.issuer() == certificate.subject(),
    }
}

/// Java compares a host name with the CN if the certificate lists no DNS name, and keytool lists none by default.
fn has_only_common_name(certificate: &[u8], host: &ServerName<'_>) -> bool {
    let (Some(certificate), ServerName::DnsName(host)) = (fields(certificate), host) else {
        return false;
    };
    let is_dns_name = |name: &GeneralName| matches!(name, GeneralName::DnsName(_));
    let names = certificate.get_extension::<SubjectAltName>();
    let lists_none =
        names.is_ok_and(|names| names.is_none_or(|(_, it)| !it.0.iter().any(is_dns_name)));
    let subject = certificate
        .subject()
        .to_string()
        .parse::<replicamq_config::Dn>();
    let is_host = |name: &str| name.eq_ignore_ascii_case(host.as_ref());
    lists_none && subject.is_ok_and(|it| it.common_name().is_some_and(is_host))
}

/// The methods that prove that the peer holds the private key, which both traits have.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12(message, certificate, signature, &self.trusted.algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13(message, certificate, signature, &self.trusted.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.trusted.algorithms.supported_schemes()
        }
    };
}

#[derive(Debug)]
pub(super) struct ClientVerifier {
    trusted: Trusted,
    /// `None` if the store has no CA.
    signed: Option<Arc<dyn ClientCertVerifier>>,
    /// A Java client offers only a certificate whose issuer is in this list.
    issuers: Vec<DistinguishedName>,
    is_mandatory: bool,
}

impl ClientVerifier {
    pub(super) fn new(
        certificates: &[CertificateDer<'static>],
        is_mandatory: bool,
        revocations: Option<&Path>,
    ) -> Result<Self, Unusable> {
        let trusted = Trusted::new(certificates);
        let roots = Arc::clone(&trusted.authorities);
        let signed =
            (!roots.is_empty()).then(|| revocation::verifier(roots, is_mandatory, revocations));
        let names = certificates.iter().filter_map(|it| fields(it));
        let names = names.map(|it| {
            if is_authority(&it) {
                it.subject().to_der()
            } else {
                it.issuer().to_der()
            }
        });
        let mut issuers: Vec<Vec<u8>> = names.flatten().collect();
        issuers.sort();
        issuers.dedup();
        // TLS cannot carry a longer list. An empty one lets the client offer any certificate.
        if issuers.iter().map(|name| name.len() + 2).sum::<usize>() > ISSUER_BYTES_MAX {
            issuers.clear();
        }
        Ok(Self {
            trusted,
            signed: signed.transpose()?,
            issuers: issuers.into_iter().map(Into::into).collect(),
            is_mandatory,
        })
    }
}

/// Java refuses handshake messages above 32 KiB.
const ISSUER_BYTES_MAX: usize = 30_000;

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.trusted.contains(own, now)? {
            // Refuses version 1 and unknown critical extensions.
            ParsedCertificate::try_from(own)?;
            return Ok(ClientCertVerified::assertion());
        }
        let signed = self
            .signed
            .as_ref()
            .ok_or(CertificateError::UnknownIssuer)?;
        signed.verify_client_cert(own, intermediates, now)
    }

    verify_signatures!();
}

#[derive(Debug)]
pub(super) struct ServerVerifier {
    trusted: Trusted,
}

impl ServerVerifier {
    pub(super) fn new(certificates: &[CertificateDer<'static>]) -> Self {
        let trusted = Trusted::new(certificates);
        Self { trusted }
    }

    /// Replaces the CAs, for a file in which every certificate counts as one.
    pub(super) fn with_authorities(mut self, authorities: RootCertStore) -> Self {
        self.trusted.authorities = Arc::new(authorities);
        self
    }

    /// Whether a trusted CA without name constraints has signed this certificate directly.
    pub(super) fn has_issued(&self, der: &[u8]) -> bool {
        let Ok(certificate) = Certificate::from_der(der) else {
            return false;
        };
        let Ok(signed) = certificate.tbs_certificate().to_der() else {
            return false;
        };
        let mut issuers = self
            .trusted
            .certificates
            .iter()
            .filter_map(|it| fields(it))
            .filter(|it| {
                is_authority(it)
                    && it.subject() == certificate.tbs_certificate().issuer()
                    && matches!(it.get_extension::<NameConstraints>(), Ok(None))
            });
        issuers.any(|issuer| {
            let key = issuer
                .subject_public_key_info()
                .subject_public_key
                .raw_bytes();
            let mut algorithms = self.trusted.algorithms.all.iter();
            algorithms.any(|it| {
                it.verify_signature(key, &signed, certificate.signature().raw_bytes())
                    .is_ok()
            })
        })
    }
}

/// Whether a certificate is of X.509 version 1, which `webpki` does not read.
pub(super) fn is_version_1(certificate: &[u8]) -> bool {
    fields(certificate).is_some_and(|it| it.version() == Version::V1)
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if is_version_1(own) && self.trusted.contains(own, now)? {
            return if has_only_common_name(own, host) {
                Ok(ServerCertVerified::assertion())
            } else {
                Err(CertificateError::NotValidForName.into())
            };
        }
        let parsed = ParsedCertificate::try_from(own)?;
        if !self.trusted.contains(own, now)? {
            let (roots, algorithms) = (&self.trusted.authorities, self.trusted.algorithms.all);
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                roots,
                intermediates,
                now,
                algorithms,
            )?;
        }
        if !has_only_common_name(own, host) {
            verify_server_name(&parsed, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{CertificateParams, DnType, IsCa, Issuer, KeyPair};

    use super::*;

    type Holder = (CertificateDer<'static>, Issuer<'static, KeyPair>);

    fn issue(name: &str, dns_names: &[&str], is_ca: bool, signer: Option<&Holder>) -> Holder {
        let key = KeyPair::generate().unwrap();
        let dns_names: Vec<_> = dns_names.iter().map(ToString::to_string).collect();
        let mut params = CertificateParams::new(dns_names).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        if is_ca {
            params.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        }
        let certificate = match signer {
            Some((_, issuer)) => params.signed_by(&key, issuer),
            None => params.self_signed(&key),
        };
        (certificate.unwrap().der().clone(), Issuer::new(params, key))
    }

    #[test]
    fn only_an_authority_in_the_store_vouches_for_other_certificates() {
        let (authority, shop) = (
            issue("ca", &[], true, None),
            issue("shop", &[], false, None),
        );
        let verifier =
            ClientVerifier::new(&[authority.0.clone(), shop.0.clone()], true, None).unwrap();
        let accepts = |it: &Holder, now| verifier.verify_client_cert(&it.0, &[], now).is_ok();
        let now = UnixTime::now();
        assert!(accepts(&shop, now));
        assert!(accepts(&issue("a", &[], false, Some(&authority)), now));
        assert!(!accepts(&issue("admin", &[], false, Some(&shop)), now));
        assert!(!accepts(&issue("shop", &[], false, None), now));
        let after_expiry = UnixTime::since_unix_epoch(Duration::from_secs(1 << 40));
        assert!(!accepts(&shop, after_expiry));
    }

    #[test]
    fn the_common_name_counts_only_without_dns_names() {
        let bare = issue("broker", &[], false, None).0;
        let listing = issue("broker", &["other"], false, None).0;
        let verifier = ServerVerifier::new(&[bare.clone(), listing.clone()]);
        let accepts = |certificate, host: &str| {
            let host = host.try_into().unwrap();
            let verified =
                verifier.verify_server_cert(certificate, &[], &host, &[], UnixTime::now());
            verified.is_ok()
        };
        assert!(accepts(&bare, "BROKER") && !accepts(&bare, "other"));
        assert!(accepts(&listing, "other") && !accepts(&listing, "broker"));
        let stranger = issue("broker", &[], false, None).0;
        assert!(!accepts(&stranger, "broker"));
    }
}
