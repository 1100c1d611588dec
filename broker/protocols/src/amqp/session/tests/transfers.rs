//! Transfers, credit and settlement.

use std::fmt::Write;

use bytes::{Bytes, BytesMut};
use replicamq_core::{CHUNK_BYTES, Command, Conversion, Policies, Settings};

use super::*;
use crate::amqp::frame;
use crate::session::{Framing, WHOLE_FRAME_BYTES_MAX};

fn transfer(performative: &str, payload: &[u8]) -> BytesMut {
    let mut bytes = notation::encode(performative);
    bytes.extend_from_slice(payload);
    frame::finish(&mut bytes, 0);
    bytes
}

/// Durable messages on handle 0.
fn transfers(ids: std::ops::Range<u32>, settled: bool, body: &str) -> String {
    ids.fold(String::new(), |mut all, id| {
        writeln!(
            all,
            "transfer[0 {id} #0 0 {settled}] header[true] value\"{body}\""
        )
        .unwrap();
        all
    })
}

/// A connection of this client library, with a sending link on handle 0.
fn opened_by(product: &str, mut rig: Rig) -> Rig {
    rig.send(HEADER);
    rig.say(&format!(
        "open[\"c\" _ _ _ _ _ _ _ _ {{:product \"{product}\"}}]\nbegin[_ 0 99 99]\n{SENDER}"
    ));
    rig
}

#[test]
fn a_confirmed_message_is_stored_unless_qpid_jms_declines() {
    const DECLARE: &str =
        "attach[\"control\" 2 false _ _ source[] coordinator[]]\ntransfer[2 0 #0] value declare[]";
    let (implicit, declared, volatile) = ((true, true), (true, false), (false, false));
    for (product, fields, header, expected) in [
        ("another", "false", "", implicit),
        ("another", "false", "header[]", implicit),
        ("another", "false", "header[false]", implicit),
        ("another", "false", "header[true]", declared),
        ("another", "true", "", volatile),
        ("another", "true _ _ in-transaction[#3]", "", implicit),
        ("QpidJMS", "false", "", volatile),
        ("QpidJMS", "false", "header[true]", declared),
    ] {
        let mut rig = opened_by(product, rig());
        rig.say(DECLARE);
        rig.say(&format!("transfer[0 1 #0 0 {fields}] {header} value\"a\""));
        let Some(Command::Send(send)) = rig.commands.pop() else {
            panic!("{product} {fields} {header}: nothing was sent");
        };
        let mode = (send.message.persistent, send.message.implicitly_persistent);
        assert_eq!(mode, expected, "{product} {fields} {header}");
    }
}

#[test]
fn only_a_resend_of_qpid_jms_is_a_duplicate() {
    for (product, expected) in [
        ("QpidJMS", &["a0", "b0", "a0"][..]),
        ("another", &["a0", "a0", "b0", "a0"]),
    ] {
        let mut rig = rig();
        for (id, body) in [("1", "a"), ("1", "a"), ("1", "b"), ("2", "a")] {
            rig = opened_by(product, rig);
            rig.expect(
                &format!("transfer[0 0 #0] header[true] properties[\"{id}\"] value\"{body}\""),
                &["disposition[*accepted[]]"],
            );
            rig.reconnect();
        }
        let mut rig = rig.begun(&[RECEIVER, "flow[0 99 0 9 1 0 9]"]);
        assert_eq!(rig.bodies(), expected, "{product}");
    }
}

/// Its queues take one message.
fn nearly_full() -> Rig {
    let policies = Policies::for_all(&Settings {
        queue_messages_max: Some(1),
        ..Settings::default()
    });
    Rig::new(
        SessionConfig::default(),
        Limits {
            policies,
            ..Limits::default()
        },
    )
}

#[test]
fn durable_messages_are_accepted_after_their_commit_in_one_disposition() {
    let mut rig = rig().begun(&[SENDER]);
    rig.commits = false;
    rig.expect(&transfers(0..10, false, "a"), &[]);
    rig.commits = true;
    rig.expect("", &["disposition[true 0 9 true accepted[]]"]);
}

