//! Imports and exports: exactly once across failovers, and into one durable subscription only.

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use replicamq_proto::archive::v1::{
    Entry, ExportRequest, ImportBodyRequest, ImportRequest, ImportResponse, Job, Target, TargetKind,
};
use replicamq_proto::store::v1::{BodyType, Message};

use super::body::content;
use super::harness::*;
use super::inspect::{ask, begin};
use crate::admin::{Failure, Request, Response};
use crate::{CHUNK_BYTES, Command, ConnectionId, Limits, Settings};

fn queue() -> Target {
    Target {
        kind: TargetKind::Queue.into(),
        name: "q".to_owned(),
        ..Target::default()
    }
}

fn durable(client_id: &str, topics: &str, selector: &str) -> Target {
    Target {
        kind: TargetKind::Durable.into(),
        client_id: client_id.to_owned(),
        name: "d".to_owned(),
        topics: topics.to_owned(),
        selector: selector.to_owned(),
        ..Target::default()
    }
}

fn scheduled() -> Target {
    Target {
        kind: TargetKind::Scheduled.into(),
        ..Target::default()
    }
}

/// The text is its body, id and key.
fn entry(destination: &str, text: &str) -> Entry {
    Entry {
        message: Some(Message {
            id: text.to_owned(),
            ..message(destination, text)
        }),
        key: text.to_owned(),
        ..Entry::default()
    }
}

/// A request with one entry for each character.
fn request(target: &Target, position: Option<u64>, texts: &str) -> ImportRequest {
    let entries = texts.chars().map(|text| entry("q", &text.to_string()));
    ImportRequest {
        source: "source".to_owned(),
        target: Some(target.clone()),
        entries: entries.collect(),
        position,
        ..ImportRequest::default()
    }
}

fn with_entries(target: &Target, entries: Vec<Entry>) -> ImportRequest {
    ImportRequest {
        entries,
        ..request(target, None, "")
    }
}

fn import(harness: &mut Harness, request: ImportRequest) -> Result<ImportResponse, Failure> {
    let Response::Imported(response) = ask(harness, Request::Import(Box::new(request)))? else {
        panic!("another response")
    };
    Ok(response)
}

fn refusal(harness: &mut Harness, request: ImportRequest) -> String {
    import(harness, request).unwrap_err().to_string()
}

fn export(harness: &mut Harness, target: &Target) -> Vec<Entry> {
    let (mut entries, mut from) = (Vec::new(), None);
    loop {
        let target = Some(target.clone());
        let request = Request::Export(Box::new(ExportRequest { target, from }));
        let Ok(Response::Exported(page)) = ask(harness, request) else {
            panic!("no page")
        };
        entries.extend(page.entries.into_iter().filter_map(|one| one.entry));
        from = page.next;
        if from.is_none() {
            return entries;
        }
    }
}

fn exported_bodies(harness: &mut Harness, target: &Target) -> Vec<String> {
    let messages = export(harness, target)
        .into_iter()
        .filter_map(|one| one.message);
    messages
        .map(|message| String::from_utf8(message.body.to_vec()).unwrap())
        .collect()
}

fn small_pages() -> Limits {
    Limits {
        sweep_page_messages: 2,
        schedule_page_messages: 2,
        window_messages_max: 3,
        ..Limits::default()
    }
}

#[test]
fn a_repeated_batch_is_imported_once_whether_or_not_it_survived_a_failover() {
    for (survivors, position) in [(0, Some(0)), (9, Some(0)), (0, None), (9, None)] {
        let mut harness = Harness::connected(small_pages());
        let first = request(&queue(), position, "abc");
        let token = begin(&mut harness, Request::Import(Box::new(first)));
        assert!(!harness.answered.contains_key(&token), "not committed");
        harness.fail_over(survivors);
        let response = import(&mut harness, request(&queue(), position, "abcde")).unwrap();
        assert_eq!(
            (response.accepted, response.progress.unwrap().total),
            (5, 5)
        );
        assert_eq!(exported_bodies(&mut harness, &queue()).concat(), "abcde");
    }
}

