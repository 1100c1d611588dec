//! An OpenWire connection to the source broker.
//!
//! A task owns the socket, so that keep-alives continue while the caller waits for the target. It reads
//! only as fast as the caller takes frames, which bounds memory whatever the prefetch is.

use std::io;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use bytes::{Bytes, BytesMut};
use replicamq_config::{Endpoint, Secret};
use replicamq_protocols::openwire::client::{self, Client, RequestId};
use replicamq_protocols::openwire::{
    BrokerInfo, ConsumerInfo, Decoder, MessageDispatch, Structure, Throwable, WireFormatInfo,
};
use replicamq_transport::clock;
use replicamq_transport::stream::{Moved, Stream};
use thiserror::Error;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::client::{Opening, connect};

/// Starts the id of each connection, by which a migration recognizes its own and those of dry runs.
pub(super) const CONNECTION_PREFIX: &str = "ID:replicamq-migrate-";

const READ_BYTES: usize = 256 * 1024;
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the broker may take to notice that a killed client has gone.
pub(super) const DISCONNECT_GRACE_MS: u64 = 5_000;
pub(super) const DISCONNECT_POLL: Duration = Duration::from_millis(100);

/// The source broker and the login for it.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) address: Endpoint,
    pub(super) opening: Opening,
    pub(super) user: Option<String>,
    pub(super) password: Option<Secret>,
}

/// The broker answered a command with an exception. The connection is still usable.
#[derive(Debug, Error)]
#[error("ActiveMQ refused: {0}")]
pub(super) struct Refused(Throwable);

impl Refused {
    pub(super) fn is(&self, class_suffix: &str) -> bool {
        (self.0.class.as_deref()).is_some_and(|class| class.ends_with(class_suffix))
    }
}

#[derive(Debug)]
pub(super) enum Event {
    Dispatch(Box<MessageDispatch>),
    /// This request and all earlier ones have been handled.
    Confirmed(RequestId),
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) client: Client,
    greeting: WireFormatInfo,
    broker: Option<BrokerInfo>,
    /// The answer to [`Client::request_durable_subscriptions`].
    pub(super) durables: Option<Vec<ConsumerInfo>>,
    /// The answer to [`Client::request_prepared_transactions`].
    pub(super) prepared_transactions: usize,
    outbound: mpsc::Sender<Bytes>,
    inbound: mpsc::Receiver<Structure>,
    socket_task: JoinSet<anyhow::Result<()>>,
}

/// An id that no other connection has.
pub(super) fn unique_id() -> String {
    format!("{CONNECTION_PREFIX}{:016x}:1", rand::random::<u64>())
}

impl Source {
    /// Logs in with a session. Waits briefly if the client id is in use, as it is just after a kill.
    pub(super) async fn open(&self, client_id: &str) -> anyhow::Result<Connection> {
        let deadline_ms = clock::monotonic_ms() + DISCONNECT_GRACE_MS;
        loop {
            let mut connection = self.greet().await?;
            let Err(error) = self.log_in(&mut connection, client_id).await else {
                return Ok(connection);
            };
            let refusal = error.downcast_ref::<Refused>();
            if !refusal.is_some_and(|refusal| refusal.is("InvalidClientIDException")) {
                return Err(error);
            }
            if clock::monotonic_ms() >= deadline_ms {
                return Err(error.context(format!(
                    "the client id {client_id} is in use: stop that client or migration, or retry in a minute if its host has failed"
                )));
            }
            sleep(DISCONNECT_POLL).await;
        }
    }

    pub(super) async fn log_in(
        &self,
        connection: &mut Connection,
        client_id: &str,
    ) -> anyhow::Result<()> {
        let password = self.password.as_ref().map(Secret::reveal);
        let login = (connection.client).log_in(client_id, self.user.as_deref(), password)?;
        connection.confirm(login).await.map_err(|error| {
            let refusal = error.downcast_ref::<Refused>();
            if refusal.is_some_and(|refusal| refusal.is("SecurityException")) {
                error.context("cannot log in: check --from-user and --from-password-file")
            } else {
                error
            }
        })?;
        // The broker's own description may follow the response to the login.
        let deadline = clock::now() + OPEN_TIMEOUT;
        while connection.broker.is_none() {
            ensure!(clock::now() < deadline, "the broker does not send its name");
            let ping = connection.client.ping()?;
            connection.confirm(ping).await?;
        }
        connection.client.open_session()?;
        Ok(())
    }

