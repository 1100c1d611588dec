//! Decides which pod a rollout replaces next. The decision does no I/O and has no memory, so a rollout resumes after any interruption.

#[cfg(test)]
mod tests;

use replicamq_quorum::majority;

use super::stateful_set::{Pod, StatefulSet};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Unreachable,
    /// The server responds, but is not in sync with a leader.
    OutOfSync,
    /// A replica, a standby or a ZooKeeper follower.
    Follower,
    /// The master or ZooKeeper's leader.
    Leader,
}

/// The latest status of a pod's server.
#[derive(Debug, Clone)]
pub(super) struct Health {
    pub(super) state: State,
    /// Why the server is unreachable or out of sync.
    pub(super) problem: String,
    /// Why the server does not pass `can-stop`.
    pub(super) obstacle: Option<String>,
}

impl Health {
    fn is_in_sync(&self) -> bool {
        matches!(self.state, State::Follower | State::Leader)
    }
}

/// The brokers or the ZooKeeper servers.
#[derive(Debug, Clone, Default)]
pub(super) struct Group {
    pub(super) set: StatefulSet,
    /// One for each pod, in the same order.
    pub(super) health: Vec<Health>,
    /// Whether DNS caches may still hold the former address of one of the pods.
    pub(super) has_new_addresses: bool,
}

#[derive(Debug)]
pub(super) enum Step<'a> {
    Done,
    Wait(String),
    Replace(&'a Pod),
}

/// The groups are updated in the given order, so a group comes after those that it depends on.
pub(super) fn next(groups: &[Group]) -> Step<'_> {
    let Some(first) = groups.iter().position(|group| !group.set.is_updated()) else {
        return Step::Done;
    };
    if let Some(change) = groups.iter().find_map(|group| group.set.pending_change()) {
        return Step::Wait(change);
    }
    if let Some(pod) = groups.iter().find_map(Group::dispensable) {
        return Step::Replace(pod);
    }
    for (index, group) in groups.iter().enumerate() {
        // Brokers without a master may need ZooKeeper's update to get one.
        if (index <= first || group.has_leader())
            && let Some(reason) = group.unproven_update()
        {
            return Step::Wait(reason);
        }
    }
    groups[first].next_in_service()
}

impl Group {
    fn members(&self) -> impl DoubleEndedIterator<Item = (&Pod, &Health)> {
        self.set.pods.iter().zip(&self.health)
    }

    fn outdated(&self) -> impl Iterator<Item = (&Pod, &Health)> {
        self.members().rev().filter(|(pod, _)| !pod.is_updated)
    }

    fn has_leader(&self) -> bool {
        self.health.iter().any(|it| it.state == State::Leader)
    }

    /// An outdated pod that provides no service. Replacing it at once lets an upgrade or a rollback repair it.
    fn dispensable(&self) -> Option<&Pod> {
        let in_sync = self.health.iter().filter(|it| it.is_in_sync()).count();
        let mut updated = self.members().filter(|(pod, _)| pod.is_updated);
        let update_starts = updated.all(|(_, health)| health.state != State::Unreachable);
        let is_dispensable = |health: &Health| match health.state {
            State::Unreachable => true,
            // Without a leader no pod becomes ready, so it must suffice that the updated ones start.
            State::OutOfSync if in_sync == 0 => update_starts,
            // A replica that lags may still be part of the quorum.
            State::OutOfSync => health.obstacle.is_none() || in_sync >= majority(self.set.size),
            State::Follower | State::Leader => false,
        };
        let found = self
            .outdated()
            .find(|(pod, health)| !pod.is_ready && is_dispensable(health));
        found.map(|(pod, _)| pod)
    }

    /// Names an updated pod that is not in service, so that a faulty revision spreads no further.
    fn unproven_update(&self) -> Option<String> {
        let mut updated = self.members().filter(|(pod, _)| pod.is_updated);
        updated.find_map(|(pod, health)| {
            let unready = || (!pod.is_ready).then(|| format!("{} is not ready", pod.name));
            out_of_service(pod, health).or_else(unready)
        })
    }

    /// The leader goes last, so that clients move once.
    fn next_in_service(&self) -> Step<'_> {
        let order = |(pod, health): &(&Pod, &Health)| (pod.is_ready, health.state == State::Leader);
        let Some((pod, health)) = self.outdated().min_by_key(order) else {
            return Step::Done;
        };
        // A single server cannot be updated without an interruption.
        if self.set.size == 1 {
            return Step::Replace(pod);
        }
        if let Some(reason) = self
            .members()
            .find_map(|(pod, health)| out_of_service(pod, health))
        {
            return Step::Wait(reason);
        }
        if let Some(obstacle) = &health.obstacle {
            return Step::Wait(format!("{} cannot be stopped safely: {obstacle}", pod.name));
        }
        if health.state == State::Leader && self.has_new_addresses {
            let name = &pod.name;
            return Step::Wait(format!(
                "DNS caches may have old addresses for the successors of {name}"
            ));
        }
        Step::Replace(pod)
    }
}

fn out_of_service(pod: &Pod, health: &Health) -> Option<String> {
    (!health.is_in_sync()).then(|| format!("{} is not ready: {}", pod.name, health.problem))
}
