//! The first bytes of a connection: who gets a session, and what the others are told.

mod large;

use std::sync::Arc;

use bytes::BytesMut;
use replicamq_core::{ClientKind, Command};

use super::*;

const START_MS: u64 = 1_000_000;

/// A connection on which nothing was said.
struct Talk {
    session: Session,
    input: BytesMut,
    out: Outputs,
}

impl Talk {
    fn new() -> Self {
        let config = Arc::new(SessionConfig::default());
        Self {
            session: Session::new(config, "1".to_owned(), START_MS),
            input: BytesMut::new(),
            out: Outputs::default(),
        }
    }

    fn says(&mut self, bytes: &[u8]) -> Flow {
        self.input.extend_from_slice(bytes);
        self.session
            .receive(&mut self.input, START_MS, &mut self.out)
    }

    fn gets(&mut self) -> String {
        String::from_utf8_lossy(&self.out.write.split()).into_owned()
    }
}

#[test]
fn ends_of_lines_in_front_are_not_kept() {
    let mut talk = Talk::new();
    for _ in 0..1_000 {
        assert_eq!(talk.says(&b"\n\r\n".repeat(100)), Flow::Read);
        assert_eq!(talk.input.len(), 0);
    }
    assert_eq!(talk.says(b"\nCONN"), Flow::Read);
    assert_eq!(talk.says(b"ECT\n\n\0"), Flow::Wait);
    assert!(matches!(
        talk.out.commands.as_slice(),
        [Command::Connect { .. }]
    ));
}

#[test]
fn a_session_states_its_kind_of_client() {
    let mqtt = b"\x10\x0d\0\x04MQTT\x04\x02\0\0\0\x01c";
    let amqp = b"AMQP\0\x01\0\0\0\0\0\x11\x02\0\0\0\0\x53\x10\xc0\x04\x01\xa1\x01c";
    for (bytes, kind) in [
        (b"CONNECT\n\n\0".as_slice(), ClientKind::Stomp),
        (mqtt, ClientKind::Mqtt),
        (amqp, ClientKind::Amqp),
    ] {
        let mut talk = Talk::new();
        talk.says(bytes);
        // A session may pause after the protocol header.
        talk.says(b"");
        let Some(Command::Connect { peer, .. }) = talk.out.commands.first() else {
            panic!("{kind:?} did not connect: {:?}", talk.session.fault());
        };
        assert_eq!(peer.kind, kind);
    }
}

#[test]
fn what_is_not_spoken_is_told_so_in_its_own_language() {
    let error = "ERROR\nmessage:unknown protocol\n";
    for (bytes, name, answer) in [
        (
            b"GET / HTTP/1.1\r\nHost: a\r\n\r\n".as_slice(),
            "HTTP",
            "HTTP/1.1 400 Bad",
        ),
        (b"\x16\x03\x01\x02\0", "TLS", error),
    ] {
        for at in 0..bytes.len() {
            let mut talk = Talk::new();
            let (first, second) = bytes.split_at(at);
            talk.says(first);
            assert_eq!(talk.says(second), Flow::Close, "{name} cut at {at}");
            let said = talk.gets();
            assert!(said.starts_with(answer), "{name}: {said:?}");
            let fault = talk.session.fault().unwrap();
            assert!(fault.contains(&format!("look like {name}:")), "{fault}");
            assert!(said.contains(&fault), "{said}");
            assert!(talk.session.is_closing());
            assert_eq!(talk.session.deadline(), None);
            assert_eq!(talk.says(b"more"), Flow::Close, "it stays closed");
            assert_eq!((talk.gets().as_str(), talk.input.len()), ("", 0));
        }
    }
}

#[test]
fn who_says_nothing_that_tells_is_given_up() {
    for bytes in [b"".as_slice(), b"\n\n", b"CONN", b"\0\0"] {
        let mut talk = Talk::new();
        talk.says(bytes);
        let due_ms = START_MS + 30_000;
        assert_eq!(talk.session.deadline(), Some(due_ms));
        talk.session.tick(due_ms - 1, &mut talk.out.write);
        assert!(!talk.session.is_closing());
        talk.session.tick(due_ms, &mut talk.out.write);
        assert!(talk.session.is_closing());
        let said = talk.gets();
        assert!(said.contains("no CONNECT within 30000 ms"), "{said}");
    }
}

#[test]
fn the_time_for_connect_begins_with_the_connection() {
    let mut talk = Talk::new();
    talk.input.extend_from_slice(b"CONNECT\nlogin:");
    let late_ms = START_MS + 20_000;
    let flow = talk
        .session
        .receive(&mut talk.input, late_ms, &mut talk.out);
    assert_eq!(flow, Flow::Read);
    assert_eq!(talk.session.deadline(), Some(START_MS + 30_000));
}
