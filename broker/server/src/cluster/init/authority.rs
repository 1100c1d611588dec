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

/// The CA that signs comes first. While the CA is being replaced, the old one follows.
pub(crate) const CERTIFICATE: &str = "ca.pem";
const KEY: &str = "ca.key";
pub(super) const FILES: [&str; 2] = [CERTIFICATE, KEY];

const NAME: &str = "ReplicaMQ cluster CA";
const AUTHORITY_DAYS: u16 = 20 * 365;
const DAY: Duration = Duration::from_hours(24);

pub(crate) struct Authority {
    /// The certificates of all trusted CAs.
    pem: String,
    /// That of the CA that signs.
    own: Parsed,
    issuer: Issuer<'static, KeyPair>,
}

/// One certificate of a PEM file.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Parsed {
    pem: String,
    subject: String,
    pub(crate) issuer: String,
    public_key: Vec<u8>,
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
        if !certificate_path.exists() {
            let certificate = authority_parameters(NAME).self_signed(&key)?.pem();
            files::create(&certificate_path, &certificate, Access::Public)?;
        }
        Self::new(read(&certificate_path)?, key).with_context(|| {
            format!(
                "{} is not the certificate that this command made for {KEY}: restore both files, or use --tls off and configure your own CA",
                certificate_path.display()
            )
        })
    }

    /// `None` unless `pem` has a certificate that this module made for the key.
    fn new(pem: String, key: KeyPair) -> Option<Self> {
        let mut certificates = certificates(pem.as_bytes()).into_iter();
        let own = certificates.find(|it| it.public_key == key.public_key_raw())?;
        let name = own
            .subject
            .strip_prefix("CN=")
            .filter(|it| it.starts_with(NAME))?;
        let issuer = Issuer::new(authority_parameters(name), key);
        Some(Self { pem, own, issuer })
    }

    /// Makes a new CA sign from now on, and keeps trusting this one.
    pub(super) fn add_successor(self, directory: &Path) -> anyhow::Result<Self> {
        let trusted = certificates(self.pem.as_bytes());
        ensure!(
            trusted.last() == Some(&self.own),
            "the CA is already being replaced: continue with --renew, and then with --drop-old-ca"
        );
        // ZooKeeper keeps only one trusted certificate for each subject.
        let name = format!("{NAME} {:08x}", rand::random::<u32>());
        let key = KeyPair::generate()?;
        let pem = authority_parameters(&name).self_signed(&key)?.pem() + &self.own.pem;
        // In this order, an interruption leaves a key that has its certificate.
        files::update(&directory.join(CERTIFICATE), &pem, Access::Public)?;
        files::update(&directory.join(KEY), &key.serialize_pem(), Access::Private)?;
        Self::open(directory)
    }

    pub(super) fn drop_predecessors(self, directory: &Path) -> anyhow::Result<Self> {
        files::update(&directory.join(CERTIFICATE), &self.own.pem, Access::Public)?;
        Self::open(directory)
    }

    pub(super) fn has_issued(&self, pem: &[u8]) -> bool {
        certificates(pem)
            .first()
            .is_some_and(|it| it.issuer == self.own.subject)
    }

    /// The certificate and key of a new authority that is not kept in files.
    pub(crate) fn generate() -> anyhow::Result<Issued> {
        let key = KeyPair::generate()?;
        Ok(Issued {
            certificate: authority_parameters(NAME).self_signed(&key)?.pem(),
            key: key.serialize_pem(),
        })
    }

    /// `None` unless the pair comes from [`Self::generate`].
    pub(crate) fn from_pem(pair: &Issued) -> Option<Self> {
        Self::new(pair.certificate.clone(), KeyPair::from_pem(&pair.key).ok()?)
    }

    pub(super) fn pem(&self) -> &str {
        &self.pem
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

fn authority_parameters(name: &str) -> CertificateParams {
    let mut parameters = parameters(name, AUTHORITY_DAYS);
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

/// The certificates in a PEM file that can be parsed.
pub(crate) fn certificates(pem: &[u8]) -> Vec<Parsed> {
    let parse = |section: &str| {
        let der = CertificateDer::from_pem_slice(section.as_bytes()).ok()?;
        let certificate = Certificate::from_der(&der).ok()?;
        let signed = certificate.tbs_certificate();
        let key = &signed.subject_public_key_info().subject_public_key;
        Some(Parsed {
            pem: format!("{}\n", section.trim()),
            subject: signed.subject().to_string(),
            issuer: signed.issuer().to_string(),
            public_key: key.raw_bytes().to_vec(),
        })
    };
    let text = String::from_utf8_lossy(pem);
    let sections = text.split_inclusive("-----END CERTIFICATE-----");
    sections.filter_map(parse).collect()
}
