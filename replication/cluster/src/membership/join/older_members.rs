//! Keeps a starting node out of a cluster in which an unsupported release is running.
//!
//! The check writes nothing to ZooKeeper, and never applies to a process that has been a member.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::{EXPIRY_MAX, watch_members};
use crate::membership::RefusedMembership;
use crate::membership::run::{Broken, Runner, Session};
use crate::membership::view::Watches;
use crate::version::OlderNodes;

/// The watch reports only members that come or go, so their znodes are also read at this interval.
const READ_INTERVAL: Duration = Duration::from_millis(500);

impl Runner {
    /// Returns when no such member is registered, and fails once one is known to be running.
    ///
    /// In an upgrade that stops all nodes, some may still be stopping, and the znode of a killed one remains until its
    /// session expires. A member therefore counts as running only if it updates its znode after two session timeouts,
    /// or outlasts every session.
    pub(super) async fn refuse_older_members(
        &mut self,
        session: &mut Session,
    ) -> Result<(), Broken> {
        if self.joined.is_some() || self.config.is_rejoining {
            return Ok(());
        }
        let (client, root) = (session.client.clone(), session.paths.root.clone());
        session.during(client.sync(&root)).await?;
        let (began, grace) = (Instant::now(), 2 * client.session_timeout());
        let (mut watches, mut last_write) = (Watches::default(), 0);
        loop {
            let mut older = watch_members(session, &mut watches).await?;
            older.retain(|one| {
                one.member.is_too_old()
                    && !self.config.predecessors.contains(&one.member.incarnation)
            });
            let Some(written) = older.iter().map(|one| one.written).max() else {
                return Ok(());
            };
            let mut names: Vec<_> = older.into_iter().map(|one| one.member.node).collect();
            names.sort();
            names.dedup();
            let nodes = OlderNodes(names);
            let waited = began.elapsed();
            if waited >= grace && (written > last_write || waited >= EXPIRY_MAX) {
                return Err(Broken::Refused(RefusedMembership::OlderNodes(nodes)));
            }
            last_write = last_write.max(written);
            let reason = format!(
                "{nodes}. If they have just been stopped, this node starts when their ZooKeeper sessions have expired"
            );
            self.report_waiting(reason).await;
            let changed = async { Ok(timeout(READ_INTERVAL, watches.fired()).await.is_ok()) };
            session.during(changed).await?;
        }
    }
}
