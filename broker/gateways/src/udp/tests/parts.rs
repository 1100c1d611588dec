//! Single parts of the transport, and the fuzzed function on seeded input.

use std::net::SocketAddr;

use bytes::{Bytes, BytesMut};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::udp::datagram::{self, Datagram, RESET, code};
use crate::udp::fault::Fault;
use crate::udp::fuzz::{command, replay, udp_datagrams};
use crate::udp::gate::{Gate, Verdict};
use crate::udp::join::Joiner;
use crate::udp::reorder::Reorder;
use crate::udp::split::{Piece, Splitter};
use crate::udp::window::Window;

fn address(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

#[test]
fn the_corpus_passes() {
    replicamq_fuzzing::replay("udp_datagrams", udp_datagrams);
}

#[test]
fn random_input_passes() {
    for seed in 0..2_000 {
        let mut data = [0; 300];
        StdRng::seed_from_u64(seed).fill(&mut data[..]);
        udp_datagrams(&data);
    }
}

#[test]
fn a_cookie_verifies_only_its_own_address_for_a_while() {
    let gate = Gate::default();
    let opening = command(code::CONNECTION_INFO, 1, 0, 100);
    let Verdict::Challenge(replies) = gate.check(&opening, address(1), 59_000) else {
        panic!("no challenge");
    };
    let check = |gate: &Gate, port, now_ms| gate.check(&replies[0], address(port), now_ms);
    let ignored = Verdict::Reply(Vec::new());
    assert_eq!(check(&gate, 1, 61_000), Verdict::Verified);
    assert_eq!(check(&gate, 2, 61_000), ignored);
    assert_eq!(check(&gate, 1, 121_000), ignored);
    assert_eq!(check(&Gate::default(), 1, 61_000), ignored);
}

#[test]
fn a_stranger_is_reset_and_brokers_do_not_answer_each_other() {
    let check = |bytes: &[u8]| Gate::default().check(bytes, address(1), 0);
    let again = datagram::replay_request(1, 1);
    assert_eq!(check(&replay(9, 8, 8)), Verdict::Reply(vec![RESET]));
    for reply in [again, RESET, datagram::challenge(-7)] {
        assert_eq!(check(&reply), Verdict::Reply(Vec::new()));
    }
}

fn head(id: i32, frame_bytes: usize) -> Bytes {
    datagram::fragment(id, command(28, id, id, frame_bytes).slice(..20), false)
}

fn last(id: i32, bytes: usize) -> Bytes {
    datagram::fragment(id, vec![0xee; bytes].into(), true)
}

/// The stream that these datagrams give if they arrive in this order.
fn join(datagrams: &[Bytes]) -> Result<Vec<u8>, Fault> {
    let (mut reorder, mut joiner) = (Reorder::default(), Joiner::default());
    for bytes in datagrams {
        for received in reorder.insert(Datagram::parse(bytes).unwrap(), 0) {
            joiner.push(received)?;
        }
    }
    Ok(std::iter::from_fn(|| joiner.pop()).flatten().collect())
}

#[test]
fn fragments_must_add_up() {
    assert_eq!(join(&[head(1, 50), last(2, 30)]).unwrap().len(), 50);
    assert_eq!(join(&[head(1, 50), last(2, 29)]), Err(Fault::Fragments));
    assert_eq!(join(&[head(1, 50), last(2, 31)]), Err(Fault::Fragments));
    assert_eq!(join(&[last(1, 30)]), Err(Fault::Fragments));
}

#[test]
fn replayed_heads_are_matched_by_length_and_never_by_a_guess() {
    let replayed = |second| {
        join(&[
            last(3, 30),
            last(4, second - 20),
            head(1, second),
            head(2, 50),
        ])
    };
    let stream = replayed(60).unwrap();
    assert_eq!((stream[8], stream[60 + 8], stream.len()), (1, 2, 110));
    assert_eq!(replayed(50), Err(Fault::Ambiguous));
}

#[test]
fn a_body_that_imitates_a_head_is_not_executed() {
    let next = command(28, 4, 0, 50);
    assert_eq!(
        join(&[head(1, 70), head(2, 50), last(3, 30), next]),
        Ok(vec![])
    );
}

#[test]
fn requests_are_patient_until_a_loss_and_name_only_missing_ids() {
    let mut reorder = Reorder::default();
    let insert = |reorder: &mut Reorder, ids: &[i32], now_ms| {
        for id in ids {
            reorder.insert(Datagram::parse(&last(*id, 1)).unwrap(), now_ms);
        }
    };
    insert(&mut reorder, &[1, 3, 4, 20], 0);
    assert_eq!(reorder.requests(9), []);
    assert_eq!(reorder.requests(10), [(2, 2), (5, 19)]);
    insert(&mut reorder, &[21, 9_000], 11);
    assert_eq!(reorder.requests(11), [(2, 2), (5, 19), (22, 50)]);
}

#[test]
fn repeated_requests_do_not_multiply_a_datagram() {
    let mut window = Window::default();
    window.push(Piece::Command(command(21, 0, 0, 4_000).into()));
    let mut sends = 0;
    for tag in 0..100 {
        sends += usize::from(window.send(0).is_some());
        window.probe();
        window.acknowledge(1, 0x7ffe_ffff + tag, 0);
    }
    assert_eq!(sends, 5);
}

#[test]
fn a_response_is_never_fragmented() {
    let long = datagram::exception_response(7, "some.Class", &"é".repeat(3_000));
    let mut output = BytesMut::new();
    for frame in [
        long.freeze(),
        command(33, 0, 8, 9_000),
        command(30, 0, 9, 14),
    ] {
        output.extend(frame);
    }
    let mut splitter = Splitter::default();
    let mut next = |request| {
        let Some(Piece::Command(frame)) = splitter.next(&mut output) else {
            panic!("no whole command");
        };
        assert_eq!(datagram::correlation_id(&frame), Some(request));
        String::from_utf8_lossy(&frame).into_owned()
    };
    let shortened = next(7);
    assert!(shortened.contains("some.Class") && shortened.ends_with("éé..."));
    assert!(next(8).contains("does not fit one datagram"));
    next(9);
    assert!(output.is_empty());
}
