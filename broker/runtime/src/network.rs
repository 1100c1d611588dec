//! Network connectors: they find other brokers, dial them and keep the bridges up, on the master only.

#[allow(
    dead_code,
    clippy::allow_attributes,
    reason = "the connectors write it"
)]
pub(crate) mod board;
