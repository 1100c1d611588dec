//! MQTT sessions, shared subscriptions and retained messages in memory.

pub(crate) mod lost_wills;
pub(crate) mod replay;
pub(crate) mod retained;
pub(crate) mod shared_ids;
pub(crate) mod withheld;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::access::Principal;
use crate::api::mqtt::Filter;
use crate::keyspace::mqtt::{SessionRecord, SubscriptionRecord, User, WillRecord};
use crate::pattern::{Pattern, PatternIndex};
use crate::policy::permission::Rights;
use crate::state::connection::{self, Connection};
use crate::state::queue::feed::Feed;
use crate::util::slab::{Key, Slab};
use crate::util::small_map::SmallMap;
use lost_wills::LostWills;
use replay::Replays;
use retained::{Cursor, Retained};
use shared_ids::SharedIds;
use withheld::Withheld;

/// A subscription: its session, and its number there.
pub(crate) type Member = (Key<Session>, u32);

#[derive(Debug, Default)]
pub(crate) struct Mqtt {
    pub(crate) sessions: Slab<Session>,
    pub(crate) by_client_id: BTreeMap<String, Key<Session>>,
    pub(crate) persistent_sessions: usize,
    pub(crate) subscriptions: usize,
    /// The levels of all their filters, each of which can be a node of an index.
    pub(crate) levels: usize,
    /// The total length of the filters that count as long names.
    pub(crate) long_filter_bytes: usize,
    pub(crate) will_bytes: usize,
    /// The queues of sessions and groups, including ended ones that a transaction still refers to.
    pub(crate) queues: usize,
    pub(crate) next_session: u64,
    pub(crate) next_queue: u64,
    /// The subscriptions that are not shared.
    pub(crate) index: PatternIndex<Member>,
    /// All subscriptions of the connected sessions, by which a topic counts its subscribers.
    pub(crate) connected: PatternIndex<Member>,
    pub(crate) groups: Slab<Group>,
    pub(crate) groups_by_filter: BTreeMap<Filter, Key<Group>>,
    pub(crate) group_index: PatternIndex<Key<Group>>,
    /// When a will or the end of a session is due.
    pub(crate) timers: BTreeSet<(u64, Key<Session>)>,
    /// Sessions whose timers have to be set, after startup or a change of policies.
    pub(crate) unscheduled: Vec<Key<Session>>,
    /// When this master set the first timer of a restored session.
    pub(crate) restored_ms: Option<u64>,
    pub(crate) lost_wills: LostWills,
    pub(crate) replays: Replays,
    /// The retroactive consumers of other protocols that still get retained messages.
    pub(crate) consumer_replays: Vec<(Key<connection::Subscription>, Cursor)>,
    /// The connected sessions for which deliveries have been withheld.
    pub(crate) withheld: BTreeMap<Key<Session>, Withheld>,
    /// Those of them that may be able to continue.
    pub(crate) woken: BTreeSet<Key<Session>>,
    pub(crate) retained: Retained,
}

impl Mqtt {
    /// The session may have space again, for its own withheld deliveries and for those of other members.
    pub(crate) fn wake(&mut self, session: Key<Session>) {
        if let Some(withheld) = self.withheld.get_mut(&session) {
            self.woken.extend(std::mem::take(&mut withheld.waiters));
            self.woken.insert(session);
        }
    }

    pub(crate) fn subscription(&self, (session, number): Member) -> &Subscription {
        &self.sessions[session].subscriptions[&number]
    }

    /// A subscription that is getting retained messages, which the client may have removed since.
    pub(crate) fn replaying(&self, member: Member) -> &Subscription {
        (self.replays.ended(member)).unwrap_or_else(|| self.subscription(member))
    }

    /// Records that a session has got or lost its connection.
    pub(crate) fn set_connection(
        &mut self,
        key: Key<Session>,
        connection: Option<Key<Connection>>,
    ) {
        let session = &mut self.sessions[key];
        session.connection = connection;
        for (number, subscription) in session.subscriptions.iter() {
            if connection.is_some() {
                self.connected.insert(&subscription.pattern, (key, *number));
            } else {
                self.connected.remove(&subscription.pattern, (key, *number));
            }
        }
    }
}

