//! PostgreSQL's request for TLS, and the structure of its server's messages.

use replicamq_config::{DatabaseTls, DatabaseTlsMode};
use replicamq_core::MESSAGE_BYTES_MAX;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{NO_TLS, Stream, encrypt};
use crate::sql::error::SqlError;

const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// Well above the largest record.
const ROW_BYTES_MAX: usize = 4 * MESSAGE_BYTES_MAX;

/// For all other messages, of which errors are the longest.
const OTHER_BYTES_MAX: usize = 1 << 20;

/// The fields of a column's description after its name.
const COLUMN_BYTES: usize = 18;

/// The field of a notice that names its source file. Unlike the text, it is not translated.
const FROM_SYNCHRONOUS_REPLICATION: &[u8] = b"Fsyncrep.c";

pub(super) async fn negotiate(
    mut plain: Stream,
    tls: &DatabaseTls,
    host: &str,
) -> Result<Stream, SqlError> {
    if tls.mode == DatabaseTlsMode::Disable {
        return Ok(plain);
    }
    plain.write_all(&SSL_REQUEST).await?;
    // Unbuffered, so that no clear text after this byte can pass as part of the encrypted session.
    match plain.read_u8().await? {
        b'S' => encrypt(plain, tls, host).await,
        b'N' if tls.mode == DatabaseTlsMode::Prefer => Ok(plain),
        b'N' => Err(SqlError::tls(NO_TLS)),
        other => Err(SqlError::malformed(format!(
            "0x{other:02x} in response to the request for TLS"
        ))),
    }
}

/// The length of the complete messages at the start of `bytes`. sqlx ignores surplus bytes and several types of
/// message, so it would take a corrupt row for a shorter or a missing one.
///
/// sqlx also ignores the warning that a commit has stopped waiting for its standby, so that ends the connection.
pub(super) fn complete_messages(bytes: &[u8]) -> Result<usize, SqlError> {
    let mut rest = bytes;
    while let Some((&[kind, length @ ..], after)) = rest.split_first_chunk::<5>() {
        let length = u32::from_be_bytes(length) as usize;
        let malformed =
            || SqlError::malformed(format!("a message of type 0x{kind:02x} and {length} bytes"));
        let bytes_max = match kind {
            b'1' | b'2' | b'3' | b'I' | b'n' | b's' => 0,
            b'Z' => 1,
            b'D' => ROW_BYTES_MAX,
            b'C' | b'E' | b'K' | b'N' | b'R' | b'S' | b'T' | b't' => OTHER_BYTES_MAX,
            _ => return Err(malformed()),
        };
        let body_bytes = length.checked_sub(4).filter(|count| *count <= bytes_max);
        let Some((body, after)) = after.split_at_checked(body_bytes.ok_or_else(malformed)?) else {
            break;
        };
        if !skip_fields(kind, body).is_some_and(<[u8]>::is_empty) {
            return Err(malformed());
        }
        let mut fields = body.split(|byte| *byte == 0);
        if kind == b'N' && fields.any(|field| field == FROM_SYNCHRONOUS_REPLICATION) {
            return Err(SqlError::unreplicated());
        }
        rest = after;
    }
    Ok(bytes.len() - rest.len())
}

/// Like the other `skip_` functions, returns the bytes that remain, or `None` if there are too few.
fn skip_fields(kind: u8, mut body: &[u8]) -> Option<&[u8]> {
    match kind {
        b'C' => skip_string(body),
        b'D' => skip_list(body, skip_value),
        b'E' | b'N' => loop {
            match body.split_first()? {
                (0, rest) => return Some(rest),
                (_, field) => body = skip_string(field)?,
            }
        },
        b'S' => skip_string(skip_string(body)?),
        b'T' => skip_list(body, |column| skip_string(column)?.get(COLUMN_BYTES..)),
        b't' => skip_list(body, |type_id| type_id.get(4..)),
        b'Z' => body.get(1..),
        _ => Some(&[]),
    }
}

fn skip_list(bytes: &[u8], skip_item: fn(&[u8]) -> Option<&[u8]>) -> Option<&[u8]> {
    let (count, items) = bytes.split_first_chunk()?;
    (0..u16::from_be_bytes(*count)).try_fold(items, |rest, _| skip_item(rest))
}

fn skip_string(bytes: &[u8]) -> Option<&[u8]> {
    bytes.splitn(2, |byte| *byte == 0).nth(1)
}

fn skip_value(bytes: &[u8]) -> Option<&[u8]> {
    let (length, rest) = bytes.split_first_chunk()?;
    match i32::from_be_bytes(*length) {
        -1 => Some(rest),
        length => rest.get(usize::try_from(length).ok()?..),
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    fn row(rng: &mut StdRng) -> Vec<u8> {
        let count: u16 = rng.random_range(1..6);
        let mut body = count.to_be_bytes().to_vec();
        for _ in 0..count {
            let length: i32 = rng.random_range(-1..40);
            body.extend(length.to_be_bytes());
            body.extend((0..length).map(|_| rng.random::<u8>()));
        }
        let length = u32::try_from(body.len() + 4).unwrap().to_be_bytes();
        [&b"D"[..], &length, &body].concat()
    }

    #[test]
    fn rows_pass_only_when_they_are_complete() {
        let mut rng = StdRng::seed_from_u64(1);
        for _ in 0..200 {
            let first = row(&mut rng);
            let both = [first.clone(), row(&mut rng)].concat();
            for end in 0..=both.len() {
                let boundary = [both.len(), first.len(), 0]
                    .into_iter()
                    .find(|at| *at <= end);
                assert_eq!(complete_messages(&both[..end]).ok(), boundary);
            }
        }
    }

    #[test]
    fn a_row_with_a_wrong_length_or_column_count_never_passes() {
        let mut rng = StdRng::seed_from_u64(2);
        for _ in 0..5_000 {
            let mut bytes = [row(&mut rng), row(&mut rng)].concat();
            bytes[rng.random_range(1..7_usize)] ^= rng.random_range(1..=u8::MAX);
            assert_eq!(complete_messages(&bytes).unwrap_or(0), 0, "{bytes:?}");
            super::super::fuzz::reply(&bytes);
        }
    }

    #[test]
    fn an_impossible_length_is_refused_from_the_header_alone() {
        for header in [
            b"D\xff\xff\xff\xf0",
            b"E\x01\0\0\0",
            b"D\0\0\0\x03",
            b"2\0\0\0\x05",
        ] {
            assert!(complete_messages(header).is_err(), "{header:?}");
        }
    }
}
