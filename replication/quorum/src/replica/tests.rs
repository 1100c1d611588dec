//! Large entries on their way: pieces are heartbeats, and no more than that.

use crate::{
    Appended, Config, Effect, Entries, Entry, Epoch, EpochHistory, EpochRecord, EpochStart, Event,
    Keeper, Limits, Member, Message, NodeId, Position, Quorum, Recovered, Role, Sequence, SyncMode,
};

const LAST: Position = Position {
    epoch: Epoch(1),
    sequence: Sequence(10),
};

fn step(node: &mut Quorum, event: Event, now_ms: u64) -> Vec<Effect> {
    let mut effects = Vec::new();
    node.step(event, now_ms, &mut effects);
    effects
}

/// A node with ten entries, which follows `a`, the master of epoch 1.
fn replica(filling: bool) -> Quorum {
    let start = EpochStart {
        epoch: Epoch(1),
        first: Sequence(1),
    };
    let recovered = Recovered {
        promised: Epoch(1),
        last: LAST,
        history: EpochHistory::new(vec![start]).unwrap(),
        log_first: Sequence(1),
        filling,
        ..Recovered::default()
    };
    let config = Config {
        node: NodeId::new("b"),
        replicas: 3,
        weight: 1,
        sync: SyncMode::QUORUM_DISK,
        limits: Limits::default(),
    };
    let mut node = Quorum::new(config, &recovered, 0);
    let master = NodeId::new("a");
    let keeper = Keeper {
        resizing: None,
        members: vec![Member {
            node: master.clone(),
            rank: 1,
            weight: 1,
            durable: LAST,
        }],
        voters: ["a", "b", "c"].map(NodeId::new).into(),
        epoch: EpochRecord {
            epoch: Epoch(1),
            master: Some(master),
            version: 1,
        },
    };
    step(&mut node, Event::Keeper(keeper), 0);
    node
}

fn hears(entries: Entries) -> Event {
    Event::Received {
        from: NodeId::new("a"),
        message: Message::Entries(entries),
    }
}

fn piece(stamp_ms: u64) -> Event {
    hears(Entries::piece(Epoch(1), LAST, stamp_ms))
}

fn heartbeat(committed: u64, stamp_ms: u64) -> Entries {
    Entries {
        committed: Sequence(committed),
        ..Entries::piece(Epoch(1), LAST, stamp_ms)
    }
}

fn answers(effects: &[Effect]) -> Vec<Appended> {
    let answer = |effect: &Effect| match effect {
        Effect::Send {
            message: Message::Appended(appended),
            ..
        } => Some(*appended),
        _ => None,
    };
    effects.iter().filter_map(answer).collect()
}

#[test]
fn a_master_whose_large_message_is_on_its_way_is_not_suspected() {
    let mut node = replica(false);
    step(&mut node, hears(heartbeat(8, 1)), 0);
    let every_ms = Limits::default().suspicion_ms;
    let mut now_ms = 0;
    for stamp_ms in 100..120 {
        now_ms += every_ms;
        let effects = step(&mut node, piece(stamp_ms), now_ms);
        let unchanged = Appended {
            epoch: Epoch(1),
            appended: LAST,
            durable: LAST,
            applied: Sequence(0),
            stamp_ms,
            rotten: false,
            aimless: false,
        };
        assert_eq!(answers(&effects), [unchanged]);
        assert_eq!(node.positions().2, Sequence(8), "no commit is taken back");
    }
    let large = Entries {
        entries: vec![Entry {
            position: Position::new(1, 11),
            batch: vec![7; 1 << 20].into(),
        }],
        ..heartbeat(8, 2)
    };
    step(&mut node, hears(large), now_ms + every_ms);
    assert_eq!(node.positions().0, Position::new(1, 11));

    let is_replica = |node: &Quorum| matches!(node.role(), Role::Replica { .. });
    assert!(is_replica(&node));
    step(&mut node, Event::Tick, now_ms + 2 * every_ms + 1);
    assert!(!is_replica(&node), "a silent master is suspected as ever");
}

/// The commit that a node is filled with waited behind the large message. The master took the echo
/// of a piece for an answer to it, and could have given up its own copy.
#[test]
fn a_node_that_is_being_filled_answers_for_no_commit_before_it_hears_of_it() {
    let mut node = replica(true);
    step(&mut node, hears(heartbeat(99, 5)), 10);
    let told = |effects: &[Effect]| -> Vec<(u64, bool)> {
        let answers = answers(effects);
        let told = answers
            .iter()
            .map(|answer| (answer.stamp_ms, answer.aimless));
        told.collect()
    };
    assert_eq!(told(&step(&mut node, piece(50), 60)), [(50, true)]);
    assert!(!node.is_filled());
    let effects = step(&mut node, hears(heartbeat(9, 60)), 70);
    assert_eq!(told(&effects), [(60, false)]);
    assert!(node.is_filled());
}
