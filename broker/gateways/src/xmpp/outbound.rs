//! Writes answers and deliveries to a bound client.

use std::future::ready;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use replicamq::gateway::Context;
use replicamq::{Connection, Consumer, Error};
use replicamq_core::{BodyKind, Delivery, MessageView};
use replicamq_panics::inherit;
use replicamq_protocols::local::Preview;
use replicamq_protocols::session::unwrap_cheaply;
use tokio::sync::{mpsc, oneshot};

use super::error::{End, StreamError};
use super::jid::Account;
use super::mapping::{Header, Source};
use super::reply::{self, Envelope, Occupancy};
use super::socket::{self, Output, RESERVED_TIME_MAX, SMALL_BYTES_MAX};
use super::xml::Xml;

/// The longest text that a client receives.
const TEXT_BYTES_MAX: usize = 4 << 20;

/// A stored text also has a length or section headers, and takes up to 6 bytes for a character of 4.
const STORED_BYTES_MAX: usize = 2 * TEXT_BYTES_MAX;

/// Output is written when it has this size, and a text is escaped in pieces of this size.
const WRITE_BYTES: usize = 8 << 10;

/// Without a subscription, nothing tells the stream that an operator has closed its connection.
const CLOSE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The work that the inbound direction passes on, in order.
#[derive(Debug)]
pub(super) enum Outgoing {
    Stanzas(Xml),
    Feed(Box<Feed>),
}

/// A subscription whose messages go to the client.
#[derive(Debug)]
pub(super) struct Feed {
    consumer: Consumer,
    source: Source,
    stop: oneshot::Receiver<()>,
}

/// Dropping it ends a feed.
#[derive(Debug)]
pub(super) struct FeedHandle(oneshot::Sender<()>);

impl FeedHandle {
    /// False once the broker has ended the subscription.
    pub(super) fn is_active(&self) -> bool {
        !self.0.is_closed()
    }
}

impl Feed {
    pub(super) fn new(consumer: Consumer, source: Source) -> (Box<Self>, FeedHandle) {
        let (handle, stop) = oneshot::channel();
        let feed = Self {
            consumer,
            source,
            stop,
        };
        (Box::new(feed), FeedHandle(handle))
    }

    fn reject(&self, delivery: &Delivery) {
        let reason =
            format!("the body is not text, or exceeds XMPP's limit of {TEXT_BYTES_MAX} bytes");
        self.consumer.reject_stored(delivery, reason);
    }

    /// `None` if the handle has been dropped.
    async fn next(mut self: Box<Self>) -> Option<(Result<Delivery, Error>, Box<Self>)> {
        let received = tokio::select! {
            biased;
            _ = &mut self.stop => return None,
            received = self.consumer.receive_stored() => received,
        };
        Some((received, self))
    }
}

pub(super) struct Outbound<'a, 'b> {
    pub(super) output: &'a mut Output<'b>,
    pub(super) context: &'a Context,
    pub(super) connection: &'a Connection,
    pub(super) account: &'a Account,
}

impl Outbound<'_, '_> {
    /// Returns `Ok` when the channel is closed and empty.
    pub(super) async fn run(&mut self, mut outgoing: mpsc::Receiver<Outgoing>) -> Result<(), End> {
        let mut feeds = FuturesUnordered::new();
        loop {
            let has_output = !self.output.xml.as_bytes().is_empty();
            // Every arm only waits.
            tokio::select! {
                biased;
                next = outgoing.recv() => match next {
                    Some(Outgoing::Stanzas(xml)) => self.output.xml.append(&xml),
                    Some(Outgoing::Feed(feed)) => feeds.push(feed.next()),
                    None => break,
                },
                Some(next) = feeds.next() => match next {
                    Some((Ok(delivery), feed)) => {
                        self.deliver(&feed, &delivery).await?;
                        feeds.push(feed.next());
                    }
                    Some((Err(error), feed)) => self.on_ended(&feed.source, &error)?,
                    None => {}
                },
                () = ready(()), if has_output => self.flush().await?,
                () = tokio::time::sleep(CLOSE_CHECK_INTERVAL), if feeds.is_empty() => {
                    if self.connection.is_closed() {
                        return Err(End::closed_by_broker());
                    }
                }
            }
            if self.output.xml.as_bytes().len() >= WRITE_BYTES {
                self.flush().await?;
            }
        }
        self.flush().await
    }

    async fn flush(&mut self) -> Result<(), End> {
        self.context.wait_for_lease().await;
        self.output.flush().await
    }

