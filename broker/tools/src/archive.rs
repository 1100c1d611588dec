//! `replicamq export` and `replicamq import`, their file format, and the client of the import call.

mod existing;
mod export;
mod exporter;
mod file;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod import;
mod importer;
mod selection;
mod site;
mod summary;

pub use export::{ExportArgs, export, export_from};
pub(crate) use exporter::Exporter;
pub use import::{ImportArgs, import};
pub(crate) use importer::Importer;
pub use site::{SiteExport, SiteExportArgs};
