//! The client side: connections to other nodes, questions, and the stream to a master.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use replicamq_proto::replication::v1 as wire;
use replicamq_proto::replication::v1::replication_client::ReplicationClient;
use replicamq_quorum::{Message, NodeId};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::either::Either;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Request, Status};
use tower::{Service, ServiceExt};

use crate::convert;
use crate::host::Host;
use crate::limits::{
    ASK_TIMEOUT, CHUNK_MESSAGE_BYTES_MAX, CONNECT_TIMEOUT, FOLLOW_WINDOW_BYTES, FRAME_BYTES_MAX,
    KEEPALIVE_EVERY, KEEPALIVE_TIMEOUT, PROMISE_TIMEOUT, SNAPSHOT_WINDOW_BYTES, WINDOW_BYTES,
};
use crate::pieces::Joined;
use crate::state::{Item, Said, Shared};
use crate::tls::{LinkTls, Outgoing};
use crate::token::sign;

/// How every connection to another node is made.
pub(crate) fn endpoint(address: &str, has_tls: bool) -> Result<Endpoint, tonic::transport::Error> {
    // TLS adds two round trips, as does the fallback to clear text.
    let round_trips = if has_tls { 3 } else { 1 };
    Ok(Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(CONNECT_TIMEOUT * round_trips)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX)
        .http2_keep_alive_interval(KEEPALIVE_EVERY)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true))
}

/// Opens the sockets to a node, at its last known addresses.
pub(crate) fn connector(
    host: Host,
    tls: Option<LinkTls>,
) -> impl Service<Uri, Response = TokioIo<Outgoing>, Error = io::Error, Future = Connecting> + use<>
{
    let mut connector = HttpConnector::new_with_resolver(host.clone());
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    tower::service_fn(move |uri: Uri| {
        let (connector, tls, host) = (connector.clone(), tls.clone(), host.clone());
        let authority = uri.authority().map(ToString::to_string).unwrap_or_default();
        let open = move || {
            let opened = connector.clone().oneshot(uri.clone());
            opened
                .map(|opened| opened.map(TokioIo::into_inner).map_err(io::Error::other))
                .boxed()
        };
        async move {
            let open = || host.dial(&open).boxed();
            let stream = match tls {
                Some(tls) => tls.connect(&authority, open).await?,
                None => Either::Left(open().await?),
            };
            Ok(TokioIo::new(stream))
        }
        .boxed()
    })
}

type Connecting = BoxFuture<'static, io::Result<TokioIo<Outgoing>>>;

/// A separate connection, on which the node may have `window_bytes` in flight.
pub(crate) async fn connect(
    shared: &Shared,
    node: &NodeId,
    window_bytes: u32,
) -> Result<Channel, Status> {
    let (address, host) = shared.address(node)?;
    let unavailable = |error: tonic::transport::Error| {
        let mut status = Status::unavailable(format!("{address}: {error:?}"));
        status.set_source(Arc::new(error));
        status
    };
    let tls = shared.config.tls.clone();
    endpoint(&address, tls.is_some())
        .map_err(unavailable)?
        .initial_stream_window_size(window_bytes)
        .connect_with_connector(connector(host, tls))
        .await
        .map_err(unavailable)
}

/// Asks a node something and hands its answer to the loop. A question without
/// an answer is dropped: the election asks again.
pub(crate) async fn call(shared: Arc<Shared>, to: NodeId, message: Message) {
    match answer(&shared, &to, message).await {
        Ok(message) => {
            let item = Item::unlinked(to, Said::Message(message));
            // Closed only when the node stops.
            drop(shared.items.send(item).await);
        }
        Err(status) => {
            // After an address change, the connection may lead to another process that stays up.
            if !matches!(status.code(), Code::DeadlineExceeded | Code::Unavailable) {
                shared.forget_channel(&to);
            }
            report(&shared, &to, &status);
        }
    }
}

