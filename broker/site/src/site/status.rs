//! Reports the site's condition, and explains what needs an operator.

use replicamq_core::KEYSPACE_FORMAT_MIN;

use super::{Service, Site};
use crate::peer::PeerState;
use crate::record::{is_same_pair, is_source, rank};
use crate::{Effect, Now, Phase, Role, Status, role_name, stream};

pub(super) const REJOIN: &str =
    "run `replicamq site export --output FILE` and then `replicamq site rejoin`";

impl Site {
    pub fn status(&self, now: Now) -> Status {
        let copy = self.stream.status(now.monotonic_ms, now.unix_ms);
        let (peer, problem) = (self.peer(), self.problem().or_else(|| self.pending_undo()));
        let known_peer = peer.map(|peer| &peer.sender).or(self.paired());
        // Without the standby site's position, the meter covers only this mastership and would understate the lag.
        let has_lag =
            self.paired().is_some() && self.role() != Role::Superseded && copy.position.is_some();
        let knows_source = is_source(&self.record) || peer.is_some() && !self.is_diverged();
        let is_copying = matches!(
            copy.phase,
            stream::Phase::Snapshot | stream::Phase::Installing
        );
        let copied = copy.position.map(|position| position.sequence);
        let (position, peer_position) = if is_source(&self.record) {
            (Some(self.log.committed.0), copied)
        } else {
            (copied, None)
        };
        Status {
            name: self.name().to_owned(),
            role: self.role(),
            generation: self.record.generation,
            phase: self.phase(&copy, problem.is_some()),
            is_serving: self.service == Service::Open,
            is_linked: peer.is_some(),
            is_promotable: match self.role() {
                Role::Standby => self.stream.has_copy(),
                Role::Demoted | Role::Superseded => true,
                Role::Primary | Role::Unspecified => {
                    peer.is_some_and(|peer| peer.position.is_some())
                }
            },
            is_exported: self.record.is_exported,
            is_unconfirmed: self.is_unconfirmed(),
            peer_name: known_peer.map(|peer| peer.name.clone()).unwrap_or_default(),
            peer_role: peer.map(|peer| peer.record.role()).unwrap_or_default(),
            peer_generation: peer
                .map_or(self.record.peer_generation, |peer| peer.record.generation),
            // A broker reports its format once it is loaded and its ports are open.
            peer_is_serving: peer.is_some_and(|peer| peer.is_serving && peer.used_format > 0),
            last_contact_ms: self
                .last_contact_ms
                .map(|at| now.monotonic_ms.saturating_sub(at)),
            lag_ms: has_lag.then_some(copy.lag_ms),
            lag_bytes: (has_lag && knows_source).then_some(copy.lag_bytes),
            position,
            peer_position,
            state_unix_ms: copy.as_of_unix_ms,
            snapshot_bytes: is_copying.then_some(copy.snapshot_bytes),
            problem,
            history: self.record.history.clone(),
        }
    }

    pub(super) fn stream_status(&self) -> stream::Status {
        self.stream.status(self.now.monotonic_ms, self.now.unix_ms)
    }

    fn phase(&self, copy: &stream::Status, has_problem: bool) -> Phase {
        let is_switching = self.is_draining()
            || self.role() == Role::Demoted
            || self
                .peer()
                .is_some_and(|peer| peer.record.role() == Role::Demoted);
        match copy.phase {
            _ if self.boot.is_some() => Phase::Starting,
            _ if self.service == Service::WaitingForPeer => Phase::WaitingForPeer,
            _ if has_problem => Phase::Blocked,
            _ if is_switching => Phase::SwitchingOver,
            stream::Phase::Snapshot | stream::Phase::Installing => Phase::Snapshot,
            stream::Phase::Streaming => Phase::Streaming,
            stream::Phase::Disconnected | stream::Phase::Diverged => Phase::Disconnected,
        }
    }

    /// Whether the standby site, which may be this one, holds a state that the connected primary site lacks.
    pub(super) fn is_diverged(&self) -> bool {
        let Some(peer) = self.peer() else {
            return false;
        };
        let (source, standby, has_copy) = match self.role() {
            Role::Standby => (&peer.record, &self.record, self.stream.has_copy()),
            _ => (&self.record, &peer.record, peer.position.is_some()),
        };
        let is_foreign = !is_same_pair(source, standby) || rank(source) < rank(standby);
        is_source(source)
            && standby.role() == Role::Standby
            && has_copy
            && (is_foreign || self.stream_status().phase == stream::Phase::Diverged)
    }

