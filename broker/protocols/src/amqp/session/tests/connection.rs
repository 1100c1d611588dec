//! Protocol headers, SASL, and the life of connections and sessions.

use bytes::BytesMut;

use super::*;
use crate::amqp::frame;
use crate::amqp::rig::SASL_HEADER;
use crate::amqp::types::Writer;

#[test]
fn an_unsupported_header_is_answered_with_a_supported_one() {
    for (header, answer) in [
        (b"AMQP\x00\x00\x09\x01", "AMQP"),
        (b"AMQP\x02\x01\x00\x00", "AMQP"),
        (b"AMQP\x03\x02\x00\x00", "SASL"),
    ] {
        let mut rig = rig();
        check(&rig.send(header), &[answer]);
        assert!(rig.session.fault().unwrap().contains("AMQP 1.0"));
    }
}

#[test]
fn a_pipelined_conversation_is_answered_in_order_however_it_is_cut() {
    let frames = format!(
        "open[\"c\"]\nbegin[_ 0 9 9]\n{SENDER}\ntransfer[0 0 #0] header[true] value\"a\"\ndetach[0 true]\nend[]\nclose[]"
    );
    let login = notation::encode("sasl-init[:PLAIN '\0ann\0secret']");
    let stream = [SASL_HEADER, &login, HEADER, &notation::encode(&frames)].concat();
    for size in [1, 7, stream.len()] {
        let mut rig = rig();
        let answers: Vec<String> = stream
            .chunks(size)
            .flat_map(|piece| rig.send(piece))
            .collect();
        let expected = [
            "SASL",
            "sasl-mechanisms[[:PLAIN :ANONYMOUS]]",
            "sasl-outcome[0]",
            "AMQP",
            "open[\"localhost\" _ * 32767 15000 _ _ [:ANONYMOUS-RELAY :DELAYED_DELIVERY :SHARED-SUBS *",
            "begin[0 0 2048 *",
            "attach[\"out\" 0 true 2 0 source[] target[\"q\" *",
            "flow[0 2048 0 * 0 0 2048 _ false]",
            "disposition[true 0 0 true accepted[]]",
            "detach[0 true]",
            "end[]",
            "close[]",
        ];
        check(&answers, &expected);
        assert_eq!(
            rig.logins,
            [crate::session::Login::new(Some("ann"), Some("secret"))]
        );
        assert_eq!(
            (rig.session.is_closing(), rig.session.fault()),
            (true, None)
        );
    }
}

#[test]
fn a_failed_login_is_reported_in_the_outcome_and_nothing_follows() {
    for init in [
        ":PLAIN '\0ann\0wrong'",
        ":PLAIN 'root\0ann\0secret'",
        ":PLAIN 'ann'",
        ":EXTERNAL",
        ":GSSAPI",
    ] {
        let mut rig = rig();
        let (init, open) = (
            notation::encode(&format!("sasl-init[{init}]")),
            notation::encode("open[\"c\"]"),
        );
        let answers = rig.send(&[SASL_HEADER, &init, HEADER, &open].concat());
        check(&answers, &["SASL", "sasl-mechanisms*", "sasl-outcome[1]"]);
        assert!(rig.session.is_closing() && rig.commands.is_empty());
    }
}

#[test]
fn plain_without_an_initial_response_is_challenged() {
    let mut rig = rig();
    rig.send(SASL_HEADER);
    rig.expect("sasl-init[:PLAIN]", &["sasl-challenge['']"]);
    rig.expect("sasl-response['\0ann\0secret']", &["sasl-outcome[0]"]);
}

#[test]
fn external_is_offered_with_a_certificate() {
    let mut rig = rig();
    rig.session.trust_certificate();
    check(
        &rig.send(SASL_HEADER),
        &["SASL", "sasl-mechanisms[[:EXTERNAL *"],
    );
    rig.expect("sasl-init[:EXTERNAL '']", &["sasl-outcome[0]"]);
    assert_eq!(rig.logins, [crate::session::Login::new(None, None)]);
}

#[test]
fn a_refused_open_is_answered_before_the_close() {
    for (frames, condition) in [
        ("begin[_ 0 9 9]", "illegal-state"),
        ("open[]", "decode-error"),
        ("open[\"c\" _ 511]", "invalid-field"),
        ("open[\"c\" _ _ _ 5]", "invalid-field"),
    ] {
        let mut rig = rig();
        rig.send(HEADER);
        let close = format!("close[error[:amqp:{condition} *");
        rig.expect(
            frames,
            &["open[*:amqp:connection-establishment-failed true}]", &close],
        );
    }
}

