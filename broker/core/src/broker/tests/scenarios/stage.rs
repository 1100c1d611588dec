//! What a line of a scenario means: clients by their names, each with one connection, before a broker
//! whose store and log do at once whatever they have to, unless the quorum is away.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use crate::broker::tests::harness::{Harness, body, message, with_header};
use crate::{
    Acknowledge, AcknowledgeMode, Address, Command, ConnectionId, Credit, Cron, Delivery,
    Disposition, Limits, Pattern, Policies, Receipt, Repeat, Rule, Schedule, Seen, Settings,
    Subscribe, SubscriptionId, TransactionId,
};

mod outside;

/// The one that a client has open.
const TRANSACTION: TransactionId = TransactionId(1);

/// Who plays, and what they hold.
pub(super) struct Stage {
    harness: Harness,
    rules: Vec<Rule>,
    clients: BTreeMap<String, ConnectionId>,
    /// They outlive a failover.
    client_ids: BTreeMap<String, String>,
    /// Those whose connections have names of their own.
    named: BTreeSet<String>,
    /// By client and destination, or the name of a durable subscription.
    subscriptions: BTreeMap<(String, String), u64>,
    /// Subscriptions whose deliveries count as acknowledged when they are written.
    automatic: Vec<u64>,
    /// Delivered to clients who acknowledge by themselves.
    held: Vec<Delivery>,
    in_transaction: Vec<ConnectionId>,
    /// Receipts that somebody waits for, and how to say that they are there.
    owed: Vec<(Receipt, String)>,
    /// Who asked for messages by which subscription, how many are to come, and the receipt that ends it.
    asked: Vec<(String, u64, u32, Receipt)>,
    /// What was told at once, and is yet to be written down.
    seen: Vec<String>,
    has_quorum: bool,
}

impl Stage {
    pub(super) fn new() -> Self {
        Self {
            harness: Harness::with(Limits::default()),
            rules: Vec::new(),
            clients: BTreeMap::new(),
            client_ids: BTreeMap::new(),
            named: BTreeSet::new(),
            subscriptions: BTreeMap::new(),
            automatic: Vec::new(),
            held: Vec::new(),
            in_transaction: Vec::new(),
            owed: Vec::new(),
            asked: Vec::new(),
            seen: Vec::new(),
            has_quorum: true,
        }
    }

    /// Does what a line says. False if it says nothing that is known.
    pub(super) fn act(&mut self, line: &[&str]) -> bool {
        match line {
            ["policy", pattern, settings @ ..] => return self.set_policy(pattern, settings),
            ["the", "master", "dies"] => self.fail_over(),
            ["the", "quorum", "is", "away"] => self.has_quorum = false,
            ["the", "quorum", "is", "back"] => self.has_quorum = true,
            ["an", "operator", rest @ ..] => return self.operate(rest),
            [who, verb, "branch", name] => return self.branch(who, verb, name),
            [who, "asks", "which", "branches", "are", "prepared"] => self.recover(who),
            [seconds, "seconds", "pass"] => self.pass(seconds.parse().unwrap()),
            [who, "connects", rest @ .., "as", client_id] => {
                if rest == ["by", "JMS"] {
                    self.named.insert((*who).to_owned());
                }
                let known = (*client_id).to_owned();
                self.client_ids.insert((*who).to_owned(), known);
                self.client(who);
            }
            [who, "connects", "again"] => self.connect_again(who),
            [who, "leaves"] => self.leave(who),
            [who, "sends", rest @ ..] => return self.send(who, rest),
            [who, "subscribes", "to", destination, options @ ..] => {
                return self.subscribe(who, destination, options);
            }
            [who, "browses", destination, options @ ..] => {
                let options = [options, &["browse"]].concat();
                return self.subscribe(who, destination, &options);
            }
            [who, "unsubscribes", "from", destination] => self.unsubscribe(who, destination, None),
            [who, "unsubscribes", "from", destination, "after", text] => {
                let seen = Seen::UpTo(self.held(who, text).delivery);
                self.unsubscribe(who, destination, Some(seen));
            }
            [who, "asks", "for", count, "from", destination] => {
                self.ask(who, count.parse().unwrap(), destination);
            }
            [who, "deletes", "subscription", name] => {
                let (connection, name) = (self.client(who), (*name).to_owned());
                let receipt = None;
                self.harness
                    .step(connection, Command::DeleteDurable { name, receipt });
            }
            [who, verb @ ("makes" | "deletes"), address] => self.change(who, verb, address),
            [who, "acknowledges", first, "to", last] => self.settle_range(who, first, last),
            [who, "finds", text, "expired"] => self.settle(who, text, Disposition::Expired),
            [who, "acknowledges", text] => self.settle(who, text, Disposition::Accepted),
            [who, "rejects", text] => self.settle(who, text, Disposition::Rejected),
            [who, "begins"] => {
                let connection = self.client(who);
                self.harness.begin(connection, TRANSACTION.0);
                self.in_transaction.push(connection);
            }
            [who, end @ ("commits" | "aborts")] => {
                let connection = self.client(who);
                self.in_transaction.retain(|other| *other != connection);
                if *end == "commits" {
                    self.harness.commit_transaction(connection, TRANSACTION.0);
                } else {
                    self.harness.abort(connection, TRANSACTION.0);
                }
            }
            _ => return false,
        }
        true
    }

