//! Counts the open connections whose login a change of the definitions would end.

use std::collections::BTreeMap;

use replicamq_config::{Authentication, ListedPassword};
use replicamq_core::Peer;
use replicamq_core::admin::ConnectionStatus;

use crate::admin::query::paging::{TURN_ENTRIES_MAX, visit_pages};
use crate::admin::{AdminError, AdminHandle};

/// The sources of users before and after a change.
pub(super) struct LoginChange {
    pub(super) before: Authentication,
    pub(super) after: Authentication,
}

type Passwords<'a> = BTreeMap<&'a str, &'a ListedPassword>;

fn passwords(users: &Authentication) -> Passwords<'_> {
    users
        .users
        .iter()
        .map(|it| (&*it.name, &it.password))
        .collect()
}

impl LoginChange {
    pub(super) async fn disconnects(&self, admin: &AdminHandle) -> Result<u64, AdminError> {
        if self.before == self.after {
            return Ok(0);
        }
        let page = |last: Option<ConnectionStatus>| {
            let last = last.map(|it| it.id);
            admin.query(move |broker| Ok(broker.connections_after(last, TURN_ENTRIES_MAX)))
        };
        let (accounts, mut count) = ([&self.before, &self.after].map(passwords), 0);
        visit_pages(page, |it| {
            count += u64::from(self.ends(&it.peer, &accounts, admin));
        })
        .await?;
        Ok(count)
    }

    fn ends(&self, peer: &Peer, [old, new]: &[Passwords<'_>; 2], admin: &AdminHandle) -> bool {
        let Self { before, after } = self;
        let Some(user) = &peer.principal else {
            return !peer.transport.is_empty() && peer.protocol != "bridge" && after.is_required();
        };
        match (old.get(&*user.name), new.get(&*user.name)) {
            _ if user.is_system => false,
            _ if after.disabled_users.contains(&user.name) => true,
            (Some(ListedPassword::Hashed(old)), Some(ListedPassword::Hashed(new))) => {
                let is_previous = admin.authenticator().uses_previous_password(user);
                let used = old.reveal().split(' ').nth(is_previous.into());
                !new.reveal().split(' ').any(|it| Some(it) == used)
            }
            (Some(_), kept) => kept.is_none(),
            (None, _) if before.anonymous && user.name == before.anonymous_user => !after.anonymous,
            (None, _) => {
                before.identity_sources().next().is_some()
                    && after.identity_sources().next().is_none()
            }
        }
    }
}
