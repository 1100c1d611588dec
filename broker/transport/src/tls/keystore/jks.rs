//! Reads the JKS format: a list of entries, followed by a SHA-1 digest that includes the password.

use bytes::Buf;
use sha1::{Digest, Sha1};
use tokio_rustls::rustls::pki_types::CertificateDer;
use x509_cert::der::Decode;
use x509_cert::der::asn1::AnyRef;

use super::{Entry, StoreError, StoredKey};

pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

const VERSION: u32 = 2;
const PRIVATE_KEY: u32 = 1;
const TRUSTED_CERTIFICATE: u32 = 2;
const DIGEST_BYTES: usize = 20;

/// The format puts this text between the password and the content.
const DIGEST_SALT: &[u8] = b"Mighty Aphrodite";

/// As in Java, the digest is not checked without a password.
pub(super) fn entries(bytes: &[u8], password: Option<&str>) -> Result<Vec<Entry>, StoreError> {
    let parts = bytes.split_last_chunk::<DIGEST_BYTES>();
    let (content, digest) = parts.ok_or(StoreError::Unreadable)?;
    if password.is_some_and(|password| hash(password, &[DIGEST_SALT, content]) != *digest) {
        return Err(StoreError::Password);
    }
    Reader(content).entries().ok_or(StoreError::Unreadable)
}

/// Returns the key in PKCS #8. The protected form is a salt, the key mixed with a chain of digests, and a check digest.
pub(super) fn unprotect(protected: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let fields = Vec::<AnyRef<'_>>::from_der(protected).unwrap_or_default();
    let parts = fields.get(1).and_then(|data| {
        let (salt, rest) = data.value().split_first_chunk::<DIGEST_BYTES>()?;
        Some((*salt, rest.split_last_chunk::<DIGEST_BYTES>()?))
    });
    let (salt, (mixed, check)) = parts.ok_or(StoreError::Unreadable)?;
    let digests = std::iter::successors(Some(salt), |previous| Some(hash(password, &[previous])));
    let pairs = mixed.iter().zip(digests.skip(1).flatten());
    let key: Vec<u8> = pairs.map(|(byte, mask)| byte ^ mask).collect();
    if hash(password, &[&key]) != *check {
        return Err(StoreError::KeyPassword);
    }
    Ok(key)
}

fn hash(password: &str, parts: &[&[u8]]) -> [u8; DIGEST_BYTES] {
    let mut hash = Sha1::new();
    for unit in password.encode_utf16() {
        hash.update(unit.to_be_bytes());
    }
    for part in parts {
        hash.update(part);
    }
    hash.finalize().into()
}

/// Each method returns `None` if the input ends early.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn entries(&mut self) -> Option<Vec<Entry>> {
        self.0.split_off(..MAGIC.len())?;
        self.number().filter(|version| *version == VERSION)?;
        (0..self.number()?).map(|_| self.entry()).collect()
    }

    fn entry(&mut self) -> Option<Entry> {
        let kind = self.number()?;
        let alias = String::from_utf8_lossy(self.text()?).into_owned();
        let _created_ms = self.0.try_get_u64().ok()?;
        let (key, certificates) = match kind {
            PRIVATE_KEY => (Some(StoredKey::Jks(self.bytes()?)), self.number()?),
            TRUSTED_CERTIFICATE => (None, 1),
            _ => return None,
        };
        let chain = (0..certificates).map(|_| self.certificate());
        let chain = chain.collect::<Option<_>>()?;
        Some(Entry { alias, chain, key })
    }

    fn certificate(&mut self) -> Option<CertificateDer<'static>> {
        self.text().filter(|kind| kind == b"X.509")?;
        self.bytes().map(Into::into)
    }

    fn number(&mut self) -> Option<u32> {
        self.0.try_get_u32().ok()
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let length = self.0.try_get_u16().ok()?;
        self.0.split_off(..usize::from(length))
    }

    fn bytes(&mut self) -> Option<Vec<u8>> {
        let length = usize::try_from(self.number()?).ok()?;
        self.0.split_off(..length).map(<[u8]>::to_vec)
    }
}
