//! Reads and writes export files as streams. docs/export.md specifies the format.

#[cfg(test)]
mod tests;

use std::io::{self, ErrorKind, Read, Write};

use bytes::{Bytes, BytesMut};
use prost::Message as _;
use replicamq_core::admin::IMPORT_BODY_BYTES_MAX;
use replicamq_proto::archive::v1::record::Kind;
use replicamq_proto::archive::v1::{Entry, FileEnd, FileHeader, Record, Target, TargetKind};
use replicamq_proto::store::v1::ExternalBody;
use thiserror::Error;

const MAGIC: [u8; 8] = *b"RMQEXP\r\n";
/// Adds MQTT sessions and retained messages.
pub(super) const VERSION: u32 = 2;
/// Release 0.2.0 reads only this version.
pub(super) const VERSION_WITHOUT_MQTT: u32 = 1;

/// A larger body follows its entry in records of this size.
const BODY_RECORD_BYTES: usize = 512 << 10;

/// Above the largest message whose body is stored inline.
const RECORD_BYTES_MAX: u32 = 64 << 20;

#[derive(Debug, Error)]
pub(super) enum FileError {
    #[error(
        "it is not an export file: create one with `replicamq export`, and decompress it if necessary"
    )]
    NotAnExport,
    #[error(
        "it has format version {0}, and this release reads versions up to {VERSION}: import it with the release that wrote it, or a later one"
    )]
    Version(u32),
    #[error("it is incomplete after byte {0}: copy it again, or repeat the export")]
    Truncated(u64),
    #[error("it is corrupt at byte {offset} ({reason}): copy it again, or repeat the export")]
    Corrupt { offset: u64, reason: &'static str },
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The content of a file. An entry belongs to the last target before it, and holds its complete body.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Item {
    Target(Target),
    Entry(Box<Entry>),
}

fn preamble(version: u32) -> Vec<u8> {
    [&MAGIC[..], &version.to_be_bytes()].concat()
}

/// Each checksum continues the previous one, so it also detects missing and reordered records.
fn next_checksum(previous: u32, length: [u8; 4], payload: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(previous, &length), payload)
}

#[derive(Debug)]
pub(super) struct Writer<W> {
    output: W,
    checksum: u32,
    entries: u64,
}

impl<W: Write> Writer<W> {
    pub(super) fn new(mut output: W, header: FileHeader, version: u32) -> io::Result<Self> {
        output.write_all(&preamble(version))?;
        let mut writer = Self {
            output,
            checksum: crc32c::crc32c(&preamble(version)),
            entries: 0,
        };
        writer.record(Kind::Header(header))?;
        Ok(writer)
    }

    pub(super) fn write(&mut self, item: Item) -> io::Result<()> {
        let mut entry = match item {
            Item::Target(target) => return self.record(Kind::Target(target)),
            Item::Entry(entry) => entry,
        };
        let mut body = Bytes::new();
        if let Some(message) = &mut entry.message
            && message.body.len() > BODY_RECORD_BYTES
        {
            body = std::mem::take(&mut message.body);
            message.external_body = Some(Box::new(ExternalBody {
                length: body.len() as u64,
                ..ExternalBody::default()
            }));
        }
        self.entries += 1;
        self.record(Kind::Entry(entry))?;
        let mut parts = body.chunks(BODY_RECORD_BYTES);
        parts.try_for_each(|part| self.record(Kind::Body(body.slice_ref(part))))
    }

    /// Writes the end record, without which a reader rejects the file.
    pub(super) fn finish(mut self) -> io::Result<W> {
        let entries = self.entries;
        self.record(Kind::End(FileEnd { entries }))?;
        self.output.flush()?;
        Ok(self.output)
    }

    fn record(&mut self, kind: Kind) -> io::Result<()> {
        let payload = Record { kind: Some(kind) }.encode_to_vec();
        let length = u32::try_from(payload.len()).map_err(io::Error::other)?;
        self.checksum = next_checksum(self.checksum, length.to_be_bytes(), &payload);
        self.output.write_all(&length.to_be_bytes())?;
        self.output.write_all(&payload)?;
        self.output.write_all(&self.checksum.to_be_bytes())
    }
}

