//! Random interleavings on queues with ordered groups and tiny limits. `ordered/checks.rs` has the rules.

mod checks;
mod world;

use proptest::prelude::*;
use proptest::sample::select;

use super::mode;
use crate::{AcknowledgeMode, Action as Order, Disposition, RetryTime};
use world::World;

const CONSUMERS: usize = 4;

/// The limits and settings of one run.
#[derive(Debug, Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct Setup {
    groups: u8,
    window: usize,
    /// The windows of all queues together hold only a few messages.
    is_memory_short: bool,
    failed_max: usize,
    ordered_max: usize,
    delay_ms: u64,
    is_prioritized: bool,
    has_volatile: bool,
    /// Non-persistent messages go to the store after the first few.
    spills: bool,
    /// Transactions stage their sends.
    stages: bool,
}

/// A consumer's subscription.
#[derive(Debug, Clone, Copy)]
struct Terms {
    mode: AcknowledgeMode,
    /// With 0, the consumer pulls its messages.
    credit: u32,
    /// It selects the messages with odd numbers, or those with even ones.
    odd: Option<bool>,
    priority: i8,
    is_wildcard: bool,
    is_exclusive: bool,
    keeps_aborted: bool,
}

impl Terms {
    const PLAIN: Self = Self {
        mode: AcknowledgeMode::Individual,
        credit: 3,
        odd: None,
        priority: 0,
        is_wildcard: false,
        is_exclusive: false,
        keeps_aborted: false,
    };
}

/// The transaction of a send or an acknowledgement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    Plain,
    Local,
    /// An XA branch, which is prepared at once.
    Branch,
}

/// A message to send.
#[derive(Debug, Clone, Copy)]
struct Draft {
    group: Option<u8>,
    priority: u32,
    is_volatile: bool,
    expires: bool,
}

/// The first number of a consumer's action is the consumer. Other numbers choose among what exists.
#[derive(Debug, Clone)]
enum Action {
    Send(Vec<Draft>, Scope),
    Subscribe(usize, Terms),
    Unsubscribe(usize),
    Crash(usize),
    Pull(usize),
    Settle(usize, usize, Disposition, Scope),
    /// Commits or aborts the consumer's local transaction.
    End(usize, bool),
    /// Commits or rolls back a prepared branch.
    Decide(usize, bool),
    /// An operation on all messages, or on those with odd or even numbers.
    Operate(Order, Option<bool>),
    SetOrdered(bool),
    Tick(u64),
    Seal,
    CommitEntry,
    Load,
    /// Completes all commits and reads.
    Run,
    /// Also lets all delays end, and then checks progress.
    Rest,
    FailOver(usize),
}

prop_compose! {
    fn setup()(
        groups in select(&[1, 3, 8][..]),
        window in select(&[2, 6, 1_000][..]),
        is_memory_short in prop::bool::weighted(0.2),
        failed_max in select(&[1, 4, 1_000][..]),
        ordered_max in select(&[2, 8, 1_000, 1_000][..]),
        delay_ms in select(&[0, 100][..]),
        is_prioritized in prop::bool::weighted(0.3),
        has_volatile: bool,
        spills in prop::bool::weighted(0.3),
        stages in prop::bool::weighted(0.3),
    ) -> Setup {
        Setup { groups, window, is_memory_short, failed_max, ordered_max, delay_ms, is_prioritized, has_volatile, spills, stages }
    }
}

prop_compose! {
    fn terms()(
        mode in prop_oneof![Just(AcknowledgeMode::Individual), mode()],
        credit in select(&[0, 1, 1, 2, 10, 10][..]),
        odd in prop::option::weighted(0.3, any::<bool>()),
        priority in select(&[0, 0, 0, 1][..]),
        is_wildcard in prop::bool::weighted(0.2),
        is_exclusive in prop::bool::weighted(0.05),
        keeps_aborted in prop::bool::weighted(0.3),
    ) -> Terms {
        Terms { mode, credit, odd, priority, is_wildcard, is_exclusive, keeps_aborted }
    }
}

prop_compose! {
    fn draft()(
        group in prop::option::weighted(0.85, 0..24_u8),
        priority in select(&[4, 4, 0, 9][..]),
        is_volatile in prop::bool::weighted(0.3),
        expires in prop::bool::weighted(0.1),
    ) -> Draft {
        Draft { group, priority, is_volatile, expires }
    }
}

