//! Administrative operations and status.

mod inspect;
pub(super) mod operate;
pub(super) mod request;
pub(super) mod status;
mod usage;

use crate::state::definitions::Definitions;
use crate::state::import::Imports;
use operate::Operating;
use request::Requests;

/// Administrative work in progress.
#[derive(Debug)]
pub(super) struct Admin {
    /// What operators wait for.
    pub(super) operations: Vec<Operating>,
    requests: Requests,
    definitions: Definitions,
    pub(super) imports: Imports,
}

impl Admin {
    pub(super) fn new(imports: Imports, definitions: Definitions) -> Self {
        Self {
            operations: Vec::new(),
            requests: Requests::default(),
            definitions,
            imports,
        }
    }
}
