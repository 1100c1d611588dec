//! The network edge of a node: `ZooKeeper` membership, the gRPC links between
//! nodes, and the transfer of snapshots. It decides nothing: it carries what
//! the quorum says, and tells it what happened.

mod convert;
mod follow_body;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod host;
mod incoming;
mod limits;
mod links;
mod membership;
mod peer;
mod peering;
mod pieces;
mod processes;
mod quiet;
mod screening;
mod service;
mod site;
mod snapshot;
mod state;
mod tls;
mod token;
mod version;

pub use convert::Malformed;
pub use host::Host;
pub use incoming::accept;
pub use links::{LinkConfig, LinkEvent, LinkEvents, Links};
pub use membership::{
    AccessDigest, Change, ClusterView, DiskUsage, KeeperAccess, KeeperCertificates, KeeperSecurity,
    MemberInfo, Membership, MembershipConfig, MembershipEvent, OperateError, Operator, Past, Place,
    RefusedMembership, Registry, Standing,
};
pub use peering::{PeerConnection, Peering, Responder};
pub use processes::Named;
pub use screening::Screening;
pub use site::{SiteLink, SiteLinkConfig, SiteLinkEvent};
pub use snapshot::{Checkpoint, CheckpointSource, SnapshotError, SnapshotManifest};
pub use tls::{Certificates, LinkTls};
pub use version::{OlderNodes, is_too_old};
