//! Performs the operations for a client that has logged in.

use std::sync::Arc;
use std::time::Duration;

use hyper::header::HeaderValue;
use replicamq::gateway::{Context, Identity, Reservation};
use replicamq::http::Settlement;
use replicamq::{Connection, Message};
use replicamq_transport::clock;

use super::fault::Fault;
use super::operation::Operation;
use super::pull_point::{AckOptions, Batch, PullPoint};
use super::record::{Consumer, Id, Owner, Resource, Subscription};
use super::registry::{self, Command, Outcome};
use super::request::{Notify, Request, Subscribe};
use super::soap::{END, Exchange, XSI, address};
use super::time::date_time;
use super::{topic, xml};

/// How long a request waits for the quorum, or for space in a full destination.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The same for `GetMessages`, which also waits while the large responses of other clients take the memory.
const PULL_TIMEOUT: Duration = Duration::from_mins(10);

/// The body of a response, which is empty for a one-way operation.
pub(super) struct Reply {
    pub(super) text: String,
    pub(super) reservation: Option<Reservation>,
    /// Acknowledges the notifications in the response.
    pub(super) settlement: Option<Settlement>,
    /// Set if the client must acknowledge them.
    pub(super) ack_id: Option<HeaderValue>,
}

impl Reply {
    pub(super) fn of(text: String) -> Self {
        Self {
            text,
            reservation: None,
            settlement: None,
            ack_id: None,
        }
    }
}

/// The broker connection of an HTTP connection. Each request has its own login, and a proxy may mix users.
#[derive(Default)]
pub(super) struct Session(Option<(Identity, Connection)>);

impl Session {
    async fn connection(
        &mut self,
        context: &Context,
        identity: &Identity,
    ) -> Result<Connection, Fault> {
        if let Some((known, connection)) = &self.0
            && (known.user(), known.principal()) == (identity.user(), identity.principal())
            && !connection.is_closed()
        {
            return Ok(connection.clone());
        }
        self.0 = None;
        let connection = context.connect(identity, None).await?;
        self.0 = Some((identity.clone(), connection.clone()));
        Ok(connection)
    }
}

/// The circumstances of one request.
pub(super) struct Call<'a> {
    pub(super) context: &'a Context,
    pub(super) identity: &'a Identity,
    pub(super) origin: &'a str,
    pub(super) query: &'a str,
    /// The address of the request, unless that is the broker's.
    pub(super) resource: Option<Resource>,
    pub(super) exchange: &'a Exchange,
    pub(super) operation: Operation,
}

