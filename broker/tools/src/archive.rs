//! `replicamq export` and `replicamq import`, their file format, and the client of the import call.

mod importer;
mod retry;

pub use importer::Importer;