#[test]
fn keys_are_listed_until_they_are_released() {
    let mut harness = Harness::connected(Limits::default());
    import(&mut harness, request(&queue(), None, "ab")).unwrap();
    let mut next = request(&queue(), None, "ac");
    next.release = vec!["a".to_owned()];
    assert!(refusal(&mut harness, next.clone()).contains("does not release"));
    next.entries.remove(0);
    import(&mut harness, next).unwrap();
    harness.fail_over(0);
    let state = import(&mut harness, request(&queue(), None, "")).unwrap();
    assert_eq!(state.progress.unwrap().keys, ["b", "c"]);
    import(&mut harness, request(&queue(), None, "ab")).unwrap();
    assert_eq!(exported_bodies(&mut harness, &queue()).concat(), "abca");
}

#[test]
fn only_finished_progress_records_expire() {
    let mut harness = Harness::connected(Limits::default());
    import(&mut harness, request(&queue(), Some(0), "a")).unwrap();
    import(
        &mut harness,
        request(&durable("d", "/topic/t", ""), None, "b"),
    )
    .unwrap();
    for (days, records) in [(89, 2), (2, 1)] {
        harness.now_ms += days * 86_400_000;
        import(&mut harness, request(&scheduled(), None, "")).unwrap();
        assert_eq!(harness.stored(crate::keyspace::import::KIND), records);
    }
}

#[test]
fn a_full_queue_takes_a_prefix_of_the_batch() {
    let mut harness = Harness::connected(limited(&Settings {
        queue_messages_max: Some(2),
        ..Settings::default()
    }));
    let response = import(&mut harness, request(&queue(), Some(0), "abc")).unwrap();
    assert!(
        response.blocked.contains("queue_messages_max"),
        "{response:?}"
    );
    assert_eq!(
        (response.accepted, response.progress.unwrap().position),
        (2, 2)
    );
    harness.subscribe(B, 1, "q");
    harness.run();
    let first = harness.delivered().remove(0);
    harness.accept(&first);
    import(&mut harness, request(&queue(), Some(0), "abc")).unwrap();
    assert_eq!(exported_bodies(&mut harness, &queue()).concat(), "bc");
}

#[test]
fn a_refused_batch_writes_no_message() {
    let mut harness = Harness::connected(Limits::default());
    assert!(refusal(&mut harness, request(&queue(), Some(1), "a")).contains("recorded only 0"));
    let mut dangling = request(&queue(), Some(0), "ab");
    dangling.entries[1].message.as_mut().unwrap().external_body = Some(Box::default());
    assert!(refusal(&mut harness, dangling).contains("another store"));
    let selective = durable("d", "/topic/t", "JMSMessageID = 'a'");
    assert!(refusal(&mut harness, request(&selective, None, "ab")).contains("selector"));
    let other = durable("d", "/topic/t", "");
    assert!(refusal(&mut harness, request(&other, None, "a")).contains("delete it first"));
    assert_eq!(b"mtp".map(|kind| harness.stored(kind)), [0; 3]);
}

#[test]
fn delivery_counts_are_kept_and_beyond_their_limit_the_redelivered_flag() {
    for fails_over in [false, true] {
        let mut harness = Harness::connected(Limits {
            failed_max: 4,
            ..Limits::default()
        });
        if !fails_over {
            harness.subscribe(B, 1, "q");
        }
        let mut batch = request(&queue(), Some(0), "abcd");
        for (entry, redeliveries) in batch.entries.iter_mut().zip([3, 0, 1, 5]) {
            entry.redeliveries = redeliveries;
        }
        import(&mut harness, batch).unwrap();
        if fails_over {
            harness.fail_over(0);
            harness.connect_all();
            harness.subscribe(B, 1, "q");
            harness.run();
        }
        let counts: Vec<u32> = harness
            .delivered()
            .iter()
            .map(|one| one.redeliveries)
            .collect();
        assert_eq!(counts, [3, 0, 1, 1]);
    }
}

