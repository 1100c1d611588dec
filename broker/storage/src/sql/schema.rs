//! The tables: their columns, the keys that each holds, their creation, and the checks at startup.

use std::ops::Range;

use bytes::Bytes;
use replicamq_config::Dialect;
use replicamq_core::summary::{DURABLE_KIND, MESSAGE_KINDS};

use super::connection::Connection;
use super::error::{ErrorKind, SqlError};

/// The version of the tables and of the values in `ACTIVEMQ_LOCK`. The stored records have their own format.
pub(super) const VERSION: u64 = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Table {
    Messages,
    Subscriptions,
    /// Every other record.
    State,
    Brokers,
    Lock,
}

#[derive(Debug, Clone, Copy)]
enum Type {
    Number,
    Key,
    Binary,
    /// An id of the broker's own making.
    Id,
    Name,
    Text,
}

/// The names of one group's tables.
#[derive(Debug, Clone)]
pub(super) struct Tables {
    prefix: String,
}

impl Table {
    /// In the order of creation. The lock row comes last, and shows that creation is complete.
    const ALL: [Self; 5] = [
        Self::Messages,
        Self::Subscriptions,
        Self::State,
        Self::Brokers,
        Self::Lock,
    ];

    /// The table that holds a key.
    pub(super) fn of(key: &[u8]) -> Self {
        match key.first() {
            Some(kind) if MESSAGE_KINDS.contains(kind) => Self::Messages,
            Some(&DURABLE_KIND) => Self::Subscriptions,
            _ => Self::State,
        }
    }

    /// Cuts a range into parts that each lie in one table, in ascending order.
    pub(super) fn split(range: Range<Bytes>) -> Vec<(Self, Range<Bytes>)> {
        let kinds = MESSAGE_KINDS.into_iter().chain([DURABLE_KIND]);
        let mut cuts: Vec<Bytes> = kinds
            .flat_map(|kind| [kind, kind + 1])
            .map(|kind| Bytes::from(vec![kind]))
            .filter(|cut| range.contains(cut))
            .collect();
        cuts.extend([range.start, range.end]);
        cuts.sort();
        cuts.dedup();
        let part = |pair: &[Bytes]| (Self::of(&pair[0]), pair[0].clone()..pair[1].clone());
        cuts.windows(2).map(part).collect()
    }

    /// The first column is the primary key. In a table of records, the next two are the value and its size.
    fn definition(self) -> &'static [(&'static str, Type)] {
        match self {
            Self::Messages => &[
                ("STORE_KEY", Type::Key),
                ("MSG", Type::Binary),
                ("VALUE_BYTES", Type::Number),
                ("ID", Type::Number),
                ("CONTAINER", Type::Name),
                ("MSGID_PROD", Type::Name),
                ("MSGID_SEQ", Type::Number),
                ("EXPIRATION", Type::Number),
                ("PRIORITY", Type::Number),
                ("XID", Type::Id),
            ],
            Self::Subscriptions => &[
                ("STORE_KEY", Type::Key),
                ("STORE_VALUE", Type::Binary),
                ("VALUE_BYTES", Type::Number),
                ("CONTAINER", Type::Name),
                ("SUB_DEST", Type::Name),
                ("CLIENT_ID", Type::Name),
                ("SUB_NAME", Type::Name),
                ("SELECTOR", Type::Text),
                ("LAST_ACKED_ID", Type::Number),
                ("PRIORITY", Type::Number),
                ("XID", Type::Id),
            ],
            Self::State => &[
                ("STORE_KEY", Type::Key),
                ("STORE_VALUE", Type::Binary),
                ("VALUE_BYTES", Type::Number),
            ],
            Self::Brokers => &[
                ("PROCESS_ID", Type::Id),
                ("TIME", Type::Number),
                ("INFO", Type::Text),
            ],
            Self::Lock => &[
                ("ID", Type::Number),
                ("TIME", Type::Number),
                ("BROKER_NAME", Type::Name),
                ("SCHEMA_VERSION", Type::Number),
                ("EPOCH", Type::Number),
                ("PROCESS_ID", Type::Id),
                ("LAST_ENTRY", Type::Number),
                ("JOURNAL_ID", Type::Id),
                ("PENDING_DELETES", Type::Binary),
            ],
        }
    }

    pub(super) fn columns(self) -> Vec<&'static str> {
        self.definition().iter().map(|(name, _)| *name).collect()
    }

    pub(super) fn value_column(self) -> &'static str {
        self.definition()[1].0
    }

    /// The clause that turns an insert into an update if the key exists.
    pub(super) fn on_conflict(self, dialect: Dialect) -> String {
        let columns = self.columns();
        let assign = |column: &&str| match dialect {
            Dialect::Postgres => format!("{column} = EXCLUDED.{column}"),
            Dialect::MySql => format!("{column} = VALUES({column})"),
        };
        let assignments: Vec<String> = columns[1..].iter().map(assign).collect();
        let assignments = assignments.join(", ");
        match dialect {
            Dialect::Postgres => {
                format!("ON CONFLICT ({}) DO UPDATE SET {assignments}", columns[0])
            }
            Dialect::MySql => format!("ON DUPLICATE KEY UPDATE {assignments}"),
        }
    }
}

