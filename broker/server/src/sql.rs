//! `replicamq sql`: tools for the SQL store.
#![expect(clippy::doc_markdown, reason = "these comments are what --help prints")]

use std::path::PathBuf;

use anyhow::Context;
use clap::{Args, Subcommand};
use replicamq_config::{self as config, Dialect, Sql, TablePrefix};
use replicamq_tools::terminal;

/// Prepare a database for the SQL store.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq sql schema --dialect postgres")]
pub(crate) struct SqlArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Schema(SchemaArgs),
}

/// Print the statements that create the broker's tables.
///
/// A broker creates missing tables when it starts. If its database user may not do that, have an administrator run
/// these statements, and set sql_create_tables = false. This command does not connect to the database.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq sql schema --dialect postgres | psql activemq
  replicamq sql schema --dialect mysql --sql-table-prefix ORDERS_
  replicamq sql schema --config /etc/replicamq/node.toml")]
struct SchemaArgs {
    /// postgres, or mysql for MySQL and MariaDB [default: that of sql_url with --config, otherwise postgres]
    #[arg(long, value_name = "DIALECT")]
    dialect: Option<Dialect>,

    /// Prefix of the table names [default: sql_table_prefix with --config, otherwise none]
    #[arg(long, env = "REPLICAMQ_SQL_TABLE_PREFIX", value_name = "PREFIX")]
    sql_table_prefix: Option<TablePrefix>,

    /// Take the dialect and the prefix from a broker's configuration file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

pub(crate) fn sql(args: SqlArgs) -> anyhow::Result<()> {
    let Command::Schema(args) = args.command;
    let configured = args.configured()?;
    let configured = configured.as_ref();
    let dialect = args.dialect.or(configured.map(|sql| sql.database.dialect));
    let prefix = args.sql_table_prefix.as_ref().map(TablePrefix::as_str);
    let prefix = prefix.or(configured.map(|sql| sql.table_prefix.as_str()));
    let schema = replicamq::sql::schema(
        dialect.unwrap_or(Dialect::Postgres),
        prefix.unwrap_or_default(),
    );
    let printed = schema.lines().try_for_each(terminal::line);
    Ok(printed.map_err(terminal::Output)?)
}

impl SchemaArgs {
    fn configured(&self) -> anyhow::Result<Option<Sql>> {
        let Some(path) = &self.config else {
            return Ok(None);
        };
        let sql = config::load_file(path)?.sql;
        let problem = || {
            format!(
                "{} does not set store = \"sql\": use --dialect instead of --config",
                path.display()
            )
        };
        sql.with_context(problem).map(Some)
    }
}
