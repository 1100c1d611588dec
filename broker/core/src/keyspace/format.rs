//! In which format everything else is stored, if not in the first: a later build notes it,
//! so that this one refuses what it would misread.

use bytes::Bytes;
use replicamq_proto::store::v1::Message;

use super::Damage;
use crate::message::view::{MessageView, StoredFormat};

pub(crate) const KIND: u8 = b'V';

/// The newest that this build reads. A store gets its format by what is in it, so that an older
/// build reads it as long as it can.
pub const FORMAT: u32 = RELEASE_0_4;

/// Not noted.
pub(crate) const FIRST: u32 = 1;

/// Durable subscriptions with a selector, who want fewer messages than an older build would send.
pub(crate) const SELECTORS: u32 = 2;

/// Messages and records that an older build would pass over, and durable subscriptions that are shared
/// or leave out what their own client publishes.
pub(crate) const MODEL: u32 = 3;

/// Messages of OpenWire clients, whose properties and texts an older build would pass on as they are.
pub(crate) const OPENWIRE: u32 = 4;

/// Durable subscriptions to several topics, of which an older build would make one for each.
pub(crate) const COLLECTIONS: u32 = 5;

/// The records that release 0.2.0 adds. `Broker::may_write` tells whether they may be written.
pub const RELEASE_0_2: u32 = 6;

/// The records that release 0.3.0 adds.
pub(crate) const RELEASE_0_3: u32 = 7;

/// The records that release 0.4.0 adds.
pub(crate) const RELEASE_0_4: u32 = 8;

/// What a store has at least that holds this message.
pub(crate) fn of(message: &Message) -> u32 {
    match MessageView::new(message).format() {
        StoredFormat::OpenWire => OPENWIRE,
        StoredFormat::Amqp | StoredFormat::Mqtt => RELEASE_0_2,
        // A message of an unknown format was read from this store, so it requires nothing new.
        StoredFormat::Stomp | StoredFormat::Unspecified | StoredFormat::Unknown => FIRST,
    }
}

/// The number that is noted.
pub(crate) fn parse(key: &[u8], value: &Bytes) -> Result<u32, Damage> {
    if key.len() != 1 {
        return Err(Damage::Key);
    }
    let number = value.as_ref().try_into().map_err(|_| Damage::Value)?;
    Ok(u32::from_be_bytes(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_four_bytes_are_a_format() {
        let value = Bytes::from_static(&[0, 0, 0, 2]);
        assert_eq!(parse(&[KIND], &value), Ok(2));
        assert_eq!(parse(&[KIND], &value.slice(1..)), Err(Damage::Value));
        assert_eq!(parse(&[KIND, 0], &value), Err(Damage::Key));
    }
}
