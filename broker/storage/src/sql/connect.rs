//! Opens a connection to a server that accepts writes, and sets up its session.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use replicamq_config::{Address, Database, DatabaseTlsMode, Dialect};
use sqlx::ConnectOptions;
use sqlx::mysql::{MySqlConnectOptions, MySqlSslMode};
use sqlx::postgres::{PgConnectOptions, PgSslMode};

use super::connection::{Connection, Driver};
use super::error::{Cause, ErrorKind, SqlError};
use super::guard::Guard;
use super::primary;
use super::relay::Relay;
use super::rows::NameUnit;

/// For each address of each server.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Multi-row statements differ by table and by their number of rows.
const STATEMENTS_CACHED: usize = 256;

/// Enough for a chunk of a large body, the largest selector, and a statement with many rows.
const PACKET_BYTES_MIN: u64 = 4 << 20;

/// The server settings that affect the broker.
#[derive(Debug, Clone)]
pub(super) struct Server {
    /// MySQL's `max_allowed_packet`.
    pub(super) packet_bytes_max: Option<u64>,
    pub(super) name_unit: NameUnit,
    /// Tells servers apart, by whichever address they were reached.
    pub(super) identity: String,
}

/// How a session is opened.
#[derive(Debug, Clone, Copy)]
pub(super) struct Login<'a> {
    pub(super) name: &'a str,
    /// The server ends the session if it stays idle in a transaction for longer.
    pub(super) idle_max: Duration,
    /// The time for the login at one address.
    pub(super) limit: Duration,
}

/// Connects to `address`, or to the database's Unix socket. Fails if the server is read-only.
pub(super) async fn log_in(
    database: &Database,
    server: &Address,
    address: Option<SocketAddr>,
    login: Login<'_>,
) -> Result<(Connection, Server), SqlError> {
    let mut connection = match database.dialect {
        Dialect::Postgres => postgres(database, server, address, login).await?,
        Dialect::MySql => mysql(database, server, address, login.idle_max).await?,
    };
    match check_server(&mut connection).await {
        Ok(server) => Ok((connection, server)),
        Err(error) => {
            if error.cause() == Cause::ReadOnly {
                connection.close().await;
            }
            Err(error)
        }
    }
}

async fn check_server(connection: &mut Connection) -> Result<Server, SqlError> {
    primary::begin_session(connection).await?;
    match connection.dialect() {
        Dialect::Postgres => check_postgres(connection).await,
        Dialect::MySql => check_mysql(connection).await,
    }
}

/// Ends the other sessions that were opened with `name` and marked by [`mark_session`], and so their transactions.
pub(super) async fn end_session(connection: &mut Connection, name: &str) -> Result<(), SqlError> {
    let params = [name.into()];
    if connection.dialect() == Dialect::Postgres {
        let sql = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = ? AND pid <> pg_backend_pid()";
        return connection.execute(sql, &params).await.map(drop);
    }
    let sql = "SELECT CAST(NULLIF(IS_USED_LOCK(?), CONNECTION_ID()) AS SIGNED)";
    match connection.query_one(sql, &params).await?.number(0)? {
        0 => Ok(()),
        id => connection.run(&format!("KILL CONNECTION {id}")).await,
    }
}

/// Makes a session findable by its name. Unlike a connection id, the name cannot pass to an unrelated session.
pub(super) async fn mark_session(connection: &mut Connection, name: &str) -> Result<(), SqlError> {
    if connection.dialect() == Dialect::MySql {
        let params = [name.into()];
        connection.query("SELECT GET_LOCK(?, 1)", &params).await?;
    }
    Ok(())
}

/// Adds the files that PostgreSQL's environment variables name, where the configuration names none.
fn with_libpq_files(mut database: Database) -> Database {
    let file = |name: &str| {
        std::env::var_os(name)
            .filter(|path| !path.is_empty())
            .map(PathBuf::from)
    };
    let tls = &mut database.tls;
    tls.ca = tls.ca.take().or_else(|| file("PGSSLROOTCERT"));
    tls.identity = tls
        .identity
        .take()
        .or_else(|| file("PGSSLCERT").zip(file("PGSSLKEY")));
    database
}

