//! How a destination's policy changes the credit that a client grants.

use crate::api::command::Credit;

/// The default leaves every credit unchanged.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PrefetchPolicy {
    /// The sizes that the client sends when its application has chosen none.
    pub(crate) client_defaults: &'static [u32],
    /// Replaces those sizes, unless it is 0.
    pub(crate) size: u32,
    /// Deliveries count until they are acknowledged, even if the application has received them.
    pub(crate) is_strict: bool,
}

impl PrefetchPolicy {
    pub(crate) fn apply(self, credit: Credit) -> Credit {
        let size = |requested| {
            let is_replaced = self.size > 0 && self.client_defaults.contains(&requested);
            if is_replaced { self.size } else { requested }
        };
        match credit {
            Credit::Ahead(last, most) if !self.is_strict => Credit::Ahead(last, size(most)),
            Credit::Ahead(_, most) | Credit::Outstanding(most) => Credit::Outstanding(size(most)),
            Credit::Deliveries(_) | Credit::Total(_) => credit,
        }
    }
}
