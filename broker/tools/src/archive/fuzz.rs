//! The fuzzers' entry point for export files.

use replicamq_proto::archive::v1::FileHeader;

use super::file::{FileError, Item, Reader, VERSION, Writer};

pub(super) fn decode(data: &[u8]) -> Result<(FileHeader, Vec<Item>), FileError> {
    let mut reader = Reader::new(data)?;
    let items = std::iter::from_fn(|| reader.read().transpose());
    let items = items.collect::<Result<_, _>>()?;
    Ok((reader.header, items))
}

pub(super) fn encode(header: FileHeader, items: &[Item]) -> Vec<u8> {
    let mut writer = Writer::new(Vec::new(), header, VERSION).expect("memory accepts every write");
    for item in items {
        writer.write(item.clone()).expect("as above");
    }
    writer.finish().expect("as above")
}

/// Replaces the checksums with valid ones, as far as the lengths of the records allow.
pub(super) fn with_valid_checksums(data: &[u8]) -> Vec<u8> {
    let mut data = data.to_vec();
    let mut offset = data.len().min(12);
    let mut checksum = crc32c::crc32c(&data[..offset]);
    while let Some(length) = data[offset..].first_chunk() {
        let end = offset + 4 + u32::from_be_bytes(*length) as usize;
        if end + 4 > data.len() {
            break;
        }
        checksum = crc32c::crc32c_append(checksum, &data[offset..end]);
        data[end..end + 4].copy_from_slice(&checksum.to_be_bytes());
        offset = end + 4;
    }
    data
}

/// The content of an accepted file survives a round trip.
pub fn export_file(data: &[u8]) {
    for data in [data, &with_valid_checksums(data)] {
        if let Ok((header, items)) = decode(data) {
            let again = decode(&encode(header.clone(), &items));
            assert_eq!(again.ok(), Some((header, items)));
        }
    }
}
