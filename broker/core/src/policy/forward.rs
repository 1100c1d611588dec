//! Policy values that decide where a sent message goes and whether it is stored.

use replicamq_proto::store::v1::Message;

use crate::api::address::{Address, DestinationKind};
use crate::selector::{Selector, wants};

/// One target of a forwarding destination, like an entry of ActiveMQ's `forwardTo`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Forward {
    /// Queue or topic.
    pub kind: DestinationKind,
    /// The name of one destination, without wildcards.
    pub name: String,
    /// If set, only matching messages are forwarded to it.
    pub selector: Option<Selector>,
}

impl Forward {
    pub(crate) fn address(&self) -> Address<'_> {
        Address {
            kind: self.kind,
            name: &self.name,
        }
    }

    pub(crate) fn accepts(&self, message: &Message) -> bool {
        wants(self.selector.as_ref(), message)
    }
}

/// Whether the messages sent to a destination are persistent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeliveryMode {
    /// The producer decides. A message is stored unless its producer asks for less.
    Producer,
    /// All are persistent.
    Persistent,
    /// None is persistent.
    NonPersistent,
}

impl DeliveryMode {
    pub(crate) fn apply(self, message: &mut Message) {
        if self != Self::Producer {
            message.persistent = self == Self::Persistent;
            message.implicitly_persistent = false;
        }
    }
}
