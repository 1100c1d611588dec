//! Makes sure that a commit counts only on a server that is still the primary, and that has replicated it.
//!
//! | Server | The server still accepts the commit if | The broker detects it |
//! |---|---|---|
//! | MySQL, MariaDB | `read_only` is set, and the user is privileged | Before and after `COMMIT` |
//! | MariaDB | `KILL QUERY` ends the wait for a semi-synchronous replica | By the count of unacknowledged commits |
//! | PostgreSQL | The database or the user was made read-only after the login | In the fence |
//! | PostgreSQL | The wait for a synchronous standby is cancelled | By the warning, in the relay |

use std::collections::BTreeMap;

use replicamq_config::Dialect;

use super::connection::Connection;
use super::error::{ErrorKind, SqlError};

/// Fails with error 1242 on a read-only server, which also stops the statements after it. It is not part of the fence,
/// because a replica that replays statements would evaluate its own `read_only`.
const MYSQL_REQUIRE_WRITABLE: &str = "SET @writable = (SELECT 1 UNION ALL SELECT 1 FROM DUAL WHERE CAST(@@read_only AS CHAR) NOT IN ('0', 'OFF'))";

/// Only MariaDB reads the comment. MySQL does not let `KILL QUERY` end the wait.
const SEMI_SYNC_ENABLED: &str = "SELECT 0 /*M!100303 + @@rpl_semi_sync_master_enabled */";

/// Whether `ALTER DATABASE` or `ALTER ROLE` has made new sessions read-only. The most specific setting applies.
const POSTGRES_MADE_READ_ONLY: &str = "COALESCE((SELECT CAST(split_part(setting, '=', 2) AS BOOLEAN) \
     FROM pg_db_role_setting, UNNEST(setconfig) AS setting \
     WHERE setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database())) \
     AND setrole IN (0, (SELECT oid FROM pg_roles WHERE rolname = session_user)) \
     AND starts_with(setting, 'default_transaction_read_only=') \
     ORDER BY setrole DESC, setdatabase DESC LIMIT 1), FALSE)";

/// The state of these checks on one connection.
#[derive(Debug, Default)]
pub(super) struct Primary {
    /// PostgreSQL: whether the user may read the catalogs of settings.
    reads_settings: bool,
    /// MariaDB: the commits that no replica had acknowledged at the last check.
    unacknowledged: u64,
}

impl Primary {
    /// A condition that is true if the fence must stop.
    pub(super) fn is_read_only(&self) -> &'static str {
        if self.reads_settings {
            POSTGRES_MADE_READ_ONLY
        } else {
            "FALSE"
        }
    }
}

/// Prepares the checks for a new connection, and fails if the server is read-only.
pub(super) async fn begin_session(to: &mut Connection) -> Result<(), SqlError> {
    if to.dialect() == Dialect::MySql {
        let row = to.query_last(SEMI_SYNC_ENABLED).await?;
        if row.number(0)? != 0 {
            has_skipped_replica(to).await?;
        }
    } else {
        match to.run(&format!("SELECT {POSTGRES_MADE_READ_ONLY}")).await {
            Ok(()) => to.primary.reads_settings = true,
            Err(error) if error.kind() == ErrorKind::Configuration => {}
            Err(error) => return Err(error),
        }
    }
    require_writable(to).await
}

/// Fails if the server is read-only, whatever the user's privileges are.
pub(super) async fn require_writable(to: &mut Connection) -> Result<(), SqlError> {
    if to.dialect() == Dialect::MySql {
        return to.run(MYSQL_REQUIRE_WRITABLE).await;
    }
    let sql = format!(
        "SELECT 1 WHERE current_setting('transaction_read_only') = 'on' OR {}",
        to.primary.is_read_only()
    );
    if to.query(&sql, &[]).await?.is_empty() {
        return Ok(());
    }
    Err(SqlError::read_only())
}

/// Commits the open transaction. After an error, the server may have committed it nevertheless.
pub(super) async fn commit(to: &mut Connection) -> Result<(), SqlError> {
    if to.dialect() == Dialect::Postgres {
        return to.run("COMMIT").await;
    }
    // The first test spares a former primary a transaction that its successor lacks. The second closes the gap after it.
    let sql =
        format!("{MYSQL_REQUIRE_WRITABLE}; COMMIT; {MYSQL_REQUIRE_WRITABLE}; {SEMI_SYNC_ENABLED}");
    if to.query_last(&sql).await?.number(0)? != 0 && has_skipped_replica(to).await? {
        return Err(SqlError::unreplicated());
    }
    Ok(())
}

/// Whether any commit since the last check has ended without the acknowledgement that the server requires. It requires
/// none after its timeout, and none without replicas if it is configured so.
async fn has_skipped_replica(to: &mut Connection) -> Result<bool, SqlError> {
    let sql = "SHOW GLOBAL STATUS LIKE 'Rpl\\_semi\\_sync\\_master\\_%'";
    let mut status = BTreeMap::new();
    for row in to.query(sql, &[]).await? {
        status.extend(row.text(0)?.zip(row.text(1)?));
    }
    let value = |name: &str| status.get(&format!("Rpl_semi_sync_master_{name}"));
    let count = |name: &str| value(name).and_then(|it| it.parse().ok()).unwrap_or(0_u64);
    let before = std::mem::replace(&mut to.primary.unacknowledged, count("no_tx"));
    if before == count("no_tx") || value("status").is_none_or(|status| status != "ON") {
        return Ok(false);
    }
    let waits_alone = "SELECT 0 + @@rpl_semi_sync_master_wait_no_slave";
    Ok(count("clients") > 0 || to.query_last(waits_alone).await?.number(0)? != 0)
}
