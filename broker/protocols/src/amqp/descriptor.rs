//! The descriptors of the composite types in frames.

use super::types::Descriptor;

pub(super) const OPEN: u64 = 0x10;
pub(super) const BEGIN: u64 = 0x11;
pub(super) const ATTACH: u64 = 0x12;
pub(super) const FLOW: u64 = 0x13;
pub(super) const TRANSFER: u64 = 0x14;
pub(super) const DISPOSITION: u64 = 0x15;
pub(super) const DETACH: u64 = 0x16;
pub(super) const END: u64 = 0x17;
pub(super) const CLOSE: u64 = 0x18;
pub(super) const ERROR: u64 = 0x1d;
pub(super) const RECEIVED: u64 = 0x23;
pub(super) const ACCEPTED: u64 = 0x24;
pub(super) const REJECTED: u64 = 0x25;
pub(super) const RELEASED: u64 = 0x26;
pub(super) const MODIFIED: u64 = 0x27;
pub(super) const SOURCE: u64 = 0x28;
pub(super) const TARGET: u64 = 0x29;
pub(super) const DELETE_ON_CLOSE: u64 = 0x2b;
pub(super) const COORDINATOR: u64 = 0x30;
pub(super) const DECLARE: u64 = 0x31;
pub(super) const DISCHARGE: u64 = 0x32;
pub(super) const DECLARED: u64 = 0x33;
pub(super) const TRANSACTIONAL_STATE: u64 = 0x34;
pub(super) const SASL_MECHANISMS: u64 = 0x40;
pub(super) const SASL_INIT: u64 = 0x41;
pub(super) const SASL_CHALLENGE: u64 = 0x42;
pub(super) const SASL_RESPONSE: u64 = 0x43;
pub(super) const SASL_OUTCOME: u64 = 0x44;
pub(super) const AMQP_VALUE: u64 = 0x77;
pub(super) const NO_LOCAL_FILTER: u64 = 0x0000_468c_0000_0003;
pub(super) const SELECTOR_FILTER: u64 = 0x0000_468c_0000_0004;

/// The numeric form of a descriptor that a client may send.
pub(super) fn code(descriptor: Descriptor<'_>) -> Option<u64> {
    let name = match descriptor {
        Descriptor::Code(code) => return Some(code),
        Descriptor::Symbol(name) => name,
        Descriptor::Other => return None,
    };
    Some(match name {
        "amqp:open:list" => OPEN,
        "amqp:begin:list" => BEGIN,
        "amqp:attach:list" => ATTACH,
        "amqp:flow:list" => FLOW,
        "amqp:transfer:list" => TRANSFER,
        "amqp:disposition:list" => DISPOSITION,
        "amqp:detach:list" => DETACH,
        "amqp:end:list" => END,
        "amqp:close:list" => CLOSE,
        "amqp:error:list" => ERROR,
        "amqp:received:list" => RECEIVED,
        "amqp:accepted:list" => ACCEPTED,
        "amqp:rejected:list" => REJECTED,
        "amqp:released:list" => RELEASED,
        "amqp:modified:list" => MODIFIED,
        "amqp:source:list" => SOURCE,
        "amqp:target:list" => TARGET,
        "amqp:coordinator:list" => COORDINATOR,
        "amqp:declare:list" => DECLARE,
        "amqp:discharge:list" => DISCHARGE,
        "amqp:transactional-state:list" => TRANSACTIONAL_STATE,
        "amqp:sasl-init:list" => SASL_INIT,
        "amqp:sasl-response:list" => SASL_RESPONSE,
        "amqp:amqp-value:*" => AMQP_VALUE,
        "apache.org:no-local-filter:list" => NO_LOCAL_FILTER,
        "apache.org:selector-filter:string" => SELECTOR_FILTER,
        _ => return None,
    })
}
