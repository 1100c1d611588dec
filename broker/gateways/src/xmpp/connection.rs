//! The life of one client's connection, from TLS and the login to the closing tag.

use std::net::SocketAddr;
use std::pin::pin;

use replicamq::Error;
use replicamq::gateway::{Context, Identity, Remote};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use super::error::{End, StreamError};
use super::inbound::Inbound;
use super::jid::Account;
use super::negotiation::{self, Negotiation, Step};
use super::outbound::Outbound;
use super::reply::Envelope;
use super::socket::{self, Input, Output};

/// Answers that wait for the socket. Beyond them, the client's stanzas are not read.
const ANSWERS_MAX: usize = 8;

/// A client that has asked to bind a resource.
struct Binding {
    identity: Identity,
    account: Account,
    request: Envelope,
}

pub(super) struct Client<'a> {
    context: &'a Context,
    remote: Remote,
    negotiation: Negotiation,
    /// The time by which the client must have bound a resource.
    deadline: Instant,
}

impl<'a> Client<'a> {
    pub(super) fn new(context: &'a Context, address: SocketAddr) -> Self {
        let port = context.port();
        let needs_starttls = context.has_tls() && !port.transport.is_tls();
        let domain = &port.listen.advertised.host;
        Self {
            context,
            remote: Remote {
                address,
                certificate: None,
            },
            negotiation: Negotiation::new(domain, needs_starttls, rand::random),
            deadline: socket::deadline(context.connect_timeout()),
        }
    }

    pub(super) async fn serve(mut self, mut stream: TcpStream) {
        if !self.context.has_tls() {
            return self.converse(stream).await;
        }
        if !self.context.port().transport.is_tls() && !self.await_starttls(&mut stream).await {
            return;
        }
        let handshake = self.context.accept_tls(stream, self.remote.address);
        let handshake = timeout_at(self.deadline, handshake).await;
        match handshake.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok((stream, remote)) => {
                self.remote = remote;
                self.converse(Box::new(stream)).await;
            }
            // A health check that only connects.
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {}
            Err(error) => {
                let peer = self.remote.address;
                tracing::warn!(%peer, "rejected an XMPP connection: the TLS handshake failed: {error}");
            }
        }
    }

    /// Tells a client that has no connection slot why it is refused.
    pub(super) async fn refuse(mut self, stream: TcpStream, reason: String) {
        let end = StreamError::new("resource-constraint", reason).into();
        if !self.context.port().transport.is_tls() {
            self.refuse_on(stream, &end).await;
        } else if let Ok((stream, _)) = self.context.accept_tls(stream, self.remote.address).await {
            self.refuse_on(Box::new(stream), &end).await;
        }
    }

    async fn refuse_on(&mut self, stream: impl AsyncRead + AsyncWrite + Send, end: &End) {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let mut output = Output::new(&mut writer);
        self.negotiation.open(&mut output.xml);
        socket::close(Input::new(&mut reader, self.context), output, end).await;
    }

    /// Serves the unencrypted stream. Returns whether the TLS handshake follows.
    async fn await_starttls(&mut self, stream: &mut TcpStream) -> bool {
        let (mut reader, mut writer) = stream.split();
        let mut input = Input::new(&mut reader, self.context);
        let mut output = Output::new(&mut writer);
        let negotiate = async {
            while !matches!(self.step(&mut input, &mut output).await?, Step::StartTls) {}
            // An attacker may have appended it, to pass it off as encrypted. Some clients end the request with a newline.
            if input.has_input() {
                let text = "unencrypted data follows <starttls/>";
                return Err(StreamError::new("policy-violation", text).into());
            }
            self.negotiation.proceed(&mut output.xml);
            output.flush().await
        };
        let Err(end) = negotiate.await else {
            return true;
        };
        self.close(input, output, &end).await;
        false
    }

    async fn converse(&mut self, stream: impl AsyncRead + AsyncWrite + Send) {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let mut input = Input::new(&mut reader, self.context);
        let mut output = Output::new(&mut writer);
        let end = match self.log_in(&mut input, &mut output).await {
            Ok(binding) => Box::pin(self.session(&mut input, &mut output, binding)).await,
            Err(end) => end,
        };
        self.close(input, output, &end).await;
    }

    /// Writes the pending output, and handles one event of the negotiation.
    async fn step(&mut self, input: &mut Input<'_>, output: &mut Output<'_>) -> Result<Step, End> {
        output.flush().await?;
        let received = timeout_at(self.deadline, input.receive()).await;
        let (event, _) = received.map_err(|_| {
            let text = "the client did not log in and bind a resource within connect_timeout";
            StreamError::new("connection-timeout", text)
        })??;
        self.negotiation.on_event(event, &mut output.xml)
    }

    async fn log_in(
        &mut self,
        input: &mut Input<'_>,
        output: &mut Output<'_>,
    ) -> Result<Binding, End> {
        let identity = loop {
            let Step::LogIn(given) = self.step(input, output).await? else {
                continue;
            };
            let login = self
                .context
                .log_in(&self.remote, &given.user, &given.password);
            let login = login.await;
            let verified = login.as_ref().map(Identity::user);
            if self
                .negotiation
                .on_login(&given, verified, &mut output.xml)?
                && let Ok(identity) = login
            {
                break identity;
            }
        };
        input.restart();
        loop {
            if let Step::Bind(account, request) = self.step(input, output).await? {
                return Ok(Binding {
                    identity,
                    account,
                    request,
                });
            }
        }
    }

    /// Runs both directions at once, so that a blocked send holds up no deliveries.
    async fn session(
        &self,
        input: &mut Input<'_>,
        output: &mut Output<'_>,
        mut binding: Binding,
    ) -> End {
        let connection = match self.context.connect(&binding.identity, None).await {
            Ok(connection) => connection,
            Err(Error::Refused(text) | Error::QuotaExceeded(text)) => {
                return StreamError::new("resource-constraint", text).into();
            }
            Err(_) => return End::closed_by_broker(),
        };
        input.trust();
        let account = &binding.account;
        let (sender, receiver) = mpsc::channel(ANSWERS_MAX);
        let inbound = Inbound::new(&connection, account, sender);
        let mut outbound = Outbound {
            output,
            context: self.context,
            connection: &connection,
            account,
        };
        let bound = negotiation::bound(&binding.request, account);
        let mut reading = pin!(async {
            tokio::select! {
                biased;
                () = binding.identity.revoked(&connection) => {
                    StreamError::new("not-authorized", "the login has been revoked").into()
                }
                end = inbound.run(input, bound) => end,
            }
        });
        let mut writing = pin!(outbound.run(receiver));
        tokio::select! {
            biased;
            end = &mut reading => writing.await.err().unwrap_or(end),
            Err(end) = &mut writing => match end {
                // The input that has already arrived is still valid.
                End::Socket(_) => reading.await,
                _ => end,
            },
        }
    }

    async fn close(&mut self, input: Input<'_>, mut output: Output<'_>, end: &End) {
        let peer = self.remote.address;
        match end {
            End::Error(error) if *error != StreamError::UNEXPECTED_TLS => {
                tracing::warn!(%peer, "closed an XMPP connection: {end}");
            }
            End::Stalled => tracing::warn!(%peer, "closed an XMPP connection: {end}"),
            _ => tracing::debug!(%peer, "an XMPP client disconnected: {end}"),
        }
        self.negotiation.open(&mut output.xml);
        socket::close(input, output, end).await;
    }
}
