//! What cannot be done, as the exception that a program for JMS expects.
//!
//! ActiveMQ's client makes an exception of the class that is named, and gives it to whoever waits.

use replicamq_core::Refusal;

use crate::openwire::{Throwable, Unfit};
use crate::session::Denied;

/// XA's number for a branch that was rolled back instead.
const XA_RBROLLBACK: i32 = 100;

/// The XA code for a branch that was rolled back because a connection broke.
const XA_RBCOMMFAIL: i32 = 101;

/// The classes of exceptions that JMS has, and one of Java's transaction managers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    Jms,
    InvalidClientId,
    InvalidDestination,
    InvalidSelector,
    ResourceAllocation,
    Security,
    TransactionRolledBack,
    Xa,
}

impl Class {
    fn name(self) -> &'static str {
        match self {
            Self::Jms => "javax.jms.JMSException",
            Self::InvalidClientId => "javax.jms.InvalidClientIDException",
            Self::InvalidDestination => "javax.jms.InvalidDestinationException",
            Self::InvalidSelector => "javax.jms.InvalidSelectorException",
            Self::ResourceAllocation => "javax.jms.ResourceAllocationException",
            // ActiveMQ's client makes a JMSSecurityException of it.
            Self::Security => "java.lang.SecurityException",
            Self::TransactionRolledBack => "javax.jms.TransactionRolledBackException",
            Self::Xa => "javax.transaction.xa.XAException",
        }
    }
}

/// One that is still to be told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Exception {
    pub(super) class: Class,
    pub(super) message: String,
}

impl Exception {
    pub(super) fn new(class: Class, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { class, message }
    }

    /// The same reason, for which a whole transaction came to nothing.
    pub(super) fn of_commit(refusal: &Refusal) -> Self {
        Self::new(Class::TransactionRolledBack, text(refusal))
    }

    /// The same for a branch.
    pub(super) fn of_branch(refusal: &Refusal) -> Self {
        Self::branch_rolled_back(&text(refusal))
    }

    pub(super) fn branch_rolled_back(reason: &str) -> Self {
        Self::new(Class::Xa, format!("{reason} xaErrorCode:{XA_RBROLLBACK}"))
    }

    pub(super) fn branch_interrupted() -> Self {
        let reason = "the branch was rolled back by a reconnection: repeat the transaction";
        Self::new(Class::Xa, format!("{reason} xaErrorCode:{XA_RBCOMMFAIL}"))
    }

    pub(super) fn throwable(&self) -> Throwable {
        Throwable::new(self.class.name(), &self.message)
    }

    /// The 6.0 client does not translate the `javax` names, as later ones do.
    pub(super) fn throwable_for(&self, java_version: Option<(u32, u32)>) -> Throwable {
        if java_version != Some((6, 0)) {
            return self.throwable();
        }
        Throwable::new(
            &self.class.name().replace("javax.jms", "jakarta.jms"),
            &self.message,
        )
    }
}

impl From<&Refusal> for Exception {
    fn from(refusal: &Refusal) -> Self {
        Self::new(class(refusal), text(refusal))
    }
}

impl From<&Denied> for Exception {
    fn from(denied: &Denied) -> Self {
        // Applications give up after a security exception, but an outage ends by itself.
        let class = match denied {
            Denied::Unavailable(_) => Class::Jms,
            Denied::Anonymous
            | Denied::Unknown { .. }
            | Denied::Token(_)
            | Denied::UnknownTo { .. }
            | Denied::Throttled(_) => Class::Security,
        };
        Self::new(class, denied.to_string())
    }
}

impl From<Unfit> for Exception {
    fn from(unfit: Unfit) -> Self {
        let class = match unfit {
            Unfit::NoDestination => Class::InvalidDestination,
            Unfit::TooLarge { .. }
            | Unfit::NotChunked { .. }
            | Unfit::Properties(_)
            | Unfit::TooManyProperties
            | Unfit::Schedule(_)
            | Unfit::Amqp(_)
            | Unfit::Advisory
            | Unfit::Unknown { .. } => Class::Jms,
        };
        Self::new(class, unfit.to_string())
    }
}

fn class(refusal: &Refusal) -> Class {
    match refusal {
        Refusal::InvalidDestination { .. }
        | Refusal::DestinationUnknown { .. }
        | Refusal::DestinationGone { .. }
        | Refusal::DurableUnknown { .. }
        | Refusal::QueueUnknown { .. }
        | Refusal::WrongKind { .. } => Class::InvalidDestination,
        Refusal::InvalidSelector(_) => Class::InvalidSelector,
        Refusal::ClientIdInUse { .. }
        | Refusal::ClientIdMissing
        | Refusal::InvalidMqttClientId(_) => Class::InvalidClientId,
        Refusal::Full { .. } | Refusal::LimitReached { .. } | Refusal::QuotaExceeded { .. } => {
            Class::ResourceAllocation
        }
        Refusal::Branch { .. } => Class::Xa,
        Refusal::Denied(_) | Refusal::Revoked { .. } => Class::Security,
        Refusal::NotConnected
        | Refusal::AlreadyConnected
        | Refusal::DurableInUse { .. }
        | Refusal::SharingDiffers { .. }
        | Refusal::SharedInUse { .. }
        | Refusal::QueueInUse
        | Refusal::DestinationInUse { .. }
        | Refusal::DestinationDeleted { .. }
        | Refusal::ProducerExists
        | Refusal::SubscriptionExists
        | Refusal::SubscriptionUnknown
        | Refusal::DeliveryUnknown
        | Refusal::StaleCopies
        | Refusal::TransactionUnknown
        | Refusal::TransactionExists
        | Refusal::InvalidErrand { .. }
        | Refusal::Unfit { .. }
        | Refusal::OptimizedAcknowledge { .. }
        | Refusal::TooSlow { .. }
        | Refusal::KeptTooLong { .. } => Class::Jms,
    }
}

/// In words that fit a program for JMS.
fn text(refusal: &Refusal) -> String {
    match refusal {
        Refusal::ClientIdMissing => {
            "a durable subscription needs a client id: call setClientID on the connection first"
                .to_owned()
        }
        // Java's class has no other place for the code, and ActiveMQ's client looks for it there.
        Refusal::Branch { fault, .. } => format!("{refusal} xaErrorCode:{}", fault.code()),
        _ => refusal.to_string(),
    }
}
