//! The types that cross the boundary of the core: commands in, effects out.

pub(crate) mod address;
pub mod admin;
pub(crate) mod audit;
pub(crate) mod command;
pub(crate) mod connector;
pub(crate) mod cron;
pub(crate) mod effect;
pub(crate) mod handover;
pub mod history;
pub(crate) mod ids;
pub mod jms;
pub mod mqtt;
pub mod network;
pub(crate) mod operation;
pub(crate) mod refusal;
pub(crate) mod resource;
pub(crate) mod retry;
pub(crate) mod schedule;
pub(crate) mod team;
