//! The rules that a connector sets for each of its connections.

/// The default leaves everything to the broker's limits and the client's protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConnectorRules {
    /// Whether a connection replaces the one that has its client id. `None`: only between MQTT clients.
    pub link_stealing: Option<bool>,
    /// Consumers of advisory topics count, but are never refused. `u16::MAX` means no limit.
    pub consumers_max: u16,
    /// `u16::MAX` means no limit.
    pub producers_max: u16,
}

impl Default for ConnectorRules {
    fn default() -> Self {
        Self {
            link_stealing: None,
            consumers_max: u16::MAX,
            producers_max: u16::MAX,
        }
    }
}
