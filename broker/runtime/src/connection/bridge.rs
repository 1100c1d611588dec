//! The dialing end of a network bridge. After the socket is connected, it is a conversation like any other.

use std::io;
use std::net::SocketAddr;

use replicamq_config::Transport;
use replicamq_core::network::RemoteBroker;
use replicamq_protocols::session::{BridgeState, Dial, Session};
use replicamq_transport::clock;
use replicamq_transport::stream::Stream;
use replicamq_transport::tls;
use tokio_rustls::rustls::{CertificateError, Error as TlsError};

use super::{Conversation, End, Established, Settings, Wire, socket};
use crate::base::inbox::InboxSender;
use crate::local::{LocalConnection, next_id};

/// A connection to a remote broker, after any TLS handshake.
#[derive(Debug)]
pub(crate) struct Dialed {
    pub(crate) stream: Stream,
    pub(crate) address: SocketAddr,
    pub(crate) transport: Transport,
    pub(crate) dial: Dial,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum BridgeEnd {
    /// The address leads to this broker.
    OwnBroker,
    /// The bridge was never established.
    Failed(String),
    Lost(String),
    /// This node is no longer the master.
    Retired,
}

/// Runs a bridge until it ends, and calls `established` once it is open. The caller logs the end.
pub(crate) async fn run(
    dialed: Dialed,
    settings: &Settings,
    inbox: &InboxSender,
    established: Established<'_>,
) -> BridgeEnd {
    if let Err(error) = socket::prepare(dialed.stream.socket()) {
        return BridgeEnd::Failed(error.to_string());
    }
    let opened = LocalConnection::open(next_id(), inbox.clone(), settings.lease.clone());
    let Ok((local, outbox)) = opened.await else {
        return BridgeEnd::Retired;
    };
    let (config, identity) = settings.for_connection();
    let wire = Wire {
        stream: super::Carrier::Socket(dialed.stream),
        websocket: None,
        address: dialed.address,
        transport: dialed.transport,
        session: Session::dial(config, dialed.dial, clock::monotonic_ms()),
    };
    let mut notify = |remote: &RemoteBroker| established(remote);
    let mut conversation = Conversation::new(wire, (&local, outbox), settings, identity.as_ref());
    conversation.established = Some(&mut notify);
    let end = conversation.run_while_authenticated(settings).await;
    local.close().await;
    outcome(&conversation.session, end.err().unwrap_or(End::Closed))
}

fn outcome(session: &Session, end: End) -> BridgeEnd {
    let state = session.bridge_state();
    let is_hung_up = matches!(end, End::HungUp | End::Closed | End::Socket(_));
    let reason = match (state, session.fault(), end) {
        (_, _, End::Retired) => return BridgeEnd::Retired,
        (Some(BridgeState::OwnBroker), ..) => return BridgeEnd::OwnBroker,
        // With TLS 1.3, a server rejects a client certificate after the handshake.
        (Some(BridgeState::Greeting), _, End::Socket(error)) if tls::is_refusal(&error) => {
            explain_tls(&error)
        }
        (Some(BridgeState::Greeting), fault, end) => {
            // A fault's own text would be about frame sizes or commands.
            let cause = fault.map_or_else(|| describe(&end), |_| "no valid greeting came".to_owned());
            format!("no OpenWire broker answers there ({cause}): check the port, and tcp:// against ssl://")
        }
        (_, Some(fault), _) => fault,
        (Some(BridgeState::LoggingIn), ..) if is_hung_up => {
            "the remote broker closed the connection during the login: check user and password, and see its log".to_owned()
        }
        (_, None, end) => describe(&end),
    };
    match state {
        Some(BridgeState::Established(_)) => BridgeEnd::Lost(reason),
        _ => BridgeEnd::Failed(reason),
    }
}

fn describe(end: &End) -> String {
    match end {
        End::HungUp => "the remote end closed the connection".to_owned(),
        End::Closed => "the connection was closed".to_owned(),
        End::Stalled => "the remote broker stopped reading".to_owned(),
        other => other.to_string(),
    }
}

impl Conversation<'_> {
    /// Reports a bridge that has just been established, once.
    pub(super) fn note_bridge(&mut self) {
        let Some(BridgeState::Established(remote)) = self.session.bridge_state() else {
            return;
        };
        if std::mem::replace(&mut self.is_bridge, true) {
            return;
        }
        match &mut self.established {
            Some(established) => established(remote),
            None => {
                tracing::info!(broker = ?remote.name, peer = %self.address, "accepted a network bridge");
            }
        }
    }
}

pub(crate) fn explain_tls(error: &io::Error) -> String {
    let hint = match tls::refusal_behind(error) {
        Some(TlsError::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        )) => "dial the broker by a name in its certificate",
        Some(TlsError::InvalidCertificate(_)) => {
            "check that its certificate is valid and signed by tls_ca"
        }
        Some(TlsError::AlertReceived(_)) => {
            "set tls_certificate and tls_key to a client certificate that the broker accepts"
        }
        _ => "check that this is a TLS port",
    };
    format!("the TLS handshake failed: {error}; {hint}")
}