async fn answer(shared: &Shared, to: &NodeId, message: Message) -> Result<Message, Status> {
    let channel = shared.channel(to)?;
    let mut client = ReplicationClient::new(channel);
    let sender = shared.config.sender();
    match message {
        Message::Ask => {
            let request = wire::AskRequest {
                sender: Some(sender),
            };
            let request = sign(&shared.token, Request::new(request));
            let response = within(ASK_TIMEOUT, client.ask(request)).await?;
            let response = response.into_inner();
            shared.check_answerer(to, response.sender.as_ref())?;
            convert::read_ask_answer(response).map(Message::AskAnswer)
        }
        Message::Promise { epoch } => {
            let request = wire::PromiseRequest {
                sender: Some(sender),
                epoch: epoch.0,
            };
            let request = sign(&shared.token, Request::new(request));
            let response = within(PROMISE_TIMEOUT, client.promise(request)).await?;
            let response = response.into_inner();
            shared.check_answerer(to, response.sender.as_ref())?;
            if let Some(sender) = &response.sender {
                let admitted = shared.admit(to, &sender.incarnation).await;
                // It did not refuse us.
                admitted.map_err(|status| Status::aborted(status.message()))?;
            }
            convert::read_promise_answer(response).map(Message::PromiseAnswer)
        }
        other => unreachable!("only questions are called, not {other:?}"),
    }
    .map_err(|malformed| Status::internal(malformed.to_string()))
}

pub(crate) async fn within<T>(
    timeout: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let late = |_| Err(Status::deadline_exceeded("timed out"));
    tokio::time::timeout(timeout, call)
        .await
        .unwrap_or_else(late)
}

/// A node that is away is the quorum's business; one that refuses us is the operator's.
fn report(shared: &Shared, node: &NodeId, status: &Status) {
    let refused = matches!(
        status.code(),
        Code::Unauthenticated
            | Code::PermissionDenied
            | Code::AlreadyExists
            | Code::InvalidArgument
            | Code::OutOfRange
            | Code::ResourceExhausted
            | Code::Internal
    );
    let text = status.message();
    if is_other_port(status) && shared.quiet.allows(&format!("{node} other port")) {
        let address = shared.address(node).map(|it| it.0).unwrap_or_default();
        tracing::warn!(
            %node,
            address,
            "the address is not a node's replication port ({text}): check `bind` and `advertise_replication` of that node"
        );
    } else if refused && shared.quiet.allows_refusal(&format!("{node} {text}")) {
        tracing::warn!(%node, code = ?status.code(), "refused by another node: {text}");
    } else {
        tracing::debug!(%node, code = ?status.code(), "no answer: {text}");
    }
}

/// Something else than replication answers at a node's address: another of its ports, most
/// likely.
pub(crate) fn is_other_port(status: &Status) -> bool {
    status.code() == Code::Unimplemented || replicamq_proto::is_not_http2(status)
}

/// A stream to a master, until it ends.
pub(crate) async fn follow(
    shared: Arc<Shared>,
    master: NodeId,
    generation: u64,
    outbound: mpsc::Receiver<wire::FromReplica>,
) {
    if let Err(status) = listen(&shared, &master, generation, outbound).await {
        report(&shared, &master, &status);
    }
    let item = Item::linked(master, generation, Said::Ended);
    // Closed only when the node stops.
    drop(shared.items.send(item).await);
}

async fn listen(
    shared: &Shared,
    master: &NodeId,
    generation: u64,
    outbound: mpsc::Receiver<wire::FromReplica>,
) -> Result<(), Status> {
    // A connection of its own: entries do not queue behind anything else.
    let channel = connect(shared, master, FOLLOW_WINDOW_BYTES).await?;
    let mut client =
        ReplicationClient::new(channel).max_decoding_message_size(shared.config.message_bytes_max);
    let request = sign(&shared.token, Request::new(ReceiverStream::new(outbound)));
    let mut inbound = client.follow(request).await?.into_inner();
    // After a partition, the connection for calls may stay silent for seconds until TCP retransmits. A handover
    // cannot wait that long.
    shared.forget_channel(master);
    let mut joined = Joined::new(shared.config.message_bytes_max);
    while let Some(message) = inbound.next().await {
        let message = joined
            .take(message?)
            .map_err(|malformed| Status::internal(malformed.to_string()))?;
        let Some(message) = message else { continue };
        let item = Item::linked(master.clone(), generation, Said::Message(message));
        if shared.items.send(item).await.is_err() {
            break;
        }
    }
    Ok(())
}

/// A client for snapshots, on a connection of its own: it must not slow the stream.
pub(crate) async fn snapshot_client(
    shared: &Shared,
    master: &NodeId,
) -> Result<ReplicationClient<Channel>, Status> {
    let channel = connect(shared, master, SNAPSHOT_WINDOW_BYTES).await?;
    let client = ReplicationClient::new(channel);
    Ok(client.max_decoding_message_size(CHUNK_MESSAGE_BYTES_MAX))
}
