//! Compares a broker whose topic selectors are indexed with one that has to evaluate each of them.
//!
//! Both run the same seeded script, and must never differ in deliveries, reads, batches or status.

use replicamq_proto::store::v1::Message;

use super::harness::{A, B, Harness, limited, message, with_header};
use crate::{Command, Delivery, Limits, Settings, TransactionId};

/// Neutral suffixes of equal length. The second keeps a selector out of the index.
const INDEXED: &str = "AND TRUE";
const SCANNED: &str = "OR FALSE";
const SEEDS: u64 = 24;
const STEPS: usize = 600;
const SUBSCRIPTIONS: u64 = 32;
const VALUES: u64 = 6;

struct Run {
    harness: Harness,
    suffix: &'static str,
    random: u64,
    unacknowledged: Vec<Delivery>,
}

impl Run {
    fn new(seed: u64, suffix: &'static str) -> Self {
        let settings = Settings {
            prioritized: Some(seed % 4 == 3),
            ..Settings::default()
        };
        let limits = Limits {
            topic_trim_messages: 8,
            window_messages_max: 4,
            ..limited(&settings)
        };
        let mut run = Self {
            harness: Harness::with(limits),
            suffix,
            random: seed,
            unacknowledged: Vec::new(),
        };
        run.connect();
        run
    }

    /// Knuth's linear congruential generator.
    fn below(&mut self, end: u64) -> u64 {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.random >> 33) % end
    }

    fn connect(&mut self) {
        self.harness.connect(A, Some("a"));
        self.harness.connect(B, None);
        for number in 0..SUBSCRIPTIONS {
            if self.below(4) > 0 {
                self.subscribe(number);
            }
        }
    }

    fn subscribe(&mut self, number: u64) {
        // Most durable subscriptions resume with the selector that they had.
        let variant = if self.below(6) == 0 {
            self.below(SUBSCRIPTIONS + 8)
        } else {
            number
        };
        let value = variant % VALUES;
        let condition = match variant {
            3 | 21 => Some(format!("'{value}' = j")),
            4 | 22 => Some(format!("j <> '1' AND k = '{value}'")),
            32 | 33 => None,
            34 => Some("k <> '0'".to_owned()),
            35 => Some("JMSDestination = 'topic://t.a'".to_owned()),
            _ => Some(format!("k = '{value}'")),
        };
        let selector = condition.map(|condition| format!("{condition} {}", self.suffix));
        let topic = if matches!(number, 0..3 | 18..21) {
            "/topic/t.*"
        } else {
            "/topic/t.a"
        };
        self.harness.subscribe_with(A, number, topic, |subscribe| {
            subscribe.selector = selector;
            subscribe.credit = 2;
            subscribe.no_local = number == 5 || number == 23;
            subscribe.durable = (number < 18).then(|| number.to_string());
            subscribe.shared = (number >= 28).then(|| number.to_string());
        });
    }

    fn send(&mut self, transaction: Option<TransactionId>) {
        let mut message = message("/topic/t.a", &self.random.to_string());
        for name in ["k", "j"] {
            if self.below(8) > 0 {
                message = with_header(message, name, &self.below(VALUES + 1).to_string());
            }
        }
        message.persistent = self.below(3) > 0;
        if self.below(8) == 0 {
            message.expires_ms = self.harness.now_ms + 1_500;
        }
        let from = if transaction.is_none() && self.below(4) == 0 {
            A
        } else {
            B
        };
        self.harness
            .send_with(from, message, |send| send.transaction = transaction);
    }

    fn act(&mut self) {
        let number = self.below(SUBSCRIPTIONS);
        match self.below(200) {
            0..45 => self.send(None),
            45..50 => {
                self.harness.begin(B, 1);
                self.send(Some(TransactionId(1)));
                self.send(Some(TransactionId(1)));
                self.harness.commit_transaction(B, 1);
            }
            50..85 => {
                for delivery in std::mem::take(&mut self.unacknowledged) {
                    if self.below(3) == 0 {
                        self.unacknowledged.push(delivery);
                    } else {
                        self.harness.accept(&delivery);
                    }
                }
            }
            85..110 => self.subscribe(number),
            110..122 => self.harness.unsubscribe(A, number),
            122..127 => {
                let (name, receipt) = (number.to_string(), None);
                self.harness
                    .step(A, Command::DeleteDurable { name, receipt });
            }
            127..150 => drop(self.harness.seal()),
            150..180 => drop(self.harness.commit_one()),
            180..194 => while self.harness.load_one() {},
            194..199 => {
                self.harness.run();
                self.harness.tick(self.harness.now_ms + 1_000);
            }
            _ => {
                self.harness.fail_over(1);
                self.unacknowledged.clear();
                self.connect();
            }
        }
    }

    fn observe(&mut self) -> [String; 7] {
        let harness = &mut self.harness;
        let deliveries = harness.delivered();
        let topics = harness.broker.topics.iter().map(|(_, topic)| {
            let awake = topic.awake.iter();
            (
                awake,
                topic.settled_messages,
                topic.settled_bytes,
                topic.counters,
                harness.broker.retained_from(topic),
            )
        });
        let observed = [
            format!("{deliveries:?}"),
            format!("{:?}", topics.collect::<Vec<_>>()),
            format!(
                "{:?}",
                (harness.receipts.drain(..), harness.refusals.drain(..))
            ),
            format!(
                "{:?}",
                harness.loads.iter().map(|load| &load.0).collect::<Vec<_>>()
            ),
            format!("{:?}", harness.log.back()),
            format!("{:?}", harness.broker.destinations()),
            format!("{:?}", harness.broker.durables_after(None, 100)),
        ];
        self.unacknowledged.extend(deliveries);
        observed.map(|text| text.replace(self.suffix, ""))
    }

    fn has_index(&self) -> bool {
        let mut topics = self.harness.broker.topics.iter();
        topics.any(|(_, topic)| topic.awake.has_indexed() || topic.subscribers.has_indexed())
    }
}

