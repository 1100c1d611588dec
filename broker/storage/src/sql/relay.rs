//! Carries a connection between sqlx and the server, to make the checks that sqlx lacks.
//!
//! sqlx adds a CA file to the system's CAs, allocates any length that a PostgreSQL server announces, and accepts no
//! stream from its caller. It therefore connects to an abstract Unix socket that only this process may use, and the
//! relay owns the server's socket and its TLS. The relay has no task: it runs while a statement is awaited.

#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod mysql;
mod postgres;

use std::convert::Infallible;
use std::fmt;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;

use bytes::{Buf, BytesMut};
use replicamq_config::{Address, Database, DatabaseTls, Dialect};
use replicamq_transport::tls;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixListener, UnixStream};
use tokio::task::spawn_blocking;

use super::error::SqlError;

const READ_BYTES: usize = 64 << 10;

/// A buffer that has grown beyond this is freed after use.
const BUFFER_BYTES_KEPT: usize = 2 << 20;

const NO_TLS: &str = "server does not support TLS: turn TLS on there, or accept clear text with sslmode=prefer in sql_url";

trait Io: AsyncRead + AsyncWrite + Unpin + Send + Sync {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + Sync> Io for T {}

type Stream = Box<dyn Io>;
type Work = Pin<Box<dyn Future<Output = Result<(), SqlError>> + Send + Sync>>;

/// Returns how many bytes at the start of a buffer may be passed on.
type Check = fn(&[u8]) -> Result<usize, SqlError>;

pub(super) struct Relay {
    /// The value for sqlx's `socket` option.
    pub(super) socket: PathBuf,
    /// Why the relay closed its sockets, unless one side had closed first.
    pub(super) failure: Option<SqlError>,
    work: Option<Work>,
}

impl fmt::Debug for Relay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Relay").finish_non_exhaustive()
    }
}

impl Relay {
    /// Listens for one connection, for which sqlx must have TLS disabled. Without an `address`, it leads to the
    /// database's Unix socket.
    pub(super) fn new(
        database: Database,
        server: &Address,
        address: Option<SocketAddr>,
    ) -> Result<Self, SqlError> {
        let socket = PathBuf::from(format!("\0replicamq-sql-{:032x}", rand::random::<u128>()));
        let listener = UnixListener::bind(socket_path(socket.clone(), &database, server))?;
        Ok(Self {
            socket,
            failure: None,
            work: Some(Box::pin(carry(listener, database, server.clone(), address))),
        })
    }

    /// Runs until the connection has ended. Cancel-safe.
    pub(super) async fn finish(&mut self) {
        if let Some(work) = &mut self.work {
            self.failure = work.await.err();
            self.work = None;
        }
    }

    /// Never returns, because sqlx has yet to read the server's last message when the connection ends.
    pub(super) async fn run(&mut self) -> Infallible {
        self.finish().await;
        pending().await
    }
}

/// PostgreSQL's clients name the directory of a socket.
fn socket_path(named: PathBuf, database: &Database, server: &Address) -> PathBuf {
    match database.dialect {
        Dialect::Postgres => named.join(format!(".s.PGSQL.{}", server.port)),
        Dialect::MySql => named,
    }
}

async fn carry(
    listener: UnixListener,
    database: Database,
    server: Address,
    address: Option<SocketAddr>,
) -> Result<(), SqlError> {
    let mut driver = accept_own(listener).await?;
    let plain: Stream = if let Some(address) = address {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Box::new(stream)
    } else {
        let socket = database.socket.clone().unwrap_or_default();
        Box::new(UnixStream::connect(socket_path(socket, &database, &server)).await?)
    };
    let unchecked: Check = |bytes| Ok(bytes.len());
    let (stream, check): (Stream, Check) = match database.dialect {
        Dialect::Postgres => (
            postgres::negotiate(plain, &database.tls, &server.host).await?,
            postgres::complete_messages,
        ),
        Dialect::MySql => (
            mysql::log_in(&mut driver, plain, &database, &server.host).await?,
            unchecked,
        ),
    };
    let (from_server, to_server) = tokio::io::split(stream);
    let (from_driver, to_driver) = driver.split();
    tokio::select! {
        biased;
        ended = forward(from_server, to_driver, check) => ended,
        ended = forward(from_driver, to_server, unchecked) => ended,
    }
}

/// An abstract socket has no permissions, and another process must not get to use the broker's certificate or password.
async fn accept_own(listener: UnixListener) -> io::Result<UnixStream> {
    loop {
        let (stream, _) = listener.accept().await?;
        if stream.peer_cred()?.pid() == Some(std::process::id().cast_signed()) {
            return Ok(stream);
        }
    }
}

async fn encrypt(plain: Stream, settings: &DatabaseTls, host: &str) -> Result<Stream, SqlError> {
    let settings = settings.clone();
    let connector = spawn_blocking(move || tls::database::connector(&settings)).await;
    let connector = connector.map_err(io::Error::from)?.map_err(SqlError::tls)?;
    let name = tls::server_name(host).map_err(SqlError::tls)?;
    Ok(Box::new(connector.connect(name, plain).await?))
}

/// The buffer grows with the bytes that arrive, never with a length that they announce.
async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    check: Check,
) -> Result<(), SqlError> {
    let mut buffer = BytesMut::new();
    loop {
        buffer.reserve(READ_BYTES);
        if from.read_buf(&mut buffer).await? == 0 {
            return Ok(to.shutdown().await?);
        }
        let count = check(&buffer)?;
        to.write_all(&buffer[..count]).await?;
        to.flush().await?;
        buffer.advance(count);
        if count > BUFFER_BYTES_KEPT {
            buffer = BytesMut::from(&buffer[..]);
        }
    }
}
