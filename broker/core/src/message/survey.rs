//! Gathers, chunk by chunk, what a consumer's frame must state about a body before the body is read again.

use bytes::Bytes;
use replicamq_proto::store::v1::ExternalBody;
use twox_hash::XxHash3_64;

use super::text::{Conversion, Transcoder};

/// The encoding of a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// Any bytes, which may be UTF-8 text.
    Plain,
    /// The content of an OpenWire text message: a length and modified UTF-8.
    JavaText,
}

/// Continues a body's checksum with its next chunk.
pub(crate) fn checksum(so_far: u64, chunk: &[u8]) -> u64 {
    XxHash3_64::oneshot_with_seed(so_far, chunk)
}

#[derive(Debug)]
pub(crate) struct Survey {
    encoding: Encoding,
    transcoder: Transcoder,
    /// The start of a UTF-8 character that the previous piece cut off.
    carry: Vec<u8>,
    pub(crate) body: ExternalBody,
}

impl Survey {
    pub(crate) fn new(handle: Bytes, encoding: Encoding) -> Self {
        Self {
            encoding,
            transcoder: Transcoder::new(match encoding {
                Encoding::Plain => Conversion::ToModifiedUtf8,
                Encoding::JavaText => Conversion::ToUtf8,
            }),
            carry: Vec::new(),
            body: ExternalBody {
                id: handle,
                is_utf8: true,
                ..ExternalBody::default()
            },
        }
    }

    pub(crate) fn add(&mut self, chunk: &[u8], is_last: bool) {
        self.body.length += chunk.len() as u64;
        self.body.checksum = checksum(self.body.checksum, chunk);
        match self.encoding {
            Encoding::Plain => {
                self.inspect(chunk, is_last);
                // Anything but UTF-8 is never converted.
                if self.body.is_utf8 {
                    let length = &mut self.body.converted_length;
                    let mut count = |piece: &[u8]| *length += piece.len() as u64;
                    self.transcoder.convert(chunk, is_last, &mut count);
                }
            }
            Encoding::JavaText => {
                let mut text = Vec::with_capacity(chunk.len());
                let mut keep = |piece: &[u8]| text.extend_from_slice(piece);
                self.transcoder.convert(chunk, is_last, &mut keep);
                self.body.converted_length += text.len() as u64;
                self.inspect(&text, is_last);
            }
        }
    }

    /// Looks at the next bytes that a STOMP consumer would get.
    fn inspect(&mut self, bytes: &[u8], is_last: bool) {
        self.body.has_nul = self.body.has_nul || memchr::memchr(0, bytes).is_some();
        if !self.body.is_utf8 {
            return;
        }
        let mut joined = std::mem::take(&mut self.carry);
        let bytes = if joined.is_empty() {
            bytes
        } else {
            joined.extend_from_slice(bytes);
            &joined
        };
        match str::from_utf8(bytes) {
            Ok(_) => {}
            Err(cut) if cut.error_len().is_none() && !is_last => {
                self.carry = bytes[cut.valid_up_to()..].to_vec();
            }
            Err(_) => self.body.is_utf8 = false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn surveyed(encoding: Encoding, chunks: [&[u8]; 2]) -> (u64, bool, bool) {
        let mut survey = Survey::new(Bytes::new(), encoding);
        survey.add(chunks[0], false);
        survey.add(chunks[1], true);
        let body = survey.body;
        (body.converted_length, body.is_utf8, body.has_nul)
    }

    #[test]
    fn a_character_may_span_two_chunks() {
        let (start, end) = "a😀".as_bytes().split_at(3);
        assert_eq!(surveyed(Encoding::Plain, [start, end]), (7, true, false));
        let java = [&b"\0\0\0\x08\xed\xa0"[..], b"\xbd\xed\xb8\x80\xc0\x80"];
        assert_eq!(surveyed(Encoding::JavaText, java), (5, true, true));
    }

    #[test]
    fn a_body_that_ends_inside_a_character_is_not_utf8() {
        let (_, is_utf8, _) = surveyed(Encoding::Plain, [b"abc", b"\xf0\x9f"]);
        assert!(!is_utf8);
    }
}
