//! Round trips of export files, and their rejection after any damage.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use replicamq_proto::store::v1::Message;

use super::*;
use crate::archive::fuzz::{decode, encode, export_file, with_valid_checksums};

fn header() -> FileHeader {
    FileHeader {
        id: "id".to_owned(),
        ..FileHeader::default()
    }
}

fn queue_with_bodies(lengths: &[usize]) -> Vec<Item> {
    let queue = Item::Target(Target {
        kind: TargetKind::Queue.into(),
        name: "orders".to_owned(),
        ..Target::default()
    });
    let entries = lengths.iter().map(|length| {
        let message = Message {
            id: format!("ID:{length}"),
            body: (0..=250).cycle().take(*length).collect(),
            ..Message::default()
        };
        Item::Entry(Box::new(Entry {
            message: Some(message),
            redeliveries: 2,
            ..Entry::default()
        }))
    });
    [queue].into_iter().chain(entries).collect()
}

#[test]
fn bodies_around_the_size_of_a_record_round_trip() {
    let size = BODY_RECORD_BYTES;
    let items = queue_with_bodies(&[0, 1, size, size + 1, 2 * size, 2 * size + 7]);
    assert!(decode(&encode(header(), &items)).unwrap() == (header(), items));
}

#[test]
fn every_truncation_and_every_flipped_bit_is_detected() {
    let file = encode(header(), &queue_with_bodies(&[3, 40]));
    for length in 0..file.len() {
        let error = decode(&file[..length]).unwrap_err();
        let is_expected = matches!(error, FileError::Truncated(_)) == (length >= MAGIC.len());
        assert!(is_expected, "{length}: {error}");
    }
    for bit in 0..file.len() * 8 {
        let mut damaged = file.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert!(decode(&damaged).is_err(), "bit {bit}");
    }
}

#[test]
fn missing_records_and_concatenated_files_are_detected() {
    let file = encode(header(), &queue_with_bodies(&[5, 6]));
    let end_of = |lengths| encode(header(), &queue_with_bodies(lengths)).len();
    let end_record = 12;
    let second = end_of(&[5]) - end_record..file.len() - end_record;
    let without = [&file[..second.start], &file[second.end..]].concat();
    let reason = |data: &[u8]| decode(data).unwrap_err().to_string();
    assert!(reason(&without).contains("wrong checksum"));
    assert!(reason(&with_valid_checksums(&without)).contains("out of place"));
    assert!(reason(&file.repeat(2)).contains("follows the end record"));
}

#[test]
fn a_later_version_is_refused() {
    let error = decode(&preamble(VERSION + 1)).unwrap_err();
    assert!(error.to_string().contains("format version 3"), "{error}");
}

#[test]
fn random_changes_with_valid_checksums_are_rejected_or_round_trip() {
    let mut random = StdRng::seed_from_u64(1);
    let file = encode(header(), &queue_with_bodies(&[0, 9, 30]));
    for _ in 0..5_000 {
        let mut changed = file.clone();
        for _ in 0..random.random_range(1..4) {
            changed[random.random_range(12..file.len())] = random.random();
        }
        export_file(&changed);
    }
}

#[test]
fn the_corpus_passes() {
    replicamq_fuzzing::replay("export_file", export_file);
}
