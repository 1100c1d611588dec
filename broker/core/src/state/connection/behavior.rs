//! How the broker treats each kind of client, decided once when it connects.
//!
//! Other code reads a connection's [`Behavior`], and never infers it from the name or the protocol.

use crate::api::command::ClientKind;
use crate::compatibility::{Compatibility, Difference};

/// What happens to a connection when one of its commands is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnRefusal {
    /// Later commands run as usual.
    Continue,
    /// Later commands are ignored, because the client reconnects and repeats them.
    EndConnection,
}

/// Which later commands wait behind a send that flow control has blocked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnBlockedSend {
    /// All commands except those that can free capacity.
    AllCommands,
    /// Sends to the same destination, because the connection carries independent sessions.
    SameDestination,
    /// Sends to any destination, and the PUBREL of a waiting PUBLISH.
    Publications,
}

/// Which blocked sends may be the results of the messages that the connection acknowledges next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PendingResults {
    /// The client awaits each send before it continues.
    None,
    /// Persistent sends without a receipt. The others block the thread that would acknowledge.
    Unawaited,
    Persistent,
    /// Every send and commit, because the connection is one ordered stream.
    All,
}

/// What happens when a transaction acknowledges a delivery that was settled elsewhere.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnLateAcknowledgement {
    /// The transaction can still commit.
    Ignore,
    /// The acknowledgement is refused, which makes the transaction rollback-only.
    Refuse,
}

/// Whether other connections may state the same client id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientIdUse {
    /// The connection is refused if the id is in use.
    Unique,
    /// If the id is in use, the connection is registered without it. Its subscriptions name the id themselves.
    Shared,
    /// Like `Unique`, and later connections cannot share the id.
    Exclusive,
}

/// What happens to a message that a consumer fails more often than the default redelivery limit allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnRepeatedFailure {
    DeadLetter,
    /// The client decides when to reject it, unless the policy has a limit of its own.
    Redeliver,
}

/// How the broker treats an unprepared XA branch that may lack some of this connection's work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnIncompleteBranch {
    /// The caller sees every refusal and repeats its work completely, so it decides.
    Continue,
    /// The client awaits neither `start` nor its sends, and replays only a part after a reconnection.
    RollBack,
}

/// The rules that differ between kinds of client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each rule is independent")]
pub(crate) struct Behavior {
    pub(crate) refusal: OnRefusal,
    pub(crate) blocked_send: OnBlockedSend,
    pub(crate) pending_results: PendingResults,
    pub(crate) late_acknowledgement: OnLateAcknowledgement,
    pub(crate) repeated_failure: OnRepeatedFailure,
    pub(crate) incomplete_branch: OnIncompleteBranch,
    pub(crate) client_id: ClientIdUse,
    /// The client limits its unconfirmed sends itself, so the broker keeps reading while they are blocked.
    pub(crate) awaits_receipts: bool,
    /// Aborting a slow consumer emits `Note::CutOff` in addition to the refusal.
    pub(crate) logs_aborted_consumers: bool,
    /// `reply-to` shows the client's own temporary destination under the name that the client chose.
    pub(crate) sees_own_temporary_names: bool,
    /// The client library rejects a message whose redelivery count is too high, unseen by the application.
    pub(crate) enforces_redelivery_limit: bool,
}

impl Behavior {
    /// A connection that carries independent sessions, as in JMS.
    const MULTIPLEXED: Self = Self {
        refusal: OnRefusal::Continue,
        blocked_send: OnBlockedSend::SameDestination,
        pending_results: PendingResults::None,
        late_acknowledgement: OnLateAcknowledgement::Refuse,
        repeated_failure: OnRepeatedFailure::DeadLetter,
        incomplete_branch: OnIncompleteBranch::Continue,
        client_id: ClientIdUse::Unique,
        awaits_receipts: true,
        logs_aborted_consumers: true,
        sees_own_temporary_names: false,
        enforces_redelivery_limit: false,
    };

    /// A connection that is one ordered stream of commands.
    const SEQUENTIAL: Self = Self {
        refusal: OnRefusal::EndConnection,
        blocked_send: OnBlockedSend::AllCommands,
        pending_results: PendingResults::All,
        late_acknowledgement: OnLateAcknowledgement::Ignore,
        repeated_failure: OnRepeatedFailure::DeadLetter,
        incomplete_branch: OnIncompleteBranch::Continue,
        client_id: ClientIdUse::Unique,
        awaits_receipts: false,
        logs_aborted_consumers: false,
        sees_own_temporary_names: false,
        enforces_redelivery_limit: false,
    };

