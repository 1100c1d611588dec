//! Runs two sites through any sequence of requests, restarts, partitions and corrupt messages.

pub(crate) mod pair;

use prost::Message as _;
use replicamq_fuzzing::Input;

use self::pair::Pair;
use crate::{Event, Message, RECORD_KEY, Request, decode_record};

const ACTIONS_MAX: usize = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// One site serves at a time, and nothing is lost.
    Planned,
    /// After the link returns and the superseded site rejoins, the sites agree.
    Forced,
    /// Nothing panics, and the stored records stay readable.
    Corrupt,
}

pub fn site(data: &[u8]) {
    if let Ok(record) = decode_record(data) {
        assert_eq!(decode_record(&record.encode_to_vec()), Ok(record));
    }
    let mut input = Input::new(data);
    let mode = input.pick(&[Mode::Planned, Mode::Forced, Mode::Corrupt]);
    let mut pair = Pair::attached();
    for _ in 0..ACTIONS_MAX {
        if input.is_empty() {
            break;
        }
        act(&mut pair, mode, &mut input);
        if mode == Mode::Planned {
            pair.check_safety();
        }
    }
    // Pending requests end with their mastership.
    (0..2).for_each(|at| pair.restart(at));
    pair.connect();
    for host in &pair.hosts {
        assert!(host.disk.store.contains_key(RECORD_KEY));
        assert!(
            host.unreadable
                .as_ref()
                .is_none_or(|reason| mode == Mode::Corrupt && reason.contains("format"))
        );
    }
    match mode {
        Mode::Planned => pair.check_safety(),
        Mode::Forced => {
            for at in 0..2 {
                pair.request(at, Request::Rejoin { discard: true });
            }
            pair.run(2_000);
        }
        Mode::Corrupt => return,
    }
    pair.check_converged();
}

fn act(pair: &mut Pair, mode: Mode, input: &mut Input<'_>) {
    let at = input.below(2);
    match input.below(64) {
        0 => pair.restart(at),
        1 => pair.set_link(false),
        2..=9 if !pair.is_linked => pair.set_link(true),
        10 | 11 => _ = pair.request(at, Request::Switchover { generation: None }),
        12 => _ = pair.request(at, Request::Undo),
        13 | 14 if mode != Mode::Planned => {
            let requests = [
                Request::Promote,
                Request::Resume,
                Request::Detach,
                Request::Exported { generation: None },
                Request::Rejoin { discard: false },
                Request::Rejoin { discard: true },
            ];
            pair.request(at, input.pick(&requests));
        }
        15..=22 if mode == Mode::Corrupt => corrupt(pair, at, input),
        23..=26 => pair.produce(at),
        27..=31 => pair.tick(),
        32..=47 => _ = pair.work(at),
        _ => _ = pair.deliver(at),
    }
}

/// Changes a byte of the next message, or appends fields, which override the original ones.
fn corrupt(pair: &mut Pair, at: usize, input: &mut Input<'_>) {
    let mut bytes = pair.intercept(at).unwrap_or_default().encode_to_vec();
    if input.below(16) == 0 {
        bytes.extend(input.bytes());
    } else if !bytes.is_empty() {
        let index = input.below(bytes.len().min(256));
        bytes[index] = input.byte();
    }
    if let Ok(message) = Message::decode(&bytes[..]) {
        pair.step(at, Event::Received(message));
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    #[test]
    fn the_corpus_passes() {
        replicamq_fuzzing::replay("site", super::site);
    }

    #[test]
    fn random_scripts_keep_the_invariants() {
        for seed in 0..200 {
            let mut script = [0_u8; 1_500];
            StdRng::seed_from_u64(seed).fill(&mut script[..]);
            assert!(
                std::panic::catch_unwind(|| super::site(&script)).is_ok(),
                "seed {seed}"
            );
        }
    }
}
