//! Certificates and private keys in JKS and PKCS #12 stores. The content of a file decides its format.

#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod jks;

use std::path::Path;

use p12_keystore::error::Error as Pkcs12Error;
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};
use replicamq_config::{Secret, StoreAccess};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_cert::Certificate;
use x509_cert::der::asn1::{Any, ObjectIdentifier};
use x509_cert::der::{Decode, Encode, Tag, TagNumber};

use super::files::{Pem, Role, Unusable, read_bytes};

const JCEKS_MAGIC: [u8; 4] = [0xce; 4];
const DER_SEQUENCE: u8 = 0x30;
const EC_PUBLIC_KEY: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");

/// A certificate chain that starts with the holder's own certificate, and the holder's private key.
pub(super) type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// A private key with its chain, or one trusted certificate.
struct Entry {
    alias: String,
    chain: Vec<CertificateDer<'static>>,
    key: Option<StoredKey>,
}

enum StoredKey {
    Pkcs8(Vec<u8>),
    /// Each key of a JKS store has a password of its own.
    Jks(Vec<u8>),
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum StoreError {
    #[error("the file is neither a JKS nor a PKCS #12 store")]
    OtherFormat,
    #[error("the store is corrupt, or its format or encryption is not supported")]
    Unreadable,
    #[error("the password is wrong or missing, or the store is corrupt")]
    Password,
    #[error("the password of the private key is wrong")]
    KeyPassword,
    #[error("the store has no private key")]
    NoKey,
    #[error("the store has no private key with that alias, only {0:?}")]
    NoAlias(Vec<String>),
    #[error("the store has no certificate")]
    NoCertificate,
}

impl StoreError {
    fn at(self, role: Role, path: &Path) -> Unusable {
        let cure = match self {
            Self::OtherFormat => "PEM files belong in tls_certificate, tls_key and tls_client_ca",
            Self::Unreadable => {
                "convert it with `keytool -importkeystore -srckeystore FILE -destkeystore FILE.p12`"
            }
            Self::Password if role == Role::Authorities => "check tls_truststore_password",
            Self::Password => "check tls_keystore_password",
            Self::KeyPassword => "check tls_key_password",
            Self::NoKey => "specify the key store, not the trust store",
            Self::NoAlias(_) => "check tls_key_alias",
            Self::NoCertificate => "add one with `keytool -importcert`",
        };
        Unusable {
            role,
            path: path.to_owned(),
            problem: self.to_string(),
            cure: cure.to_owned(),
        }
    }
}

/// Reads two PEM files, or with `store` the key store at `key`.
pub(super) fn identity(
    certificate: &Path,
    key: &Path,
    store: Option<&StoreAccess>,
) -> Result<Identity, Unusable> {
    let Some(access) = store else {
        let chain = Pem::read(Role::Certificate, certificate)?.certificates()?;
        let der = PrivateKeyDer::try_from(read_bytes(Role::Key, key, "a PEM file")?);
        return Ok((chain, der.or_else(|_| Pem::read(Role::Key, key)?.key())?));
    };
    let bytes = read_bytes(Role::Key, key, "a key store")?;
    identity_in(&bytes, access).map_err(|error| error.at(Role::Key, key))
}

/// The certificates that Java would trust: the trusted entries, and the first certificate of each private key.
pub(super) fn trusted(
    path: &Path,
    access: &StoreAccess,
) -> Result<Vec<CertificateDer<'static>>, Unusable> {
    let bytes = read_bytes(Role::Authorities, path, "a trust store")?;
    trusted_in(&bytes, access).map_err(|error| error.at(Role::Authorities, path))
}

fn trusted_in(
    bytes: &[u8],
    access: &StoreAccess,
) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let entries = entries(bytes, access)?.into_iter();
    let trusted: Vec<_> = entries
        .filter_map(|it| it.chain.into_iter().next())
        .collect();
    if trusted.is_empty() {
        return Err(StoreError::NoCertificate);
    }
    Ok(trusted)
}