#[test]
fn ids_and_counts_wrap() {
    let mut rig = rig().begun(&[
        "1: begin[_ 4294967295 9 9]",
        r#"1: attach["l" 0 false _ _ _ target["q"] _ _ 4294967295]"#,
    ]);
    rig.expect(
        "1: transfer[0 4294967295 #0] value\"a\"\n1: transfer[0 0 #1] value\"b\"",
        &[
            "1: disposition[true 4294967295 4294967295 *",
            "1: disposition[true 0 0 *",
        ],
    );
    rig.expect(
        "1: flow[0 9 1 9 0 1 0 _ _ true]",
        &["1: flow[1 2048 0 * 0 1 2046 _ false]"],
    );
}

#[test]
fn the_bare_message_survives_any_framing_in_both_directions() {
    let bare = notation::encode(&format!(
        "properties[\"id\" _ \"q\"] value[1 {{:a \"{}\"}}]",
        "x".repeat(1_500)
    ))
    .split_off(8);
    let mut rig = rig().begun(&[SENDER, RECEIVER]);
    rig.send(&transfer("transfer[0 0 #0 0 _ true]", &[]));
    for piece in bare.chunks(7) {
        rig.send(&transfer("transfer[0 _ _ _ _ true]", piece));
    }
    rig.expect("transfer[0]", &["disposition[true 0 0 true accepted[]]"]);
    rig.expect("flow[0 2 0 9 1 0 1]", &["transfer[1 0 * true]"; 2]);
    rig.expect(
        "flow[2 9 0 9]",
        &["transfer[1 0 * true]", "transfer[1 0 * false]"],
    );
    assert!(rig.payloads.concat().ends_with(&bare));
    assert_eq!(rig.frame_bytes_max, 512);
}

#[test]
fn aborted_and_resumed_deliveries_leave_no_message() {
    let mut rig = rig().begun(&[SENDER, RECEIVER, "flow[0 99 0 9 1 0 9]"]);
    rig.expect(
        "transfer[0 0 #0 0 _ true] value\"a\"\ntransfer[0 _ _ _ _ true _ _ _ true]",
        &[],
    );
    rig.expect("transfer[0 1 #0 0 _ _ _ _ true] value\"b\"", &[]);
    rig.say("transfer[0 2 #0] value\"c\"");
    assert_eq!(rig.bodies(), ["c0"]);
}

#[test]
fn a_bad_message_is_rejected_or_else_ends_its_link() {
    let rejected = "disposition[true 0 0 true rejected[error[:amqp:";
    let no_rejections =
        r#"attach["l" 2 false _ _ source[_ _ _ _ _ _ _ _ _ :amqp:accepted:list] target["q"]]"#;
    for (frames, expected) in [
        ("transfer[0 0 #0] 7", format!("{rejected}decode-error *")),
        (
            "transfer[0 0 #0 1] value\"a\"",
            format!("{rejected}not-implemented *"),
        ),
        (
            "transfer[0 0 #0 0 true] 7",
            "detach[0 true error[:amqp:decode-error *".to_owned(),
        ),
        (
            "transfer[2 0 #0] 7",
            "detach[2 true error[:amqp:decode-error *".to_owned(),
        ),
        (
            "transfer[1 0 #0] value\"a\"",
            "detach[1 true error[:amqp:not-allowed *".to_owned(),
        ),
        (
            "transfer[0 0 #0 0 _ true]\ntransfer[0 1 #1]",
            "detach[0 true error[:amqp:illegal-state *".to_owned(),
        ),
    ] {
        let mut rig = rig().begun(&[SENDER, RECEIVER, no_rejections]);
        rig.expect(frames, &[&expected]);
        assert_eq!(rig.session.take_refusals().texts.len(), 1);
    }
}