    /// The connection of a client, who connects if need be.
    fn client(&mut self, who: &str) -> ConnectionId {
        if let Some(connection) = self.clients.get(who) {
            return *connection;
        }
        let connection = ConnectionId(self.harness.receipt().0);
        let connect = Command::Connect {
            client_id: self.client_ids.get(who).cloned(),
            name: self.named.get(who).cloned(),
            peer: crate::Peer::default().with_kind(if self.named.contains(who) {
                crate::ClientKind::InProcess
            } else {
                crate::ClientKind::Stomp
            }),
            receipt: self.harness.receipt(),
        };
        self.harness.step(connection, connect);
        self.clients.insert(who.to_owned(), connection);
        connection
    }

    /// The broker has not noticed that the last connection is gone.
    fn connect_again(&mut self, who: &str) {
        self.forget(who);
        self.client(who);
    }

    fn set_policy(&mut self, destinations: &str, settings: &[&str]) -> bool {
        assert!(self.clients.is_empty(), "policies come first");
        let addresses = Address::parse_all(destinations, usize::MAX).unwrap();
        let [address] = addresses[..] else {
            return false;
        };
        let mut rule = Rule {
            kind: address.kind,
            pattern: Pattern::parse(address.name).unwrap(),
            settings: Settings::default(),
        };
        let known = &mut rule.settings;
        for (name, value) in settings.iter().filter_map(|one| one.split_once('=')) {
            match name {
                "redeliveries_max" => known.redeliveries_max = value.parse().ok(),
                "redelivery_delay_ms" => known.redelivery_delay_ms = value.parse().ok(),
                "time_to_live_ms" => known.time_to_live_ms = value.parse().ok(),
                "queue_messages_max" => known.queue_messages_max = value.parse().ok(),
                "consumers_before_dispatch" => {
                    known.consumers_before_dispatch = value.parse().ok();
                }
                "group_dispatch" if value == "ordered" => {
                    known.group_dispatch = Some(crate::GroupDispatch::Ordered);
                }
                "prefetch" => known.prefetch = value.parse().ok(),
                "mirrored" => known.mirrored = value.parse().ok(),
                "prioritized" => known.prioritized = value.parse().ok(),
                "recovery_messages" => known.recovery_messages = value.parse().ok(),
                "pending_messages_max" => known.pending_messages_max = value.parse().ok(),
                "spill_bytes_max" => known.spill_bytes_max = value.parse().ok(),
                "slow_subscriber" if value == "block" => {
                    known.slow_subscriber = Some(crate::SlowSubscriber::Block);
                }
                "abort_slow_after_ms" => known.abort_slow_after_ms = value.parse().ok(),
                "forget_after_ms" => known.forget_after_ms = value.parse().ok(),
                _ => return false,
            }
        }
        self.rules.push(rule);
        self.harness = Harness::with(Limits {
            policies: Policies::new(self.rules.clone()),
            ..Limits::default()
        });
        true
    }

