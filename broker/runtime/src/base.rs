//! Building blocks that the other layers share. Nothing here may use a connection, a port or the node loop.

pub(crate) mod addresses;
pub(crate) mod deadline;
pub(crate) mod free_ports;
pub(crate) mod gated;
pub(crate) mod http_client;
pub(crate) mod identity;
pub(crate) mod inbox;
pub(crate) mod incoming;
pub(crate) mod io_threads;
pub(crate) mod memory;
pub(crate) mod mutex;
pub(crate) mod places;
pub(crate) mod private_file;
mod proxy;
pub(crate) mod rates;
pub(crate) mod repeats;
pub(crate) mod supervise;
pub(crate) mod time_slice;
#[cfg(feature = "rocksdb")]
pub(crate) mod zookeeper;
