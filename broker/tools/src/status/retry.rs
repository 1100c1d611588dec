//! Repeats idempotent admin calls while a cluster changes its master, on another node if necessary.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use replicamq_config::AdminUrl;
use replicamq_transport::clock;
use tonic::{Request, Response, Status};

use super::{Access, AskError, Client, call, membership};
use crate::terminal;

/// How long one call is repeated.
const PATIENCE: Duration = Duration::from_mins(1);
/// The same for the first call, whose failure more likely means a wrong address.
const FIRST_PATIENCE: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);

/// Clones share their knowledge of the cluster.
#[derive(Debug, Clone)]
pub(crate) struct RetryingClient {
    access: Access,
    /// Set by the first answer. Until then, an unreachable address is more likely a mistake than a restart.
    cluster: Arc<OnceLock<Cluster>>,
    unanswered: Arc<AtomicUsize>,
}

impl RetryingClient {
    pub(crate) fn new(access: Access) -> Self {
        Self {
            access,
            cluster: Arc::default(),
            unanswered: Arc::default(),
        }
    }

    /// The node that gets the next call. A call that must not be repeated can be made to it directly.
    pub(crate) fn access(&self) -> &Access {
        self.cluster.get().map_or(&self.access, Cluster::access)
    }

    /// How many attempts have been repeated although they may have taken effect.
    pub(crate) fn unanswered(&self) -> usize {
        self.unanswered.load(Ordering::Relaxed)
    }

    pub(crate) async fn call<Q: Clone, A>(
        &self,
        request: &Q,
        method: impl AsyncFn(&mut Client, Request<Q>) -> Result<Response<A>, Status>,
    ) -> Result<A, AskError> {
        let (started, cluster) = (clock::now(), self.cluster.get());
        let patience = cluster.map_or(FIRST_PATIENCE, |_| PATIENCE);
        let mut is_reported = false;
        loop {
            let access = self.access();
            let error = match call(access, request.clone(), &method).await {
                Ok(answer) if cluster.is_none() => {
                    let found = Box::pin(Cluster::discover(access)).await;
                    self.cluster.get_or_init(|| found);
                    return Ok(answer);
                }
                Err(error @ AskError::Unreachable { .. }) if cluster.is_some() => error,
                Err(error @ AskError::Failed { .. }) => error,
                answer => return answer,
            };
            if started.elapsed() >= patience {
                return Err(error);
            }
            if matches!(error, AskError::Failed { .. }) {
                self.unanswered.fetch_add(1, Ordering::Relaxed);
            }
            tokio::time::sleep(PAUSE).await;
            if let Some(cluster) = cluster {
                if !std::mem::replace(&mut is_reported, true) {
                    let seconds = patience.as_secs();
                    terminal::remark(&format!("retrying for up to {seconds} s: {error}"));
                }
                Box::pin(cluster.choose_node()).await;
            }
        }
    }
}

#[derive(Debug)]
struct Cluster {
    id: String,
    /// By name. The first is the node that the user chose.
    nodes: Vec<(String, Access)>,
    current: AtomicUsize,
}

impl Cluster {
    /// Leaves out nodes without TLS if `access` has it, because they would get the same credentials.
    async fn discover(access: &Access) -> Self {
        let status = membership(access).await.unwrap_or_default();
        let mut nodes = vec![(status.node.clone(), access.clone())];
        for member in status.members {
            if member.node != status.node
                && let Ok(url) = member.admin_address.parse::<AdminUrl>()
                && (url.is_tls || access.tls.is_none())
            {
                let other = Access {
                    address: url.address,
                    tls: url.is_tls.then(|| access.tls.clone().unwrap_or_default()),
                    ..access.clone()
                };
                nodes.push((member.node, other));
            }
        }
        Self {
            id: status.cluster,
            nodes,
            current: AtomicUsize::new(0),
        }
    }

    fn access(&self) -> &Access {
        &self.nodes[self.current.load(Ordering::Relaxed)].1
    }

    /// Moves to another node if that is the master. An advertised address may lead to a different broker from this
    /// machine, so the node must also report the expected name and cluster.
    async fn choose_node(&self) {
        for (index, (name, access)) in self.nodes.iter().enumerate() {
            if index != self.current.load(Ordering::Relaxed)
                && let Ok(status) = membership(access).await
                && (&status.cluster, &status.node, &status.master) == (&self.id, name, name)
            {
                self.current.store(index, Ordering::Relaxed);
                let address = access.address.authority();
                terminal::remark(&format!("continuing with the master {name} at {address}"));
                return;
            }
        }
    }
}