async fn postgres(
    database: &Database,
    server: &Address,
    address: Option<SocketAddr>,
    Login { name, idle_max, .. }: Login<'_>,
) -> Result<Connection, SqlError> {
    let relay = Relay::new(with_libpq_files(database.clone()), server, address)?;
    let mut options = PgConnectOptions::new_without_pgpass()
        .socket(&relay.socket)
        .port(server.port)
        .database(&database.name)
        .application_name(name)
        .statement_cache_capacity(STATEMENTS_CACHED)
        .disable_statement_logging()
        // PgBouncer refuses this startup parameter.
        .extra_float_digits(None)
        .ssl_mode(PgSslMode::Disable);
    if let Some(user) = &database.user {
        options = options.username(user);
    }
    if let Some(password) = &database.password {
        options = options.password(password.reveal());
    }
    let mut guard = Guard::new(Some(relay));
    let driver = Driver::Postgres(guard.run(options.connect()).await?);
    let mut connection = Connection::new(driver, guard);
    // `synchronous_commit` is always set, because a session without its own value follows a reload of the server.
    // The relay needs the warning about a cancelled wait for a standby.
    // A queue's table is often empty when a plan is made, and a cached sequential scan would stay when it fills.
    let settings = format!(
        "SET enable_seqscan = off; SET enable_bitmapscan = off; SET jit = off; SET plan_cache_mode = force_generic_plan; \
         SET client_min_messages = warning; SET default_transaction_isolation = 'read committed'; \
         SET statement_timeout = 0; SET lock_timeout = 1000; SET idle_in_transaction_session_timeout = {}; \
         SELECT set_config('synchronous_commit', \
         CASE current_setting('synchronous_commit') WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, false)",
        idle_max.as_millis().min(i32::MAX as u128)
    );
    connection.run(&settings).await?;
    if let Some(schema) = &database.schema {
        let sql = "SELECT set_config('search_path', ?, false)";
        connection.query(sql, &[schema.as_str().into()]).await?;
    }
    Ok(connection)
}

async fn check_postgres(connection: &mut Connection) -> Result<Server, SqlError> {
    let sql = "SELECT CAST(EXTRACT(EPOCH FROM pg_postmaster_start_time()) AS TEXT), current_setting('server_encoding')";
    let row = connection.query_one(sql, &[]).await?;
    let name_unit = match row.text(1)?.unwrap_or_default().as_str() {
        "UTF8" => NameUnit::Characters,
        "SQL_ASCII" => NameUnit::Bytes,
        encoding => {
            let text = format!(
                "the database's encoding is {encoding}, which cannot hold every destination name: create it with ENCODING 'UTF8'"
            );
            return Err(SqlError::new(ErrorKind::Configuration, text));
        }
    };
    Ok(Server {
        packet_bytes_max: None,
        name_unit,
        identity: row.text(0)?.unwrap_or_default(),
    })
}

async fn mysql(
    database: &Database,
    server: &Address,
    address: Option<SocketAddr>,
    idle_max: Duration,
) -> Result<Connection, SqlError> {
    let mut options = MySqlConnectOptions::new()
        .port(server.port)
        .database(&database.name)
        .found_rows(true)
        .statement_cache_capacity(STATEMENTS_CACHED)
        .disable_statement_logging()
        .ssl_mode(MySqlSslMode::Disabled);
    if let Some(address) = address {
        options = options.host(&address.ip().to_string());
    }
    // sqlx limits the lengths in MySQL's replies, so only TLS needs the relay.
    let may_encrypt = database.tls.mode != DatabaseTlsMode::Disable;
    let relay = may_encrypt.then(|| Relay::new(database.clone(), server, address));
    let relay = relay.transpose()?;
    let relay_socket = relay.as_ref().map(|relay| &relay.socket);
    if let Some(socket) = relay_socket.or(database.socket.as_ref()) {
        options = options.socket(socket);
    }
    if let Some(user) = &database.user {
        options = options.username(user);
    }
    if let Some(password) = &database.password {
        options = options.password(password.reveal());
    }
    let mut guard = Guard::new(relay);
    let driver = Driver::MySql(guard.run(options.connect()).await?);
    let mut connection = Connection::new(driver, guard);
    // MySQL has no limit for idle transactions alone. A running broker's sessions are never idle for that long.
    let idle_seconds = (idle_max.as_secs() + 2).min(86_400);
    let settings = format!(
        "SET SESSION autocommit = 1, sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', sql_safe_updates = 0, \
         sql_select_limit = 18446744073709551615, innodb_lock_wait_timeout = 1, lock_wait_timeout = 5, \
         wait_timeout = {idle_seconds}, net_read_timeout = {idle_seconds}"
    );
    connection.run(&settings).await?;
    Ok(connection)
}

async fn check_mysql(connection: &mut Connection) -> Result<Server, SqlError> {
    let sql = "SELECT CONCAT_WS(' ', @@server_id, @@hostname, @@port, @@datadir), CAST(@@max_allowed_packet AS SIGNED), \
               CAST(@@innodb_read_only AS SIGNED)";
    let row = connection.query_one(sql, &[]).await?;
    if row.number(2)? != 0 {
        return Err(SqlError::read_only());
    }
    let packet_bytes_max = row.number(1)?;
    if packet_bytes_max < PACKET_BYTES_MIN {
        let text = format!(
            "the server's max_allowed_packet is {packet_bytes_max} bytes, and the broker needs at least {PACKET_BYTES_MIN}: set it to 64M"
        );
        return Err(SqlError::new(ErrorKind::Configuration, text));
    }
    Ok(Server {
        packet_bytes_max: Some(packet_bytes_max),
        name_unit: NameUnit::Characters,
        identity: String::from_utf8_lossy(&row.bytes(0)?).into_owned(),
    })
}
