//! Every bound of the broker, with a name and a default.

pub(crate) mod identity;

use crate::compatibility::Compatibility;
use crate::limits::identity::Identity;
use crate::policy::Policies;
use crate::policy::permission::Permissions;
use crate::policy::quota::Quotas;
use crate::util::time_zone::TimeZone;

/// A message, encoded, without an external body. It must fit into the largest batch of the store.
pub const MESSAGE_BYTES_MAX: usize = 32 << 20;

/// The part of a transaction that is not staged, which is one batch. The largest message alone fits.
pub const TRANSACTION_BYTES_MAX: usize = 48 << 20;

/// The broker's bounds. A client that would pass one is refused, waits, or
/// loses only what it may lose; the process never grows without end.
#[derive(Debug, Clone, PartialEq)]
pub struct Limits {
    /// Connections at a time.
    pub connections_max: usize,
    /// Subscriptions of all connections together.
    pub subscriptions_max: usize,
    /// The same of one connection.
    pub connection_subscriptions_max: usize,
    /// Producers of one connection that said that they are there.
    pub connection_producers_max: usize,
    /// The same of all connections together.
    pub producers_max: usize,
    /// Temporary queues and topics of one connection.
    pub connection_temporaries_max: usize,
    /// The same of all connections together, unless one connection may have more.
    pub temporaries_max: usize,
    /// Over all subscriptions to several destinations, of how many they are: one to a wildcard counts for each
    /// queue and topic that matches.
    pub joins_max: usize,
    /// Those of them that read a queue or a durable subscription, which take much more memory. One with a selector counts
    /// four times. New consumers may use three quarters, so that producers can still create queues.
    pub members_max: usize,
    /// Open transactions of one connection. What they cost counts for `transactions_bytes_max`.
    pub connection_transactions_max: usize,
    /// Bytes of deliveries that one connection has not yet acknowledged, without those that its client says
    /// its applications have. Who acknowledges gets more while all connections together have less than half of what
    /// they may. One delivery is always allowed, however large, and one for each subscription that has none as
    /// long as there is room over all connections.
    pub connection_outstanding_bytes_max: usize,
    /// Bytes of all deliveries that are not acknowledged yet, over all connections. Twice as much where
    /// subscriptions without any get one each.
    pub outstanding_bytes_max: usize,
    /// Queues and topics, known by use.
    pub destinations_max: usize,
    /// Durable subscriptions, connected or not, and separately persistent MQTT sessions.
    pub durables_max: usize,
    /// Ranges of messages that one durable subscription has acknowledged ahead of its oldest
    /// unacknowledged message; it gets nothing new until that one is settled.
    pub durable_marks_max: usize,
    /// Messages of one queue or durable subscription that wait because consumers gave them back on purpose,
    /// or whose deliveries a new master knows; at most half of them were not given back. Further messages
    /// wait in the store. Where that is impossible, no new message is delivered.
    pub failed_max: usize,
    /// Bytes in the name of a destination, client or durable subscription.
    pub name_bytes_max: usize,
    /// Bytes of one message, encoded.
    pub message_bytes_max: usize,
    /// Bytes of one selector, up to [`SELECTOR_BYTES_MAX`](crate::SELECTOR_BYTES_MAX).
    pub selector_bytes_max: usize,
    /// Messages sent in one transaction.
    pub transaction_sends_max: u64,
    /// Bytes of those messages, with their bodies counted once each.
    pub transaction_sent_bytes_max: u64,
    /// A transaction whose sends take more memory than this stages them in the store.
    pub staging_bytes: usize,
    /// A message whose copies take more than this in one batch is copied over several.
    pub fan_out_bytes: usize,
    /// A send that matches more MQTT subscriptions lists its recipients in several steps, and is staged.
    pub fan_out_subscriptions: usize,
    /// By how much incomplete large bodies and staged sends may exceed `store_bytes_max`.
    pub overdraft_bytes_max: u64,
    /// Acknowledgements in one transaction, and sends that are not staged.
    pub transaction_operations_max: usize,
    /// Bytes of messages that one transaction may have to store: those that a client only takes, and would keep
    /// if it were rolled back, are not among them.
    pub transaction_bytes_max: usize,
    /// Bytes of all open transactions with their messages. An empty one counts, too.
    pub transactions_bytes_max: usize,
    /// Prepared transactions that wait for their managers.
    pub branches_max: usize,
    /// Bytes of messages held by them. They count as open transactions, too.
    pub branches_bytes_max: usize,
    /// Messages of one queue or durable subscription kept in memory, ready for
    /// consumers; the rest waits in the store.
    pub window_messages_max: usize,
    /// The same in bytes.
    pub window_bytes_max: usize,
    /// The same in bytes over all queues and durable subscriptions.
    pub windows_bytes_max: usize,
    /// Bytes of non-persistent messages in memory. More are written to the store, without their
    /// producers waiting for it.
    pub volatile_bytes_max: usize,
    /// The same of one queue or durable subscription. One that has none may take
    /// any message or transaction for which there is room in all.
    pub volatile_queue_bytes_max: usize,
    /// Bytes of all messages in the store; 0: as many as there is room for on the disk.
    pub store_bytes_max: u64,
    /// The same, while messages that are not persistent are written there; 0: no limit of their own.
    pub temp_bytes_max: u64,
    /// Commands of one connection that may wait for room before it is read no further.
    pub connection_waiting_commands_max: usize,
    /// The same in bytes.
    pub connection_waiting_bytes_max: usize,
    /// The same in bytes over all connections. From half of it on, whoever waits is read no further;
    /// beyond it, whoever would have to wait is refused.
    pub waiting_bytes_max: usize,
    /// From so many waiting bytes on, the body of a send that has to wait goes to the store, and a connection that
    /// does not wait for answers is read no further.
    pub waiting_memory_bytes: usize,
    /// Message groups of one queue whose consumers are remembered. Of more, the one that was quiet
    /// for the longest is forgotten, and its next message goes to whose turn it is.
    pub groups_max: usize,
    /// The same over all queues: one that has none may have one. Each costs about 80 bytes of memory.
    pub groups_in_all_max: usize,
    /// The unfinished messages of all ordered queues whose groups are known. At this limit, a queue with more than a
    /// few of them looks no further until some are finished.
    pub ordered_messages_max: usize,
    /// The memory of the selectors of all subscriptions, connected or not.
    pub selectors_bytes_max: usize,
    /// Bytes of the messages that one topic keeps for retroactive consumers.
    pub topic_recovery_bytes_max: usize,
    /// The same of all topics together.
    pub recovery_bytes_max: usize,
    /// Bytes of all retained messages, with their bodies.
    pub retained_bytes_max: usize,
    /// Messages that all durable subscriptions are done with, before they are deleted together.
    pub topic_trim_messages: u64,
    /// The same in bytes.
    pub topic_trim_bytes: usize,
    /// The keys of the last so many stored sends, over all destinations, are
    /// remembered to recognise a repetition. One costs 28 to 39 bytes of memory.
    pub duplicate_window: u32,
    /// The same for sends that are not stored.
    pub duplicate_window_volatile: u32,
    /// How far the watermark "may have been delivered" runs ahead of deliveries.
    pub dispatched_step: u64,
    /// Messages that a browser reads at a time.
    pub browse_page_messages: usize,
    /// The same in bytes.
    pub browse_page_bytes: usize,
    /// How often memory is searched for expired messages.
    pub expiry_interval_ms: u64,
    /// Messages that are only in the store and looked at in that time.
    pub sweep_page_messages: usize,
    /// The same in bytes.
    pub sweep_page_bytes: usize,
    /// Messages that wait for their time, in the store…
    pub scheduled_messages_max: u64,
    /// …their bytes…
    pub scheduled_bytes_max: u64,
    /// …and how long one may wait.
    pub scheduled_ahead_ms_max: u64,
    /// Bytes of a message that is delivered repeatedly: a batch holds it twice.
    pub scheduled_repeated_bytes_max: usize,
    /// Messages that come due and are delivered by one batch.
    pub schedule_page_messages: usize,
    /// The same in bytes.
    pub schedule_page_bytes: usize,
    /// Scheduled messages that a listing reads at a time.
    pub schedule_browse_messages: usize,
    /// Such questions, and removals, that wait for their turn.
    pub schedule_errands_max: usize,
    /// A message that has come due and finds no room is tried again after this time.
    pub schedule_retry_ms: u64,
    /// What is so for some destinations only.
    pub policies: Policies,
    /// The rights of users.
    pub permissions: Permissions,
    /// The quotas of users and groups.
    pub quotas: Quotas,
    /// Whether a message gets the name of its sender's principal as `JMSXUserID`.
    pub populates_user_id: bool,
    /// Records spans for messages with a sampled `traceparent`.
    pub traces: bool,
    /// Whose behaviour applies where ReplicaMQ and ActiveMQ differ.
    pub compatibility: Compatibility,
    /// Without one, the broker stores no id and does not name itself in advisories.
    pub identity: Option<Identity>,
    /// The time zone of new cron schedules in ActiveMQ mode; `None` is UTC.
    pub time_zone: Option<TimeZone>,
}

