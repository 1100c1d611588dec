//! Opens a connection to a server that accepts writes, and sets up its session.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use replicamq_config::{Address, Database, DatabaseTlsMode, Dialect};
use sqlx::ConnectOptions;
use sqlx::mysql::{MySqlConnectOptions, MySqlSslMode};
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use tokio::time::timeout;

use super::connection::{Connection, Driver};
use super::error::{ErrorKind, READ_ONLY, SqlError};
use super::guard::Guard;
use super::relay::Relay;

/// For each server.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Multi-row statements differ by table and by their number of rows.
const STATEMENTS_CACHED: usize = 256;

/// Enough for a chunk of a large body, the largest selector, and a statement with many rows.
const PACKET_BYTES_MIN: u64 = 4 << 20;

/// The server settings that affect the broker.
#[derive(Debug, Clone, Default)]
pub(super) struct Server {
    /// MySQL's `max_allowed_packet`.
    pub(super) packet_bytes_max: Option<u64>,
}

/// The servers of a database. Clones share the knowledge of which one worked last.
#[derive(Debug, Clone)]
pub(super) struct Hosts {
    database: Database,
    last_used: Arc<AtomicUsize>,
}

impl Hosts {
    pub(super) fn new(database: &Database) -> Self {
        Self {
            database: database.clone(),
            last_used: Arc::default(),
        }
    }
}

/// Tries the server that worked last and then the others in order, each for `host_timeout`. A caller that set a shorter
/// limit on the whole call would never get past a silent server.
///
/// The server ends the session if it stays idle in a transaction for longer than `idle_max`.
pub(super) async fn connect(
    hosts: &Hosts,
    name: &str,
    idle_max: Duration,
    host_timeout: Duration,
) -> Result<(Connection, Server), SqlError> {
    let database = &hosts.database;
    let last_used = hosts.last_used.load(Ordering::Relaxed);
    let mut servers: Vec<_> = database.servers.iter().enumerate().collect();
    servers[..=last_used].rotate_right(1);
    let mut errors = Vec::new();
    for (index, server) in servers {
        let opened = async {
            match database.dialect {
                Dialect::Postgres => postgres(database, server, name, idle_max).await,
                Dialect::MySql => mysql(database, server, idle_max).await,
            }
        };
        match timeout(host_timeout, Box::pin(opened)).await {
            Ok(Ok(opened)) => {
                hosts.last_used.store(index, Ordering::Relaxed);
                return Ok(opened);
            }
            Ok(Err(error)) => errors.push((server, error)),
            Err(_) => errors.push((server, SqlError::timeout())),
        }
    }
    if let [(_, error)] = &errors[..] {
        return Err(match &database.socket {
            Some(socket) => SqlError::new(error.kind(), format!("{}: {error}", socket.display())),
            None => error.clone(),
        });
    }
    // The primary may be down for a moment while its replicas are read-only.
    let may_pass = |(_, error): &(_, SqlError)| error.kind() == ErrorKind::Transient;
    let kind = if errors.iter().any(may_pass) {
        ErrorKind::Transient
    } else {
        ErrorKind::Configuration
    };
    let texts = errors.iter();
    let texts = texts.map(|(server, error)| format!("{}: {error}", server.authority()));
    Err(SqlError::new(kind, texts.collect::<Vec<_>>().join("; ")))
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
    name: &str,
    idle_max: Duration,
) -> Result<(Connection, Server), SqlError> {
    let relay = Relay::new(with_libpq_files(database.clone()), server)?;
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
    // A queue's table is often empty when a plan is made, and a cached sequential scan would stay when it fills.
    let settings = format!(
        "SET enable_seqscan = off; SET enable_bitmapscan = off; SET jit = off; SET plan_cache_mode = force_generic_plan; \
         SET client_min_messages = error; SET default_transaction_isolation = 'read committed'; \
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
    let sql = "SELECT current_setting('transaction_read_only'), current_setting('server_encoding')";
    let row = connection.query_one(sql, &[]).await?;
    if row.text(0)?.as_deref() == Some("on") {
        return Err(SqlError::new(ErrorKind::Configuration, READ_ONLY));
    }
    let encoding = row.text(1)?.unwrap_or_default();
    if !["UTF8", "SQL_ASCII"].contains(&encoding.as_str()) {
        let text = format!(
            "the database's encoding is {encoding}, which cannot hold every destination name: create it with ENCODING 'UTF8'"
        );
        return Err(SqlError::new(ErrorKind::Configuration, text));
    }
    Ok((connection, Server::default()))
}

async fn mysql(
    database: &Database,
    server: &Address,
    idle_max: Duration,
) -> Result<(Connection, Server), SqlError> {
    let mut options = MySqlConnectOptions::new()
        .host(&server.host)
        .port(server.port)
        .database(&database.name)
        .found_rows(true)
        .statement_cache_capacity(STATEMENTS_CACHED)
        .disable_statement_logging()
        .ssl_mode(MySqlSslMode::Disabled);
    // sqlx limits the lengths in MySQL's replies, so only TLS needs the relay.
    let may_encrypt = database.tls.mode != DatabaseTlsMode::Disable;
    let relay = may_encrypt.then(|| Relay::new(database.clone(), server));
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
    let sql = "SELECT CAST(@@read_only AS CHAR), CAST(@@max_allowed_packet AS SIGNED), CAST(@@innodb_read_only AS SIGNED)";
    let row = connection.query_one(sql, &[]).await?;
    if !matches!(row.text(0)?.as_deref(), Some("0" | "OFF")) || row.number(2)? != 0 {
        return Err(SqlError::new(ErrorKind::Configuration, READ_ONLY));
    }
    let packet_bytes_max = row.number(1)?;
    if packet_bytes_max < PACKET_BYTES_MIN {
        let text = format!(
            "the server's max_allowed_packet is {packet_bytes_max} bytes, and the broker needs at least {PACKET_BYTES_MIN}: set it to 64M"
        );
        return Err(SqlError::new(ErrorKind::Configuration, text));
    }
    let server = Server {
        packet_bytes_max: Some(packet_bytes_max),
    };
    Ok((connection, server))
}
