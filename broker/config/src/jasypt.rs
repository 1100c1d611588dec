//! Decrypts the `ENC(…)` values that Jasypt, and so `activemq encrypt`, produces. Errors never quote a value.

use std::str::FromStr;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit};
use md5::{Digest, Md5};
use pbkdf2::pbkdf2_hmac;
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use sha1::Sha1;
use sha2::{Sha256, Sha512};

use crate::{Secret, trim_text};

/// The environment variable from which ActiveMQ takes the password.
pub(crate) const PASSWORD_VARIABLE: &str = "ACTIVEMQ_ENCRYPTION_PASSWORD";

/// Jasypt's default.
pub(crate) const ITERATIONS: u16 = 1_000;

const ALGORITHMS: [(&str, Algorithm); 6] = [
    ("PBEWithMD5AndDES", Algorithm::Md5Des),
    ("PBEWithSHA1AndDESede", Algorithm::Sha1TripleDes),
    ("PBEWithHMACSHA256AndAES_128", Algorithm::Sha256Aes(16)),
    ("PBEWithHMACSHA256AndAES_256", Algorithm::Sha256Aes(32)),
    ("PBEWithHMACSHA512AndAES_128", Algorithm::Sha512Aes(16)),
    ("PBEWithHMACSHA512AndAES_256", Algorithm::Sha512Aes(32)),
];

/// The AES variants hold the key's length in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Algorithm {
    #[default]
    Md5Des,
    Sha1TripleDes,
    Sha256Aes(usize),
    Sha512Aes(usize),
}

impl FromStr for Algorithm {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_named = |(name, _): &(&str, Self)| name.eq_ignore_ascii_case(text.trim());
        let found = ALGORITHMS.into_iter().find(is_named);
        found.map(|(_, algorithm)| algorithm).ok_or_else(|| {
            let names = ALGORITHMS.map(|(name, _)| name).join(", ");
            format!("the algorithm {text:?} is not one of {names}")
        })
    }
}

/// The settings of a `StandardPBEStringEncryptor`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Jasypt {
    pub(crate) algorithm: Algorithm,
    pub(crate) password: Secret,
    pub(crate) iterations: u16,
}

impl Jasypt {
    /// The text inside `ENC(…)`, or `None` if the value is not encrypted.
    pub fn ciphertext(value: &str) -> Option<&str> {
        trim_text(value).strip_prefix("ENC(")?.strip_suffix(')')
    }

    /// `None` if the text is malformed, or was encrypted with another password or algorithm.
    pub fn decrypt(&self, ciphertext: &str) -> Option<String> {
        self.decrypt_bytes(&BASE64_STANDARD.decode(ciphertext.trim()).ok()?)
    }

    /// Like [`Self::decrypt`], for an encryptor with `stringOutputType="hexadecimal"`.
    pub(crate) fn decrypt_hexadecimal(&self, ciphertext: &str) -> Option<String> {
        self.decrypt_bytes(&hex::decode(ciphertext.trim()).ok()?)
    }

    fn decrypt_bytes(&self, bytes: &[u8]) -> Option<String> {
        let plain = match self.algorithm {
            Algorithm::Md5Des => self.des(bytes),
            Algorithm::Sha1TripleDes => self.triple_des(bytes),
            Algorithm::Sha256Aes(length) => self.aes(bytes, length, pbkdf2_hmac::<Sha256>),
            Algorithm::Sha512Aes(length) => self.aes(bytes, length, pbkdf2_hmac::<Sha512>),
        };
        // The formats have no checksum. One wrong password in 256 yields valid padding, but hardly ever text.
        let text = String::from_utf8(plain?).ok();
        text.filter(|text| !text.contains(char::is_control))
    }

    /// PBES1 of RFC 8018.
    fn des(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (salt, data) = bytes.split_at_checked(8)?;
        let first = Md5::digest([self.password.reveal().as_bytes(), salt].concat());
        let derived = (1..self.iterations).fold(first, |hash, _| Md5::digest(hash));
        decrypt_cbc::<des::Des>(&derived[..8], &derived[8..], data)
    }

    /// Appendix B of RFC 7292.
    fn triple_des(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (salt, data) = bytes.split_at_checked(8)?;
        let (password, rounds) = (self.password.reveal(), i32::from(self.iterations));
        let derive = |kind, length| derive_key_utf8::<Sha1>(password, salt, kind, rounds, length);
        let key = derive(Pkcs12KeyType::EncryptionKey, 24).ok()?;
        decrypt_cbc::<des::TdesEde3>(&key, &derive(Pkcs12KeyType::Iv, 8).ok()?, data)
    }

    /// PBES2 of RFC 8018, with the salt and the initialization vector before the data.
    fn aes(
        &self,
        bytes: &[u8],
        key_length: usize,
        derive: impl Fn(&[u8], &[u8], u32, &mut [u8]),
    ) -> Option<Vec<u8>> {
        let (salt, rest) = bytes.split_at_checked(16)?;
        let (vector, data) = rest.split_at_checked(16)?;
        let (password, mut key) = (self.password.reveal().as_bytes(), vec![0; key_length]);
        derive(password, salt, self.iterations.into(), &mut key);
        match key_length {
            16 => decrypt_cbc::<aes::Aes128>(&key, vector, data),
            _ => decrypt_cbc::<aes::Aes256>(&key, vector, data),
        }
    }
}

fn decrypt_cbc<C: BlockCipherDecrypt + KeyInit>(
    key: &[u8],
    vector: &[u8],
    data: &[u8],
) -> Option<Vec<u8>> {
    let decryptor = cbc::Decryptor::<C>::new_from_slices(key, vector).ok()?;
    decryptor.decrypt_padded_vec::<Pkcs7>(data).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `pässword 1`, encrypted by Jasypt with the password `master`, in the order of `ALGORITHMS`.
    const ENCRYPTED: [&str; 6] = [
        "/iWzlhgnePZ+4vD1vvy65SYNuDA3UAG6",
        "zZmfLLkR7Moh5P/lY0i4zOVEnB+3aCKj",
        "GGkjqnO8mkvhuJ91svYyA6JwUJfW3vwD9QVwojluhuLnCOIHtXrTmnm0N5QQXnfg",
        "eO8QYLHSbMshTpAJYO4caUccyTfHRtEKmWoEaHCe/fyVc/gXsZCAgOjfSmL7u0pe",
        "LDyZzsL0uIR2poV6GTlx7NhGZeJNjS1jOA02cRrvTsVTa8CrG9SAj0GXM144OG5q",
        "5rKHXE+tJiRzLbKlIw//S1+i3c/yGxxps9hp3/jpctH+2DFgkf5G4gEeKQZaE9TQ",
    ];

    #[test]
    fn values_that_jasypt_encrypted_need_the_right_password() {
        for ((name, _), ciphertext) in ALGORITHMS.into_iter().zip(ENCRYPTED) {
            let with = |password: &str| Jasypt {
                algorithm: name.to_uppercase().parse().unwrap(),
                password: password.parse().unwrap(),
                iterations: ITERATIONS,
            };
            let decrypted = with("master").decrypt(ciphertext);
            assert_eq!(decrypted.as_deref(), Some("pässword 1"), "{name}");
            assert_eq!(with("other").decrypt(ciphertext), None, "{name}");
            for length in (0..ciphertext.len()).step_by(4) {
                assert_eq!(with("master").decrypt(&ciphertext[..length]), None);
            }
        }
    }
}