    /// Whether the client may connect although `holder` has its client id.
    pub(crate) fn shares_client_id_with(self, holder: Self) -> bool {
        self.client_id == ClientIdUse::Shared && holder.client_id != ClientIdUse::Exclusive
    }

    #[expect(clippy::match_same_arms, reason = "each kind has its own row")]
    pub(crate) fn of(kind: ClientKind, compatibility: Compatibility) -> Self {
        match kind {
            ClientKind::Stomp => Self {
                refusal: if compatibility.selects(Difference::StompRefusal) {
                    OnRefusal::Continue
                } else {
                    Self::SEQUENTIAL.refusal
                },
                sees_own_temporary_names: compatibility.selects(Difference::StompOwnReplyTo),
                ..Self::SEQUENTIAL
            },
            ClientKind::OpenWire => Self {
                enforces_redelivery_limit: true,
                pending_results: PendingResults::Unawaited,
                incomplete_branch: OnIncompleteBranch::RollBack,
                ..Self::MULTIPLEXED
            },
            ClientKind::AmqpSole => Self {
                repeated_failure: if compatibility.selects(Difference::AmqpRedeliveryLimit) {
                    OnRepeatedFailure::Redeliver
                } else {
                    Self::MULTIPLEXED.repeated_failure
                },
                client_id: if compatibility.selects(Difference::AmqpSoleConnection) {
                    ClientIdUse::Exclusive
                } else {
                    Self::MULTIPLEXED.client_id
                },
                pending_results: PendingResults::Persistent,
                ..Self::MULTIPLEXED
            },
            ClientKind::Amqp => Self {
                client_id: ClientIdUse::Shared,
                ..Self::of(ClientKind::AmqpSole, compatibility)
            },
            ClientKind::Mqtt => Self {
                blocked_send: OnBlockedSend::Publications,
                pending_results: PendingResults::Persistent,
                ..Self::MULTIPLEXED
            },
            ClientKind::Bridge => Self::MULTIPLEXED,
            ClientKind::InProcess => Self::MULTIPLEXED,
            ClientKind::Http => Self::MULTIPLEXED,
            ClientKind::Gateway => Self::MULTIPLEXED,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ClientKind::*;
    use super::Compatibility::{ActiveMq, Native};
    use super::OnBlockedSend::*;
    use super::OnLateAcknowledgement::*;
    use super::OnRefusal::*;
    use super::{Behavior, ClientIdUse, OnIncompleteBranch, OnRepeatedFailure, PendingResults};

    #[test]
    fn each_kind_has_its_behavior() {
        let both = [Native, ActiveMq].as_slice();
        for (kind, modes, refusal, blocked_send, late_acknowledgement) in [
            (Stomp, &[Native][..], EndConnection, AllCommands, Ignore),
            (Stomp, &[ActiveMq], Continue, AllCommands, Ignore),
            (OpenWire, both, Continue, SameDestination, Refuse),
            (Amqp, both, Continue, SameDestination, Refuse),
            (AmqpSole, both, Continue, SameDestination, Refuse),
            (Mqtt, both, Continue, Publications, Refuse),
            (Bridge, both, Continue, SameDestination, Refuse),
            (InProcess, both, Continue, SameDestination, Refuse),
            (Http, both, Continue, SameDestination, Refuse),
            (Gateway, both, Continue, SameDestination, Refuse),
        ] {
            for &mode in modes {
                let expected = Behavior {
                    refusal,
                    blocked_send,
                    pending_results: match kind {
                        Stomp => PendingResults::All,
                        OpenWire => PendingResults::Unawaited,
                        Amqp | AmqpSole | Mqtt => PendingResults::Persistent,
                        Bridge | InProcess | Http | Gateway => PendingResults::None,
                    },
                    late_acknowledgement,
                    repeated_failure: match (kind, mode) {
                        (Amqp | AmqpSole, ActiveMq) => OnRepeatedFailure::Redeliver,
                        _ => OnRepeatedFailure::DeadLetter,
                    },
                    incomplete_branch: if kind == OpenWire {
                        OnIncompleteBranch::RollBack
                    } else {
                        OnIncompleteBranch::Continue
                    },
                    client_id: match (kind, mode) {
                        (Amqp, _) => ClientIdUse::Shared,
                        (AmqpSole, ActiveMq) => ClientIdUse::Exclusive,
                        _ => ClientIdUse::Unique,
                    },
                    awaits_receipts: kind != Stomp,
                    enforces_redelivery_limit: kind == OpenWire,
                    logs_aborted_consumers: kind != Stomp,
                    sees_own_temporary_names: kind == Stomp && mode == ActiveMq,
                };
                assert_eq!(Behavior::of(kind, mode), expected, "{kind:?}, {mode:?}");
            }
        }
    }
}
