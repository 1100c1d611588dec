//! How entries are cut, and what a replica refuses to put together.

use futures::{FutureExt, StreamExt};
use replicamq_quorum::{Entry, Position, Sequence};

use super::*;

/// Three entries, the second without a batch.
fn entries(bytes: usize) -> Message {
    let entry = |(sequence, bytes): (u64, usize)| Entry {
        position: Position::new(3, sequence),
        batch: vec![u8::try_from(sequence).unwrap(); bytes].into(),
    };
    Message::Entries(Entries {
        epoch: Epoch(3),
        previous: Position::new(3, 12),
        entries: [(13, bytes), (14, 0), (15, 700)].map(entry).into(),
        committed: Sequence(11),
        stamp_ms: 5,
        released: true,
    })
}

/// What leaves of a message while the last stamp that was given is 9.
fn leaves(message: &Message, takes_pieces: bool) -> Vec<wire::FromMaster> {
    let (sink, mut outbound) = channel(takes_pieces);
    let sent = sink.try_send(convert::from_master(message.clone()).unwrap());
    assert!(sent.is_ok());
    sink.newest_ms.store(9, Ordering::Relaxed);
    let next = || outbound.next().now_or_never().flatten();
    std::iter::from_fn(next).map(Result::unwrap).collect()
}

fn joined(messages: Vec<wire::FromMaster>) -> Result<Vec<Message>, Malformed> {
    let mut joined = Joined::new(1 << 20);
    let heard = messages.into_iter().map(|message| joined.take(message));
    heard.filter_map(Result::transpose).collect()
}

#[test]
fn what_is_large_comes_as_heartbeats_and_then_whole() {
    let large = entries(2 * PIECE_BYTES);
    let left = leaves(&large, true);
    assert_eq!(left.len(), 4, "the entries and three pieces");
    let piece = Message::Entries(Entries::piece(Epoch(3), Position::new(3, 12), 9));
    assert_eq!(joined(left), Ok(vec![piece.clone(), piece, large]));
}

#[test]
fn what_is_small_and_what_goes_to_an_older_build_is_not_cut() {
    for (message, takes_pieces) in [
        (entries(PIECE_BYTES - 700), true),
        (entries(2 * PIECE_BYTES), false),
    ] {
        let whole = convert::from_master(message.clone()).unwrap();
        assert_eq!(leaves(&message, takes_pieces), [whole]);
    }
}

/// What a replica makes of three messages that carry a large one, after `change`.
fn refusal(change: impl Fn(&mut Vec<wire::FromMaster>)) -> String {
    let mut left = leaves(&entries(2 * PIECE_BYTES), true);
    change(&mut left);
    joined(left).unwrap_err().to_string()
}

fn piece(message: &mut wire::FromMaster) -> &mut wire::Piece {
    match &mut message.kind {
        Some(Kind::Piece(piece)) => piece,
        other => panic!("not a piece: {other:?}"),
    }
}

fn first(message: &mut wire::FromMaster) -> &mut wire::Entry {
    match &mut message.kind {
        Some(Kind::Entries(entries)) => &mut entries.entries[0],
        other => panic!("not entries: {other:?}"),
    }
}

#[test]
fn pieces_that_do_not_fit_are_refused_in_words() {
    let too_much = refusal(|left| piece(&mut left[3]).parts.push(Bytes::from_static(b"more")));
    assert_eq!(too_much, "a fragment exceeds the announced size by 4 bytes");

    let other_epoch = refusal(|left| piece(&mut left[2]).epoch = 4);
    assert_eq!(
        other_epoch,
        "a fragment of epoch 4 follows entries of epoch 3"
    );

    let interrupted = refusal(|left| left.insert(2, left[0].clone()));
    let missing = PIECE_BYTES + 700;
    assert_eq!(
        interrupted,
        format!("another message arrived while {missing} bytes of fragments were outstanding")
    );

    let nothing = refusal(|left| drop(left.remove(0)));
    assert_eq!(nothing, "the start of a fragmented message is missing");

    let twice = refusal(|left| first(&mut left[0]).batch = Bytes::from_static(b"here"));
    assert_eq!(twice, "duplicate batch");

    let too_large = refusal(|left| first(&mut left[0]).bytes_to_come = u64::MAX);
    assert!(
        too_large.ends_with("bytes exceed the limit of 1048576"),
        "{too_large}"
    );
}
