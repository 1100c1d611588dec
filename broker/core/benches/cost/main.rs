//! What the core alone costs, without a disk, a socket or a thread: a message on its way from its
//! producer to its acknowledgement, a consumer that comes and goes, a start, and what waits in memory.
//!
//! Whatever is in a table twice is there for more and more of something: its cost should stay.
//! Arguments are words: of them, one has to be in the name of a table that is to be measured.
#![expect(
    clippy::print_stdout,
    clippy::disallowed_methods,
    reason = "it measures times, and tells them"
)]

mod topic_selectors;
mod world;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use allocation_counter::{AllocationInfo, measure};
use replicamq_core::{Boot, Broker, Command};
use world::{World, limits, send};

/// A measurement is repeated until it took so long, or often enough.
const LONG_ENOUGH: Duration = Duration::from_millis(500);
const ROUNDS_MAX: usize = 100;
const ROUND_MESSAGES: usize = 256;
/// So many of each are made to see what memory one takes.
const THINGS: usize = 10_000;

fn main() {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&String> = words.iter().filter(|word| !word.starts_with('-')).collect();
    let tables: [(&str, fn()); 10] = [
        ("queues, each with a consumer", queues),
        ("consumers of one queue", consumers),
        (
            "consumers of one queue, all with one selector",
            one_selector,
        ),
        ("consumers of one queue, each with a selector", selectors),
        ("subscribers of a topic, for each copy", subscribers),
        (
            "subscriptions of a topic, each with a selector",
            topic_selectors::table,
        ),
        ("a consumer comes and goes beside others", come_and_go),
        ("a tick, with so many queues", ticks),
        ("the start of a master, for each queue", boot),
        ("bytes of memory", memory),
    ];
    for (name, table) in tables {
        if words.is_empty() || words.iter().any(|word| name.contains(word.as_str())) {
            println!("\n{name:<50}{:>12}{:>14}", "ns", "allocations");
            table();
        }
    }
}

fn queues() {
    for count in [1, 1_000, 100_000] {
        let mut world = World::new();
        for queue in 0..count {
            world.subscribe(&name(queue), None);
        }
        // The first message of a queue costs more than those after it.
        world.send_all((0..count).map(|queue| send(name(queue), queue)).collect());
        // Far apart, as they come where many producers send.
        messages(count, &mut world, |number| name(number * 7_919 % count));
    }
}

fn consumers() {
    consumers_with(|_| None);
}

fn one_selector() {
    consumers_with(|_| Some("convert_string_expressions:number >= 0".to_owned()));
}

fn selectors() {
    consumers_with(|number| Some(format!("number = '{number}'")));
}

fn consumers_with(selector: impl Fn(usize) -> Option<String>) {
    for count in [1, 100, 10_000] {
        let mut world = World::new();
        for number in 0..count {
            world.subscribe("/queue/a", selector(number));
        }
        messages(count, &mut world, |_| "/queue/a".to_owned());
    }
}

fn subscribers() {
    for count in [1, 100, 10_000] {
        let mut world = World::new();
        for _ in 0..count {
            world.subscribe("/topic/a", None);
        }
        let rounds = repeat(|round| {
            let sends = vec![send("/topic/a".to_owned(), round)];
            timed(count, || world.send_all(sends))
        });
        print(count, &rounds);
    }
}

fn come_and_go() {
    for count in [1, 100, 10_000] {
        let mut world = World::new();
        for _ in 0..count {
            world.subscribe("/queue/a", None);
        }
        let rounds = repeat(|_| {
            timed(1, || {
                let (connection, end) = world.subscribe("/queue/a", None);
                world.step(connection, end);
            })
        });
        print(count, &rounds);
    }
}

fn ticks() {
    for count in [1, 1_000, 100_000] {
        let mut world = World::new();
        for queue in 0..count {
            world.subscribe(&name(queue), None);
        }
        let mut now_ms = 1_000_000;
        let rounds = repeat(|_| {
            now_ms += 60_000;
            timed(1, || world.tick(now_ms))
        });
        print(count, &rounds);
    }
}

