//! Two nodes on real sockets.

mod healed;
mod pieces;
mod refused;
mod snapshots;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use replicamq_quorum::{
    Appended, EPOCHS_MAX, Entries, Entry, EpochHistory, EpochStart, Position, Sequence,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::Instant;

use super::*;

/// Far longer than anything here takes.
const PATIENCE: Duration = Duration::from_secs(20);
/// What "at once" means on a busy machine.
const AT_ONCE: Duration = Duration::from_millis(400);

struct Node {
    id: NodeId,
    links: Links,
    events: LinkEvents,
}

fn config(node: &str) -> LinkConfig {
    LinkConfig {
        cluster: "cluster".to_owned(),
        node: NodeId::new(node),
        incarnation: format!("{node}-1"),
        token: Some("secret".to_owned()),
        secondary_token: None,
        is_token_optional: false,
        tls: None,
        bind: "127.0.0.1:0".parse().unwrap(),
        message_bytes_max: 8 << 20,
        snapshot_rate: None,
    }
}

fn no_checkpoint() -> CheckpointSource {
    Arc::new(|_, epoch| Err(format!("no checkpoint of {epoch}")))
}

impl Node {
    fn start(config: LinkConfig) -> Self {
        Self::with(config, no_checkpoint())
    }

    fn with(config: LinkConfig, checkpoints: CheckpointSource) -> Self {
        let id = config.node.clone();
        let (links, events) = Links::start(config, checkpoints, Routes::default()).unwrap();
        Self { id, links, events }
    }

    fn knows(&self, others: &[(&str, SocketAddr)]) {
        let address =
            |(node, address): &(&str, SocketAddr)| (NodeId::new(node), address.to_string());
        self.links.addresses(&others.iter().map(address).collect());
    }

    async fn next(&mut self) -> LinkEvent {
        let next = tokio::time::timeout(PATIENCE, self.events.recv());
        next.await
            .expect("nothing happened")
            .expect("the links ended")
    }

    async fn silent(&mut self) {
        let next = tokio::time::timeout(Duration::from_millis(200), self.events.recv()).await;
        assert!(next.is_err(), "{next:?}");
    }

    /// Waits until something has come that it was not told yet.
    async fn is_to_be_told(&self) {
        until("something came", || !self.events.items.is_empty()).await;
    }

    async fn message(&mut self, from: &str) -> Message {
        match self.next().await {
            LinkEvent::Received {
                from: node,
                message,
            } if node.as_str() == from => message,
            other => panic!("not a message of {from}: {other:?}"),
        }
    }

    /// The next message that is more than a piece.
    async fn whole(&mut self, from: &str) -> Message {
        loop {
            match self.message(from).await {
                Message::Entries(piece) if piece.entries.is_empty() => {}
                message => return message,
            }
        }
    }

