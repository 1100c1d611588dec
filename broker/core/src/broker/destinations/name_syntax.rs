//! Keeps destination names that release 0.1.0 cannot parse out of its keyspace format.

use crate::api::address::Address;
use crate::api::command::Command;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::keyspace::format;

impl Broker {
    /// Raises the format for a command that can store such a name, or refuses the command.
    pub(in crate::broker) fn check_name_syntax(
        &mut self,
        command: &Command,
    ) -> Result<(), Refusal> {
        let (text, stores_pattern) = if let Command::Send(send) = command {
            (&send.message.destination, false)
        } else if let Command::Subscribe(subscribe) = command {
            (&subscribe.destination, subscribe.durable.is_some())
        } else if let Command::Create { address, .. }
        | Command::Produce {
            destination: Some(address),
            ..
        } = command
        {
            (address, false)
        } else {
            return Ok(());
        };
        let is_special = |byte| matches!(byte, b'#' | b'*' | b'>');
        if self.formats.stored >= format::RELEASE_0_2 || !text.bytes().any(is_special) {
            return Ok(());
        }
        let is_new = |address: &Address<'_>| {
            // The pattern of a virtual topic's consumer queue is stored too.
            let stores_pattern = stores_pattern
                || matches!(command, Command::Subscribe(_))
                    && self.limits.policies.is_wildcard_queue(address.name);
            address.name.split('.').any(is_foreign_wildcard)
                || stores_pattern && address.name.ends_with(">.>")
        };
        let addresses = Address::parse_all(text, self.limits.name_bytes_max);
        if addresses.is_ok_and(|all| all.iter().any(is_new)) {
            self.require_format(format::RELEASE_0_2, "this destination name")?;
            self.note_format(format::RELEASE_0_2);
        }
        Ok(())
    }
}

/// Whether a segment is a wildcard in RabbitMQ or MQTT. In ActiveMQ it is plain text.
fn is_foreign_wildcard(segment: &str) -> bool {
    let is_wildcard = |level| ["*", ">", "#"].contains(&level);
    segment == "#" || segment.contains('/') && segment.split('/').any(is_wildcard)
}