#[derive(Debug)]
pub(crate) struct Session {
    /// Its number in the store.
    pub(crate) number: u64,
    pub(crate) record: SessionRecord,
    /// Whether the store has `record`.
    pub(crate) is_stored: bool,
    /// `None` if no permission rules restrict it.
    pub(crate) rights: Option<Arc<Rights>>,
    pub(crate) connection: Option<Key<Connection>>,
    /// The credit of its consumers; 0 until the connection starts the deliveries.
    pub(crate) credit: u32,
    /// The connection's first credit, which is its receive maximum.
    pub(crate) window: u32,
    /// The maximum packet size of its latest connection.
    pub(crate) packet_bytes_max: usize,
    pub(crate) queue: Option<Key<Feed>>,
    pub(crate) subscriptions: SmallMap<u32, Box<Subscription>>,
    /// The keys of `subscriptions`.
    pub(crate) numbers: SmallMap<Box<Filter>, u32>,
    pub(crate) last_subscription: u32,
    pub(crate) will: Option<Box<WillRecord>>,
    /// Packet ids of the client's QoS 2 messages that await PUBREL, each with a hash of its content if that is known.
    pub(crate) received: BTreeMap<u16, Option<u64>>,
    /// Packet ids of QoS 2 deliveries that await PUBCOMP, each with its position among them.
    pub(crate) released: BTreeMap<u16, u64>,
    pub(crate) last_released: u64,
    /// Created by the first QoS 1 delivery of a shared subscription or an unstored message.
    pub(crate) shared_ids: Option<Box<SharedIds>>,
    /// How long the policies of its topics let it stay offline; 0: forever.
    pub(crate) forget_after_ms: u64,
    /// Its entry in [`Mqtt::timers`].
    pub(crate) due_ms: Option<u64>,
    /// Set if it was connected to an earlier master: nothing is due before, so that the client can reconnect.
    pub(crate) grace_until_ms: Option<u64>,
    /// It was loaded at startup, and its timer has not been set.
    pub(crate) is_restored: bool,
}

impl Session {
    pub(crate) fn new(number: u64, record: SessionRecord) -> Self {
        Self {
            number,
            record,
            is_stored: false,
            rights: None,
            connection: None,
            credit: 0,
            window: 0,
            packet_bytes_max: usize::MAX,
            queue: None,
            subscriptions: SmallMap::default(),
            numbers: SmallMap::default(),
            last_subscription: 0,
            will: None,
            received: BTreeMap::new(),
            released: BTreeMap::new(),
            last_released: 0,
            shared_ids: None,
            forget_after_ms: 0,
            due_ms: None,
            grace_until_ms: None,
            is_restored: false,
        }
    }

    /// When it went offline; 0 while it is connected.
    pub(crate) fn left_ms(&self) -> u64 {
        self.record.left_ms.max(self.record.lost_ms)
    }

    pub(crate) fn principal(&self) -> Option<Arc<Principal>> {
        let user = self.record.user.as_ref()?;
        Some(Arc::new(Principal {
            is_system: user.is_system,
            ..Principal::user(&user.name, &user.groups)
        }))
    }
}

impl From<&Principal> for User {
    fn from(principal: &Principal) -> Self {
        Self {
            name: principal.name.clone(),
            groups: principal.groups.iter().cloned().collect(),
            is_system: principal.is_system,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Subscription {
    pub(crate) record: SubscriptionRecord,
    pub(crate) pattern: Pattern,
    pub(crate) group: Option<Key<Group>>,
}

impl SubscriptionRecord {
    pub(crate) fn filter(&self) -> Filter {
        Filter {
            pattern: self.pattern.clone(),
            share: self.share.clone(),
        }
    }
}

/// The subscriptions with one share name and filter.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) queue: Key<Feed>,
    /// Never empty.
    pub(crate) members: BTreeSet<Member>,
}