#[derive(Debug)]
pub(super) struct Reader<R> {
    input: R,
    pub(super) header: FileHeader,
    checksum: u32,
    /// The start of the current record, and the end of the bytes read so far.
    record_offset: u64,
    offset: u64,
    entries: u64,
    has_target: bool,
}

impl<R: Read> Reader<R> {
    pub(super) fn new(input: R) -> Result<Self, FileError> {
        let mut reader = Self {
            input,
            header: FileHeader::default(),
            checksum: 0,
            record_offset: 0,
            offset: 0,
            entries: 0,
            has_target: false,
        };
        match reader.array() {
            Ok(MAGIC) => {}
            Ok(_) | Err(FileError::Truncated(_)) => return Err(FileError::NotAnExport),
            Err(error) => return Err(error),
        }
        match u32::from_be_bytes(reader.array()?) {
            version @ VERSION_WITHOUT_MQTT..=VERSION => {
                reader.checksum = crc32c::crc32c(&preamble(version));
            }
            other => return Err(FileError::Version(other)),
        }
        match reader.record()? {
            Kind::Header(header) if !header.id.is_empty() => reader.header = header,
            _ => return Err(reader.corrupt("the header is missing")),
        }
        Ok(reader)
    }

    /// The next item, whose checksums are valid. `None` means that the file is complete; do not call it again then.
    pub(super) fn read(&mut self) -> Result<Option<Item>, FileError> {
        match self.record()? {
            Kind::Target(target) if target.kind() != TargetKind::Unspecified => {
                self.has_target = true;
                Ok(Some(Item::Target(target)))
            }
            Kind::Entry(mut entry) if self.has_target => {
                let message = entry.message.as_mut();
                let message = message.ok_or_else(|| self.corrupt("an entry has no message"))?;
                if let Some(external) = message.external_body.take() {
                    message.body = self.body(external.length)?;
                }
                self.entries += 1;
                Ok(Some(Item::Entry(entry)))
            }
            Kind::End(end) if end.entries == self.entries => {
                self.record_offset = self.offset;
                match self.array::<1>() {
                    Err(FileError::Truncated(_)) => Ok(None),
                    Err(error) => Err(error),
                    Ok(_) => Err(self.corrupt("data follows the end record")),
                }
            }
            _ => Err(self.corrupt("a record is out of place")),
        }
    }

    fn body(&mut self, length: u64) -> Result<Bytes, FileError> {
        if length > IMPORT_BODY_BYTES_MAX {
            return Err(self.corrupt("a body is too large"));
        }
        let mut body = BytesMut::new();
        while (body.len() as u64) < length {
            match self.record()? {
                Kind::Body(part) if (body.len() + part.len()) as u64 <= length => {
                    body.extend_from_slice(&part);
                }
                _ => return Err(self.corrupt("a body does not have its declared length")),
            }
        }
        Ok(body.freeze())
    }

    fn record(&mut self) -> Result<Kind, FileError> {
        self.record_offset = self.offset;
        let length = u32::from_be_bytes(self.array()?);
        if length > RECORD_BYTES_MAX {
            return Err(self.corrupt("a record is too large"));
        }
        let mut payload = Vec::with_capacity(BODY_RECORD_BYTES.min(length as usize));
        let mut limited = self.input.by_ref().take(length.into());
        self.offset += limited.read_to_end(&mut payload)? as u64;
        self.checksum = next_checksum(self.checksum, length.to_be_bytes(), &payload);
        if u32::from_be_bytes(self.array()?) != self.checksum {
            return Err(self.corrupt("wrong checksum"));
        }
        let kind = Record::decode(Bytes::from(payload)).map(|record| record.kind);
        (kind.ok().flatten()).ok_or_else(|| self.corrupt("a record cannot be decoded"))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], FileError> {
        let mut bytes = [0; N];
        match self.input.read_exact(&mut bytes) {
            Ok(()) => self.offset += N as u64,
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                return Err(FileError::Truncated(self.record_offset));
            }
            Err(error) => return Err(error.into()),
        }
        Ok(bytes)
    }

    fn corrupt(&self, reason: &'static str) -> FileError {
        let offset = self.record_offset;
        FileError::Corrupt { offset, reason }
    }
}