    fn pending_undo(&self) -> Option<String> {
        let text = "the switchover is being undone: this site serves again when the other site answers, unless that site \
                    was promoted first. Restore the link, or run `replicamq site promote` here if the other site is lost";
        self.record
            .demotion?
            .is_undo_requested
            .then(|| text.to_owned())
    }

    pub(super) fn problem(&self) -> Option<String> {
        match self.role() {
            Role::Unspecified => None,
            Role::Primary if self.config.is_none() => None,
            role if self.config.is_none() => Some(format!(
                "this store belongs to a {} site and does not serve clients: restore site_name and the other site keys",
                role_name(role)
            )),
            Role::Superseded if !self.is_stored && self.record.pair_id == 0 => Some(
                "this site is configured as a standby site, but its store already has data: correct site_role, \
                 or delete the data with `replicamq site rejoin --discard`".to_owned(),
            ),
            Role::Superseded if self.record.is_exported => Some(
                "this site is superseded, and its data is exported: run `replicamq site rejoin`".to_owned(),
            ),
            Role::Superseded if self.peer().is_some_and(|peer| self.has_lost_store(peer)) => Some(format!(
                "this site lost its store or was restored, and is superseded by the site that kept the pair's data: {REJOIN}"
            )),
            Role::Superseded => Some(format!(
                "this site is superseded by a newer primary site, and keeps its data without serving it: {REJOIN}"
            )),
            _ => self.problem_with(self.peer()?),
        }
    }

    fn problem_with(&self, peer: &PeerState) -> Option<String> {
        let (name, other) = (&peer.sender.name, &peer.record);
        let (standby, is_disk_full) = match self.role() {
            Role::Standby => (self.name(), self.local.is_disk_full),
            _ => (name.as_str(), peer.is_disk_full),
        };
        let problem = if peer.is_too_old() {
            format!(
                "site {name} reads only keyspace format {}, and this release needs {KEYSPACE_FORMAT_MIN}: upgrade that site to 0.5.0 first \
                 and start all of its nodes, or stop both sites and upgrade them together",
                peer.sender.readable_format
            )
        } else if self
            .record
            .demotion
            .is_some_and(|one| one.successor_id != other.site_id)
        {
            format!(
                "site {name} lost its store during the switchover: run `replicamq site promote --force` at site {}",
                self.name()
            )
        } else if other
            .demotion
            .is_some_and(|one| one.successor_id != self.record.site_id)
        {
            format!(
                "this site lost its store during the switchover: run `replicamq site promote --force` at site {name}"
            )
        } else if self.is_diverged() {
            format!(
                "the primary site is empty, older or unrelated, so standby site {standby} keeps its data and does not follow. \
                 At site {standby}, run `replicamq site promote --force` to serve that data, or {REJOIN} to replace it"
            )
        } else if self.role() == Role::Standby && !is_source(other) {
            "neither site is the primary: check site_role, or run `replicamq site promote` at the site with the newest data".to_owned()
        } else if other.role() == Role::Superseded && other.pair_id == 0 {
            format!(
                "site {name} is configured as a standby site, but its store already has data, so site_role may be swapped: \
                 check site_role and site_name at both sites, and make the site with the data to keep the primary"
            )
        } else if other.role() == Role::Superseded {
            format!("site {name} has data of its own and does not follow: at that site, {REJOIN}")
        } else if is_source(&self.record) && is_source(other) && !is_same_pair(&self.record, other)
        {
            format!(
                "site {name} is also a primary site, with unrelated data: check site_peers, \
                 or run `replicamq site rejoin --discard` at the site whose data can be deleted"
            )
        } else if !self.is_partner(peer) {
            return None;
        } else if is_disk_full {
            format!("standby site {standby} is short of disk space: free or add space there")
        } else {
            let format = self.unreadable_format(peer)?;
            format!(
                "standby site {standby} cannot read keyspace format {format}: upgrade and start all of its nodes"
            )
        };
        Some(problem)
    }

    pub(super) fn log_problem(&mut self, out: &mut Vec<Effect>) {
        let problem = self.problem();
        if problem != self.logged_problem {
            out.extend(problem.clone().map(|text| Effect::Note {
                is_warning: true,
                text,
            }));
            self.logged_problem = problem;
        }
    }
}
