//! Arbitrary frames from the other site, and arbitrary messages to it.

use bytes::Bytes;
use prost::Message;
use replicamq_proto::site_link::v1::Frame;
use replicamq_proto::site_link::v1::frame::Kind;

use crate::site::frames::{Assembler, split};

const BYTES_MAX: usize = 200;

/// Uses the input as one message, and then as a sequence of length-delimited frames.
pub fn site_link(mut data: &[u8]) {
    let piece_bytes = 1 + usize::from(data.first().copied().unwrap_or(0));
    let mut assembler = Assembler::new(data.len());
    let joined: Vec<Bytes> = split(Bytes::copy_from_slice(data), piece_bytes)
        .filter_map(|piece| assembler.push(piece).expect("our own pieces are valid"))
        .collect();
    assert_eq!(joined, [data]);

    let mut assembler = Assembler::new(BYTES_MAX);
    let (mut expected, mut size) = (Vec::new(), None);
    while let Ok(frame) = Frame::decode_length_delimited(&mut data) {
        let Some(Kind::Piece(piece)) = frame.kind else {
            continue;
        };
        expected.extend_from_slice(&piece.data);
        size.get_or_insert(piece.remaining.saturating_add(piece.data.len() as u64));
        let Ok(message) = assembler.push(piece) else {
            return;
        };
        assert!(expected.len() <= BYTES_MAX);
        if let Some(message) = message {
            assert_eq!(size.take(), Some(message.len() as u64));
            assert_eq!(message, std::mem::take(&mut expected));
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn damaged_sequences_of_pieces_never_yield_a_message_of_another_size() {
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..2000 {
            let mut data = Vec::new();
            for byte in 0..3 {
                let message = vec![byte; random.random_range(0..BYTES_MAX + 20)];
                for piece in split(message.into(), random.random_range(10..100)) {
                    let kind = random.random_bool(0.95).then_some(Kind::Piece(piece));
                    data.extend(Frame { kind }.encode_length_delimited_to_vec());
                }
            }
            let at = random.random_range(0..data.len());
            data[at] = random.random();
            site_link(&data);
        }
    }
}
