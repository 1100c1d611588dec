//! Any frames of an AMQP client, against a real core: the answers are valid frames within the client's limit, a
//! closed session stays silent, and the broker serves the next connection.

use replicamq_core::{Limits, Policies, Settings};
use replicamq_fuzzing::Input;

use crate::amqp::rig::{HEADER, Rig, SASL_HEADER, notation};
use crate::session::SessionConfig;

const EVENTS_MAX: usize = 200;
const FRAME_BYTES_MAX: usize = 512;

/// Small limits, so that a fuzzer reaches them.
fn rig() -> Rig {
    let mut config = SessionConfig {
        subscriptions_max: 3,
        receipts_max: 8,
        commands_max: 4,
        large_frame_bytes: 1_024,
        ..SessionConfig::default()
    };
    config.openwire.producers_max = 3;
    config.amqp.frame_bytes_max = 2_048;
    config.amqp.message_bytes_max = 3_000;
    let limits = Limits {
        connection_transactions_max: 3,
        policies: Policies::for_all(&Settings {
            queue_messages_max: Some(6),
            ..Settings::default()
        }),
        ..Limits::default()
    };
    Rig::new(config, limits)
}

/// Each event is a byte that chooses it, followed by its parameters.
pub fn amqp_session(data: &[u8]) {
    let (mut rig, mut input) = (rig(), Input::new(data));
    if input.below(4) == 3 {
        rig.send(SASL_HEADER);
        rig.say(input.pick(&[
            "sasl-init[:ANONYMOUS]",
            "sasl-init[:PLAIN '\0a\0b']",
            "sasl-init[:PLAIN]",
        ]));
    }
    rig.send(HEADER);
    if input.below(16) < 15 {
        rig.say(&format!(
            r#"open["c" _ {FRAME_BYTES_MAX} _ 1000]
            begin[_ 0 {} 9]
            attach["out" 0 false _ _ source[] target["q"]]
            attach["in" 1 true _ _ source["q"] target[]]
            attach["control" 2 false _ _ source[] coordinator[]]"#,
            input.pick(&[1_000, 2])
        ));
    }
    let mut client = Client::default();
    for _ in 0..EVENTS_MAX {
        if input.is_empty() {
            break;
        }
        let was_closed = rig.session.is_closing();
        let answers = client.act(&mut rig, &mut input);
        assert!(
            !was_closed || answers.is_empty(),
            "{answers:?} after the end"
        );
        assert!(rig.session.is_closing() || rig.session.fault().is_none());
        client.transfers = u32::try_from(rig.payloads.len()).unwrap_or(0);
    }
    assert!(rig.frame_bytes_max <= FRAME_BYTES_MAX || !client.is_honest());
    rig.reconnect();
    rig.send(HEADER);
    let answers = rig.say(
        r#"open["c" _ _ _ _ _ _ _ :sole-connection-for-container]
        begin[_ 0 9 9]
        attach["next" 0 false _ _ source[] target["untouched"]]
        transfer[0 0 #0] value"x""#,
    );
    let is_accepted = |frame: &String| frame.ends_with("accepted[]]");
    assert!(answers.iter().any(is_accepted), "{answers:?}");
}

#[derive(Default)]
struct Client {
    deliveries: u32,
    /// The transfer frames that it has received.
    transfers: u32,
    mutations: u32,
}

impl Client {
    fn is_honest(&self) -> bool {
        self.mutations == 0
    }

    fn act(&mut self, rig: &mut Rig, input: &mut Input<'_>) -> Vec<String> {
        let mut bytes = match input.byte() {
            0..=229 => return rig.say(&self.frame(input)),
            230..=245 => {
                rig.commits = !rig.commits;
                return rig.send(&[]);
            }
            246..=249 => {
                rig.now_ms += u64::from(input.byte()) * 100;
                return rig.send(&[]);
            }
            250..=254 => notation::encode(&self.frame(input)),
            255 => input.many_bytes().into(),
        };
        self.mutations += 1;
        let at = input.below(bytes.len().max(1));
        if let Some(byte) = bytes.get_mut(at) {
            *byte ^= input.byte();
        }
        rig.send(&bytes)
    }

    fn frame(&mut self, input: &mut Input<'_>) -> String {
        let (handle, flag) = (input.pick(&[0, 1, 2, 3, 3, 4]), input.bool());
        match input.below(32) {
            0..=9 => self.transfer(input),
            10..=12 => {
                self.deliveries += 1;
                let (id, transaction) = (self.deliveries, 4 + input.below(4));
                let body = input.pick(&["declare[]", "discharge[#T]", "discharge[#T true]"]);
                let body = body.replace('T', &transaction.to_string());
                format!("transfer[2 {id} #0] value {body}")
            }
            13..=18 => {
                let (seen, window) = (self.transfers, input.pick(&[0, 1, 3, 1_000]));
                let (count, credit) = (input.below(8), input.pick(&[0, 1, 5, u32::MAX]));
                let (handle, echo) = (input.pick(&[1, 1, 1, 1, 1, 1, 1, handle]), input.bool());
                format!("flow[{seen} {window} 0 9 {handle} {count} {credit} _ {flag} {echo}]")
            }
            19..=25 => {
                let first = input.pick(&[0, 0, 1, 2, 3, 5, u32::MAX]);
                let last = first.wrapping_add(input.pick(&[0, 1, 9]));
                format!("disposition[true {first} {last} {flag} {}]", state(input))
            }
            26..=28 => attach(3 + input.below(2), input),
            29 | 30 => format!("detach[{handle} {flag}]\n{}", attach(handle, input)),
            _ => input
                .pick(&[
                    "end[]\nbegin[_ 0 9 9]",
                    "1: begin[_ 0 9 9]",
                    "close[]",
                    "open[\"c\"]",
                ])
                .to_owned(),
        }
    }

    fn transfer(&mut self, input: &mut Input<'_>) -> String {
        let (more, aborted) = (input.below(8) == 7, input.below(16) == 15);
        let (id, settled, state) = (self.deliveries + 1, input.below(4) == 3, state(input));
        self.deliveries += u32::from(!more);
        let header = input.pick(&["", "header[true]", "properties[_ _ \"topic://t\"]"]);
        let body = "x".repeat(input.pick(&[1, 1, 600, 1_700]));
        format!(
            "transfer[0 {id} #0 0 {settled} {more} _ {state} false {aborted}] {header} value\"{body}\""
        )
    }
}

fn state(input: &mut Input<'_>) -> String {
    let outcome = input.pick(&[
        "_",
        "accepted[]",
        "released[]",
        "modified[true]",
        "rejected[error[:a]]",
    ]);
    match input.below(8) {
        transaction @ 4..=6 => format!("in-transaction[#{transaction} {outcome}]"),
        _ => outcome.to_owned(),
    }
}

fn attach(handle: usize, input: &mut Input<'_>) -> String {
    let (mode, second) = (input.below(3), input.below(2));
    let is_receiver = handle == 1 || (handle > 2 && input.bool());
    let address = input.pick(&["\"q\"", "\"q\"", "\"topic://t\"", "\"a.>.b\"", "_"]);
    let node = format!("{address} {} _ _ {} _", input.below(3), input.below(8) == 7);
    let termini = if is_receiver {
        let mode = input.pick(&["_", "_", ":copy"]);
        let filter = input.pick(&["_", "_", "{:s selector\"n = 1\"}", "{:n no-local[]}"]);
        let outcome = input.pick(&["_", "released[]", "accepted[]"]);
        let capabilities = input.pick(&["_", "[:shared]", "[:shared :global]"]);
        let source = format!("source[{node} {mode} {filter} {outcome} _ {capabilities}] target[]");
        if input.below(8) == 7 {
            "_ _".to_owned()
        } else {
            source
        }
    } else if handle == 2 {
        "_ coordinator[]".to_owned()
    } else {
        format!("source[] target[{node}]")
    };
    format!("attach[\"l\" {handle} {is_receiver} {mode} {second} {termini}]")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn the_corpus_passes() {
        replicamq_fuzzing::replay("amqp_session", super::amqp_session);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(29), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn random_conversations_pass(data in prop::collection::vec(any::<u8>(), 0..800)) {
            super::amqp_session(&data);
        }
    }
}
