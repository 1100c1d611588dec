//! Attaching and detaching links.

use replicamq_core::Command;

use super::*;

const COORDINATOR: &str = r#"attach["control" 2 false _ _ source[] coordinator[]]"#;

#[test]
fn a_refused_link_has_no_terminus_and_keeps_its_handle_until_detached() {
    let mut rig = rig().begun(&[]);
    rig.expect(
        r#"attach["l" 0 false _ _ source["s"] target["a.>.b"]]"#,
        &[
            r#"attach["l" 0 true 2 0 source["s"] _ *"#,
            "detach[0 true error[:amqp:invalid-field *",
        ],
    );
    rig.expect(
        "transfer[0 0 #0] value\"a\"\nflow[0 9 1 9 0 0 5]\ndetach[0 true]",
        &[],
    );
    rig.expect(
        r#"attach["l" 0 true _ _ _ target["t"]]"#,
        &[
            r#"attach["l" 0 false 2 0 _ target["t"] _ _ 0]"#,
            "detach[0 true error[:amqp:not-found *",
        ],
    );
}

#[test]
fn only_applied_filters_are_echoed() {
    rig().begun(&[]).expect(
        r#"attach["l" 0 true _ _ source["q" _ _ _ _ _ _ {:other unknown"x" :jms-selector selector"n = 1"}] target[]]"#,
        &[r#"attach[*source["q" 0 :link-detach 0 false _ :move {:jms-selector selector"n = 1"} modified[true false] *"#],
    );
}

#[test]
fn an_attach_that_cannot_be_answered_within_the_frame_size_ends_the_connection() {
    let attach = format!(
        "attach[\"{}\" 0 true _ _ source[\"q\"] target[]]",
        "n".repeat(600)
    );
    rig()
        .begun(&[])
        .expect(&attach, &["close[error[:amqp:frame-size-too-small *"]);
}

#[test]
fn qpid_jms_creates_a_temporary_topic() {
    let mut rig = rig().begun(&[]);
    rig.expect(
        r#"attach["l" 0 false 0 0 source[] target[_ 0 :link-detach _ true {:lifetime-policy delete-on-close[]} :temporary-topic] _ _ 0]"#,
        &[r#"attach[*target["temp-topic://ID:amqp-*" 0 :link-detach 0 true {:lifetime-policy delete-on-close[]} [:temporary-topic]]*"#, "flow*"],
    );
    rig.expect("detach[0 true]", &["detach[0 true]"]);
    assert!(
        rig.commands
            .iter()
            .any(|it| matches!(it, Command::Delete { .. }))
    );
}

#[test]
fn a_subscription_to_a_temporary_topic_can_be_shared_but_not_durable() {
    let mut rig = rig().begun(&[]);
    let created = rig.say(
        r#"attach["l" 0 false 0 0 source[] target[_ 0 :link-detach _ true _ :temporary-topic] _ _ 0]"#,
    );
    let created = created.concat();
    let topic = created
        .split('"')
        .find(|it| it.starts_with("temp-topic://"))
        .unwrap();
    let attach = |name: &str, handle: u32, durability: u32, capabilities: &str| {
        let source = format!("source[\"{topic}\" {durability} _ _ _ _ _ _ _ _ [{capabilities}]]");
        format!(
            "attach[\"{name}\" {handle} true _ _ {source} target[]]\nflow[0 99 0 9 {handle} 0 9]"
        )
    };
    rig.say(&attach("s|volatile1", 1, 0, ":temporary-topic :shared"));
    rig.say(&attach("s|volatile2", 2, 0, ":temporary-topic :shared"));
    rig.fill(&["a", "b"]);
    assert_eq!(rig.bodies(), ["a0", "b0"]);
    rig.expect(
        &attach("d", 3, 2, ":temporary-topic"),
        &["attach*", "detach[3 true error[*cannot be durable*"],
    );
}

#[test]
fn qpid_jms_unsubscribes_from_a_global_subscription() {
    let source = r#"source["t" 2 :never _ _ _ :copy {:jms-selector selector"n = 1"} _ _ [:topic :shared :global]]"#;
    let mut rig = rig().begun(&[&format!(
        "attach[\"s|global2\" 0 true 0 0 {source} target[]]"
    )]);
    let find = r#"attach["s|global" 1 true 0 0 _ target[] _ _ _ _ _ [:shared :global]]"#;
    let found = r#"attach["s|global" 1 false 0 0 source["topic://t" 2 :never * {:apache.org:selector-filter:string selector"n = 1"} *"#;
    rig.expect(find, &[found]);
    rig.expect(
        "detach[1 true]",
        &["detach[1 true error[:amqp:resource-locked *"],
    );
    rig.expect("detach[0]", &["detach[0 false]"]);
    rig.expect(find, &[found]);
    rig.expect("detach[1 true]", &["detach[1 true]"]);
    rig.expect(find, &["attach*", "detach[1 true error[:amqp:not-found *"]);
}

#[test]
fn credit_counts_from_the_delivery_count_that_the_client_has_seen() {
    let mut rig = rig().begun(&[SENDER, RECEIVER]);
    rig.fill(&["a", "b", "c", "d"]);
    rig.expect(
        "flow[0 99 0 9 1 _ 2]",
        &["transfer[1 0 * 0 false false]", "transfer[1 1 *"],
    );
    rig.expect(
        "flow[0 99 0 9 1 0 2 _ false true]",
        &["flow[* 1 2 0 _ false]"],
    );
    rig.expect("flow[0 99 0 9 1 1 2]", &["transfer[1 2 *"]);
}

#[test]
fn drain_sends_what_there_is_and_then_uses_up_the_credit() {
    let mut rig = rig().begun(&[SENDER, RECEIVER]);
    rig.fill(&["a"]);
    rig.expect(
        "flow[0 99 0 9 1 0 5 _ true]",
        &["transfer*", "flow[1 2048 1 * 1 5 0 _ true]"],
    );
    rig.fill(&["b", "c"]);
    assert_eq!(rig.bodies(), ["a0"]);
    rig.expect("flow[1 99 0 9 1 5 1]", &["transfer*"]);
}

#[test]
fn echo_reports_the_state_of_a_session_or_link() {
    let mut rig = rig().begun(&[SENDER]);
    rig.fill(&["a"]);
    rig.expect(
        "flow[0 9 1 9 _ _ _ _ _ true]",
        &["flow[1 2048 0 2147483647]"],
    );
    rig.expect(
        "flow[0 9 1 9 0 1 0 _ _ true]",
        &["flow[1 2048 0 2147483647 0 1 2047 _ false]"],
    );
}

#[test]
fn a_closed_window_delays_deliveries_and_their_drain() {
    let mut rig = rig().begun(&[SENDER, RECEIVER]);
    rig.fill(&["a", "b"]);
    rig.expect("flow[0 1 0 9 1 0 5 _ true]", &["transfer[1 0 *"]);
    rig.expect("flow[0 1 0 9]", &[]);
    rig.expect("flow[1 1 0 9]", &["transfer[1 1 *", "flow[* 1 5 0 _ true]"]);
}

#[test]
fn deliveries_whose_credit_is_taken_back_go_to_other_consumers_uncounted() {
    let mut rig = rig().begun(&[
        SENDER,
        RECEIVER,
        r#"attach["other" 2 true _ _ source["q"] target[]]"#,
    ]);
    rig.fill(&["a", "b", "c"]);
    rig.say("flow[0 0 0 9 1 0 3]");
    rig.expect("flow[0 99 0 9 1 0 1]", &["transfer[1 0 *"]);
    rig.expect("flow[1 99 0 9 2 0 1]", &["transfer[2 1 *"]);
    rig.expect("flow[2 99 0 9 1 1 1]", &["transfer[1 2 *"]);
    assert_eq!(rig.bodies(), ["a0", "b0", "c0"]);
}

#[test]
fn credit_counts_for_the_sends_behind_it_in_the_same_read() {
    let other = r#"attach["other" 2 true _ _ source["q"] target[]]"#;
    let mut rig = rig().begun(&[SENDER, RECEIVER, other, "flow[0 99 0 9 1 0 9]"]);
    let frames = rig.say(
        "flow[0 99 0 9 2 0 9]\ntransfer[0 0 #0 0 true] value\"a\"\ntransfer[0 1 #0 0 true] value\"b\"",
    );
    for link in ["transfer[1 ", "transfer[2 "] {
        assert!(frames.iter().any(|it| it.starts_with(link)), "{frames:?}");
    }
}

#[test]
fn the_default_outcome_applies_to_a_bare_settlement_and_at_detach() {
    for (default, expected) in [
        ("_", &["a1", "b1"][..]),
        ("modified[true]", &["a1", "b0"]),
        ("released[]", &["a0", "b0"]),
        ("accepted[]", &[]),
    ] {
        let first =
            format!("attach[\"l\" 2 true _ _ source[\"q\" _ _ _ _ _ _ _ {default}] target[]]");
        let mut rig = rig().begun(&[SENDER, RECEIVER, &first]);
        rig.fill(&["a", "b"]);
        rig.say("flow[0 99 0 9 2 0 2]");
        rig.payloads.clear();
        rig.say("disposition[true 0 _ true]\ndetach[2]\nflow[2 99 0 9 1 0 9]");
        assert_eq!(rig.bodies(), expected, "{default}");
    }
}

#[test]
fn an_invalid_retry_time_ends_the_connection_without_the_default_outcome() {
    let receiver = r#"attach["l" 2 true _ _ source["q" _ _ _ _ _ _ _ accepted[]] target[]]"#;
    let mut rig = rig().begun(&[SENDER, receiver]);
    rig.fill(&["a"]);
    rig.say("flow[0 99 0 9 2 0 1]");
    rig.expect(
        r#"disposition[true 0 _ true modified[true false {:x-opt-delivery-time "soon"}]]"#,
        &["close[error[:amqp:decode-error *milliseconds since 1970 in x-opt-delivery-time*"],
    );
    rig.reconnect();
    rig.payloads.clear();
    let mut rig = rig.begun(&[RECEIVER, "flow[0 99 0 9 1 0 9]"]);
    assert_eq!(rig.bodies(), ["a1"]);
}

#[test]
fn an_orderly_close_of_qpid_jms_counts_only_what_its_application_saw() {
    let receiver = r#"attach["l" 3 true _ _ source["q" _ _ _ _ _ _ _ modified[true]] target[]]"#;
    let failed = "disposition[true 0 _ true modified[true]]";
    let in_transaction = "transfer[2 2 #0] value declare[]\ndisposition[true 0 _ true in-transaction[#4 accepted[]]]";
    for (product, settlement, ending, expected) in [
        ("QpidJMS", failed, "end[]", ["a1", "b0"]),
        ("QpidJMS", failed, "close[]", ["a1", "b0"]),
        ("QpidJMS", in_transaction, "end[]", ["a1", "b0"]),
        (
            "QpidJMS",
            "",
            "end[error[:amqp:internal-error]]",
            ["a1", "b1"],
        ),
        (
            "QpidJMS",
            "",
            "close[error[:amqp:internal-error]]",
            ["a1", "b1"],
        ),
        ("QpidJMS", "", "", ["a1", "b1"]),
        ("another", "", "end[]", ["a1", "b1"]),
    ] {
        let mut rig = rig();
        rig.send(HEADER);
        rig.say(&format!(
            "open[\"c\" _ _ _ _ _ _ _ _ {{:product \"{product}\"}}]\nbegin[_ 0 99 99]\n{SENDER}\n{COORDINATOR}\n{receiver}"
        ));
        rig.fill(&["a", "b"]);
        rig.say("flow[0 99 0 9 3 0 9]");
        // The broker sends a failed message to the same link again before the client ends it.
        rig.say(settlement);
        rig.say(ending);
        rig.reconnect();
        rig.payloads.clear();
        let mut rig = rig.begun(&[RECEIVER, "flow[0 99 0 9 1 0 9]"]);
        assert_eq!(rig.bodies(), expected, "{product}: {settlement} {ending}");
    }
}

#[test]
fn adjacent_dispositions_share_an_acknowledgement_and_gaps_stay_unsettled() {
    let mut rig = rig().begun(&[SENDER, RECEIVER]);
    rig.fill(&["a", "b", "c", "d", "e"]);
    rig.say("flow[0 99 0 9 1 0 5]");
    rig.commands.clear();
    rig.payloads.clear();
    rig.say("disposition[true 0 1 true accepted[]]\ndisposition[true 2 _ true accepted[]]\ndisposition[true 4 99 true accepted[]]");
    assert_eq!(rig.commands.len(), 2);
    rig.say(&format!(
        "disposition[true 3 _ false received[0 0]]\ndetach[1]\n{RECEIVER}\nflow[5 99 0 9 1 0 9]"
    ));
    assert_eq!(rig.bodies(), ["d1"]);
}

#[test]
fn an_unsettled_outcome_is_settled_once_it_is_committed() {
    let mut rig = rig().begun(&[SENDER, RECEIVER]);
    rig.fill(&["a", "b"]);
    rig.say("flow[0 99 0 9 1 0 5]");
    rig.commits = false;
    rig.expect("disposition[true 0 1 false accepted[]]", &[]);
    rig.commits = true;
    rig.expect("", &["disposition[false 0 1 true accepted[]]"]);
}

#[test]
fn a_senders_detach_waits_only_for_its_own_messages() {
    let other = r#"attach["other" 3 false _ _ source[] target["q"] _ _ 0]"#;
    let mut rig = rig().begun(&[SENDER, other]);
    rig.commits = false;
    rig.expect("transfer[0 0 #0] header[true] value\"a\"", &[]);
    rig.expect(
        &format!("detach[3 true]\n{other}"),
        &["detach[3 true]", r#"attach["other" 3 *"#, "flow*"],
    );
    rig.expect("detach[0 true]", &[]);
    rig.commits = true;
    rig.expect(
        "",
        &["disposition[true 0 0 true accepted[]]", "detach[0 true]"],
    );
}

#[test]
fn transactional_work_is_answered_in_its_transaction() {
    let mut rig = rig().begun(&[SENDER, RECEIVER, COORDINATOR, "flow[0 99 0 9 1 0 5]"]);
    rig.expect(
        "transfer[2 0 #0] value declare[]",
        &["disposition[true 0 0 true declared[#4]]"],
    );
    rig.expect(
        "transfer[0 1 #0 0 _ _ _ in-transaction[#4]] header[true] value\"a\"",
        &["disposition[true 1 1 true in-transaction[#4 accepted[]]]"],
    );
    rig.commits = false;
    rig.expect("transfer[2 2 #0] value discharge[#4 false]", &[]);
    rig.commits = true;
    let mut answers = rig.say("");
    answers.sort();
    check(
        &answers,
        &["disposition[true 2 2 true accepted[]]", "transfer*"],
    );
}

#[test]
fn a_rollback_redelivers_only_what_the_client_has_settled() {
    let mut rig = rig().begun(&[SENDER, RECEIVER, COORDINATOR, "flow[0 99 0 9 1 0 9]"]);
    rig.fill(&["a", "b", "c"]);
    rig.payloads.clear();
    rig.say(
        "transfer[2 3 #0] value declare[]
        disposition[true 0 0 true in-transaction[#4 accepted[]]]
        disposition[true 1 2 false in-transaction[#4 accepted[]]]
        disposition[true 2 2 true]
        transfer[2 4 #0] value discharge[#4 true]",
    );
    assert_eq!(rig.bodies(), ["a1", "c1"]);
    rig.say("disposition[true 1 1 true released[]]");
    assert_eq!(rig.bodies(), ["b0"]);
}

#[test]
fn transaction_errors_have_their_conditions() {
    for (frames, expected) in [
        (
            "transfer[2 1 #0] value discharge[#9]",
            "disposition[*rejected[error[:amqp:transaction:unknown-id *",
        ),
        (
            "transfer[2 1 #0] value declare['global']",
            "disposition[*rejected[error[:amqp:not-implemented *",
        ),
        (
            "transfer[2 1 #0] value\"text\"",
            "disposition[*rejected[error[:amqp:decode-error *",
        ),
        (
            "transfer[2 1 #0 0 true] value declare[]",
            "detach[2 true error[:amqp:illegal-state *",
        ),
        (
            "transfer[0 1 #0 0 _ _ _ in-transaction[#9]] value\"a\"",
            "disposition[*:amqp:transaction:unknown-id *",
        ),
        (
            "disposition[true 0 0 true in-transaction[#9 accepted[]]]",
            "detach[1 true error[:amqp:transaction:unknown-id *",
        ),
        (
            "flow[1 9 0 9 1 1 1 _ _ _ {:txn-id #4}]",
            "detach[1 true error[:amqp:not-implemented *",
        ),
        (
            "transfer[0 1 #0 0 _ true _ in-transaction[#4]] header[]\ntransfer[2 2 #0] value discharge[#4]",
            "disposition[true 2 2 true rejected[error[:amqp:transaction:rollback *",
        ),
    ] {
        let mut rig = rig().begun(&[
            SENDER,
            RECEIVER,
            COORDINATOR,
            "transfer[2 0 #0] value declare[]",
            "flow[0 9 0 9 1 0 1]",
        ]);
        rig.fill(&["a"]);
        rig.expect(frames, &[expected]);
    }
}