#[test]
fn an_export_has_volatile_delivered_and_expired_messages_but_no_acknowledged_ones() {
    let mut harness = Harness::connected(small_pages());
    for (body, new) in "abcdef"
        .chars()
        .zip([message, message, volatile].iter().cycle())
    {
        let mut sent = new("q", &body.to_string());
        sent.expires_ms = if body == 'e' { 2_000 } else { 0 };
        harness.send_with(A, sent, |_| {});
    }
    harness.subscribe_with(B, 1, "q", |subscribe| subscribe.credit = 3);
    harness.run();
    let first = harness.delivered().remove(0);
    harness.accept(&first);
    harness.now_ms = 3_000;
    assert_eq!(exported_bodies(&mut harness, &queue()).concat(), "bcdef");
    let counts = export(&mut harness, &queue())
        .into_iter()
        .map(|one| one.redeliveries);
    assert_eq!(counts.collect::<Vec<_>>(), [1, 1, 1, 0, 0]);
}

#[test]
fn an_upload_survives_retries_but_not_a_failover_or_its_timeout() {
    let mut harness = Harness::connected(Limits::default());
    let content = Bytes::from(content());
    let upload = |harness: &mut Harness, index: usize| {
        let part = ImportBodyRequest {
            upload: 7,
            offset: (index * CHUNK_BYTES) as u64,
            data: content.slice(index * CHUNK_BYTES..(index + 1) * CHUNK_BYTES),
            is_java_text: false,
        };
        ask(harness, Request::ImportBody(part)) == Ok(Response::Count(1))
    };
    let mut last = request(&queue(), Some(0), "a");
    last.upload = 7;
    let tail = last.entries[0].message.as_mut().unwrap();
    (tail.body, tail.body_type) = (content.slice(2 * CHUNK_BYTES..), BodyType::Bytes.into());
    assert!(upload(&mut harness, 0));
    harness.fail_over(0);
    assert!(!upload(&mut harness, 1));
    assert!(upload(&mut harness, 0));
    assert_eq!(harness.chunks_left(), 1);
    harness.now_ms += 120_000;
    assert_eq!(harness.chunks_left(), 0);
    assert!(import(&mut harness, last.clone()).unwrap().is_upload_lost);
    assert!(
        [0, 0, 1, 1]
            .iter()
            .all(|index| upload(&mut harness, *index))
    );
    for _ in 0..2 {
        assert_eq!(import(&mut harness, last.clone()).unwrap().accepted, 1);
    }
    harness.connect_all();
    harness.subscribe(B, 1, "q");
    harness.run();
    let [delivery] = &harness.delivered()[..] else {
        panic!("one message")
    };
    assert!(harness.download(delivery) == content);
}

#[test]
fn a_job_continues_its_series() {
    let mut harness = Harness::connected(small_pages());
    let job = |text, due_ms, left| Entry {
        job: Some(Job {
            due_ms,
            period_ms: 100,
            repeat: 5,
            left,
            ..Job::default()
        }),
        ..entry("q", text)
    };
    let jobs = vec![job("a", 2_000, 1), job("b", 2_050, 0), job("c", 9_000, 0)];
    import(&mut harness, with_entries(&scheduled(), jobs.clone())).unwrap();
    let without_keys = jobs.into_iter().map(|one| Entry {
        key: String::new(),
        ..one
    });
    assert_eq!(
        export(&mut harness, &scheduled()),
        without_keys.collect::<Vec<_>>()
    );
    for now_ms in (1_000..3_000).step_by(50) {
        harness.tick(now_ms);
        harness.run();
    }
    assert_eq!(exported_bodies(&mut harness, &queue()).concat(), "aba");
    let mut invalid = job("d", 0, 0);
    invalid.job.as_mut().unwrap().cron = Some("never".to_owned());
    let refused = refusal(&mut harness, with_entries(&scheduled(), vec![invalid]));
    assert!(refused.contains("invalid schedule"), "{refused}");
}

