//! The contracts: what crosses a process boundary or stays on disk, as
//! generated from the `.proto` files beside this crate. No broker rules live here.

#[cfg(feature = "json")]
mod base64_text;
#[cfg(feature = "grpc")]
mod destination_status;
#[cfg(feature = "grpc")]
mod history_change;
#[cfg(feature = "grpc")]
mod http2;
#[cfg(feature = "grpc")]
mod limit;
pub mod reported;
#[cfg(feature = "grpc")]
mod site_status;
#[cfg(feature = "grpc")]
pub mod steps;
#[cfg(feature = "grpc")]
mod succession;
#[cfg(feature = "grpc")]
mod unary;

#[cfg(feature = "grpc")]
pub use http2::is_not_http2;

/// Store operations and stored messages: what stays on disk.
pub mod store {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/replicamq.store.v1.rs"));
    }
}

/// The records of export files, and the messages of the import and export calls.
pub mod archive {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/replicamq.archive.v1.rs"));
    }
}

/// The statistics behind the management beans.
pub mod management {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/replicamq.management.v1.rs"));
    }
}

/// The records of a primary or standby site, and the messages between the two.
pub mod site {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/replicamq.site.v1.rs"));
    }
}

/// What nodes say to each other.
#[cfg(feature = "grpc")]
pub mod replication {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/replicamq.replication.v1.rs"));
    }
}

/// The transport between two sites.
#[cfg(feature = "grpc")]
pub mod site_link {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/replicamq.site_link.v1.rs"));
    }
}

/// What operators ask a node.
#[cfg(feature = "grpc")]
pub mod admin {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/replicamq.admin.v1.rs"));
    }
}
