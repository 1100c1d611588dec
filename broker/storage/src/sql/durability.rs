//! Warns about server settings that can lose committed transactions, and that a session cannot override.

use replicamq_config::Dialect;

use super::connection::Connection;
use super::error::SqlError;

struct Risk {
    /// In SQL.
    condition: &'static str,
    setting: &'static str,
    remedy: &'static str,
}

const POSTGRES: [Risk; 2] = [
    Risk {
        condition: "current_setting('fsync') = 'off'",
        setting: "fsync = off",
        remedy: "set fsync = on",
    },
    Risk {
        condition: "current_setting('full_page_writes') = 'off'",
        setting: "full_page_writes = off",
        remedy: "set full_page_writes = on, unless its storage prevents partial page writes",
    },
];

const MYSQL: [Risk; 3] = [
    Risk {
        condition: "@@innodb_flush_log_at_trx_commit IN (0, 2)",
        setting: "innodb_flush_log_at_trx_commit other than 1",
        remedy: "set it to 1",
    },
    // Recovery rolls back a transaction that the binary log lacks.
    Risk {
        condition: "@@log_bin AND @@sync_binlog <> 1",
        setting: "a binary log and sync_binlog other than 1",
        remedy: "set sync_binlog = 1",
    },
    Risk {
        condition: "CAST(@@innodb_doublewrite AS CHAR) IN ('0', 'OFF', 'DETECT_ONLY')",
        setting: "innodb_doublewrite disabled",
        remedy: "enable it, unless its storage prevents partial page writes",
    },
];

/// The settings that were unsafe at the last check.
#[derive(Debug, Default)]
pub(super) struct Durability {
    reported: Vec<&'static str>,
}

impl Durability {
    /// Logs each setting that has become unsafe.
    pub(super) async fn check(&mut self, server: &mut Connection) -> Result<(), SqlError> {
        let risks: &[Risk] = match server.dialect() {
            Dialect::Postgres => &POSTGRES,
            Dialect::MySql => &MYSQL,
        };
        let column = |risk: &Risk| format!("CASE WHEN {} THEN 'unsafe' END", risk.condition);
        let columns: Vec<String> = risks.iter().map(column).collect();
        let sql = format!("SELECT {}", columns.join(", "));
        let row = server.query_one(&sql, &[]).await?;
        for (
            index,
            Risk {
                setting, remedy, ..
            },
        ) in risks.iter().enumerate()
        {
            if row.text(index)?.is_none() {
                self.reported.retain(|reported| reported != setting);
            } else if !self.reported.contains(setting) {
                self.reported.push(setting);
                tracing::warn!(
                    "the database runs with {setting}, so it can lose confirmed messages if it crashes: {remedy}"
                );
            }
        }
        Ok(())
    }
}