#[test]
fn a_wildcard_subscription_gets_each_message_on_its_own_topic() {
    let mut harness = Harness::connected(small_pages());
    let (target, other) = (
        durable("d", "/topic/t.*", ""),
        durable("e", "/topic/t.>", ""),
    );
    import(&mut harness, with_entries(&other, Vec::new())).unwrap();
    let topics = ["/topic/t.x", "/topic/t.y", "topic://t.x", "/topic/t.x"];
    let entries = topics.iter().zip(["a", "b", "c", "d"]);
    let entries = entries.map(|(topic, text)| entry(topic, text)).collect();
    import(&mut harness, with_entries(&target, entries)).unwrap();
    let outside = with_entries(&target, vec![entry("/topic/u", "e")]);
    assert!(refusal(&mut harness, outside).contains("does not cover"));
    harness.fail_over(0);
    assert_eq!(
        harness.broker.export_targets(None).targets,
        [target.clone(), other.clone()]
    );
    assert_eq!(exported_bodies(&mut harness, &target).concat(), "acdb");
    assert!(export(&mut harness, &other).is_empty());
    harness.connect_durable("/topic/t.*");
    harness.run();
    assert_eq!(harness.bodies().len(), 4);
}

/// Three durable subscriptions of one topic, with the messages that each has yet to acknowledge.
struct Subscribers {
    harness: Harness,
    pending: [Vec<String>; 3],
    is_online: [bool; 3],
    sent: usize,
}

const LISTENER: ConnectionId = B;

impl Subscribers {
    fn target(index: usize) -> Target {
        let selector = ["", "", "JMSMessageID NOT LIKE 'live%0'"][index];
        durable(&index.to_string(), "/topic/t", selector)
    }

    fn connection(index: usize) -> ConnectionId {
        ConnectionId(10 + index as u64)
    }

    fn fail_over(&mut self) {
        self.harness.run();
        self.acknowledge(0);
        self.harness.fail_over(0);
        self.harness.connect_all();
        self.harness.subscribe(LISTENER, 1, "/topic/t");
        self.is_online = [false; 3];
    }

    fn toggle(&mut self, index: usize) {
        let (harness, connection) = (&mut self.harness, Self::connection(index));
        self.is_online[index] ^= true;
        if self.is_online[index] {
            harness.connect(connection, Some(&index.to_string()));
            harness.subscribe_with(connection, 1, "/topic/t", |subscribe| {
                subscribe.durable = Some("d".to_owned());
                subscribe.selector = Some(Self::target(index).selector);
            });
        } else {
            harness.step(connection, Command::Disconnect);
            harness
                .deliveries
                .retain(|one| one.connection != connection);
        }
    }

    fn publish(&mut self) {
        self.sent += 1;
        let text = format!("live{}-{}", self.sent, self.sent % 2);
        let message = entry("/topic/t", &text).message.unwrap();
        self.harness.send_with(A, message, |_| {});
        let receivers = if text.ends_with('0') { 2 } else { 3 };
        for pending in &mut self.pending[..receivers] {
            pending.push(text.clone());
        }
    }

    fn import(&mut self, index: usize) {
        self.sent += 2;
        let texts = [self.sent - 1, self.sent].map(|number| format!("imported{number}"));
        let entries = texts.iter().map(|text| entry("/topic/t", text)).collect();
        let request = with_entries(&Self::target(index), entries);
        begin(&mut self.harness, Request::Import(Box::new(request)));
        self.pending[index].extend(texts);
    }

