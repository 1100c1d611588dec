//! Posts notifications to a receiver. It uses no proxy and follows no redirect.

use std::convert::Infallible;
use std::fmt::Display;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{self, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Fuse, FusedFuture};
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body, Frame};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE, HOST};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use replicamq::gateway::{Context, Reservation};
use replicamq_panics::inherit;
use replicamq_transport::clock;
use replicamq_transport::tls::Trust;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{OnceCell, mpsc};
use tokio::time::{timeout, timeout_at};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use url::{Position, Url};

use super::memory::SMALL_BYTES;
use super::operation::Operation;
use super::soap::Version;
use super::worker::Failure;
use super::xml::excerpt;

/// Includes the name lookup and the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// For each chunk of a request, and then for the response.
const TIMEOUT: Duration = Duration::from_secs(30);

/// How long a delivery keeps a reservation while it waits for its receiver.
pub(super) const HOLD_MAX: Duration = Duration::from_secs(1);

/// For the head of a response, and for its body.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// The URL of a receiver, if the operator allows it.
pub(super) fn allowed(context: &Context, url: &str) -> Result<Url, String> {
    let targets = &context.config().push_targets;
    let parsed = Url::parse(url).ok();
    parsed.filter(|url| targets.iter().any(|it| it.allows(url))).ok_or_else(|| {
        let url = excerpt(url.split('?').next().unwrap_or_default());
        format!("{url} is not one of your pull points, and ws_notification_push_allow does not list it")
    })
}

/// The machine's CA certificates, which are loaded for the first `https://` receiver.
#[derive(Clone, Default)]
pub(super) struct Tls(Arc<OnceCell<TlsConnector>>);

impl Tls {
    async fn connector(&self) -> Result<&TlsConnector, String> {
        let load = || async {
            let config = tokio::task::spawn_blocking(inherit(|| Trust::default().config())).await;
            let config = config.map_err(|error| error.to_string())?;
            config
                .map(TlsConnector::from)
                .map_err(|error| format!("{error:#}"))
        };
        self.0.get_or_try_init(load).await
    }
}

/// A request body that arrives in chunks.
struct Chunks(mpsc::Receiver<Bytes>);

impl Body for Chunks {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut task::Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let chunk = self.0.poll_recv(context);
        chunk.map(|chunk| chunk.map(Frame::data).map(Ok))
    }
}

struct Open {
    sender: SendRequest<Chunks>,
    /// Does the I/O while it is polled.
    driver: Fuse<BoxFuture<'static, ()>>,
}

/// One subscription's connection to its receiver.
pub(super) struct Link {
    tls: Tls,
    open: Option<Open>,
}

/// A document, and the memory that it takes.
type Rendered = (String, Option<Reservation>);

fn failed(error: impl Display) -> Failure {
    Failure::Temporary(format!("the request to the receiver failed: {error}"))
}

impl Link {
    pub(super) fn new(tls: Tls) -> Self {
        Self { tls, open: None }
    }

    pub(super) fn close(&mut self) {
        self.open = None;
    }

    /// Succeeds if the receiver answers with a 2xx status. Each call of `render` must return the same text.
    pub(super) async fn post<F>(
        &mut self,
        url: &Url,
        soap: Version,
        render: impl Fn() -> F,
    ) -> Result<(), Failure>
    where
        F: Future<Output = Result<Rendered, Failure>>,
    {
        let reused = self.open.take().and_then(Open::if_usable);
        let Open {
            mut sender,
            mut driver,
        } = match reused {
            Some(open) => open,
            None => timeout(CONNECT_TIMEOUT, self.connect(url))
                .await
                .map_err(failed)??,
        };
        let exchange = exchange(&mut sender, url, soap, render);
        let drive = async {
            (&mut driver).await;
            // The exchange learns of the end from its channels.
            std::future::pending().await
        };
        let is_reusable = tokio::select! {
            outcome = exchange => outcome?,
            never = drive => never,
        };
        if is_reusable {
            self.open = Some(Open { sender, driver });
        } else if !driver.is_terminated() {
            // The end of the request may still be in a buffer.
            drop(sender);
            drop(timeout(HOLD_MAX, driver).await);
        }
        Ok(())
    }