/// The length of a [`Type::Name`], in characters.
pub(super) const NAME_CHARACTERS_MAX: usize = 1_100;

impl Type {
    fn sql(self, dialect: Dialect) -> String {
        match (self, dialect) {
            (Self::Number, _) => "BIGINT".to_owned(),
            (Self::Id, _) => "VARCHAR(64)".to_owned(),
            (Self::Name, _) => format!("VARCHAR({NAME_CHARACTERS_MAX})"),
            (Self::Key | Self::Binary, Dialect::Postgres) => "BYTEA".to_owned(),
            (Self::Text, Dialect::Postgres) => "TEXT".to_owned(),
            (Self::Key, Dialect::MySql) => "VARBINARY(3000)".to_owned(),
            (Self::Binary, Dialect::MySql) => "LONGBLOB".to_owned(),
            (Self::Text, Dialect::MySql) => "MEDIUMTEXT".to_owned(),
        }
    }
}

/// The statements that create the tables, each ending with a semicolon.
pub fn schema(dialect: Dialect, prefix: &str) -> String {
    let statements = Tables::new(prefix).statements(dialect);
    statements.join(";\n\n") + ";\n"
}

impl Tables {
    pub(super) fn new(prefix: &str) -> Self {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
        assert!(prefix.chars().all(is_plain), "the prefix was checked");
        Self {
            prefix: prefix.to_owned(),
        }
    }

    pub(super) fn name(&self, table: Table) -> String {
        let name = match table {
            Table::Messages => "MSGS",
            Table::Subscriptions => "ACKS",
            Table::State => "STATE",
            Table::Brokers => "BROKERS",
            Table::Lock => "LOCK",
        };
        format!("{}ACTIVEMQ_{name}", self.prefix)
    }

    fn statements(&self, dialect: Dialect) -> Vec<String> {
        // Each server reads only its own comment. Both collations tell case and trailing spaces apart.
        let options = match dialect {
            Dialect::Postgres => "",
            Dialect::MySql => {
                " ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARSET=utf8mb4\n  /*!80017 COLLATE=utf8mb4_0900_bin */ /*M!100202 COLLATE=utf8mb4_nopad_bin */"
            }
        };
        let mut statements = Vec::new();
        for table in Table::ALL {
            let (name, definition) = (self.name(table), table.definition());
            let column = |(name, kind): &(&str, Type)| format!("  {name} {}", kind.sql(dialect));
            let columns: Vec<String> = definition.iter().map(column).collect();
            statements.push(format!(
                "CREATE TABLE IF NOT EXISTS {name} (\n{},\n  PRIMARY KEY ({})\n){options}",
                columns.join(",\n"),
                definition[0].0
            ));
            // Compressing a message costs more than writing it.
            if dialect == Dialect::Postgres && matches!(table, Table::Messages | Table::State) {
                let value = table.value_column();
                statements.push(format!(
                    "ALTER TABLE {name} ALTER COLUMN {value} SET STORAGE EXTERNAL"
                ));
            }
        }
        let if_missing = match dialect {
            Dialect::Postgres => "ON CONFLICT DO NOTHING",
            Dialect::MySql => "ON DUPLICATE KEY UPDATE ID = ID",
        };
        statements.push(format!(
            "INSERT INTO {} (ID, SCHEMA_VERSION, EPOCH, LAST_ENTRY) VALUES (1, {VERSION}, 0, 0)\n  {if_missing}",
            self.name(Table::Lock)
        ));
        statements
    }

