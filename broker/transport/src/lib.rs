//! Byte streams, TLS and the clock, shared by the broker and its client tools.

pub mod clock;
pub mod platform;
pub mod proxy;
pub mod renewed;
pub mod stream;
pub mod tls;

#[cfg(any(test, fuzzing))]
pub use tls::keystore::fuzz;