    async fn unlinked(&mut self, from: &str) {
        let node = NodeId::new(from);
        assert_eq!(self.next().await, LinkEvent::Unlinked { node });
    }
}

async fn until(what: &str, condition: impl Fn() -> bool) {
    let waited = async {
        while !condition() {
            tokio::task::yield_now().await;
        }
    };
    let waited = tokio::time::timeout(PATIENCE, waited).await;
    assert!(waited.is_ok(), "never: {what}");
}

/// `a` and `b`, which know each other.
fn pair() -> (Node, Node) {
    let (a, b) = (Node::start(config("a")), Node::start(config("b")));
    a.knows(&[("a", a.links.address()), ("b", b.links.address())]);
    b.knows(&[("a", a.links.address()), ("b", b.links.address())]);
    (a, b)
}

/// `b` follows `a`, and `a` has heard it.
async fn linked() -> (Node, Node) {
    let (mut a, b) = pair();
    b.links.follow(&a.id, &hello());
    assert_eq!(a.message("b").await, Message::Hello(hello()));
    (a, b)
}

fn hello() -> Hello {
    let start = |epoch, first| EpochStart {
        epoch: Epoch(epoch),
        first: Sequence(first),
    };
    Hello {
        epoch: Epoch(3),
        last: Position::new(3, 12),
        history: EpochHistory::new(vec![start(1, 1), start(3, 10)]).unwrap(),
        unfilled: false,
    }
}

fn entries(sequence: u64, bytes: usize) -> Message {
    let batch = Bytes::from(vec![7; bytes]);
    Message::Entries(Entries {
        epoch: Epoch(3),
        previous: Position::new(3, sequence - 1),
        entries: vec![Entry {
            position: Position::new(3, sequence),
            batch,
        }],
        committed: Sequence(sequence - 1),
        stamp_ms: 5,
        released: false,
    })
}

fn appended(sequence: u64) -> Message {
    Message::Appended(Appended {
        epoch: Epoch(3),
        appended: Position::new(3, sequence),
        durable: Position::new(3, sequence),
        applied: Sequence(sequence - 1),
        stamp_ms: 5,
        rotten: false,
        aimless: false,
    })
}

fn ask_answer() -> AskAnswer {
    AskAnswer {
        unwilling: None,
        promised: Epoch(3),
        durable: Position::new(3, 11),
        weight: 2,
        rank: 5,
        master: Some((NodeId::new("c"), Epoch(2))),
    }
}

/// A wire between two nodes that can be cut, and that can flip bits.
struct Wire {
    address: SocketAddr,
    /// Bytes that came back.
    passed: Arc<AtomicU64>,
    /// How many may have come back before it stands still: all, unless a test says so.
    passes: watch::Sender<u64>,
    tasks: JoinSet<()>,
}

impl Wire {
    /// `damage` sees everything that comes back from `to`.
    async fn to(to: SocketAddr, damage: fn(&mut [u8])) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let passed = Arc::new(AtomicU64::new(0));
        let (passes, may_pass) = watch::channel(u64::MAX);
        let gate = Gate {
            passed: Arc::clone(&passed),
            may_pass,
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let mut pumps = JoinSet::new();
            loop {
                let (client, _) = listener.accept().await.unwrap();
                let server = TcpStream::connect(to).await.unwrap();
                pumps.spawn(pump(client, server, gate.clone(), damage));
            }
        });
        Self {
            address,
            passed,
            passes,
            tasks,
        }
    }

    /// As the kernel does for a killed process: a reset.
    async fn cut(mut self) {
        self.tasks.shutdown().await;
    }
}

#[derive(Clone)]
struct Gate {
    passed: Arc<AtomicU64>,
    may_pass: watch::Receiver<u64>,
}

