//! Large STOMP bodies go to the core in chunks.

use replicamq_core::{BodyStep, CHUNK_BYTES, ConnectionId};

use super::*;

fn connected() -> Talk {
    let mut config = SessionConfig::default();
    config.stomp.limits.body_bytes_max = 40 << 20;
    let mut talk = Talk {
        session: Session::new(Arc::new(config), "1".to_owned(), START_MS),
        ..Talk::new()
    };
    talk.says(b"CONNECT\naccept-version:1.2\n\n\0");
    let Some(Command::Connect { receipt, .. }) = talk.out.commands.pop() else {
        panic!("it connects");
    };
    let connection = ConnectionId(1);
    let accepted = Effect::Receipt {
        connection,
        receipt,
    };
    talk.session
        .effect(&accepted, START_MS, &mut talk.out.write);
    talk.gets();
    talk
}

#[test]
fn a_body_is_cut_at_the_same_places_however_it_arrives() {
    for has_length in [false, true] {
        for read_bytes in [70_001, usize::MAX] {
            let mut talk = connected();
            for bytes in [
                CHUNK_BYTES,
                CHUNK_BYTES + 1,
                2 * CHUNK_BYTES,
                3 * CHUNK_BYTES + 7,
                10,
            ] {
                let body: Vec<u8> = (1..=251).cycle().take(bytes).collect();
                let length = if has_length {
                    format!("content-length:{bytes}\n")
                } else {
                    String::new()
                };
                let head = format!("SEND\ndestination:q\n{length}\n");
                for piece in [head.as_bytes(), &body, b"\0"].concat().chunks(read_bytes) {
                    assert_eq!(talk.says(piece), Flow::Read);
                    assert!(talk.session.room() <= CHUNK_BYTES + 1);
                }
                let Some(Command::Send(send)) = talk.out.commands.pop() else {
                    panic!("no send of {bytes} bytes");
                };
                let mut whole = Vec::new();
                for command in talk.out.commands.drain(..) {
                    if let Command::Body(BodyStep::Append(chunk)) = command {
                        whole.extend_from_slice(&chunk);
                    }
                }
                assert_eq!(whole.len(), (bytes - 1) / CHUNK_BYTES * CHUNK_BYTES);
                assert_eq!(send.message.external_body.is_some(), !whole.is_empty());
                assert!([&whole[..], &send.message.body].concat() == body);
            }
        }
    }
}

#[test]
fn a_large_body_of_another_frame_is_refused_unread() {
    let mut talk = connected();
    talk.says(b"MESSAGE\ncontent-length:40000000\n\n");
    let error = talk.gets();
    assert!(error.contains("only SEND"), "{error}");
}
