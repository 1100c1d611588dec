//! Lets an empty node leave the cluster that it founded, after that cluster has yielded to nodes with data.

use replicamq_cluster::RefusedMembership;

use super::engine::Ended;

/// Turns the refusal of a superseded cluster into the end of one life, and passes other errors on.
pub(super) fn superseded(error: anyhow::Error) -> anyhow::Result<Ended> {
    match error.downcast_ref() {
        Some(RefusedMembership::Superseded { .. }) => Ok(Ended::Superseded(error)),
        _ => Err(error),
    }
}
