//! The name of one branch of a distributed transaction, chosen by its transaction manager.

use std::fmt::{self, Write as _};
use std::str::FromStr;

use thiserror::Error;

/// The bound that the XA specification sets to each of the two ids.
const ID_BYTES_MAX: usize = 64;

/// The format that stands for no name at all.
const NONE: i32 = -1;

/// See the head of this file.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Xid {
    format_id: i32,
    global_id: Box<[u8]>,
    qualifier: Box<[u8]>,
}

/// No name of a branch: `XAER_INVAL`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error(
    "not a valid XID: expected XID:[FORMAT,globalId=HEX,branchId=HEX], with a global id of 1 to 64 bytes and a branch id of up to 64"
)]
pub struct InvalidXid;

impl Xid {
    /// A format other than -1, a global id of 1 to 64 bytes, and a branch qualifier of up to 64.
    pub fn new(format_id: i32, global_id: &[u8], qualifier: &[u8]) -> Result<Self, InvalidXid> {
        let fits = (1..=ID_BYTES_MAX).contains(&global_id.len()) && qualifier.len() <= ID_BYTES_MAX;
        if format_id == NONE || !fits {
            return Err(InvalidXid);
        }
        Ok(Self {
            format_id,
            global_id: global_id.into(),
            qualifier: qualifier.into(),
        })
    }

    /// How the ids are to be read, as the transaction manager knows.
    pub fn format_id(&self) -> i32 {
        self.format_id
    }

    /// The transaction that the branch belongs to.
    pub fn global_id(&self) -> &[u8] {
        &self.global_id
    }

    /// Which of its branches it is.
    pub fn qualifier(&self) -> &[u8] {
        &self.qualifier
    }
}

/// As ActiveMQ writes it, but with two digits for every byte: there, several names may look the same.
impl fmt::Display for Xid {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (global_id, qualifier) = (hex(&self.global_id), hex(&self.qualifier));
        let format_id = self.format_id;
        write!(
            formatter,
            "XID:[{format_id},globalId={global_id},branchId={qualifier}]"
        )
    }
}

impl FromStr for Xid {
    type Err = InvalidXid;

    fn from_str(text: &str) -> Result<Self, InvalidXid> {
        let inner = text.trim().strip_prefix("XID:[");
        let inner = inner.and_then(|inner| inner.strip_suffix(']'));
        let mut parts = inner.ok_or(InvalidXid)?.split(',');
        let mut part = |prefix| parts.next()?.strip_prefix(prefix);
        let (format_id, global_id, qualifier) = (part(""), part("globalId="), part("branchId="));
        let format_id = format_id.and_then(|number| number.parse().ok());
        let ids = global_id.and_then(unhex).zip(qualifier.and_then(unhex));
        let (format_id, (global_id, qualifier)) = format_id.zip(ids).ok_or(InvalidXid)?;
        match parts.next() {
            Some(_) => Err(InvalidXid),
            None => Self::new(format_id, &global_id, &qualifier),
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("a text grows as it is written");
        text
    })
}

fn unhex(text: &str) -> Option<Vec<u8>> {
    let (pairs, rest) = text.as_bytes().as_chunks::<2>();
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let byte = |pair: &[u8; 2]| u8::try_from(digit(pair[0])? << 4 | digit(pair[1])?).ok();
    rest.is_empty().then(|| pairs.iter().map(byte).collect())?
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn what_is_written_is_read(
            format_id in 0_i32..,
            global_id in prop::collection::vec(any::<u8>(), 0..66),
            qualifier in prop::collection::vec(any::<u8>(), 0..66),
        ) {
            let xid = Xid::new(format_id, &global_id, &qualifier);
            let fits = !global_id.is_empty() && global_id.len() <= 64 && qualifier.len() <= 64;
            prop_assert_eq!(xid.is_ok(), fits);
            if let Ok(xid) = xid {
                prop_assert_eq!(xid.to_string().parse(), Ok(xid));
            }
        }

        #[test]
        fn any_text_is_a_name_or_none(text in "XID:\\[[0-9a,=globalIdbranch\u{e9}-]{0,60}\\]") {
            drop(text.parse::<Xid>());
        }
    }

    #[test]
    fn it_reads_as_in_activemq() {
        let xid = Xid::new(7, &[0, 0xab], &[]).unwrap();
        assert_eq!(xid.to_string(), "XID:[7,globalId=00ab,branchId=]");
        for text in [
            "",
            "XID:[7]",
            "XID:[-1,globalId=00,branchId=]",
            "XID:[7,globalId=0,branchId=]",
            "XID:[7,globalId=00,branchId=,]",
        ] {
            assert_eq!(text.parse::<Xid>(), Err(InvalidXid), "{text}");
        }
    }
}