#[test]
fn open_lists_the_failover_servers_that_fit() {
    let many = vec!["amqp://a:1"; 20].join(",");
    for (addresses, expected) in [
        (
            "amqps://[::1]:5671",
            "*:failover-server-list [{:network-host \"::1\" :port 5671 :scheme \"amqps\" *",
        ),
        (&many, "*:topic-prefix \"topic://\"}]"),
    ] {
        let mut rig = rig();
        rig.send(HEADER);
        rig.session.addresses(addresses, 0, &mut BytesMut::new());
        rig.expect("open[\"c\" _ 512]", &[expected]);
    }
}

#[test]
fn connection_errors_have_their_conditions() {
    let nested = (0..100).fold(BytesMut::from(&b"\x40"[..]), |inner, _| {
        let mut outer = BytesMut::new();
        Writer::new(&mut outer).list(|list| _ = list.raw(&inner));
        outer
    });
    let mut deep = BytesMut::new();
    frame::put(&mut deep, 0, 0x12, |fields| _ = fields.raw(&nested));
    let text = notation::encode;
    for (bytes, condition) in [
        (
            b"\xff\xff\xff\xff\x02\0\0\0"[..].into(),
            "connection:framing-error",
        ),
        (
            b"\0\0\0\x04\x02\0\0\0"[..].into(),
            "connection:framing-error",
        ),
        (
            b"\0\0\0\x08\x01\0\0\0"[..].into(),
            "connection:framing-error",
        ),
        (text("sasl-init[:PLAIN]"), "connection:framing-error"),
        (text("40000: begin[_ 0 9 9]"), "connection:framing-error"),
        (text("attach[\"l\" 65536 true]"), "connection:framing-error"),
        (deep, "decode-error *nested"),
        (text("unknown[]"), "decode-error"),
        (text("flow[\"text\"]"), "decode-error"),
        (text("open[\"c\"]"), "illegal-state"),
        (text("begin[_ 0 9 9]"), "illegal-state"),
        (text("7: detach[0]"), "illegal-state"),
    ] {
        let mut rig = rig().begun(&[]);
        check(
            &rig.send(&bytes),
            &[&format!("close[error[:amqp:{condition}*")],
        );
        assert!(rig.session.is_closing() && rig.session.fault().is_some());
    }
}

#[test]
fn extended_headers_and_symbolic_descriptors_are_understood() {
    let mut rig = rig().begun(&[]);
    check(
        &rig.send(b"\0\0\0\x1d\x03\0\0\0skip\0\xa3\x0damqp:end:list\x45"),
        &["end[]"],
    );
}

#[test]
fn idle_timeouts_apply_in_both_directions() {
    let mut rig = rig();
    rig.send(HEADER);
    rig.say("open[\"c\" _ _ _ 40000]");
    let next = |rig: &mut Rig| {
        rig.now_ms = rig.session.deadline().unwrap();
        (rig.now_ms, rig.send(&[]).concat())
    };
    assert_eq!(next(&mut rig), (15_000, "heartbeat".to_owned()));
    rig.send(&frame::HEARTBEAT);
    assert_eq!(next(&mut rig), (30_000, "heartbeat".to_owned()));
    let (at_ms, close) = next(&mut rig);
    assert_eq!(at_ms, 45_000);
    check(
        &[close],
        &["close[error[:amqp:connection:forced \"idle timeout*"],
    );
}

#[test]
fn a_client_that_never_opens_is_dropped() {
    let mut rig = rig();
    rig.send(SASL_HEADER);
    rig.now_ms = rig.session.deadline().unwrap();
    rig.send(&[]);
    assert!(rig.session.fault().unwrap().contains("connect_timeout"));
}

#[test]
fn a_session_error_ends_only_that_session() {
    for (frame, condition) in [
        ("transfer[9 0 #0]", "unattached-handle"),
        ("flow[0 9 0 9 9]", "unattached-handle"),
        ("detach[9]", "unattached-handle"),
        (SENDER, "handle-in-use"),
    ] {
        let mut rig = rig().begun(&[SENDER, "1: begin[_ 0 9 9]", &format!("1: {SENDER}")]);
        rig.expect(frame, &[&format!("end[error[:amqp:session:{condition} *")]);
        rig.expect("transfer[0 0 #0] value\"discarded\"\nend[]", &[]);
        rig.expect(
            "1: transfer[0 0 #0] value\"a\"",
            &["1: disposition[true 0 0 true accepted[]]"],
        );
        rig.expect("begin[_ 0 9 9]", &["begin[0 *"]);
    }
}

#[test]
fn a_late_receipt_does_not_reach_the_next_session_on_its_channel() {
    let mut rig = rig().begun(&[SENDER]);
    rig.commits = false;
    rig.say("transfer[0 0 #0] header[true] value\"a\"\ndetach[9]\nend[]\nbegin[_ 0 9 9]");
    rig.commits = true;
    rig.expect("", &[]);
}