    /// Makes sure that the tables exist, are this release's, and may be written. Tables of others are only read.
    pub(super) async fn prepare(&self, to: &mut Connection, creates: bool) -> Result<(), SqlError> {
        let is_complete = self.check_version(to).await?;
        for table in Table::ALL {
            let name = self.name(table);
            if self.exists(to, table).await? {
                continue;
            }
            if is_complete {
                return Err(SqlError::refusal(format!(
                    "the table {name} is missing, although the broker's other tables exist: restore the database, or drop those too and lose their messages"
                )));
            }
            if !creates {
                return Err(not_created(&format!("the table {name} does not exist")));
            }
        }
        if !is_complete {
            if !creates {
                let lock = self.name(Table::Lock);
                return Err(not_created(&format!("the table {lock} has no row")));
            }
            for statement in self.statements(to.dialect()) {
                to.run(&statement).await?;
            }
        }
        // A standby would otherwise notice missing privileges only when it is needed.
        for table in Table::ALL {
            let (name, key) = (self.name(table), table.definition()[0].0);
            to.run(&format!(
                "INSERT INTO {name} SELECT * FROM {name} WHERE 1 = 0; UPDATE {name} SET {key} = {key} WHERE 1 = 0; DELETE FROM {name} WHERE 1 = 0"
            ))
            .await?;
        }
        Ok(())
    }

    /// Whether the lock row exists. Fails if a later release wrote it.
    pub(super) async fn check_version(&self, to: &mut Connection) -> Result<bool, SqlError> {
        let lock = self.name(Table::Lock);
        let sql = format!("SELECT SCHEMA_VERSION FROM {lock} WHERE ID = 1");
        let row = match to.query(&sql, &[]).await {
            Ok(mut rows) => rows.pop(),
            Err(error) if error.kind() == ErrorKind::NoTable => None,
            Err(error) if error.kind() == ErrorKind::NoColumn => return Err(foreign(&lock)),
            Err(error) => return Err(error),
        };
        match row.map(|row| row.number(0)).transpose()? {
            None => Ok(false),
            Some(VERSION) => Ok(true),
            Some(found) => Err(SqlError::refusal(format!(
                "the tables have schema version {found}, and this release knows version {VERSION}: run the newer release that wrote them"
            ))),
        }
    }

    async fn exists(&self, to: &mut Connection, table: Table) -> Result<bool, SqlError> {
        let (name, columns) = (self.name(table), table.columns().join(", "));
        let sql = format!("SELECT {columns} FROM {name} WHERE 1 = 0");
        match to.run(&sql).await {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == ErrorKind::NoTable => Ok(false),
            Err(error) if error.kind() == ErrorKind::NoColumn => Err(foreign(&name)),
            Err(error) => Err(error),
        }
    }
}

fn foreign(table: &str) -> SqlError {
    SqlError::refusal(format!(
        "the table {table} was created by ActiveMQ or another program, and is left untouched. To migrate, set sql_table_prefix (such as \"RMQ_\") or use another database, keep ActiveMQ running on its tables, and move its messages with `replicamq migrate`: see docs/migration.md"
    ))
}

fn not_created(problem: &str) -> SqlError {
    let text = format!(
        "{problem}, and sql_create_tables is false: run the statements that `replicamq sql schema` prints, in the database and schema that sql_url names"
    );
    SqlError::new(ErrorKind::Configuration, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_cut_where_the_table_changes() {
        let parts = Table::split(Bytes::from("a")..Bytes::from("m5"));
        let show = |(table, range): &(Table, Range<Bytes>)| format!("{table:?} {range:?}");
        assert_eq!(
            parts.iter().map(show).collect::<Vec<_>>(),
            [
                r#"State b"a"..b"d""#,
                r#"Subscriptions b"d"..b"e""#,
                r#"State b"e"..b"m""#,
                r#"Messages b"m"..b"m5""#,
            ]
        );
    }
}