impl Default for Limits {
    #[expect(clippy::too_many_lines, reason = "one line for each limit")]
    fn default() -> Self {
        Self {
            connections_max: 10_000,
            subscriptions_max: 1_000_000,
            connection_subscriptions_max: 10_000,
            connection_producers_max: 10_000,
            producers_max: 1_000_000,
            connection_temporaries_max: 50_000,
            temporaries_max: 250_000,
            joins_max: 2_000_000,
            members_max: 400_000,
            connection_transactions_max: 10_000,
            connection_outstanding_bytes_max: 16 << 20,
            outstanding_bytes_max: 256 << 20,
            destinations_max: 250_000,
            durables_max: 250_000,
            durable_marks_max: 10_000,
            failed_max: 10_000,
            name_bytes_max: 1_024,
            message_bytes_max: MESSAGE_BYTES_MAX,
            selector_bytes_max: 128 << 10,
            transaction_sends_max: 1_000_000,
            transaction_sent_bytes_max: 1 << 30,
            staging_bytes: 4 << 20,
            fan_out_bytes: 16 << 20,
            fan_out_subscriptions: 4_000,
            overdraft_bytes_max: 256 << 20,
            transaction_operations_max: 131_072,
            transaction_bytes_max: TRANSACTION_BYTES_MAX,
            transactions_bytes_max: 256 << 20,
            branches_max: 10_000,
            branches_bytes_max: 64 << 20,
            window_messages_max: 10_000,
            window_bytes_max: 16 << 20,
            windows_bytes_max: 64 << 20,
            volatile_bytes_max: 64 << 20,
            volatile_queue_bytes_max: 16 << 20,
            store_bytes_max: 0,
            temp_bytes_max: 0,
            connection_waiting_commands_max: 1_000,
            connection_waiting_bytes_max: 1 << 20,
            waiting_bytes_max: 256 << 20,
            waiting_memory_bytes: 16 << 20,
            groups_max: 65_536,
            groups_in_all_max: 1_000_000,
            ordered_messages_max: 4_000_000,
            selectors_bytes_max: 64 << 20,
            topic_recovery_bytes_max: 4 << 20,
            recovery_bytes_max: 64 << 20,
            retained_bytes_max: 256 << 20,
            topic_trim_messages: 256,
            topic_trim_bytes: 1 << 20,
            duplicate_window: 400_000,
            duplicate_window_volatile: 65_536,
            dispatched_step: 1_000,
            browse_page_messages: 100,
            browse_page_bytes: 1 << 20,
            expiry_interval_ms: 500,
            sweep_page_messages: 500,
            sweep_page_bytes: 1 << 20,
            scheduled_messages_max: 10_000_000,
            scheduled_bytes_max: 16 << 30,
            scheduled_ahead_ms_max: 10 * 366 * 86_400_000,
            scheduled_repeated_bytes_max: 8 << 20,
            schedule_page_messages: 500,
            schedule_page_bytes: 1 << 20,
            schedule_browse_messages: 1_000,
            schedule_errands_max: 100,
            schedule_retry_ms: 1_000,
            policies: Policies::default(),
            permissions: Permissions::default(),
            quotas: Quotas::default(),
            populates_user_id: false,
            traces: false,
            compatibility: Compatibility::default(),
            identity: None,
            time_zone: None,
        }
    }
}