fn identity_in(bytes: &[u8], access: &StoreAccess) -> Result<Identity, StoreError> {
    let mut entries = entries(bytes, access)?;
    entries.retain(|entry| entry.key.is_some());
    entries.sort_by(|one, other| one.alias.cmp(&other.alias));
    let index = match &access.alias {
        _ if entries.is_empty() => return Err(StoreError::NoKey),
        None => Some(0),
        Some(alias) => entries
            .iter()
            .position(|it| it.alias.to_lowercase() == alias.to_lowercase()),
    };
    let aliases = || StoreError::NoAlias(entries.iter().map(|it| it.alias.clone()).collect());
    let index = index.ok_or_else(aliases)?;
    let Entry { chain, key, .. } = entries.swap_remove(index);
    let pkcs8 = match key.ok_or(StoreError::NoKey)? {
        StoredKey::Pkcs8(key) => key,
        StoredKey::Jks(protected) => {
            let password = access.key_password.as_ref().or(access.password.as_ref());
            jks::unprotect(&protected, password.map_or("", Secret::reveal))?
        }
    };
    let own = chain.first().ok_or(StoreError::NoCertificate)?;
    let key = with_public_point(&pkcs8, own).unwrap_or_else(|| PrivateKeyDer::Pkcs8(pkcs8.into()));
    Ok((chain, key))
}

fn entries(bytes: &[u8], access: &StoreAccess) -> Result<Vec<Entry>, StoreError> {
    let password = access.password.as_ref().map(Secret::reveal);
    if bytes.starts_with(&jks::MAGIC) {
        jks::entries(bytes, password)
    } else if bytes.first() == Some(&DER_SEQUENCE) {
        pkcs12_entries(bytes, password.unwrap_or_default())
    } else if bytes.starts_with(&JCEKS_MAGIC) {
        Err(StoreError::Unreadable)
    } else {
        Err(StoreError::OtherFormat)
    }
}

fn pkcs12_entries(bytes: &[u8], password: &str) -> Result<Vec<Entry>, StoreError> {
    let store = KeyStore::from_pkcs12(bytes, password, Pkcs12ImportPolicy::Strict);
    let store = store.map_err(|error| match error {
        Pkcs12Error::MacError(_) => StoreError::Password,
        _ => StoreError::Unreadable,
    })?;
    let der = |certificate: &p12_keystore::Certificate| certificate.as_der().to_vec().into();
    let entries = store.entries().filter_map(|(alias, entry)| {
        let (chain, key) = match entry {
            KeyStoreEntry::PrivateKeyChain(pair) => (
                pair.certs().iter().map(der).collect(),
                Some(StoredKey::Pkcs8(pair.key().as_der().to_vec())),
            ),
            KeyStoreEntry::Certificate(certificate) => (vec![der(certificate)], None),
            KeyStoreEntry::Secret(_) => return None,
        };
        let alias = alias.clone();
        Some(Entry { alias, chain, key })
    });
    Ok(entries.collect())
}

/// Java stores an elliptic-curve key without its public point, which ring requires. `None` for other kinds of key.
fn with_public_point(pkcs8: &[u8], certificate: &[u8]) -> Option<PrivateKeyDer<'static>> {
    let certificate = Certificate::from_der(certificate).ok()?;
    let public = certificate.tbs_certificate().subject_public_key_info();
    if public.algorithm.oid != EC_PUBLIC_KEY {
        return None;
    }
    // RFC 5208 puts the key third. In RFC 5915, it has a version and the scalar, and the point has the tag [1].
    let outer = Vec::<Any>::from_der(pkcs8).ok()?;
    let mut fields = Vec::<Any>::from_der(outer.get(2)?.value()).ok()?;
    fields.truncate(2);
    let tag = Tag::ContextSpecific {
        constructed: true,
        number: TagNumber(1),
    };
    fields.push(Any::new(tag, public.subject_public_key.to_der().ok()?).ok()?);
    Some(PrivateKeyDer::Sec1(fields.to_der().ok()?.into()))
}
