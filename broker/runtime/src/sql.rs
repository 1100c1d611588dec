//! Offline operations on the database of a SQL store, for the `replicamq` binary.

use replicamq_config::Sql;
use replicamq_storage::sql;
pub use replicamq_storage::sql::schema;

/// The id of the journal to which the database belongs.
pub async fn journal_of(settings: &Sql) -> anyhow::Result<Option<String>> {
    Ok(sql::journal_of(settings).await?)
}

/// Frees the database from its journal. Fails while a broker holds the lease.
pub async fn release_journal(settings: &Sql) -> anyhow::Result<()> {
    Ok(sql::release_journal(settings).await?)
}