fn boot() {
    for count in [1, 1_000, 100_000] {
        let mut world = World::new();
        world.store = Some(BTreeMap::new());
        world.send_all((0..count).map(|queue| send(name(queue), queue)).collect());
        let store = world.store.take().expect("it is there");
        let rounds = repeat(|_| {
            let ranges = Broker::boot_ranges().into_iter();
            let pages: Vec<Vec<_>> = ranges
                .map(|(from, to)| {
                    let pairs = store.range(from..to);
                    pairs
                        .map(|(key, value)| (key.clone(), value.clone()))
                        .collect()
                })
                .collect();
            timed(count, || {
                let mut boot = Boot::new(limits());
                for page in pages {
                    boot.add(page).expect("the core wrote it");
                }
                boot.finish(2).expect("the core wrote it");
            })
        });
        print(count, &rounds);
    }
}

fn memory() {
    let mut world = World::new();
    world.acknowledges = false;
    world.subscribe("/queue/a", None);
    let waiting = |world: &mut World, queue: &str| {
        let sends = (0..THINGS).map(|number| send(queue.to_owned(), number));
        world.send_all(sends.collect());
    };
    let info = measure(|| waiting(&mut world, "/queue/a"));
    print_bytes(
        "a message of 360 bytes that consumers are about to get",
        info,
    );
    let info = measure(|| waiting(&mut world, "/queue/b"));
    print_bytes("one that waits in the store alone", info);
    let info = measure(|| {
        for queue in 0..THINGS {
            let (connection, end) = world.subscribe(&name(queue), None);
            world.step(connection, end);
        }
    });
    print_bytes("a queue without messages", info);
    let info = measure(|| {
        for _ in 0..THINGS {
            world.add_connection();
        }
    });
    print_bytes("a connection", info);
    let info = measure(|| (0..THINGS).for_each(|_| drop(world.subscribe("/queue/c", None))));
    print_bytes("a consumer", info);
}

fn name(queue: usize) -> String {
    format!("/queue/orders.{queue}")
}

/// One measurement: how long, and how many allocations, for how many things.
struct Round {
    took: Duration,
    allocations: u64,
    things: usize,
}

fn timed(things: usize, work: impl FnOnce()) -> Round {
    let mut took = Duration::ZERO;
    let info = measure(|| {
        let begun = Instant::now();
        work();
        took = begun.elapsed();
    });
    Round {
        took,
        allocations: info.count_total,
        things,
    }
}

fn repeat(mut round: impl FnMut(usize) -> Round) -> Vec<Round> {
    let begun = Instant::now();
    let mut rounds = vec![round(0)];
    while begun.elapsed() < LONG_ENOUGH && rounds.len() < ROUNDS_MAX {
        rounds.push(round(rounds.len()));
    }
    rounds
}

/// Sends messages to wherever `to` says, and sees them delivered and acknowledged.
fn messages(count: usize, world: &mut World, to: impl Fn(usize) -> String) {
    let rounds = repeat(|round| {
        let numbers = round * ROUND_MESSAGES..(round + 1) * ROUND_MESSAGES;
        let sends = numbers.map(|number| send(to(number), number % count));
        let sends: Vec<Command> = sends.collect();
        let before = world.delivered;
        let timed = timed(ROUND_MESSAGES, || world.send_all(sends));
        assert_eq!(world.delivered - before, ROUND_MESSAGES, "all of them come");
        timed
    });
    print(count, &rounds);
}

/// The median of the times: other work on the machine spoils the mean.
fn print(count: usize, rounds: &[Round]) {
    let mut times: Vec<u128> = rounds
        .iter()
        .map(|round| round.took.as_nanos() / round.things as u128)
        .collect();
    times.sort_unstable();
    let things: usize = rounds.iter().map(|round| round.things).sum();
    let allocations: u64 = rounds.iter().map(|round| round.allocations).sum();
    let tenths = allocations * 10 / things as u64;
    println!(
        "{count:>50}{:>12}{:>12}.{}",
        times[times.len() / 2],
        tenths / 10,
        tenths % 10
    );
}

fn print_bytes(what: &str, info: AllocationInfo) {
    let things = i64::try_from(THINGS).expect("there are not so many");
    println!("{what:>60}{:>12}", info.bytes_current / things);
}
