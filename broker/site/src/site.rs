//! The state machine of a site's master: routes events, commits role records, and opens and closes the broker.
//!
//! At most one role record is uncommitted, and no decision is made until it commits.

mod boot;
pub(crate) mod compare;
mod link;
mod log;
mod promotion;
mod requests;
mod roles;
mod startup;
mod status;
mod switchover;
mod unused;

use bytes::Bytes;
use prost::Message as _;
use replicamq_core::KEYSPACE_FORMAT_MIN;
use replicamq_core::site::format_op;
use replicamq_proto::site::v1::{Demotion, Peer, message::Kind};
use replicamq_proto::store::v1::{Batch, Op};
use replicamq_quorum::Sequence;

use self::boot::Boot;
use self::log::{Log, Proposer};
use self::promotion::Forced;
use self::requests::Pending;
use self::unused::{CONTENTS_TOKEN, Contents};
use crate::peer::{Link, PeerState};
use crate::stream::{self, Stream, Turn};
use crate::{Config, Effect, Event, Limits, Local, Now, Record, Role, Start, record, role_name};

/// Marks this module's reads, of which at most one runs at a time. The stream's tokens are lower.
const LOAD_TOKEN: u64 = 1 << 38;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Service {
    Closed,
    /// Closed until the other site or an operator confirms that this site is still the primary.
    WaitingForPeer,
    Open,
    /// The broker finishes its work before this demotion is proposed.
    Draining(Demotion),
    Drained(Demotion),
}

/// One mastership of a site.
#[derive(Debug)]
pub struct Site {
    config: Option<Config>,
    now: Now,
    last_id: u64,
    local: Local,
    log: Log,
    /// Set until the stored records are read.
    boot: Option<Boot>,
    /// The committed record, or the initial one while `is_stored` is false.
    record: Record,
    is_stored: bool,
    /// The keyspace format that this store has, or is copying.
    stored_format: u32,
    proposed: Option<Record>,
    service: Service,
    check: startup::Check,
    /// The check of a paired site does not end by its timeout.
    waits_once_paired: bool,
    /// This primary site had no data when the mastership began, and no operator has accepted that.
    began_empty: bool,
    stream: Stream,
    link: Option<Link>,
    last_contact_ms: Option<u64>,
    forced: Option<Forced>,
    contents: Contents,
    /// The write stamp of the backup from which this store was restored, or empty.
    restored_stamp: Bytes,
    obsolete_since_ms: Option<u64>,
    requests: Vec<Pending>,
    logged_problem: Option<String>,
}

impl Site {
    pub fn new(start: Start, now: Now, out: &mut Vec<Effect>) -> Self {
        let waits = start.wait_for_peer == Some(true) && start.config.is_some();
        Self {
            config: start.config,
            now,
            last_id: start.seed,
            local: Local::default(),
            log: Log::new(start.epoch, start.committed, start.history),
            boot: Some(Boot::new(out)),
            record: Record::default(),
            is_stored: false,
            stored_format: 0,
            proposed: None,
            check: startup::Check::NotBegun(start.origin),
            waits_once_paired: start.wait_for_peer.is_none(),
            began_empty: false,
            service: if waits {
                Service::WaitingForPeer
            } else {
                Service::Closed
            },
            stream: Stream::new(Limits::default(), &[]).expect("there is no record to decode"),
            link: None,
            last_contact_ms: None,
            forced: None,
            contents: Contents::Unknown,
            restored_stamp: Bytes::new(),
            obsolete_since_ms: None,
            requests: Vec::new(),
            logged_problem: None,
        }
    }

    pub fn step(&mut self, event: Event, now: Now, out: &mut Vec<Effect>) {
        self.now = now;
        match event {
            Event::Tick => {}
            Event::Local(local) => self.local = local,
            Event::Writable(is_writable) => self.log.is_writable = is_writable,
            Event::LinkUp => self.replace_link(Some(Link::default())),
            Event::LinkDown => self.replace_link(None),
            Event::Received(message) => self.received(message, out),
            Event::Appended { entry, is_own } => {
                self.log.appended(entry.position, is_own);
                return self.stream.appended(&[entry]);
            }
            Event::Committed(sequence) => {
                // The broker's entries are frequent, and affect no decision.
                if !self.committed(sequence, out) {
                    return self.poll_stream(out);
                }
            }
            Event::Loaded { token, pairs, more } => self.loaded(token, pairs, more, out),
            Event::LogRead { after, entries } => self.stream.log_read(after, entries),
            Event::Drained => {
                if let Service::Draining(demotion) = self.service {
                    self.service = Service::Drained(demotion);
                }
            }
            Event::Request { id, request } => self.enqueue(id, request, out),
        }
        if self.boot.is_none() && self.config.is_some() {
            self.advance(out);
        }
        self.expire_requests(out);
    }

    /// The committed role record.
    pub fn record(&self) -> Option<&Record> {
        self.is_stored.then_some(&self.record)
    }

    /// Unspecified until the store is read, and for a store without a record or a configuration.
    pub fn role(&self) -> Role {
        self.record.role()
    }

    /// The newest keyspace format that the paired site reads.
    pub fn peer_format(&self) -> Option<u32> {
        self.paired().map(|peer| peer.readable_format)
    }

    /// The paired site's [`Local::addresses`].
    pub fn peer_addresses(&self) -> &[String] {
        self.paired().map_or(&[], |peer| &peer.addresses)
    }

    #[must_use]
    pub fn is_linked(&self) -> bool {
        self.peer().is_some()
    }

