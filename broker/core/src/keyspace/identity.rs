//! The broker id, written once per store. Release 0.1.0 never reads this key, so it needs no format.

use bytes::Bytes;

use super::Damage;

pub(crate) const KIND: u8 = b'I';

pub(crate) fn parse(key: &[u8], value: &Bytes) -> Result<String, Damage> {
    if key.len() != 1 {
        return Err(Damage::Key);
    }
    String::from_utf8(value.to_vec()).map_err(|_| Damage::Value)
}