impl Call<'_> {
    /// `text` is the document that `request` was read from.
    pub(super) async fn perform(
        &self,
        session: &mut Session,
        request: Request,
        text: String,
    ) -> Result<Reply, Fault> {
        let limit = if matches!(request, Request::GetMessages(_)) {
            PULL_TIMEOUT
        } else {
            TIMEOUT
        };
        let perform = async {
            // Also for operations that do not use it, so that the console lists the client.
            let connection = session.connection(self.context, self.identity).await?;
            self.dispatch(&connection, request, text).await
        };
        let outcome = tokio::time::timeout(limit, perform).await.unwrap_or_else(|_| {
            // Closing rolls back a commit that still waits for space.
            session.0 = None;
            Err(Fault::receiver(format!(
                "the request was not confirmed within {} s, because a destination is full or the broker has no quorum; it may or may not have taken effect",
                limit.as_secs()
            )))
        });
        outcome.map_err(|fault| fault.or_kind(self.operation.general_fault()))
    }

    async fn dispatch(
        &self,
        connection: &Connection,
        request: Request,
        text: String,
    ) -> Result<Reply, Fault> {
        let command = match request {
            Request::Notify(notify) => return self.notify(connection, notify, text).await,
            Request::Subscribe(subscribe) => return self.subscribe(*subscribe).await,
            Request::GetMessages(count_max) => return self.get_messages(count_max).await,
            Request::CreatePullPoint => {
                let reference = self.create(Command::CreatePullPoint).await?;
                return Ok(self.reply(&format!("<wsnt:PullPoint>{reference}</wsnt:PullPoint>")));
            }
            Request::Renew(ends_ms) => {
                self.call(Command::Renew(self.subscription()?, ends_ms))
                    .await?;
                return Ok(self.reply(&(termination_time(ends_ms) + &current_time())));
            }
            Request::Unsubscribe => Command::Unsubscribe(self.subscription()?),
            Request::Pause => Command::SetPaused(self.subscription()?, true),
            Request::Resume => Command::SetPaused(self.subscription()?, false),
            Request::DestroyPullPoint => Command::DestroyPullPoint(self.pull_point()?),
        };
        self.call(command).await?;
        Ok(self.reply(""))
    }

    fn subscription(&self) -> Result<Id, Fault> {
        match self.resource {
            Some(Resource::Subscription(id)) => Ok(id),
            _ => Err(Fault::unknown_resource()),
        }
    }

    fn pull_point(&self) -> Result<Id, Fault> {
        match self.resource {
            Some(Resource::PullPoint(id)) => Ok(id),
            _ => Err(Fault::unknown_resource()),
        }
    }

    fn caller(&self) -> Owner {
        let (user, login) = (self.identity.user(), self.identity.login());
        // A name that nobody has verified is only shown.
        let user = if login.is_some() {
            user
        } else {
            xml::excerpt(user)
        }
        .to_owned();
        Owner { user, login }
    }

    async fn call(&self, command: Command) -> Result<Outcome, Fault> {
        registry::call(self.context, &self.caller(), command).await
    }

    /// Returns the content of the new resource's reference.
    async fn create(&self, command: Command) -> Result<String, Fault> {
        match self.call(command).await? {
            Outcome::Created(resource) => Ok(address(&resource.url(self.origin))),
            other => unreachable!("a creation was answered with {other:?}"),
        }
    }

    async fn find(&self, command: Command) -> Result<Arc<PullPoint>, Fault> {
        match self.call(command).await? {
            Outcome::Found(pull_point) => Ok(pull_point),
            other => unreachable!("a search was answered with {other:?}"),
        }
    }

    fn begin_reply(&self) -> String {
        let start = self.exchange.begin(&self.operation.response_action(), "");
        format!("{start}<wsnt:{:?}Response>", self.operation)
    }

    fn end_reply(&self) -> String {
        format!("</wsnt:{:?}Response>{END}", self.operation)
    }

    fn reply(&self, content: &str) -> Reply {
        Reply::of(self.begin_reply() + content + &self.end_reply())
    }

    /// Stores all notifications or none.
    async fn notify(
        &self,
        connection: &Connection,
        notify: Notify,
        text: String,
    ) -> Result<Reply, Fault> {
        let mut queue = None;
        if self.resource.is_some() {
            let pull_point = self
                .find(Command::FindAnyPullPoint(self.pull_point()?))
                .await?;
            // The broker deletes an idle queue, and the sender may lack the right to create it.
            let system = pull_point.connection(self.context).await?;
            system.create_destination(&pull_point.queue).await?;
            queue = Some(pull_point.queue.clone());
        }
        let Notify { wrapper, items } = notify;
        let transaction = match items.len() {
            1 => None,
            _ => Some(connection.begin().await?),
        };
        for (topic, range) in items {
            let destination = queue.clone().unwrap_or_else(|| topic::address(&topic));
            let message = Message::text(wrapper.around(&text[range]));
            match &transaction {
                Some(transaction) => transaction.send(&destination, message).await?,
                None => connection.send(&destination, message).await?,
            }
        }
        if let Some(transaction) = transaction {
            transaction.commit().await?;
        }
        Ok(Reply::of(String::new()))
    }

    async fn subscribe(&self, subscribe: Subscribe) -> Result<Reply, Fault> {
        let Subscribe {
            consumer,
            headers,
            topic,
            ends_ms,
        } = subscribe;
        let (url, soap) = (consumer.into(), self.exchange.version);
        let subscription = Subscription {
            owner: self.caller(),
            topic,
            consumer: Consumer::Push { url, soap, headers },
            origin: self.origin.to_owned(),
            ends_ms,
            paused: false,
        };
        let reference = self
            .create(Command::Subscribe(Box::new(subscription)))
            .await?;
        let reference =
            format!("<wsnt:SubscriptionReference>{reference}</wsnt:SubscriptionReference>");
        Ok(self.reply(&(reference + &current_time() + &termination_time(ends_ms))))
    }

    async fn get_messages(&self, count_max: usize) -> Result<Reply, Fault> {
        let pull_point = self
            .find(Command::FindPullPoint(self.pull_point()?))
            .await?;
        let (options, user) = (AckOptions::parse(self.query)?, &pull_point.owner.user);
        if let Some(id) = &options.earlier {
            pull_point
                .acks
                .take(user, id)?
                .acknowledge()
                .close()
                .await?;
        }
        let (text, batch, reservation) = pull_point
            .take(self.context, count_max, self.begin_reply())
            .await?;
        let mut reply = Reply::of(text + &self.end_reply());
        reply.reservation = reservation;
        if !batch.is_empty() {
            let acknowledge = |batch: Batch| drop(batch.acknowledge());
            let fingerprint = batch.fingerprint();
            let (settlement, id) =
                pull_point
                    .acks
                    .hold(user, options.mode, (batch, fingerprint), acknowledge)?;
            (reply.settlement, reply.ack_id) = (Some(settlement), id);
        }
        Ok(reply)
    }
}

fn current_time() -> String {
    format!(
        "<wsnt:CurrentTime>{}</wsnt:CurrentTime>",
        date_time(clock::unix_ms())
    )
}

fn termination_time(ends_ms: Option<u64>) -> String {
    match ends_ms.map(date_time) {
        Some(time) => format!("<wsnt:TerminationTime>{time}</wsnt:TerminationTime>"),
        None => format!(r#"<wsnt:TerminationTime xmlns:xsi="{XSI}" xsi:nil="true"/>"#),
    }
}
