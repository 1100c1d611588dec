//! The state of a queue, or of a durable or shared subscription, which is consumed like one.

pub(crate) mod backlog;
pub(crate) mod feed;
pub(crate) mod gone;
pub(crate) mod groups;
pub(crate) mod holes;
mod idle;
pub(crate) mod marks;
pub(crate) mod ordered;
pub(crate) mod redelivery;
pub(crate) mod view;
pub(crate) mod views;
pub(crate) mod watermark;