    /// Acknowledges up to `count` deliveries, the newest first.
    fn acknowledge(&mut self, count: usize) {
        let deliveries = &mut self.harness.deliveries;
        let mut heard = deliveries.iter().filter(|one| one.connection == LISTENER);
        assert!(heard.all(|one| body(one).starts_with("live")));
        deliveries.retain(|one| one.connection != LISTENER);
        for _ in 0..count {
            let Some(delivery) = self.harness.deliveries.pop_back() else {
                return;
            };
            let index = usize::try_from(delivery.connection.0 - 10).unwrap();
            let pending = &mut self.pending[index];
            let at = pending.iter().position(|text| *text == body(&delivery));
            pending.remove(at.expect("a subscription gets only its own messages, once"));
            self.harness.accept(&delivery);
        }
    }

    fn check(&mut self) {
        for (index, pending) in self.pending.iter().enumerate() {
            assert_eq!(
                exported_bodies(&mut self.harness, &Self::target(index)),
                *pending
            );
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn an_import_reaches_one_subscription_among_live_traffic(
        steps in prop::collection::vec((0..12_u8, 0..3_usize), 0..80),
    ) {
        let mut world = Subscribers {
            harness: Harness::connected(small_pages()),
            pending: Default::default(),
            is_online: [false; 3],
            sent: 0,
        };
        for index in 0..3 {
            import(&mut world.harness, with_entries(&Subscribers::target(index), Vec::new())).unwrap();
        }
        world.fail_over();
        for (step, index) in steps {
            match step {
                0 | 1 => world.import(index),
                2 | 3 => world.publish(),
                4 | 5 => world.toggle(index),
                6 => world.acknowledge(index + 1),
                7 => _ = world.harness.seal(),
                8 => _ = world.harness.commit_one(),
                9 => _ = world.harness.load_one(),
                10 => world.check(),
                _ if index == 0 => world.fail_over(),
                _ => world.harness.run(),
            }
        }
        world.fail_over();
        world.check();
        let depths = world.harness.broker.durables_after(None, 3).into_iter().map(|one| one.depth);
        prop_assert!(depths.eq(world.pending.iter().map(|pending| pending.len() as u64)));
        (0..3).for_each(|index| world.toggle(index));
        for _ in 0..100 {
            world.harness.run();
            world.acknowledge(100);
        }
        prop_assert_eq!(world.pending.concat(), [""; 0]);
        prop_assert_eq!(world.harness.stored(b't'), 0);
        prop_assert_eq!(&world.harness.refusals, &[]);
    }
}

#[test]
fn an_import_beyond_a_bound_is_refused_as_a_whole() {
    let mut harness = Harness::connected(Limits::default());
    let keyed = |count, width: usize| {
        with_entries(
            &queue(),
            (0..count)
                .map(|it| entry("q", &format!("{it:width$}")))
                .collect(),
        )
    };
    let named = |source| ImportRequest {
        source,
        ..request(&queue(), None, "a")
    };
    for (oversized, reason) in [
        (keyed(10_001, 1), "entries"),
        (keyed(8_193, 512), "unreleased keys"),
        (named("s".repeat(4_097)), "needs a name"),
    ] {
        let text = refusal(&mut harness, oversized);
        assert!(text.contains(reason), "{text}");
    }
    assert_eq!(harness.stored(b'm'), 0);
    let accepted = (0..300)
        .take_while(|it| import(&mut harness, named(format!("{it:4000}"))).is_ok())
        .count();
    assert!(refusal(&mut harness, named("new".to_owned())).contains("progress records"));
    assert_eq!(harness.stored(b'm'), accepted);
    assert_eq!(harness.broker.reached.list().len(), 3);
}

#[test]
fn uploads_are_bounded_in_size_and_number() {
    let mut harness = Harness::connected(Limits::default());
    let mut upload = |upload, offset, chunks: usize| {
        let part = ImportBodyRequest {
            upload,
            offset,
            data: vec![0; chunks * CHUNK_BYTES].into(),
            ..ImportBodyRequest::default()
        };
        ask(&mut harness, Request::ImportBody(part)).is_ok()
    };
    assert!(!upload(1, 0, 17) && !upload(1, 1 << 30, 1));
    assert_eq!((1..300).take_while(|it| upload(*it, 0, 0)).count(), 256);
}