impl Gate {
    async fn pass(&mut self, bytes: usize) {
        let is_open = |may_pass: &u64| self.passed.load(Ordering::Relaxed) < *may_pass;
        drop(self.may_pass.wait_for(is_open).await);
        self.passed.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

async fn pump(client: TcpStream, server: TcpStream, mut gate: Gate, damage: fn(&mut [u8])) {
    client.set_zero_linger().unwrap();
    server.set_zero_linger().unwrap();
    client.set_nodelay(true).unwrap();
    server.set_nodelay(true).unwrap();
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    let back = async {
        let mut buffer = vec![0; 1 << 20];
        while let Ok(read @ 1..) = from_server.read(&mut buffer).await {
            gate.pass(read).await;
            damage(&mut buffer[..read]);
            if to_client.write_all(&buffer[..read]).await.is_err() {
                break;
            }
        }
    };
    tokio::select! {
        // A test's wire: either end ends both.
        _ = tokio::io::copy(&mut from_client, &mut to_server) => {}
        () = back => {}
    }
}

#[tokio::test]
async fn entries_go_one_way_and_progress_the_other() {
    let (mut a, mut b) = linked().await;
    for sequence in 13..200 {
        a.links.send(&b.id, entries(sequence, 100));
        assert_eq!(b.message("a").await, entries(sequence, 100));
        b.links.send(&a.id, appended(sequence));
        assert_eq!(a.message("b").await, appended(sequence));
    }
    for message in [
        Message::Truncate {
            epoch: Epoch(3),
            keep: Position::new(1, 4),
        },
        Message::TakeSnapshot { epoch: Epoch(3) },
        Message::Refused {
            epoch: Epoch(9),
            reason: "later".to_owned(),
        },
    ] {
        a.links.send(&b.id, message.clone());
        assert_eq!(b.message("a").await, message);
    }
}

#[tokio::test]
async fn questions_are_answered_without_a_stream() {
    let (mut a, mut b) = pair();
    a.links.send(&b.id, Message::Ask);
    assert_eq!(b.message("a").await, Message::Ask);
    b.links.send(&a.id, Message::AskAnswer(ask_answer()));
    assert_eq!(a.message("b").await, Message::AskAnswer(ask_answer()));

    let promise = Message::Promise { epoch: Epoch(4) };
    a.links.send(&b.id, promise.clone());
    assert_eq!(b.message("a").await, promise);
    let answer = |epoch, refused: Option<&str>| {
        Message::PromiseAnswer(PromiseAnswer {
            refused: refused.map(str::to_owned),
            epoch: Epoch(epoch),
            durable: Position::new(3, 11),
        })
    };
    // A promise of another epoch does not answer this question.
    b.links.send(&a.id, answer(3, None));
    a.silent().await;
    b.links.send(&a.id, answer(4, None));
    assert_eq!(a.message("b").await, answer(4, None));

    a.links.send(&b.id, Message::Promise { epoch: Epoch(5) });
    b.message("a").await;
    b.links.send(&a.id, answer(8, Some("later")));
    assert_eq!(a.message("b").await, answer(8, Some("later")));
}

/// With nine voters, asks to four that are out of reach took all places, and no promise was asked for.
#[tokio::test]
async fn questions_to_a_node_out_of_reach_crowd_out_no_others() {
    // It accepts, and never says a word.
    let hole = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (a, mut b) = (Node::start(config("a")), Node::start(config("b")));
    let addresses = [
        ("a", a.links.address()),
        ("b", b.links.address()),
        ("hole", hole.local_addr().unwrap()),
    ];
    a.knows(&addresses);
    b.knows(&addresses);
    for _ in 0..200 {
        a.links.send(&NodeId::new("hole"), Message::Ask);
    }
    for _ in 0..200 {
        a.links.send(&b.id, Message::Ask);
    }
    let promise = Message::Promise { epoch: Epoch(4) };
    a.links.send(&b.id, promise.clone());
    let mut heard = Vec::new();
    while !heard.contains(&promise) || !heard.contains(&Message::Ask) {
        heard.push(b.message("a").await);
    }
}

#[tokio::test]
async fn a_reset_is_noticed_at_once_on_both_sides() {
    let (mut a, mut b) = pair();
    let wire = Wire::to(a.links.address(), |_| ()).await;
    b.knows(&[("a", wire.address)]);
    b.links.follow(&a.id, &hello());
    a.message("b").await;
    a.links.send(&b.id, entries(13, 10));
    b.message("a").await;
    let cut = Instant::now();
    wire.cut().await;
    b.unlinked("a").await;
    a.unlinked("b").await;
    assert!(cut.elapsed() < AT_ONCE, "{:?}", cut.elapsed());
    // What is sent to nobody is dropped, and nobody is told twice.
    a.links.send(&b.id, entries(14, 10));
    b.links.send(&a.id, appended(13));
    a.silent().await;
    b.silent().await;
}

#[tokio::test]
async fn a_dead_process_fails_fast() {
    let (mut a, b) = pair();
    b.links.stop().await;
    let start = Instant::now();
    a.links.follow(&b.id, &hello());
    a.unlinked("b").await;
    a.links.follow(&NodeId::new("nobody"), &hello());
    a.unlinked("nobody").await;
    assert!(start.elapsed() < AT_ONCE, "{:?}", start.elapsed());
    a.links.send(&b.id, Message::Ask);
    a.silent().await;
}

#[tokio::test]
async fn a_node_that_stops_says_so_to_both_roles() {
    let (mut a, b) = linked().await;
    b.links.stop().await;
    a.unlinked("b").await;
    let (a, mut b) = linked().await;
    a.links.stop().await;
    b.unlinked("a").await;
}

#[tokio::test]
async fn a_new_stream_takes_the_place_of_the_old_one() {
    let (mut a, mut b) = linked().await;
    b.links.send(&a.id, appended(12));
    b.links.follow(
        &a.id,
        &Hello {
            unfilled: true,
            ..hello()
        },
    );
    // What was under way on the old stream may still come, but not after its end.
    while let LinkEvent::Received { message, .. } = a.next().await {
        assert_eq!(message, appended(12));
    }
    assert!(matches!(a.message("b").await, Message::Hello(hello) if hello.unfilled));
    a.links.send(&b.id, entries(13, 10));
    assert_eq!(b.message("a").await, entries(13, 10));
    a.silent().await;
    b.silent().await;
}

#[tokio::test]
async fn who_closes_a_stream_hears_no_more_of_it() {
    let (mut a, mut b) = linked().await;
    b.links.send(&a.id, appended(12));
    a.is_to_be_told().await;
    a.links.unlink(&b.id);
    a.silent().await;
    b.unlinked("a").await;

    let (mut a, mut b) = linked().await;
    a.links.send(&b.id, entries(13, 10));
    b.is_to_be_told().await;
    b.links.unfollow();
    b.silent().await;
    a.unlinked("b").await;
}

#[tokio::test]
async fn a_replica_that_takes_nothing_is_unlinked_and_does_not_block() {
    let (mut a, mut b) = linked().await;
    let start = Instant::now();
    let mut sent = 0_u64;
    loop {
        sent += 1;
        a.links.send(&b.id, entries(12 + sent, 32 << 10));
        tokio::task::yield_now().await;
        match a.events.try_recv() {
            Some(LinkEvent::Unlinked { node }) => break assert_eq!(node, b.id),
            Some(other) => panic!("{other:?}"),
            None => assert!(sent < 100_000),
        }
    }
    assert!(start.elapsed() < PATIENCE);
    // What came before is whole and in order.
    let mut sequence = 12;
    loop {
        match b.next().await {
            LinkEvent::Received {
                message: Message::Entries(entries),
                ..
            } => {
                sequence += 1;
                assert_eq!(entries.entries[0].position, Position::new(3, sequence));
            }
            LinkEvent::Unlinked { .. } => break,
            other @ LinkEvent::Received { .. } => panic!("{other:?}"),
        }
    }
    a.silent().await;
}

#[tokio::test]
async fn the_largest_entry_passes_and_a_larger_one_does_not() {
    let (mut a, mut b) = linked().await;
    a.links.send(&b.id, entries(13, 7 << 20));
    assert_eq!(b.whole("a").await, entries(13, 7 << 20));
    a.links.send(&b.id, entries(14, 9 << 20));
    b.unlinked("a").await;
    a.unlinked("b").await;
}

#[tokio::test]
async fn the_longest_history_fits_a_greeting() {
    let (mut a, b) = pair();
    let start = |n| EpochStart {
        epoch: Epoch(n),
        first: Sequence(n),
    };
    let largest = u64::MAX - 200_000;
    let history = EpochHistory::new((largest..u64::MAX).map(start).collect()).unwrap();
    assert_eq!(history.starts().len(), EPOCHS_MAX);
    let sent = Hello { history, ..hello() };
    b.links.follow(&a.id, &sent);
    assert_eq!(a.message("b").await, Message::Hello(sent));
}
