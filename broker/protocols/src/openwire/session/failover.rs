//! Settings that let a `failover:` client reach the next master quickly and continue there: the announced
//! inactivity duration, the order of the server list, and the window of a restored producer.

use bytes::BytesMut;

use super::Session;
use super::consumers::Local;
use crate::openwire::format::text_property;
use crate::openwire::{Terms, WireFormatInfo};

/// The inactivity duration of the Java, C++ and .NET clients, unless their URL sets another.
const CLIENT_DEFAULT_INACTIVITY_MS: u64 = 30_000;

/// From this version on, the Java client adds the broker's server list to its own. Older versions
/// and other clients may replace theirs.
const ADDS_SERVERS_SINCE: (u32, u32) = (5, 16);

/// Whether the client goes on using the servers of its own address after it receives a list.
pub(super) fn keeps_own_servers(info: &WireFormatInfo) -> bool {
    java_version(info) >= Some(ADDS_SERVERS_SINCE)
}

/// The major and minor version of ActiveMQ's Java client, if the client names itself as that.
pub(super) fn java_version(info: &WireFormatInfo) -> Option<(u32, u32)> {
    text_property(info, "ProviderName").filter(|name| name == "ActiveMQ")?;
    let version = text_property(info, "ProviderVersion")?;
    let mut numbers = version.split('.').map(str::parse::<u32>);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

impl Session {
    /// The terms to offer to a client. It adopts the lower of its own and the announced duration and
    /// initial delay, so a client that chose a duration itself is not offered the short ones.
    pub(super) fn announced_terms(&self, theirs: &Terms) -> Terms {
        let terms = self.terms();
        match self.config.openwire.failover_inactivity_ms {
            Some(short_ms) if theirs.silence_ms == CLIENT_DEFAULT_INACTIVITY_MS => Terms {
                silence_ms: short_ms,
                silence_after_ms: short_ms,
                ..terms
            },
            Some(_) | None => terms,
        }
    }

    /// The servers to try when this connection fails, with commas between.
    ///
    /// This node comes last, because an attempt on a frozen node lasts until the client's own timeout.
    /// It is left out for a client that already knows it: that client shuffles the list, and moves
    /// the failed server to the end only under the name by which it connected.
    pub(super) fn server_list(&self) -> Option<String> {
        // A semicolon precedes servers that may be down. An older client would forget them if they were omitted.
        let addresses = match self.addresses.split_once(';') {
            Some((alive, _)) if self.java_version >= Some(ADDS_SERVERS_SINCE) => alive,
            _ => &self.addresses,
        };
        let all = addresses.split([',', ';']).filter(|it| !it.is_empty());
        let (own, mut servers): (Vec<&str>, Vec<&str>) =
            all.partition(|address| *address == self.config.openwire.url);
        if !self.keeps_own_servers {
            servers.extend(own);
        }
        (!servers.is_empty()).then(|| servers.join(","))
    }

    /// Credits a restored producer with its whole window. The `ProducerAck`s that the previous
    /// connection owed are lost, and a producer whose window they fill would wait for ever.
    pub(super) fn reopen_window(&mut self, producer: Local, window: i32, write: &mut BytesMut) {
        if window > 0 && self.replay.is_restoring() {
            self.confirm(producer, window, write);
        }
    }
}