#[test]
fn indexed_selectors_behave_like_evaluated_ones() {
    for seed in 0..SEEDS {
        let (mut indexed, mut scanned) = (Run::new(seed, INDEXED), Run::new(seed, SCANNED));
        assert!(indexed.has_index() && !scanned.has_index());
        for step in 0..STEPS {
            indexed.act();
            scanned.act();
            for (actual, expected) in indexed.observe().into_iter().zip(scanned.observe()) {
                assert_eq!(actual, expected, "seed {seed}, step {step}");
            }
        }
    }
}

fn keyed(value: &str) -> Message {
    with_header(message("/topic/t", value), "k", value)
}

#[test]
fn an_unselected_message_expires_the_pending_copies_of_a_subscriber() {
    let mut harness = Harness::connected(Limits::default());
    for number in 0..4 {
        harness.subscribe_with(A, number, "/topic/t", |subscribe| {
            subscribe.selector = Some(format!("k = '{number}'"));
            subscribe.credit = 1;
        });
    }
    let has_pending = |harness: &Harness| {
        let mut subscriptions = harness.broker.clients.subscriptions.iter();
        subscriptions.any(|(_, subscription)| !subscription.pending.is_empty())
    };
    for expires_ms in [0, 2_000] {
        harness.send_with(
            B,
            Message {
                expires_ms,
                ..keyed("0")
            },
            |_| {},
        );
    }
    assert!(has_pending(&harness));
    harness.now_ms = 2_000;
    harness.send_with(B, keyed("1"), |_| {});
    assert!(!has_pending(&harness));
}

#[test]
fn a_message_finished_during_fan_out_stays_stored_for_a_later_subscription() {
    let mut harness = Harness::with(Limits::default());
    harness.connect(A, Some("a"));
    for (number, selector) in [(0, "k = 'x'"), (1, "k = 'x'"), (2, "k = 'x' AND j = 'y'")] {
        harness.subscribe_with(A, number, "/topic/t", |subscribe| {
            subscribe.selector = Some(selector.to_owned());
            subscribe.durable = Some(number.to_string());
        });
    }
    harness.unsubscribe(A, 1);
    // The search for the slowest subscription finds all of them caught up.
    let (topic, _) = harness.broker.topics.iter().next().unwrap();
    harness.broker.slowest(topic);
    harness.send_with(
        A,
        Message {
            expires_ms: 2_000,
            ..keyed("x")
        },
        |_| {},
    );
    harness.now_ms = 2_000;
    harness.run();
    assert_eq!(harness.stored(b't'), 1);
}
