//! The interface between [`Session`](super::Session) and the session of one protocol.

use std::fmt::Debug;
use std::sync::Arc;

use bytes::BytesMut;
use replicamq_core::{Command, Effect};
use replicamq_proto::store::v1::Message;

use super::{
    Body, BridgeState, Conversion, Denied, Flow, Framing, Gap, Login, Outputs, Refusals,
    Unconverted,
};
use crate::amqp::message::activemq::{is_slow_to_unwrap, needs_wrapping};

/// Each method has the contract of the method of [`Session`](super::Session) with the same name.
/// The defaults suit a protocol that lacks the feature.
pub(crate) trait Speaker: Debug + Send + Sync {
    fn protocol(&self) -> &'static str;
    fn receive(&mut self, input: &mut BytesMut, now_ms: u64, out: &mut Outputs) -> Flow;
    fn login(&mut self) -> Option<Login>;
    fn deny(&mut self, denied: Denied, out: &mut Outputs);
    fn effect(&mut self, effect: &Effect, now_ms: u64, write: &mut BytesMut);
    fn written(&mut self, commands: &mut Vec<Command>);
    fn deadline(&self) -> Option<u64>;
    fn tick(&mut self, now_ms: u64, write: &mut BytesMut);
    fn heard(&mut self, now_ms: u64);
    fn is_silent(&self, now_ms: u64) -> bool;
    fn is_waiting(&self) -> bool;
    fn is_closing(&self) -> bool;
    fn take_refusals(&mut self) -> Refusals;
    fn fault(&self) -> Option<String>;
    fn take_gap(&mut self) -> Option<Gap>;
    fn room(&self) -> usize;
    fn wait_for_room(&mut self);
    fn set_throttled(&mut self, is_throttled: bool);
    fn wanted(&self) -> usize;

    fn keep_alive_interval_ms(&self) -> Option<u64> {
        None
    }

    fn keep_alive(&mut self, _write: &mut BytesMut) {}

    fn take_framing(&mut self) -> Option<Framing> {
        None
    }

    fn has_large_login(&self) -> bool {
        false
    }

    /// Writes the last packet to a client whose login has ended.
    fn revoked(&mut self, _write: &mut BytesMut) {}

    fn keeps_room(&self) -> bool {
        false
    }

    fn needs_inline_body(&self, _message: &Message) -> bool {
        false
    }

    fn removes_on_write(&self, _effect: &Effect) -> bool {
        false
    }

    fn withheld_bytes(&self) -> usize {
        0
    }

    fn take_deferred(&mut self) -> Option<Effect> {
        None
    }

    fn laborious<'a>(&self, _effect: &'a Effect) -> Option<&'a Arc<Message>> {
        None
    }

    fn conversion(&self, _effect: &Effect) -> Option<Conversion> {
        None
    }

    fn unconverted(&mut self) -> Option<&mut Vec<Unconverted>> {
        None
    }

    fn prepare(&mut self, _body: Body) {}

    fn set_unix_ms(&mut self, _unix_ms: u64) {}

    fn wants_addresses(&self) -> bool {
        false
    }

    fn addresses(&mut self, _addresses: &str, _now_ms: u64, _write: &mut BytesMut) {}

    fn bridge_state(&self) -> Option<&BridgeState> {
        None
    }
}

/// Implements the methods for which the STOMP and OpenWire sessions have public ones.
macro_rules! forward_to_inherent {
    () => {
        fn receive(&mut self, input: &mut BytesMut, now_ms: u64, out: &mut Outputs) -> Flow {
            self.receive(input, now_ms, out)
        }
        fn login(&mut self) -> Option<Login> {
            self.login()
        }
        fn effect(&mut self, effect: &Effect, now_ms: u64, write: &mut BytesMut) {
            self.effect(effect, now_ms, write);
        }
        fn written(&mut self, commands: &mut Vec<Command>) {
            self.written(commands);
        }
        fn deadline(&self) -> Option<u64> {
            self.deadline()
        }
        fn tick(&mut self, now_ms: u64, write: &mut BytesMut) {
            self.tick(now_ms, write);
        }
        fn heard(&mut self, now_ms: u64) {
            self.heard(now_ms);
        }
        fn is_silent(&self, now_ms: u64) -> bool {
            self.is_silent(now_ms)
        }
        fn is_waiting(&self) -> bool {
            self.is_waiting()
        }
        fn is_closing(&self) -> bool {
            self.is_closing()
        }
        fn take_refusals(&mut self) -> Refusals {
            std::mem::take(&mut self.refusals)
        }
        fn fault(&self) -> Option<String> {
            self.fault().map(ToString::to_string)
        }
        fn take_gap(&mut self) -> Option<Gap> {
            self.take_gap()
        }
        fn room(&self) -> usize {
            self.room()
        }
        fn set_throttled(&mut self, is_throttled: bool) {
            self.set_throttled(is_throttled);
        }
        fn wait_for_room(&mut self) {
            self.wait_for_room();
        }
        fn wanted(&self) -> usize {
            self.wanted()
        }
        fn keep_alive_interval_ms(&self) -> Option<u64> {
            self.keep_alive_interval_ms()
        }
    };
}

impl Speaker for crate::stomp::Session {
    forward_to_inherent!();

    fn protocol(&self) -> &'static str {
        "stomp"
    }

    fn deny(&mut self, denied: Denied, out: &mut Outputs) {
        self.deny(denied, out);
    }

    fn keep_alive(&mut self, write: &mut BytesMut) {
        write.extend_from_slice(b"\n");
    }

    fn laborious<'a>(&self, effect: &'a Effect) -> Option<&'a Arc<Message>> {
        self.laborious(effect)
    }

    fn conversion(&self, effect: &Effect) -> Option<Conversion> {
        self.conversion(effect)
    }

    fn unconverted(&mut self) -> Option<&mut Vec<Unconverted>> {
        Some(self.unconverted())
    }

    fn prepare(&mut self, body: Body) {
        self.prepare(body);
    }
}

impl Speaker for crate::openwire::Session {
    forward_to_inherent!();

    fn protocol(&self) -> &'static str {
        match self.bridge_state() {
            Some(_) => "bridge",
            None => "openwire",
        }
    }

    fn deny(&mut self, denied: Denied, out: &mut Outputs) {
        self.deny(&denied, out);
    }

    fn keep_alive(&mut self, write: &mut BytesMut) {
        self.keep_alive(write);
    }

    fn set_unix_ms(&mut self, unix_ms: u64) {
        self.set_unix_ms(unix_ms);
    }

    fn needs_inline_body(&self, message: &Message) -> bool {
        message.encoded_body || self.is_bridge_to_activemq() && needs_wrapping(message)
    }

    fn laborious<'a>(&self, effect: &'a Effect) -> Option<&'a Arc<Message>> {
        let Effect::Deliver(delivery) = effect else {
            return None;
        };
        is_slow_to_unwrap(&delivery.message).then_some(&delivery.message)
    }

    fn wants_addresses(&self) -> bool {
        true
    }

    fn addresses(&mut self, addresses: &str, now_ms: u64, write: &mut BytesMut) {
        self.addresses(addresses, now_ms, write);
    }

    fn bridge_state(&self) -> Option<&BridgeState> {
        self.bridge_state()
    }
}
