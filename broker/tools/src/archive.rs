//! `replicamq export` and `replicamq import`, their file format, and the client of the import call.

mod existing;
mod export;
mod exporter;
mod file;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod import;
mod importer;
mod retry;
mod selection;
mod site;
mod summary;

pub use export::{ExportArgs, export, export_from};
pub(crate) use exporter::Exporter;
pub use import::{ImportArgs, import};
pub use importer::Importer;
pub(crate) use retry::RetryingClient;
pub use site::{SiteExport, SiteExportArgs};
