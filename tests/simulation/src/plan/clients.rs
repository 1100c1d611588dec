//! The workload of a seed.

use super::{Delay, delay};
use crate::groups::GroupPlan;
use crate::random::Random;

/// What clients do.
#[derive(Debug, Clone)]
pub struct ClientPlan {
    /// Queues.
    pub queues: usize,
    /// Durable subscriptions to the topic.
    pub durables: usize,
    /// Clients that send.
    pub producers: usize,
    /// Clients that consume a queue, at most.
    pub consumers_max: u64,
    /// Each way.
    pub wire: Delay,
    /// Between two rounds of a producer.
    pub pause_us: (u64, u64),
    /// Between two rounds of a consumer.
    pub rest_us: (u64, u64),
    /// How long a client waits for an answer before it goes elsewhere.
    pub patience_us: (u64, u64),
    /// Messages or transactions of a round.
    pub burst_max: u64,
    /// Messages or transactions without a receipt, of one producer.
    pub window: usize,
    /// Messages while faults come, spread over that time.
    pub messages_max: u64,
    /// Bytes of a message.
    pub message_bytes_max: u64,
    /// Rounds with a transaction, in a million.
    pub transaction_ppm: u32,
    /// Deliveries that are given back.
    pub reject_ppm: u32,
    /// Rounds in which a client just goes.
    pub leave_ppm: u32,
    /// Deliveries that are held for a while.
    pub hold_ppm: u32,
    /// Messages that expire.
    pub mortal_ppm: u32,
    /// Java clients replace the consumers, and messages have JMS ids and mixed priorities.
    pub is_jms: bool,
    /// How long producers keep their rate after the faults have stopped.
    pub traffic_after_faults_us: u64,
    /// Set if the queues have ordered groups.
    pub groups: Option<GroupPlan>,
}

pub(crate) fn clients(random: &mut Random) -> ClientPlan {
    ClientPlan {
        queues: random.pick(&[1, 1, 2, 3]),
        durables: random.pick(&[0, 0, 1, 2]),
        producers: random.pick(&[1, 2, 3]),
        consumers_max: random.pick(&[1, 1, 3]),
        wire: delay(random, (30, 500)),
        pause_us: random.pick(&[(1_000, 9_000), (5_000, 40_000), (20_000, 120_000)]),
        rest_us: (20_000, 150_000),
        patience_us: (200_000, random.pick(&[400_000, 3_000_000])),
        burst_max: random.pick(&[1, 3, 8]),
        window: random.pick(&[1, 10, 60]),
        messages_max: random.pick(&[150, 400, 1_500]),
        message_bytes_max: random.pick(&[1, 100, 600]),
        transaction_ppm: random.pick(&[0, 50_000, 300_000]),
        reject_ppm: random.pick(&[0, 0, 30_000, 200_000]),
        leave_ppm: random.pick(&[0, 5_000, 50_000]),
        hold_ppm: random.pick(&[0, 100_000, 800_000]),
        mortal_ppm: random.pick(&[0, 0, 100_000]),
        is_jms: false,
        traffic_after_faults_us: 0,
        groups: None,
    }
}
