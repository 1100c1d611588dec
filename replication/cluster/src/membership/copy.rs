//! The state of a node's data in its registration, where it outlasts the node's session.
//!
//! The record must never make an intact copy look damaged. It is therefore not part of [`VoterNode`]: every other
//! writer of the registration, including a process that joins and any earlier release, erases it.

use replicamq_quorum::{Position, Quorum};
use serde::{Deserialize, Serialize};
use zookeeper_client as zk;

use super::join::parse;
use super::run::{Broken, Runner, Session};
use super::znodes::{Place, VoterNode, to_json};
use super::{Advert, Membership};

/// The state of one member's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum CopyState {
    /// In sync, without known damage.
    Intact,
    /// A scrub found corruption in the log. The node still votes, and its store is intact.
    CorruptLog,
    /// A scrub found corruption in the tables. The node still votes and uses them.
    CorruptTables,
    /// The store is unusable. The node votes with its intact log.
    LogOnly,
    /// It has data, which is damaged or outdated, and does not vote.
    OutOfSync,
    /// It has no data, and does not vote.
    Empty,
    /// There is no current report, so it may be the best copy.
    #[serde(other)]
    Unknown,
}

/// What a running node knows about its damage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Damage {
    state: CopyState,
    has_master: bool,
}

/// The field `copy` of a registration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CopyRecord {
    pub(super) state: CopyState,
    /// The end of the log.
    pub(super) end: Place,
    /// The node had a master, so it may have been repaired after it wrote this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) repairing: bool,
}

/// `nodes/<id>`, with the record.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Registration {
    #[serde(flatten)]
    pub(super) voter: VoterNode,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) copy: Option<CopyRecord>,
}

impl Registration {
    /// Whether the node last reported that its store cannot repair another one.
    pub(super) fn lacks_intact_store(&self) -> bool {
        self.copy
            .is_some_and(|copy| !matches!(copy.state, CopyState::Intact | CopyState::CorruptLog))
    }
}

impl Membership {
    /// Publishes the state of this node's data, at once if it has changed.
    pub fn advertise_copy(&self, quorum: &Quorum, has_corrupt_tables: bool) {
        let state = if !quorum.has_intact_log() {
            CopyState::OutOfSync
        } else if quorum.lacks_store() {
            CopyState::LogOnly
        } else if has_corrupt_tables {
            CopyState::CorruptTables
        } else if quorum.is_rotten() {
            CopyState::CorruptLog
        } else {
            CopyState::Intact
        };
        let has_master = quorum.serving_master().is_some();
        let damage = (state != CopyState::Intact).then_some(Damage { state, has_master });
        self.advert
            .send_if_modified(|advert| std::mem::replace(&mut advert.damage, damage) != damage);
    }
}

impl Runner {
    /// `voter` with the damage that `advert` reports.
    pub(super) fn registration(&self, voter: VoterNode, advert: &Advert) -> Registration {
        let is_empty = self.config.is_empty && advert.durable == Position::default();
        let copy = advert.damage.map(|damage| CopyRecord {
            state: match damage.state {
                CopyState::OutOfSync if is_empty => CopyState::Empty,
                state => state,
            },
            end: advert.durable.into(),
            repairing: damage.has_master,
        });
        Registration { voter, copy }
    }

    /// Updates only the record, for a node that is out of sync and so must leave the rest as it is.
    pub(super) async fn note_damage(
        &self,
        session: &mut Session,
        advert: &Advert,
    ) -> Result<(), Broken> {
        if advert.damage.is_none() {
            return Ok(());
        }
        let client = session.client.clone();
        let path = session.paths.node(&self.config.node);
        loop {
            let (data, stat) = session.during(client.get_data(&path)).await?;
            let found: Registration = parse(&path, &data)?;
            let wanted = self.registration(found.voter, advert);
            if wanted.copy == found.copy {
                return Ok(());
            }
            let data = to_json(&wanted);
            let written = client.set_data(&path, &data, Some(stat.version));
            match session.during(written).await {
                Err(Broken::Error(zk::Error::BadVersion)) => {}
                written => return written.map(drop),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAMAGED: &str = r#"{"store":"s","replication":"a:1","joins":2,"copy":{"state":"log_only","end":{"epoch":3,"sequence":9}}}"#;

    #[test]
    fn a_writer_that_does_not_know_the_state_erases_the_record() {
        let read: Registration = serde_json::from_str(DAMAGED).unwrap();
        assert!(read.lacks_intact_store());
        assert_eq!(to_json(&read), DAMAGED.as_bytes());
        let voter: VoterNode = serde_json::from_str(DAMAGED).unwrap();
        let rewritten: Registration = serde_json::from_slice(&to_json(&voter)).unwrap();
        assert_eq!((rewritten.voter, rewritten.copy), (read.voter, None));
    }

    #[test]
    fn a_state_of_a_later_release_is_unknown() {
        let read: Registration = serde_json::from_str(&DAMAGED.replace("log_only", "new")).unwrap();
        assert_eq!(read.copy.unwrap().state, CopyState::Unknown);
    }
}