    /// Whether the broker's keys hold a complete state.
    pub fn is_consistent(&self) -> bool {
        self.boot.is_none() && (self.role() != Role::Standby || self.stream.is_consistent())
    }

    fn paired(&self) -> Option<&Peer> {
        self.config.as_ref().and(self.record.peer.as_ref())
    }

    fn peer(&self) -> Option<&PeerState> {
        self.link.as_ref()?.peer.as_ref()
    }

    fn name(&self) -> &str {
        self.config.as_ref().map_or("", |config| &config.name)
    }

    fn limits(&self) -> Limits {
        self.config
            .as_ref()
            .map(|config| config.limits)
            .unwrap_or_default()
    }

    fn broker_epoch(&self) -> u64 {
        self.log.epoch.0.saturating_add(self.record.epoch_offset)
    }

    /// A node whose format is unknown reads at least that of the store.
    fn readable_format(&self) -> u32 {
        self.local.readable_format.max(self.stored_format)
    }

    /// Never 0. The large odd step keeps the ids from neighboring seeds apart.
    fn new_id(&mut self) -> u64 {
        self.last_id = self.last_id.wrapping_add(0xd134_2543_de82_ef95);
        self.last_id.max(1)
    }

    fn advance(&mut self, out: &mut Vec<Effect>) {
        if self.proposed.is_none() && self.forced.is_none() {
            self.reconcile(out);
        }
        self.replace_obsolete_copy(out);
        self.advance_requests(out);
        self.connect_stream();
        self.advance_forced_promotion(out);
        self.open_if_primary(out);
        self.announce(out);
        self.poll_stream(out);
        self.log_problem(out);
    }

    fn loaded(
        &mut self,
        token: u64,
        pairs: Vec<(Bytes, Bytes)>,
        more: bool,
        out: &mut Vec<Effect>,
    ) {
        if token == CONTENTS_TOKEN {
            self.contents_loaded(&pairs, more, out);
        } else if token != LOAD_TOKEN {
            self.stream.loaded(token, pairs, more);
        } else if self.boot.is_some() {
            self.boot_loaded(pairs, more, out);
        } else {
            self.stamp_loaded(&pairs);
        }
    }

    /// Proposes the record in one batch with `ops`.
    fn write(&mut self, record: Record, mut ops: Vec<Op>, out: &mut Vec<Effect>) {
        assert!(
            self.proposed.is_none(),
            "one role record is written at a time"
        );
        if !self.is_stored && self.stored_format < KEYSPACE_FORMAT_MIN {
            ops.push(format_op());
        }
        ops.push(record::put(&record));
        self.proposed = Some(record);
        self.log.proposed(Proposer::Roles);
        out.push(Effect::Propose(Batch { ops }.encode_to_vec().into()));
    }

    /// Returns whether a proposal of this site was committed.
    fn committed(&mut self, sequence: Sequence, out: &mut Vec<Effect>) -> bool {
        self.log.committed = sequence;
        self.stream.committed(sequence);
        let mut has_own = false;
        while let Some(proposer) = self.log.pop_committed() {
            has_own = true;
            match proposer {
                Proposer::Stream => self.stream.proposal_committed(),
                Proposer::Roles => self.record_committed(out),
            }
        }
        has_own
    }

    fn record_committed(&mut self, out: &mut Vec<Effect>) {
        let record = self.proposed.take().expect("the record was proposed");
        let is_new_role = record.role != self.record.role;
        self.record = record;
        self.is_stored = true;
        if is_new_role {
            self.role_changed(out);
        }
    }

    fn role_changed(&mut self, out: &mut Vec<Effect>) {
        if self.role() != Role::Primary {
            self.close(out);
        }
        let (role, generation) = (role_name(self.role()), self.record.generation);
        out.push(Effect::Note {
            is_warning: false,
            text: format!(
                "site {} has the role {role} in generation {generation}",
                self.name()
            ),
        });
    }

    fn open_if_primary(&mut self, out: &mut Vec<Effect>) {
        // A broker that is built before the first record commits would not stamp its writes.
        let stays_primary = |next: &Record| self.is_stored && next.role() == Role::Primary;
        if self.service == Service::Closed
            && self.role() == Role::Primary
            && self.proposed.as_ref().is_none_or(stays_primary)
        {
            self.open(out);
        }
    }

    fn open(&mut self, out: &mut Vec<Effect>) {
        self.service = Service::Open;
        out.push(Effect::Open {
            epoch: self.broker_epoch(),
        });
    }

    fn close(&mut self, out: &mut Vec<Effect>) {
        if !matches!(self.service, Service::Closed | Service::WaitingForPeer) {
            out.push(Effect::Close);
        }
        self.service = Service::Closed;
    }

    fn poll_stream(&mut self, out: &mut Vec<Effect>) {
        let turn = Turn {
            monotonic_ms: self.now.monotonic_ms,
            unix_ms: self.now.unix_ms,
            accepts: self.log.is_writable,
            has_space: !self.local.is_disk_full,
        };
        let mut effects = Vec::new();
        self.stream.poll(turn, &mut effects);
        out.extend(effects.into_iter().map(|effect| match effect {
            stream::Effect::Propose(batch) => {
                self.log.proposed(Proposer::Stream);
                Effect::Propose(batch)
            }
            stream::Effect::Load(request) => Effect::Load(request),
            stream::Effect::ReadLog { after, bytes_max } => Effect::ReadLog { after, bytes_max },
            stream::Effect::Send(message) => link::send(Kind::Stream(message)),
            stream::Effect::Note(text) => Effect::Note {
                is_warning: false,
                text,
            },
        }));
    }
}
