//! The cluster's own certificate authority, and the node certificates that it signs.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, date_time_ymd,
};
use replicamq_config::{comments, read_text};
use replicamq_transport::clock;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use x509_cert::Certificate;
use x509_cert::der::Decode;

use super::files::{self, Access};
use super::plan::Node;

pub(super) const CERTIFICATE: &str = "ca.pem";
const KEY: &str = "ca.key";
pub(super) const FILES: [&str; 2] = [CERTIFICATE, KEY];

const NAME: &str = "ReplicaMQ cluster CA";
const AUTHORITY_DAYS: u16 = 20 * 365;
const DAY: Duration = Duration::from_hours(24);

pub(crate) struct Authority {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate and its private key, as PEM.
pub(crate) struct Issued {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

impl Authority {
    /// Reads the authority in a directory, or creates it there.
    pub(super) fn open(directory: &Path) -> anyhow::Result<Self> {
        let (certificate_path, key_path) = (directory.join(CERTIFICATE), directory.join(KEY));
        if !key_path.exists() && !certificate_path.exists() {
            let key = KeyPair::generate()?.serialize_pem();
            files::create(&key_path, &key, Access::Private)?;
        }
        let read = |path: &Path| {
            read_text(path, files::TEXT_BYTES_MAX, comments::none)
                .with_context(|| format!("cannot read {}", path.display()))
        };
        let key = KeyPair::from_pem(&read(&key_path)?).ok();
        let key = key.with_context(|| format!("{} is not a private key", key_path.display()))?;
        let parameters = authority_parameters();
        if !certificate_path.exists() {
            let certificate = parameters.self_signed(&key)?.pem();
            files::create(&certificate_path, &certificate, Access::Public)?;
        }
        let pem = read(&certificate_path)?;
        ensure!(
            is_own(&pem, &key),
            "{} is not the certificate that this command made for {KEY}: restore both files, or use --tls off and configure your own CA",
            certificate_path.display()
        );
        let issuer = Issuer::new(parameters, key);
        Ok(Self { pem, issuer })
    }

    /// The certificate and key of a new authority that is not kept in files.
    pub(crate) fn generate() -> anyhow::Result<Issued> {
        let key = KeyPair::generate()?;
        Ok(Issued {
            certificate: authority_parameters().self_signed(&key)?.pem(),
            key: key.serialize_pem(),
        })
    }

    /// `None` unless the pair comes from [`Self::generate`].
    pub(crate) fn from_pem(pair: &Issued) -> Option<Self> {
        let key = KeyPair::from_pem(&pair.key).ok()?;
        is_own(&pair.certificate, &key).then(|| Self {
            pem: pair.certificate.clone(),
            issuer: Issuer::new(authority_parameters(), key),
        })
    }

    pub(super) fn pem(&self) -> &str {
        &self.pem
    }

    pub(super) fn issue(&self, node: &Node, days: u16) -> anyhow::Result<Issued> {
        self.issue_for(&node.name, std::slice::from_ref(&node.host), days)
    }

    /// Nodes connect to each other, so the certificate is valid for servers and for clients.
    pub(crate) fn issue_for(
        &self,
        name: &str,
        hosts: &[String],
        days: u16,
    ) -> anyhow::Result<Issued> {
        let mut parameters = parameters(name, days);
        parameters.subject_alt_names = CertificateParams::new(hosts)?.subject_alt_names;
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.use_authority_key_identifier_extension = true;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let key = KeyPair::generate()?;
        Ok(Issued {
            certificate: parameters.signed_by(&key, &self.issuer)?.pem(),
            key: key.serialize_pem(),
        })
    }
}

fn authority_parameters() -> CertificateParams {
    let mut parameters = parameters(NAME, AUTHORITY_DAYS);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    parameters
}

/// Validity starts a day ago, for machines whose clocks are behind.
fn parameters(common_name: &str, days: u16) -> CertificateParams {
    let now = date_time_ymd(1970, 1, 1) + Duration::from_secs(clock::unix_ms() / 1000);
    let mut parameters = CertificateParams::default();
    parameters.not_before = now - DAY;
    parameters.not_after = now + DAY * u32::from(days);
    parameters.distinguished_name = DistinguishedName::new();
    let name = &mut parameters.distinguished_name;
    name.push(DnType::CommonName, common_name);
    parameters
}

/// Whether certificates signed with this key under [`NAME`] chain to the first certificate in `pem`.
fn is_own(pem: &str, key: &KeyPair) -> bool {
    let der = CertificateDer::from_pem_slice(pem.as_bytes()).ok();
    let certificate = der.and_then(|der| Certificate::from_der(&der).ok());
    certificate.is_some_and(|certificate| {
        let signed = certificate.tbs_certificate();
        signed.subject().to_string() == format!("CN={NAME}")
            && signed
                .subject_public_key_info()
                .subject_public_key
                .raw_bytes()
                == key.public_key_raw()
    })
}