    async fn connect(&mut self, url: &Url) -> Result<Open, Failure> {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let port = url.port_or_known_default().unwrap_or_default();
        let stream = TcpStream::connect((host, port)).await.map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        if url.scheme() == "http" {
            return Open::over(stream).await;
        }
        let name = ServerName::try_from(host.to_owned()).map_err(failed)?;
        let connector = self.tls.connector().await.map_err(failed)?;
        Open::over(connector.connect(name, stream).await.map_err(failed)?).await
    }
}

impl Open {
    async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> Result<Self, Failure> {
        let mut builder = Builder::new();
        builder
            .max_buf_size(RESPONSE_BYTES_MAX)
            .title_case_headers(true);
        let (sender, driver) = builder
            .handshake(TokioIo::new(stream))
            .await
            .map_err(failed)?;
        let driver = driver.map(drop).boxed().fuse();
        Ok(Self { sender, driver })
    }

    /// `None` if the receiver has closed the connection since the last request.
    fn if_usable(mut self) -> Option<Self> {
        ((&mut self.driver).now_or_never().is_none() && self.sender.is_ready()).then_some(self)
    }
}

/// Returns whether the connection can take another request.
async fn exchange<F>(
    sender: &mut SendRequest<Chunks>,
    url: &Url,
    soap: Version,
    render: impl Fn() -> F,
) -> Result<bool, Failure>
where
    F: Future<Output = Result<Rendered, Failure>>,
{
    let rendered = render().await?;
    let (media_type, action) = (soap.media_type(), Operation::Notify.request_action());
    let request = Request::post(&url[Position::BeforePath..Position::AfterQuery])
        .header(HOST, &url[Position::BeforeHost..Position::AfterPort])
        .header(CONTENT_LENGTH, rendered.0.len());
    let request = match soap {
        Version::V11 => request
            .header(CONTENT_TYPE, format!("{media_type}; charset=utf-8"))
            .header("SOAPAction", format!("\"{action}\"")),
        Version::V12 => request.header(
            CONTENT_TYPE,
            format!("{media_type}; charset=utf-8; action=\"{action}\""),
        ),
    };
    let (chunks, body) = mpsc::channel(1);
    let response = sender.send_request(request.body(Chunks(body)).map_err(failed)?);
    let mut response = pin!(async {
        let response = response.await.map_err(failed)?;
        check_status(response.status()).map(|()| response)
    });
    let mut write = pin!(write(chunks, rendered, render));
    // A receiver may answer before it has read the request.
    let response = tokio::select! {
        biased;
        response = &mut response => {
            let response = response?;
            write.await?;
            response
        }
        written = &mut write => {
            written?;
            timeout(TIMEOUT, response).await.map_err(|_| failed("no response in time"))??
        }
    };
    let finish = async {
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX);
        body.collect().await.is_ok() && sender.ready().await.is_ok()
    };
    Ok(timeout(TIMEOUT, finish).await.unwrap_or(false))
}

fn check_status(status: StatusCode) -> Result<(), Failure> {
    if status.is_success() {
        return Ok(());
    }
    Err(Failure::Temporary(format!(
        "the receiver answered with the status {status}"
    )))
}

/// Passes a document to the connection. While a slow receiver reads, the document is dropped and later rendered again,
/// so that its reservation is free for other subscriptions.
async fn write<F>(
    chunks: mpsc::Sender<Bytes>,
    first: Rendered,
    render: impl Fn() -> F,
) -> Result<(), Failure>
where
    F: Future<Output = Result<Rendered, Failure>>,
{
    let closed = |_| failed("the connection was closed");
    let (length, mut written, mut first) = (first.0.len(), 0, Some(first));
    while written < length {
        let space = timeout(TIMEOUT, chunks.reserve()).await;
        let mut space = space
            .map_err(|_| failed("the receiver does not read"))?
            .map_err(closed)?;
        let (text, _reservation) = match first.take() {
            Some(first) => first,
            None => render().await?,
        };
        let deadline = (clock::now() + HOLD_MAX).into();
        for chunk in text
            .as_bytes()
            .chunks(SMALL_BYTES)
            .skip(written / SMALL_BYTES)
        {
            space.send(Bytes::copy_from_slice(chunk));
            written += chunk.len();
            if written >= length {
                break;
            }
            match timeout_at(deadline, chunks.reserve()).await {
                Ok(next) => space = next.map_err(closed)?,
                Err(_) => break,
            }
        }
    }
    Ok(())
}