    /// Tells the client that the broker has ended a subscription. Only a room has a way to say so within the stream.
    fn on_ended(&mut self, source: &Source, error: &Error) -> Result<(), End> {
        let reason = error.to_string();
        match (source, error) {
            (_, Error::Closed) => Err(End::closed_by_broker()),
            (Source::Direct, _) => Err(StreamError::new("policy-violation", reason).into()),
            (Source::Room(occupant), _) => {
                let envelope = Envelope::presence_of(occupant, "");
                let removed = Occupancy::Removed(&reason);
                let presence = reply::occupancy(&envelope, &self.account.full, removed);
                self.output.xml.append(&presence);
                Ok(())
            }
        }
    }

    async fn deliver(&mut self, feed: &Feed, delivery: &Delivery) -> Result<(), End> {
        let unwrapped = unwrap_cheaply(&delivery.message).map(|inner| Delivery {
            message: inner.into(),
            ..delivery.clone()
        });
        let delivery = unwrapped.as_ref().unwrap_or(delivery);
        let message = &*delivery.message;
        let view = MessageView::new(message);
        let header = Header::of(view);
        match (view.body_kind(), size(delivery)) {
            (BodyKind::Empty, _) => header.open(&mut self.output.xml, &feed.source, self.account),
            (BodyKind::Text | BodyKind::Bytes, bytes @ ..=STORED_BYTES_MAX) => {
                if bytes > SMALL_BYTES_MAX || message.external_body.is_some() {
                    return self.deliver_large(feed, delivery, &header, bytes).await;
                }
                let Some(text) = text_of(delivery, &message.body, bytes) else {
                    feed.reject(delivery);
                    return Ok(());
                };
                self.open_body(&header, &feed.source);
                self.output.xml.text(&text).close("body");
            }
            _ => {
                feed.reject(delivery);
                return Ok(());
            }
        }
        self.output.xml.close("message");
        feed.consumer.ack_stored(delivery);
        Ok(())
    }

    async fn deliver_large(
        &mut self,
        feed: &Feed,
        delivery: &Delivery,
        header: &Header,
        bytes: usize,
    ) -> Result<(), End> {
        // A client that is behind must not get a reservation.
        self.flush().await?;
        let _reservation = self.context.reserve_outbound(2 * bytes).await;
        let stored = feed.consumer.read_stored(delivery).await;
        let stored = stored.map_err(|_| End::closed_by_broker())?;
        let owned = delivery.clone();
        let decode = move || text_of(&owned, &stored?, bytes);
        let text = tokio::task::spawn_blocking(inherit(decode)).await;
        let Some(text) = text.map_err(|_| End::closed_by_broker())? else {
            feed.reject(delivery);
            return Ok(());
        };
        self.open_body(header, &feed.source);
        let mut rest = &*text;
        let deadline = socket::deadline(RESERVED_TIME_MAX);
        self.output.is_intact = false;
        while !rest.is_empty() {
            let piece;
            (piece, rest) = rest.split_at(rest.floor_char_boundary(WRITE_BYTES));
            self.output.xml.text(piece);
            self.context.wait_for_lease().await;
            self.output.flush_until(deadline).await?;
        }
        self.output.is_intact = true;
        self.output.xml.close("body");
        self.output.xml.close("message");
        feed.consumer.ack_stored(delivery);
        Ok(())
    }

    /// Starts a message stanza and its body.
    fn open_body(&mut self, header: &Header, source: &Source) {
        header.open(&mut self.output.xml, source, self.account);
        self.output.xml.open("body", &[]);
    }
}

/// A bound on the size of a text, both as it is stored and decoded, that is known before its chunks are read.
fn size(delivery: &Delivery) -> usize {
    let message = &*delivery.message;
    let is_compressed = MessageView::new(message).is_compressed();
    let bytes = match &message.external_body {
        Some(body) if is_compressed => body.length.max(TEXT_BYTES_MAX as u64),
        Some(body) => body.length,
        // This inflates only the length that precedes the text.
        None if is_compressed => Preview::of(message, &message.body, 0).length,
        None => 0,
    };
    let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
    bytes.max(message.body.len())
}

/// `None` if the body is binary, corrupt or too long. `bytes` is its [`size`].
fn text_of(delivery: &Delivery, stored: &[u8], bytes: usize) -> Option<String> {
    // A malformed byte of a Java string becomes U+FFFD, which has three.
    let limit = bytes.max(3 * stored.len()).min(TEXT_BYTES_MAX);
    let preview = Preview::of(&delivery.message, stored, limit);
    let is_control = |byte: &u8| *byte < b' ' && !b"\t\n\r".contains(byte);
    let is_binary = preview.kind == BodyKind::Bytes && preview.content.iter().any(is_control);
    if preview.is_truncated || is_binary {
        return None;
    }
    String::from_utf8(preview.content).ok()
}