    fn fail_over(&mut self) {
        self.harness.fail_over(0);
        self.has_quorum = true;
        self.clients.clear();
        self.subscriptions.clear();
        self.held.clear();
        self.in_transaction.clear();
        self.owed.clear();
        self.asked.clear();
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.harness.tick(self.harness.now_ms + 1_000);
            self.run();
        }
    }

    fn leave(&mut self, who: &str) {
        let connection = self.client(who);
        self.harness.step(connection, Command::Disconnect);
        self.forget(who);
    }

    fn forget(&mut self, who: &str) {
        let connection = self.clients.remove(who);
        self.subscriptions.retain(|(other, _), _| other != who);
        self.held
            .retain(|delivery| Some(delivery.connection) != connection);
    }

    fn unsubscribe(&mut self, who: &str, from: &str, seen: Option<Seen>) {
        let key = (who.to_owned(), from.to_owned());
        let number = self.subscriptions.remove(&key).expect("a subscription");
        let end = Command::Unsubscribe {
            subscription: SubscriptionId(number),
            seen,
            receipt: None,
        };
        let connection = self.client(who);
        self.harness.step(connection, end);
    }

    /// It makes or deletes a destination.
    fn change(&mut self, who: &str, verb: &str, address: &str) {
        let (address, receipt) = (address.to_owned(), None);
        let change = match verb {
            "makes" => Command::Create { address, receipt },
            _ => Command::Delete { address, receipt },
        };
        let connection = self.client(who);
        self.harness.step(connection, change);
    }

    /// It is told when there is no more.
    fn ask(&mut self, who: &str, count: u32, destination: &str) {
        let receipt = self.harness.receipt();
        let number = self.subscriptions[&(who.to_owned(), destination.to_owned())];
        let credit = Command::Credit {
            subscription: SubscriptionId(number),
            credit: Credit::Deliveries(count),
            drained: Some(receipt),
        };
        let connection = self.client(who);
        self.asked.push((who.to_owned(), number, count, receipt));
        self.harness.step(connection, credit);
    }

    /// `a b to /queue/x NAME=VALUE…`: messages with these headers, and a few words of their own.
    fn send(&mut self, who: &str, rest: &[&str]) -> bool {
        let connection = self.client(who);
        let to = rest
            .iter()
            .position(|word| *word == "to")
            .expect("a destination");
        let (texts, destination, options) = (&rest[..to], rest[to + 1], &rest[to + 2..]);
        let is_open = self.in_transaction.contains(&connection);
        for text in texts {
            let mut message = message(destination, text);
            let (mut duplicate_key, mut schedule) = (None, None::<Schedule>);
            let mut is_awaited = false;
            for option in options {
                match option.split_once('=').unwrap_or((option, "")) {
                    ("non-persistent", "") => message.persistent = false,
                    ("without-mode", "") => message.implicitly_persistent = true,
                    ("receipt", "") => is_awaited = true,
                    ("priority", priority) => message.priority = priority.parse().unwrap(),
                    ("key", key) => duplicate_key = Some(key.to_owned()),
                    ("delay", seconds) => {
                        schedule.get_or_insert_default().delay_ms = ms(seconds);
                    }
                    ("period", seconds) => {
                        schedule.get_or_insert_default().period_ms = ms(seconds);
                    }
                    ("repeat", times) => {
                        let repeat = Repeat::Times(times.parse().unwrap());
                        schedule.get_or_insert_default().repeat = repeat;
                    }
                    ("cron", line) => {
                        let cron = Cron::parse(line).unwrap();
                        schedule.get_or_insert_default().cron = Some(cron);
                    }
                    ("seconds", seconds) => {
                        message.expires_ms = self.harness.now_ms + ms(seconds);
                    }
                    (name, value) if !value.is_empty() => {
                        message = with_header(message, name, value);
                    }
                    _ => return false,
                }
            }
            let receipt = self.harness.send_with(connection, message, |send| {
                send.duplicate_key = duplicate_key;
                send.schedule = schedule;
                send.transaction = is_open.then_some(TRANSACTION);
            });
            if is_awaited {
                self.owed
                    .push((receipt, format!("{who} has the receipt for {text}")));
            }
        }
        true
    }

    fn subscribe(&mut self, who: &str, destination: &str, options: &[&str]) -> bool {
        let connection = self.client(who);
        let number = self.harness.receipt().0;
        let mut is_known = true;
        let mut change = |subscribe: &mut Subscribe| {
            subscribe.mode = AcknowledgeMode::Auto;
            subscribe.has_usual_credit = !options.iter().any(|one| one.starts_with("prefetch="));
            subscribe.credit = 1_000;
            for option in options {
                match option.split_once('=').unwrap_or((option, "")) {
                    ("browse", "") => subscribe.browse = true,
                    ("exclusive", "") => subscribe.exclusive = true,
                    ("keeps-aborted", "") => subscribe.keeps_aborted = true,
                    ("no-local", "") => subscribe.no_local = true,
                    ("retroactive", "") => subscribe.retroactive = true,
                    ("durable", name) => subscribe.durable = Some(name.to_owned()),
                    ("shared", name) => subscribe.shared = Some(name.to_owned()),
                    // As STOMP has it: all headers are texts.
                    ("selector", text) => {
                        subscribe.selector = Some(format!("convert_string_expressions:{text}"));
                    }
                    ("prefetch", credit) => subscribe.credit = credit.parse().unwrap(),
                    ("priority", priority) => subscribe.priority = priority.parse().unwrap(),
                    ("ack", "client") => subscribe.mode = AcknowledgeMode::Cumulative,
                    ("ack", "individual") => subscribe.mode = AcknowledgeMode::Individual,
                    _ => is_known = false,
                }
            }
            if subscribe.mode == AcknowledgeMode::Auto {
                self.automatic.push(number);
            }
        };
        self.harness
            .subscribe_with(connection, number, destination, &mut change);
        let key = (who.to_owned(), destination.to_owned());
        self.subscriptions.insert(key, number);
        is_known
    }

    fn settle(&mut self, who: &str, text: &str, disposition: Disposition) {
        let connection = self.client(who);
        let delivery = self.held(who, text);
        let is_open = self.in_transaction.contains(&connection);
        let transaction = is_open.then_some(TRANSACTION.0);
        self.harness
            .settle_delivery(&delivery, disposition, transaction);
    }

    /// The last delivery of this message to who has it.
    fn held(&mut self, who: &str, text: &str) -> Delivery {
        let connection = self.client(who);
        let is_it = |one: &&Delivery| one.connection == connection && body(one) == text;
        let delivery = self.held.iter().rfind(is_it);
        delivery.expect("it has this message").clone()
    }

    fn settle_range(&mut self, who: &str, first: &str, last: &str) {
        let (first, last) = (self.held(who, first), self.held(who, last));
        let acknowledge = Acknowledge {
            first: Some(first.delivery),
            ..Acknowledge::plain(last.subscription, last.delivery, Disposition::Accepted)
        };
        self.harness
            .step(last.connection, Command::Acknowledge(acknowledge));
    }

    fn run(&mut self) {
        if self.has_quorum {
            self.harness.run();
        } else {
            while self.harness.seal() || self.harness.load_one() {}
        }
    }

    /// What came of it, once all that can happen by itself has happened.
    pub(super) fn look(&mut self) -> Vec<String> {
        let mut seen = std::mem::take(&mut self.seen);
        loop {
            self.run();
            let refusals = self.harness.refusals.drain(..);
            seen.extend(refusals.map(|refusal| format!("refused: {refusal}")));
            let harness = &self.harness;
            let kept = self
                .owed
                .extract_if(.., |(receipt, _)| harness.has_receipt(*receipt));
            seen.extend(kept.map(|(_, text)| text));
            let Some(delivery) = self.harness.deliveries.pop_front() else {
                break;
            };
            seen.push(self.describe(&delivery));
            for (_, number, count, _) in &mut self.asked {
                *count -= u32::from(*number == delivery.subscription.0);
            }
            if self.automatic.contains(&delivery.subscription.0) {
                self.harness.written(&delivery);
            } else {
                self.held.push(delivery);
            }
        }
        let harness = &self.harness;
        let ended = self
            .asked
            .extract_if(.., |(.., receipt)| harness.has_receipt(*receipt));
        let unmet = ended.filter(|(_, _, count, _)| *count > 0);
        seen.extend(unmet.map(|(who, ..)| format!("there is no more for {who}")));
        let ends = std::mem::take(&mut self.harness.browse_ends);
        seen.extend((0..ends).map(|_| "that is all".to_owned()));
        seen
    }

    fn describe(&self, delivery: &Delivery) -> String {
        let who = self
            .clients
            .iter()
            .find(|(_, connection)| **connection == delivery.connection);
        let (who, _) = who.expect("only who is there gets messages");
        let mut text = format!("{who} gets {}", body(delivery));
        if self
            .subscriptions
            .keys()
            .filter(|(other, _)| other == who)
            .count()
            > 1
        {
            write!(text, " from {}", delivery.message.destination).unwrap();
        }
        for header in &delivery.message.headers {
            write!(text, " {}={}", header.name, header.value).unwrap();
        }
        match delivery.redeliveries {
            0 => {}
            1 => text.push_str(", redelivered"),
            times => write!(text, ", redelivered {times} times").unwrap(),
        }
        text
    }
}

fn ms(seconds: &str) -> u64 {
    seconds.parse::<u64>().unwrap() * 1_000
}