    /// Connects and negotiates the wire format, without logging in.
    pub(super) async fn greet(&self) -> anyhow::Result<Connection> {
        let greeted = timeout(OPEN_TIMEOUT, self.handshake()).await;
        let greeted = greeted.unwrap_or_else(|_| Err(anyhow!("no answer in {OPEN_TIMEOUT:?}")));
        greeted.with_context(|| {
            format!(
                "cannot reach ActiveMQ at {}, which must be the tcp:// or ssl:// address of an OpenWire connector (port 61616 by default)",
                self.address
            )
        })
    }

    async fn handshake(&self) -> anyhow::Result<Connection> {
        let mut socket = Socket {
            stream: connect(&self.address, &self.opening).await?,
            decoder: Decoder::default(),
            input: BytesMut::new(),
            output: client::greeting(),
        };
        let greeting = loop {
            match socket.decoder.decode(&mut socket.input) {
                Ok(Some(Structure::WireFormatInfo(greeting))) => break greeting,
                Ok(None) => socket.exchange().await?,
                _ => bail!("the server does not speak OpenWire"),
            };
        };
        let mut client = Client::negotiate(&unique_id(), &greeting, &mut socket.decoder)?;
        let (outbound, commands) = mpsc::channel(1);
        let (frames, inbound) = mpsc::channel(1);
        let pulse = (client.keep_alive()?, client.inactivity_ms());
        let mut socket_task = JoinSet::new();
        socket_task.spawn(socket.run(commands, frames, pulse));
        Ok(Connection {
            client,
            greeting,
            broker: None,
            durables: None,
            prepared_transactions: 0,
            outbound,
            inbound,
            socket_task,
        })
    }
}

impl Connection {
    /// ActiveMQ's `brokerName`, which is known after the login.
    pub(super) fn broker_name(&self) -> &str {
        let name = self
            .broker
            .as_ref()
            .and_then(|it| it.broker_name.as_deref());
        name.unwrap_or_default()
    }

    pub(super) fn is_replicamq(&self) -> bool {
        (self.broker.as_ref()).is_some_and(|broker| client::is_replicamq(&self.greeting, broker))
    }

    /// Hands the client's commands to the socket. Cancellation safe.
    pub(super) async fn flush(&mut self) {
        // If the socket has failed, `next` reports why.
        if self.client.has_output()
            && let Ok(permit) = self.outbound.reserve().await
        {
            permit.send(self.client.take_output());
        }
    }

    /// Sends the client's commands, and returns the next event. Cancellation safe.
    pub(super) async fn next(&mut self) -> anyhow::Result<Event> {
        self.flush().await;
        loop {
            let Some(frame) = self.inbound.recv().await else {
                let cause = match self.socket_task.join_next().await {
                    Some(Ok(Err(error))) => error,
                    _ => anyhow!("it is closed"),
                };
                return Err(cause.context("the connection to ActiveMQ failed"));
            };
            let exception = match frame {
                Structure::MessageDispatch(it) => return Ok(Event::Dispatch(Box::new(it))),
                Structure::Response(it) => return Ok(Event::Confirmed(it.correlation_id)),
                Structure::DataArrayResponse(it) => {
                    self.prepared_transactions = it.data.map_or(0, |all| all.len());
                    return Ok(Event::Confirmed(it.correlation_id));
                }
                Structure::ExceptionResponse(it) => it.exception,
                Structure::ConnectionError(it) => it.exception,
                Structure::BrokerInfo(it) => {
                    self.broker = Some(it);
                    continue;
                }
                Structure::BrokerSubscriptionInfo(it) => {
                    let all = it.subscription_infos.into_iter().flatten().flatten();
                    self.durables = Some(all.collect());
                    continue;
                }
                _ => continue,
            };
            return Err(Refused(exception.map(|it| *it).unwrap_or_default()).into());
        }
    }

