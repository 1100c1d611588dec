//! `replicamq cluster accept-loss` for the SQL store: releases a database from a journal that is lost or retired.

use replicamq::sql::{journal_of, release_journal};
use replicamq_config::Sql;

use super::print;

pub(super) async fn release(sql: &Sql, is_dry_run: bool) -> anyhow::Result<()> {
    let journal = journal_of(sql).await?;
    print(&[
        format!("database {}", sql.database),
        format!("  journal      {}", journal.as_deref().unwrap_or("none")),
    ])?;
    if journal.is_none() {
        return print(&[
            "The database does not depend on a journal. Nothing to accept.".to_owned(),
        ]);
    }
    print(&[
        "Releasing the database loses the changes that are only in this journal: recent messages are missing, and recently consumed ones are delivered again.".to_owned(),
        "There are no such changes if the broker logged \"the database has the whole journal\" when it last stopped.".to_owned(),
    ])?;
    if is_dry_run {
        return print(&["Nothing was accepted: --dry-run.".to_owned()]);
    }
    release_journal(sql).await?;
    print(&[
        "Accepted: the database is released from its journal.".to_owned(),
        "Move the old journal directory aside, if it still exists, before you start a broker."
            .to_owned(),
    ])
}