#[test]
fn a_full_queue_withholds_credit_and_exceeding_it_ends_the_link() {
    let mut rig = nearly_full().begun(&[SENDER]);
    let answers = rig.say(&transfers(0..2_049, false, "a"));
    assert!(
        answers.iter().all(|it| !it.starts_with("detach")),
        "{answers:?}"
    );
    rig.expect(
        &transfers(2_049..2_050, false, "a"),
        &["detach[0 true error[:amqp:link:transfer-limit-exceeded *"],
    );
}

#[test]
fn blocked_bytes_close_the_session_window() {
    let other = r#"attach["other" 1 false _ _ _ target["q"]]"#;
    let mut rig = nearly_full().begun(&[SENDER, other]);
    rig.say(&transfers(0..200, true, &"x".repeat(100_000)));
    let empty = "transfer[1 0 #0 0 _ true]\n".repeat(2_048);
    rig.expect(&empty, &["end[error[:amqp:session:window-violation *"]);
}

#[test]
fn close_rejects_blocked_unsettled_sends_and_awaits_presettled_ones() {
    let mut rig = nearly_full().begun(&[SENDER]);
    rig.say(&transfers(0..2, false, "a"));
    rig.expect(
        "close[]",
        &[
            "disposition[true 1 1 true rejected[error[:amqp:resource-limit-exceeded *",
            "close[]",
        ],
    );
    rig.reconnect();
    let mut rig = rig.begun(&[SENDER, &transfers(0..1, true, "b")]);
    rig.expect("close[]", &[]);
    assert!(rig.session.is_waiting());
}

#[test]
fn incomplete_messages_need_memory_and_have_a_limit() {
    let mut config = SessionConfig::default();
    config.amqp.message_bytes_max = usize::MAX;
    let mut rig = Rig::new(config, Limits::default())
        .begun(&[SENDER, r#"attach["l" 1 false _ _ _ target["q"]]"#]);
    let piece = |handle| {
        transfer(
            &format!("transfer[{handle} {handle} #0 0 _ true]"),
            &vec![1; 60_000],
        )
    };
    rig.send(&piece(0));
    assert_eq!(rig.session.room(), 0);
    rig.send(&piece(1));
    assert!((120_000..1 << 20).contains(&rig.session.room()));
    for _ in 0..300 {
        rig.send(&piece(0));
        rig.send(&piece(1));
    }
    assert!(rig.session.room() > WHOLE_FRAME_BYTES_MAX && rig.session.keeps_room());
    let mut answers = rig.say("transfer[0]\ntransfer[1]");
    answers.retain(|it| it.contains("resource-limit-exceeded"));
    assert_eq!((answers.len(), rig.session.room()), (1, 0));
}

#[test]
fn a_large_message_that_stalls_ends_the_connection() {
    let mut config = SessionConfig::default();
    config.amqp.idle_timeout_ms = 0;
    let mut rig = Rig::new(config, Limits::default()).begun(&[SENDER]);
    for _ in 0..2 {
        rig.send(&transfer("transfer[0 0 #0 0 _ true]", &vec![1; 60_000]));
    }
    rig.now_ms = rig.session.deadline().unwrap();
    rig.expect(
        "",
        &["close[error[:amqp:resource-limit-exceeded *not completed*"],
    );
}

#[test]
fn framing_cuts_the_requested_part_of_a_body() {
    let mut framing = Framing::new(Bytes::from_static(b"sizeH"), 3, 2..9);
    let mut out = BytesMut::new();
    for piece in [&b"a"[..], b"bcd", b"efghijk"] {
        framing.put(piece, &mut out);
    }
    assert_eq!(out.as_ref(), b"\0\0\0\x08Hcde\0\0\0\x08Hfgh\0\0\0\x06Hi");
    let start = 2 * CHUNK_BYTES as u64 + 1;
    let mut late = Framing::new(Bytes::new(), 3, start..start + 1);
    assert_eq!(
        [Conversion::ToUtf8, Conversion::None].map(|it| late.seek(it)),
        [0, 2]
    );
}
