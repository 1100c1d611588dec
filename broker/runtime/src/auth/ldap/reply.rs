//! Reads and checks an LDAP server's replies before the client library parses them.
//!
//! The library has no limit on size or nesting, and neither a failed allocation nor a stack overflow can be contained.
//! It also takes an empty result code for success.

use anyhow::{Context, bail, ensure};
use tokio::io::{AsyncRead, AsyncReadExt};

/// For all replies of one connection, which serves one login.
const BYTES_MAX: usize = 16 << 20;
const ELEMENTS_MAX: usize = 500_000;
/// The values of a search result are at depth 5.
const DEPTH_MAX: usize = 16;

const CONSTRUCTED: u8 = 0x20;
const LONG_LENGTH: u8 = 0x80;
const INTEGER: u8 = 0x02;
const OCTET_STRING: u8 = 0x04;
const ENUMERATED: u8 = 0x0a;
const SEQUENCE: u8 = 0x30;
const BIND_RESPONSE: u8 = 0x61;
const SEARCH_ENTRY: u8 = 0x64;
const SEARCH_DONE: u8 = 0x65;
const SEARCH_REFERENCE: u8 = 0x73;
const EXTENDED_RESPONSE: u8 = 0x78;
const INTERMEDIATE_RESPONSE: u8 = 0x79;

/// One `LDAPMessage` of RFC 4511.
pub(super) struct Reply {
    pub(super) bytes: Vec<u8>,
    /// `None` unless the message ends an operation.
    pub(super) result_code: Option<usize>,
}

/// Counts the replies of one connection against the limits.
#[derive(Default)]
pub(super) struct ReplyReader {
    bytes: usize,
    elements: usize,
}

impl ReplyReader {
    /// Reads exactly one message, so that no clear text is buffered when TLS starts.
    pub(super) async fn read(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
    ) -> anyhow::Result<Reply> {
        let mut bytes = Vec::new();
        append(stream, &mut bytes, 2).await?;
        ensure!(bytes[0] == SEQUENCE, "malformed reply: not an LDAP message");
        let length = match bytes[1].checked_sub(LONG_LENGTH) {
            None => usize::from(bytes[1]),
            Some(count) => {
                append(stream, &mut bytes, count.into()).await?;
                number(&bytes[2..]).context("malformed reply")?
            }
        };
        let header = bytes.len();
        self.bytes = (self.bytes + header).saturating_add(length);
        ensure!(
            self.bytes <= BYTES_MAX,
            "the replies exceed {} MiB",
            BYTES_MAX >> 20
        );
        append(stream, &mut bytes, length).await?;
        let content = &mut bytes[header..];
        let checked = self
            .check_nesting(content, 1)
            .and_then(|()| check_message(content));
        let result_code = checked.context("malformed reply")?;
        Ok(Reply { bytes, result_code })
    }

    fn check_nesting(&mut self, mut input: &mut [u8], depth: usize) -> anyhow::Result<()> {
        ensure!(
            depth <= DEPTH_MAX,
            "more than {DEPTH_MAX} levels of nesting"
        );
        while !input.is_empty() {
            self.elements += 1;
            ensure!(
                self.elements <= ELEMENTS_MAX,
                "more than {ELEMENTS_MAX} elements"
            );
            let (tag, content) = take_element(&mut input)?;
            if tag & CONSTRUCTED != 0 {
                self.check_nesting(content, depth + 1)?;
            }
        }
        Ok(())
    }
}

async fn append(
    stream: &mut (impl AsyncRead + Unpin),
    bytes: &mut Vec<u8>,
    count: usize,
) -> anyhow::Result<()> {
    let read = stream.take(count as u64).read_to_end(bytes).await?;
    ensure!(read == count, "the server closed the connection");
    Ok(())
}

/// The cookie in the value of a paged results control (RFC 2696). The library would parse it without a limit on nesting.
pub(super) fn page_cookie(mut value: Vec<u8>) -> anyhow::Result<Vec<u8>> {
    let mut fields = take_tagged(&mut &mut *value, SEQUENCE)?;
    take_tagged(&mut fields, INTEGER)?;
    Ok(take_tagged(&mut fields, OCTET_STRING)?.to_vec())
}

