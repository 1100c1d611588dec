//! Runs the site's state machine during a mastership. It decides when the broker is open.
//!
//! Inputs are queued and passed on by [`Node::drive_site`], because the site's own proposals produce further inputs.

mod definitions;
mod drain;
mod effects;
mod inputs;
mod replica;

use std::collections::VecDeque;

use bytes::Bytes;
use replicamq_core::admin::StoredDefinitions;
use replicamq_quorum::{Entry, Epoch, Position, Sequence};
use replicamq_site::{Config, Event, Local, Origin, Phase, Profile, Role, Site, Start, Status};

use self::definitions::DefinitionsReader;
pub(super) use self::drain::Drain;
use self::replica::RoleReader;
use super::{Node, Service};
use crate::event::{Effect, Now, SiteEffect};

/// The name under which the log is read for the other site. It is not a valid node name.
pub const SITE_READER: &str = "(other site)";

/// The interval at which a node without a broker reads the site's role or the definitions from its store.
const POLL_MS: u64 = 250;

/// The part of a node that concerns its site.
#[derive(Debug, Default)]
pub(super) struct SiteHost {
    config: Option<Config>,
    seed: u64,
    waits_for_peer: Option<bool>,
    origin: Origin,
    addresses: Vec<String>,
    profile: Option<Profile>,
    /// Unanswered log reads of earlier masterships. The store answers in order.
    stale_log_reads: usize,
    stored_role: RoleReader,
    term: Option<Box<Term>>,
}

/// The state of one mastership.
#[derive(Debug)]
struct Term {
    site: Site,
    epoch: Epoch,
    /// The upper part of the tokens of this mastership's loads.
    number: u64,
    inputs: VecDeque<Event>,
    outputs: Vec<replicamq_site::Effect>,
    /// Batches wait here during a handover.
    proposals: VecDeque<Bytes>,
    /// The entry of the site's latest proposal.
    proposed: Sequence,
    log_reads: usize,
    /// The values that the site was last given.
    local: Option<Local>,
    is_writable: bool,
    broker_epoch: u64,
    has_announced_service: bool,
    definitions: DefinitionsReader,
}

impl SiteHost {
    /// `None` for a broker that has no other site, which therefore pays nothing for each entry.
    fn paired_term(&mut self) -> Option<&mut Term> {
        let term = self.term.as_deref_mut()?;
        (self.config.is_some() || term.site.record().is_some()).then_some(term)
    }

    pub(super) fn broker_epoch(&self) -> u64 {
        self.term.as_ref().map_or(0, |term| term.broker_epoch)
    }

    pub(super) fn definitions(&self) -> Option<&StoredDefinitions> {
        self.term.as_ref()?.definitions.current()
    }
}

impl Node {
    /// Call this before the first step. `seed` must be random for each node and each start.
    pub fn configure_site(&mut self, config: Config, seed: u64) {
        (self.site.config, self.site.seed) = (Some(config), seed);
    }

    /// Makes a restarted primary site wait for the other site or an operator before it serves. `None`: once it has a
    /// standby site.
    pub fn set_wait_for_peer(&mut self, waits: Option<bool>) {
        self.site.waits_for_peer = waits;
    }

    /// Sets the client addresses of this site's nodes, which the other site passes to its clients.
    pub fn set_client_addresses(&mut self, addresses: Vec<String>) {
        self.site.addresses = addresses;
        if let Some(term) = &mut self.site.term {
            term.local = None;
        }
    }

    /// Sets the settings that the other site compares with its own.
    pub fn set_site_profile(&mut self, profile: Profile) {
        self.site.profile = Some(Profile {
            store_bytes_max: self.config.limits.store_bytes_max,
            ..profile
        });
        if let Some(term) = &mut self.site.term {
            term.local = None;
        }
    }

    /// Whether this node is the master of a configured site.
    #[must_use]
    pub fn wants_site_link(&self) -> bool {
        self.site.config.is_some() && self.site.term.is_some()
    }

    /// `None` unless this node is master, and a site is configured or recorded in the store.
    #[must_use]
    pub fn site(&self) -> Option<&Site> {
        let site = &self.site.term.as_ref()?.site;
        (self.site.config.is_some() || site.record().is_some()).then_some(site)
    }

    #[must_use]
    pub fn site_status(&self, now: Now) -> Option<Status> {
        self.site().map(|site| site.status(now.into()))
    }

    /// A node that is not master reports the role in its own store, which can lag.
    #[must_use]
    pub fn site_role(&self) -> Option<Role> {
        let role = self.site().map(Site::role);
        role.filter(|role| *role != Role::Unspecified)
            .or(self.site.stored_role.role)
    }

    /// Whether this node is master, and its site has decided not to serve clients.
    #[must_use]
    pub fn is_held_by_site(&self, now: Now) -> bool {
        matches!(self.service, Service::Closed)
            && self
                .site_status(now)
                .is_some_and(|status| match status.role {
                    Role::Unspecified => false,
                    Role::Primary => status.phase == Phase::WaitingForPeer,
                    Role::Demoted | Role::Standby | Role::Superseded => true,
                })
    }

    /// The epoch in the ids of the open broker. After a promotion it is above the quorum's.
    #[must_use]
    pub fn broker_epoch(&self) -> Option<u64> {
        self.broker().map(|_| self.site.broker_epoch())
    }

    pub(super) fn begin_site(&mut self, epoch: Epoch, now: Now) {
        let (last, _, committed, _) = self.quorum.positions();
        let is_restart = self.site.origin != Origin::RunningSite;
        let start = Start {
            config: self.site.config.clone(),
            epoch,
            committed: Position::new(epoch.0, committed.0),
            history: self.quorum.history().clone(),
            seed: self.site.seed ^ epoch.0.rotate_left(32),
            wait_for_peer: self.site.waits_for_peer.map(|waits| waits && is_restart),
            origin: self.site.origin,
        };
        // Only voter sets can be uncommitted at this point, and their content is never copied.
        let uncommitted = (committed.0 + 1..=last.sequence.0).map(|sequence| Event::Appended {
            entry: Entry {
                position: Position::new(epoch.0, sequence),
                batch: Bytes::new(),
            },
            is_own: false,
        });
        let mut outputs = Vec::new();
        self.site.term = Some(Box::new(Term {
            site: Site::new(start, now.into(), &mut outputs),
            epoch,
            number: self.boots,
            inputs: uncommitted.collect(),
            outputs,
            proposals: VecDeque::new(),
            proposed: Sequence(0),
            log_reads: 0,
            local: None,
            is_writable: true,
            broker_epoch: epoch.0,
            has_announced_service: false,
            definitions: DefinitionsReader::default(),
        }));
    }

    pub(super) fn end_site(&mut self, effects: &mut Vec<Effect>) {
        if self.wants_site_link() {
            self.site.stored_role.role = self.site_role();
            effects.push(Effect::Site(SiteEffect::DropLink));
        }
        if let Some(term) = self.site.term.take() {
            self.site.stale_log_reads += term.log_reads;
        }
    }
}

impl From<Now> for replicamq_site::Now {
    fn from(now: Now) -> Self {
        Self {
            monotonic_ms: now.monotonic_ms,
            unix_ms: now.unix_ms,
        }
    }
}