fn scope() -> impl Strategy<Value = Scope> {
    prop_oneof![8 => Just(Scope::Plain), 1 => Just(Scope::Local), 1 => Just(Scope::Branch)]
}

fn disposition() -> impl Strategy<Value = Disposition> {
    prop_oneof![
        12 => Just(Disposition::Accepted),
        4 => Just(Disposition::Rejected),
        1 => Just(Disposition::Released),
        1 => Just(Disposition::ReleasedUntil(RetryTime::after(100))),
        1 => Just(Disposition::Poisoned),
    ]
}

fn order() -> impl Strategy<Value = Order> {
    prop_oneof![
        3 => Just(Order::Delete),
        2 => Just(Order::Move { to: world::TARGET.to_owned() }),
        2 => Just(Order::Retry),
        1 => Just(Order::Pause),
        3 => Just(Order::Resume),
        1 => Just(Order::Forget),
    ]
}

fn action() -> impl Strategy<Value = Action> {
    let (consumer, commits) = (|| 0..CONSUMERS, || prop::bool::weighted(0.6));
    prop_oneof![
        24 => (prop::collection::vec(draft(), 1..4), scope()).prop_map(|(drafts, scope)| Action::Send(drafts, scope)),
        10 => (consumer(), terms()).prop_map(|(consumer, terms)| Action::Subscribe(consumer, terms)),
        2 => consumer().prop_map(Action::Unsubscribe),
        1 => consumer().prop_map(Action::Crash),
        6 => consumer().prop_map(Action::Pull),
        60 => (consumer(), 0..8_usize, disposition(), scope()).prop_map(
            |(consumer, index, disposition, scope)| Action::Settle(consumer, index, disposition, scope)
        ),
        8 => (consumer(), commits()).prop_map(|(consumer, commits)| Action::End(consumer, commits)),
        6 => (0..8_usize, commits()).prop_map(|(index, commits)| Action::Decide(index, commits)),
        4 => (order(), prop::option::of(any::<bool>())).prop_map(|(order, odd)| Action::Operate(order, odd)),
        2 => prop::bool::weighted(0.7).prop_map(Action::SetOrdered),
        6 => (0..300_u64).prop_map(Action::Tick),
        16 => Just(Action::Seal),
        16 => Just(Action::CommitEntry),
        16 => Just(Action::Load),
        12 => Just(Action::Run),
        4 => Just(Action::Rest),
        2 => (0..3_usize).prop_map(Action::FailOver),
    ]
}

const TINY: Setup = Setup {
    groups: 1,
    window: 2,
    is_memory_short: false,
    failed_max: 1,
    ordered_max: 2,
    delay_ms: 100,
    is_prioritized: false,
    has_volatile: false,
    spills: false,
    stages: false,
};

fn send(groups: &[Option<u8>]) -> Action {
    let drafts = groups.iter().map(|&group| Draft {
        group,
        priority: 4,
        is_volatile: false,
        expires: false,
    });
    Action::Send(drafts.collect(), Scope::Plain)
}

fn settle(consumer: usize, disposition: Disposition) -> Action {
    Action::Settle(consumer, 0, disposition, Scope::Plain)
}

#[test]
fn an_at_most_once_consumer_keeps_a_group_that_a_selector_has_left_to_it() {
    let odd = Terms {
        odd: Some(true),
        priority: 1,
        ..Terms::PLAIN
    };
    let auto = Terms {
        mode: AcknowledgeMode::Auto,
        ..Terms::PLAIN
    };
    World::new(TINY).play(&[
        Action::Subscribe(0, odd),
        Action::Subscribe(1, auto),
        send(&[Some(0); 3]),
        Action::Run,
        settle(0, Disposition::Accepted),
        Action::Run,
        settle(1, Disposition::Accepted),
        Action::Run,
    ]);
}

#[test]
fn a_message_beyond_the_stopped_cursor_does_not_keep_a_parked_head_in_the_store() {
    World::new(TINY).play(&[
        Action::SetOrdered(false),
        Action::Subscribe(0, Terms::PLAIN),
        send(&[Some(0), Some(0), None]),
        Action::Run,
        Action::Settle(0, 1, Disposition::Rejected, Scope::Plain),
        settle(0, Disposition::Rejected),
        Action::SetOrdered(true),
    ]);
}

proptest! {
    #[test]
    fn groups_stay_in_order_and_make_progress(
        setup in setup(),
        actions in prop::collection::vec(action(), 1..300),
    ) {
        World::new(setup).play(&actions);
    }
}