    /// The next dispatch that precedes the response to `request`, or `None` at that response.
    pub(super) async fn dispatch_before(
        &mut self,
        request: RequestId,
    ) -> anyhow::Result<Option<Box<MessageDispatch>>> {
        loop {
            match self.next().await? {
                Event::Dispatch(dispatch) => return Ok(Some(dispatch)),
                Event::Confirmed(id) if id >= request => return Ok(None),
                Event::Confirmed(_) => {}
            }
        }
    }

    /// Waits for the response to `request`, and discards the dispatches before it.
    pub(super) async fn confirm(&mut self, request: RequestId) -> anyhow::Result<()> {
        while self.dispatch_before(request).await?.is_some() {}
        Ok(())
    }

    /// Logs out, so that unacknowledged messages do not count as redelivered. A failure loses nothing.
    pub(super) async fn close(mut self) {
        let Ok(request) = self.client.log_out() else {
            return;
        };
        let logged_out = async {
            while matches!(self.confirm(request).await, Err(error) if error.is::<Refused>()) {}
        };
        drop(timeout(CLOSE_TIMEOUT, logged_out).await);
    }
}

struct Socket {
    stream: Stream,
    decoder: Decoder,
    input: BytesMut,
    output: BytesMut,
}

impl Socket {
    /// Reads or writes once, and returns whether it read. Cancellation safe.
    async fn exchange(&mut self) -> anyhow::Result<bool> {
        let missing = self.decoder.wanted().saturating_sub(self.input.len());
        if self.input.capacity() - self.input.len() < missing.max(READ_BYTES / 4) {
            self.input.reserve(missing.max(READ_BYTES));
        }
        match (self.stream.exchange(&mut self.input, &mut self.output)).await {
            Moved::In(Ok(0)) => bail!("the broker closed the connection"),
            Moved::In(read) => Ok(read? > 0),
            Moved::Out(written) => Ok(written.map(|()| false)?),
        }
    }

    /// Writes without reading, and never returns unless that fails.
    async fn write_only(&mut self) -> io::Error {
        loop {
            let written = match self.stream.write(&mut self.output) {
                Ok(true) => std::future::pending().await,
                Ok(false) => self.stream.writable().await,
                Err(error) => Err(error),
            };
            if let Err(error) = written {
                return error;
            }
        }
    }

    /// Runs until the [`Connection`] is dropped or the socket fails.
    async fn run(
        mut self,
        mut commands: mpsc::Receiver<Bytes>,
        frames: mpsc::Sender<Structure>,
        (keep_alive, inactivity_ms): (Bytes, u64),
    ) -> anyhow::Result<()> {
        let next_pulse = || (inactivity_ms > 0).then(|| clock::monotonic_ms() + inactivity_ms / 4);
        let (mut pulse_ms, mut heard_ms) = (next_pulse(), clock::monotonic_ms());
        let mut frame = None;
        loop {
            if frame.is_none() {
                frame = self.decoder.decode(&mut self.input)?;
            }
            let has_frame = frame.is_some();
            let transfer = async {
                if has_frame {
                    return Err(self.write_only().await.into());
                }
                self.exchange().await
            };
            let is_heard = tokio::select! {
                biased;
                command = commands.recv() => {
                    let Some(command) = command else { return Ok(()) };
                    self.output.extend_from_slice(&command);
                    false
                }
                permit = frames.reserve(), if has_frame => {
                    permit?.send(frame.take().expect("the branch needs a frame"));
                    true
                }
                () = clock::until(pulse_ms) => {
                    if !has_frame && clock::monotonic_ms() - heard_ms > 2 * inactivity_ms {
                        bail!("the broker was silent for {} s", 2 * inactivity_ms / 1_000);
                    }
                    self.output.extend_from_slice(&keep_alive);
                    pulse_ms = next_pulse();
                    false
                }
                has_read = transfer => has_read?,
            };
            if is_heard {
                heard_ms = clock::monotonic_ms();
            }
        }
    }
}