/// Returns the result code, and makes the result's texts valid UTF-8.
fn check_message(mut message: &mut [u8]) -> anyhow::Result<Option<usize>> {
    number(take_tagged(&mut message, INTEGER)?)?;
    let (tag, mut operation) = take_element(&mut message)?;
    match tag {
        BIND_RESPONSE | SEARCH_DONE | EXTENDED_RESPONSE => {}
        // The library would read these as a result if they began with a result code.
        SEARCH_ENTRY | SEARCH_REFERENCE | INTERMEDIATE_RESPONSE
            if operation.first() != Some(&ENUMERATED) =>
        {
            return Ok(None);
        }
        _ => bail!("unexpected operation {tag:#04x}"),
    }
    let code = number(take_tagged(&mut operation, ENUMERATED)?)?;
    // The matched DN and the diagnostic. A refusal in Latin-1 must still count as a wrong password.
    for _ in 0..2 {
        let text = take_tagged(&mut operation, OCTET_STRING)?;
        if str::from_utf8(text).is_err() {
            for byte in text.iter_mut().filter(|byte| !byte.is_ascii()) {
                *byte = b'?';
            }
        }
    }
    Ok(Some(code))
}

#[expect(
    clippy::mut_mut,
    reason = "a cursor over bytes that are changed in place"
)]
fn take_tagged<'a>(input: &mut &'a mut [u8], expected: u8) -> anyhow::Result<&'a mut [u8]> {
    let (tag, content) = take_element(input)?;
    ensure!(
        tag == expected,
        "tag {tag:#04x} in place of {expected:#04x}"
    );
    Ok(content)
}

/// Removes one BER element, and returns its tag and content.
#[expect(
    clippy::mut_mut,
    reason = "a cursor over bytes that are changed in place"
)]
fn take_element<'a>(input: &mut &'a mut [u8]) -> anyhow::Result<(u8, &'a mut [u8])> {
    let mut take = |count: usize| {
        input
            .split_off_mut(..count)
            .context("an element is incomplete")
    };
    let header = take(2)?;
    let length = match header[1].checked_sub(LONG_LENGTH) {
        None => usize::from(header[1]),
        Some(count) => number(take(count.into())?)?,
    };
    Ok((header[0], take(length)?))
}

/// A big-endian number of at most 32 bits, with any leading zeros.
fn number(bytes: &[u8]) -> anyhow::Result<usize> {
    ensure!(!bytes.is_empty(), "a number is empty");
    let push = |value: u32, byte: &u8| Some(value.checked_mul(256)? + u32::from(*byte));
    let value = bytes.iter().try_fold(0, push);
    Ok(value.context("a number is too large")? as usize)
}

/// The library must parse each accepted reply as exactly one element.
#[cfg(any(test, fuzzing))]
#[cfg_attr(
    not(fuzzing),
    expect(unreachable_pub, reason = "exported to the fuzzer only")
)]
pub fn fuzz_ldap_replies(mut data: &[u8]) {
    use futures::FutureExt;

    drop(page_cookie(data.to_vec()));
    let mut reader = ReplyReader::default();
    while let Some(Ok(reply)) = reader.read(&mut data).now_or_never() {
        let (rest, _) = ldap3::asn1::parse_tag(&reply.bytes).expect("a checked reply is BER");
        assert!(rest.is_empty());
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn the_library_parses_every_accepted_mutation_of_the_corpus() {
        replicamq_fuzzing::replay("ldap_replies", |data| {
            fuzz_ldap_replies(data);
            let mut rng = StdRng::seed_from_u64(1);
            for _ in 0..data.len().min(100) * 10 {
                let mut mutated = data.to_vec();
                mutated[rng.random_range(..data.len())] = rng.random();
                fuzz_ldap_replies(&mutated);
            }
        });
    }

    #[tokio::test]
    async fn the_padded_lengths_of_active_directory_are_accepted() {
        let refusal = b"\x30\x84\0\0\0\x10\x02\x01\x01\x61\x84\0\0\0\x07\x0a\x01\x31\x04\0\x04\0";
        let reply = ReplyReader::default()
            .read(&mut &refusal[..])
            .await
            .unwrap();
        assert_eq!((&*reply.bytes, reply.result_code), (&refusal[..], Some(49)));
    }
}
