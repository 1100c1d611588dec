//! Confines the role `team` to the destinations on which permission rules give it `admin`.
//!
//! The column of destinations in the table of calls decides. A call that names its objects is checked here, and one
//! that is marked [`Touched::Filtered`] leaves out the others itself. Every other call is refused.

mod summary;

use futures::future::BoxFuture;
use replicamq_core::{Address, Peer};

use super::dispatch::Does;
use super::inspect::kind;
use super::touched::Touched;
use super::{AdminError, AdminHandle, Caller};

impl Caller {
    /// Whether the caller may see every destination of an address, which may be a list or a wildcard.
    pub fn sees_address(&self, address: &str) -> bool {
        self.team().is_none_or(|team| team.has_all(address))
    }

    /// The same for one destination of a list, with its kind as the API spells it.
    pub(super) fn sees(&self, kind_name: &str, name: &str) -> bool {
        self.team()
            .is_none_or(|team| kind(kind_name).is_ok_and(|kind| team.has(Address { kind, name })))
    }
}

impl AdminHandle {
    /// Fails, with an audit line, if the caller is confined to a team.
    pub fn require_whole_broker(
        &self,
        action: &'static str,
        target: &str,
    ) -> Result<(), AdminError> {
        if self.caller.team().is_none() {
            return Ok(());
        }
        let user = &self.caller.principal.name;
        let reason = format!(
            "{user} has the role team, and this request is not limited to the team's destinations"
        );
        Err(self.deny(action, target, &reason))
    }

    /// Checks the destinations that a request names. The answer does not depend on whether they exist.
    pub(super) fn require_own_names(
        &self,
        does: Does,
        touches: &[Touched],
        (action, object): (&'static str, &str),
    ) -> Result<(), AdminError> {
        if touches.is_empty() || touches.contains(&Touched::Any) {
            return self.require_whole_broker(action, object);
        }
        let is_foreign = |one: &&Touched| matches!(one, Touched::Destination(address) if !self.caller.sees_address(address));
        let Some(foreign) = touches.iter().find(is_foreign) else {
            return Ok(());
        };
        let user = &self.caller.principal.name;
        if matches!(does, Does::Views | Does::Reads) {
            return Err(missing(&foreign.to_string(), user));
        }
        let reason = format!("no permission rule gives {user} the right admin on {foreign}");
        Err(self.deny(action, object, &reason))
    }

    /// Looks up the destinations of the other objects, on the master. A foreign object is reported like a missing one.
    pub(super) fn require_own_objects<'a>(
        &'a self,
        touches: &'a [Touched],
    ) -> BoxFuture<'a, Result<(), AdminError>> {
        Box::pin(async move {
            for one in touches.iter().filter(|_| self.caller.team().is_some()) {
                let (noun, is_own) = match one {
                    Touched::Any | Touched::Filtered | Touched::Destination(_) => continue,
                    Touched::Durable { client_id, name } => {
                        let name = (client_id.clone(), name.clone());
                        ("durable subscription", self.sees_durable(name).await?)
                    }
                    Touched::ScheduledJob(id) => {
                        let job = self.scheduled_message(id, "").await?;
                        let is_own =
                            job.is_some_and(|it| self.caller.sees_address(&it.message.destination));
                        ("scheduled job", is_own)
                    }
                    Touched::HistoryEntry(position) => {
                        let address = self.history_destination(position).await?;
                        let is_own = address.is_some_and(|it| self.caller.sees_address(&it));
                        ("history entry", is_own)
                    }
                    Touched::Connection(id) => {
                        let id = *id;
                        let peer = self.query(move |broker| Ok(broker.peer(id).cloned()));
                        let is_own = peer.await?.as_ref().is_some_and(self.sees_peer());
                        ("connection", is_own)
                    }
                    // Only administrators change sessions.
                    Touched::MqttSession(_) => ("MQTT session", false),
                };
                if !is_own {
                    let user = &self.caller.principal.name;
                    return Err(missing(&format!("{noun} {one}"), user));
                }
            }
            Ok(())
        })
    }

    /// Whether the caller may see the durable subscription with this client id and name, and so all of its topics.
    pub(super) async fn sees_durable(&self, name: (String, String)) -> Result<bool, AdminError> {
        if self.caller.team().is_none() {
            return Ok(true);
        }
        let found = self.query(move |broker| Ok(broker.durable_by_name(&name)));
        let found = found.await?;
        Ok(found.is_some_and(|it| self.caller.sees_address(&it.topics)))
    }

    /// Tests whether the caller may see and close a client's connection.
    pub(super) fn sees_peer(&self) -> impl Fn(&Peer) -> bool + use<> {
        let team = self.caller.team();
        let members = team.map(|team| self.current_config().permissions.members_of(team));
        move |peer| {
            let principal = peer.principal.as_deref();
            (members.as_ref()).is_none_or(|is_member| principal.is_some_and(is_member))
        }
    }
}

fn missing(object: &str, user: &str) -> AdminError {
    AdminError::NotFound(format!(
        "{object} does not exist, or does not belong to the team of {user}"
    ))
}
