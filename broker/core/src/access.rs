//! Access control: identities and their rights.

mod principal;

pub use principal::Principal;
pub(crate) use principal::owner_name;
