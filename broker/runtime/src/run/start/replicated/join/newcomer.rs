//! Keeps a directory that has met a running namesake out of that cluster, also across restarts.

use anyhow::anyhow;
use replicamq_cluster::{LinkTls, MembershipConfig, RefusedMembership, Screening};
use replicamq_store::Store;

/// The screening of a directory that belongs to no cluster yet.
pub(super) struct Newcomer {
    /// `zk_path`, below the path in `zk_address` if there is one. `None` for a directory that has a cluster's id.
    path: Option<String>,
    is_barred: bool,
}

impl Newcomer {
    /// Adds the screening to `config`, unless the directory has a cluster's id.
    pub(super) fn begin(
        config: &mut MembershipConfig,
        store: &Store,
        token: Option<&str>,
        tls: Option<LinkTls>,
    ) -> anyhow::Result<Self> {
        if config.cluster.is_some() {
            return Ok(Self {
                path: None,
                is_barred: false,
            });
        }
        let chroot = config.address.split('/').skip(1);
        let parts = chroot.chain(config.path.split('/'));
        let parts: Vec<&str> = parts.filter(|part| !part.is_empty()).collect();
        let path = format!("/{}", parts.join("/"));
        let recorded = store.recorded_namesake(&path)?;
        let is_barred = recorded.is_some();
        config.security.screening = Some(Screening::new(token, tls, recorded)?);
        Ok(Self {
            path: Some(path),
            is_barred,
        })
    }

    /// Records the refusal if it is that of a duplicate id, and explains it.
    pub(super) fn refuse(self, refused: RefusedMembership, store: &Store) -> anyhow::Error {
        let (RefusedMembership::Duplicate { address, .. }, Some(path)) = (&refused, &self.path)
        else {
            return anyhow!(refused);
        };
        let file = store.namesake_file();
        if !self.is_barred
            && let Err(error) = store.record_namesake(path, address)
        {
            return anyhow!("{refused}. Check zk_path. This could not be recorded: {error}");
        }
        let when = if self.is_barred {
            "an earlier start recorded that "
        } else {
            ""
        };
        anyhow!(
            "{when}{refused}. This node stays out of the cluster at {path}, even after that process stops. If it belongs to a second cluster, give that cluster its own zk_path. If it is meant to replace that process, stop that process, delete the file {}, and start this node again",
            replicamq_storage::shown(file.display())
        )
    }
}
