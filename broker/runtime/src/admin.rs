//! Administration: queries and operations, and the adapters that offer them.
//!
//! Every call is a row of the table in `calls`, and passes through `dispatch`. `grpc` and `library` only convert
//! requests, results and errors.

mod addresses;
mod audit;
mod backup;
pub mod budget;
mod caller;
mod calls;
mod containment;
pub(crate) mod convert;
pub(crate) mod definitions;
#[cfg(feature = "rocksdb")]
mod directory;
mod dispatch;
pub(crate) mod drift;
mod forward;
mod grpc;
mod guard;
mod handle;
mod handover;
mod health;
mod inspect;
pub(crate) mod library;
pub(crate) mod monitor;
mod node_loop;
mod operate;
mod password;
mod previous_logins;
mod query;
mod reload;
mod server;
mod site;
mod source;
mod team;
mod tls;
mod tokens;
mod touched;
mod transactions;

use replicamq_proto::admin::v1 as wire;
use tokio::sync::oneshot;

pub use self::caller::{Caller, Role};
pub(crate) use self::convert::role_name;
pub use self::handle::{AdminError, AdminHandle};
pub(crate) use self::library::Admin;
#[cfg(feature = "rocksdb")]
pub(crate) use self::monitor::DiskSpace;
pub use self::monitor::{HistogramSnapshot, NodeMetrics, increase};
pub(crate) use self::monitor::{Monitor, Outlook, Readiness};
pub(crate) use self::node_loop::NodeLoop;
pub(crate) use self::reload::Reloads;
pub(crate) use self::server::HttpRoutes;
pub use self::server::PeerInfo;
pub(crate) use self::server::listen;
pub use self::source::{Host, Source, parse_authorization};

/// Questions that wait for the node loop.
pub(crate) const ASKED_MAX: usize = 64;

/// Why a running node has closed its store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Closure {
    VolumeFull,
    StorageMissing,
}

impl Closure {
    const ALL: [Self; 2] = [Self::VolumeFull, Self::StorageMissing];

    /// The code of the problem that the node reports.
    pub(crate) fn code(self) -> &'static str {
        match self {
            Self::VolumeFull => "volume_full",
            Self::StorageMissing => "storage_missing",
        }
    }
}

/// The node loop's way to answer a request. The requester may have gone away.
pub(crate) type Reply<T> = oneshot::Sender<Result<T, AdminError>>;

/// A question for the node loop.
#[derive(Debug)]
pub(crate) enum Asked {
    Status(Reply<Answer>),
    Run(Job),
}

/// A short piece of work on the node's thread. It is given an error instead if the node has not started.
pub(crate) struct Job(pub(crate) Box<Work>);

type Work = dyn FnOnce(Result<&mut dyn NodeLoop, AdminError>) + Send;

impl std::fmt::Debug for Job {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Job")
    }
}

impl Asked {
    pub(crate) fn fail(self, error: AdminError) {
        match self {
            Self::Status(answer) => drop(answer.send(Err(error))),
            Self::Run(job) => job.0(Err(error)),
        }
    }
}

/// What the node loop knows.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: wire::StatusResponse,
    /// Whom to ask for the rest, if another node is master.
    pub(crate) master: Option<String>,
}
