//! Enforces the permission rules. Every command is checked before it has any effect, such as the
//! creation of a destination. Messages that the broker makes or moves itself are not checked.

mod audit;
mod explain;
mod owner;
mod recheck;

use replicamq_proto::store::v1::{Header, Message};

use crate::api::address::{ADVISORIES, Address, DestinationKind};
use crate::api::audit::{ClientAction, Denial};
use crate::api::command::{Command, Subscribe};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::advisory::statistics::is_statistics;
use crate::broker::advisory::{may_match_message_advisories, message_source};
use crate::broker::destinations::temporary::Written;
use crate::broker::inbound::schedule::is_errand_address;
use crate::message::header::{REPLY_TO, USER_ID, header};
use crate::message::view::{MessageView, StoredFormat};
use crate::policy::permission::{Right, Rights};
use crate::state::connection::{Connection, Subscription};
use crate::state::network::destination::Destination;
use crate::state::transaction::Target;
use crate::util::slab::Key;

impl Broker {
    pub(super) fn authorize(&self, key: Key<Connection>, command: &Command) -> Result<(), Refusal> {
        let connection = &self.clients.connections[key];
        let Some(rights) = connection.rights.as_deref() else {
            return Ok(());
        };
        match command {
            Command::Send(send) => self.authorize_send(connection, rights, &send.message),
            Command::Produce { destination, .. } => destination.as_ref().map_or(Ok(()), |text| {
                self.authorize_write(rights, text, !is_request(text))
            }),
            Command::Subscribe(subscribe) => {
                self.authorize_read(rights, subscribe)?;
                self.authorize_attach(connection, rights, subscribe)
            }
            // The creation of a temporary destination is checked where it happens.
            Command::Create { address, .. } if Written::parse(address).is_some() => Ok(()),
            Command::Create { address, .. } => self.authorize_create(rights, self.parse(address)?),
            Command::Delete { address, .. } => self.authorize_delete(rights, address),
            Command::DeleteDurable { name, .. } => {
                self.authorize_durable(connection, rights, (None, name), ClientAction::DeleteSubscription)
            }
            Command::Durable(request) => {
                let action = if request.deletes { ClientAction::DeleteSubscription } else { ClientAction::UseSubscription };
                let name = (Some(&*request.client_id), &*request.name);
                self.authorize_durable(connection, rights, name, action)
            }
            Command::Xa(xa) => self.authorize_branch(key, rights, xa),
            // These concern only the connection's own objects, or have a filtered answer.
            Command::Connect { .. }
            | Command::Disconnect
            | Command::Body(_)
            | Command::Unsubscribe { .. }
            | Command::Credit { .. }
            | Command::Acknowledge(_)
            | Command::Written { .. }
            | Command::Begin { .. }
            | Command::Commit { .. }
            | Command::Abort { .. }
            | Command::Spoil { .. }
            | Command::Recover { .. }
            | Command::Withdraw { .. }
            | Command::Finish { .. }
            | Command::SetPrincipal(_) | Command::Lost
            // A forwarded message is checked as a send, and a remote consumer when it is routed.
            | Command::Bridge(_)
            // Sessions and their subscriptions are checked where they are found.
            | Command::Mqtt(_)
            | Command::Flush { .. } => Ok(()),
        }
    }

    fn authorize_send(
        &self,
        connection: &Connection,
        rights: &Rights,
        message: &Message,
    ) -> Result<(), Refusal> {
        let text = &message.destination;
        let reply_to = is_request(text).then(|| header(message, REPLY_TO));
        if let Some(reply_to) = reply_to.flatten() {
            // The broker answers there in the user's name.
            self.authorize_write(rights, text, false)?;
            return self.authorize_write(rights, reply_to, true);
        }
        let last = connection.last_target.as_ref();
        if last.is_some_and(|(last, target)| last == text && self.is_known(*target)) {
            return Ok(());
        }
        self.authorize_write(rights, text, !is_errand_address(text))
    }

    /// Checks each destination of a list. `creates`: those that do not exist would be created.
    pub(super) fn authorize_write(
        &self,
        rights: &Rights,
        text: &str,
        creates: bool,
    ) -> Result<(), Refusal> {
        if let Some(name) = Written::parse(text) {
            return authorize_temporary(rights, ClientAction::Write, name);
        }
        for address in Address::parse_all(text, self.name_limit(text))? {
            if !rights.has(Right::Write, address) {
                return Err(denied(rights, ClientAction::Write, url(address)));
            }
            if creates && !address.is_wild() {
                self.authorize_create(rights, address)?;
            }
        }
        Ok(())
    }

    fn authorize_read(&self, rights: &Rights, subscribe: &Subscribe) -> Result<(), Refusal> {
        let text = &subscribe.destination;
        if let Some(name) = Written::parse(text) {
            return authorize_temporary(rights, ClientAction::Read, name);
        }
        let addresses = Address::parse_all(text, self.name_limit(text))?;
        let must_exist = subscribe.must_exist && !text.contains(',');
        for address in addresses {
            if !may_subscribe(rights, address, subscribe.durable.is_some()) {
                return Err(denied(rights, ClientAction::Read, url(address)));
            }
            let creates = match address.kind {
                DestinationKind::Queue if address.is_wild() => {
                    !subscribe.browse && self.limits.policies.is_wildcard_queue(address.name)
                }
                DestinationKind::Queue => !must_exist,
                // Advisory topics are the broker's own.
                DestinationKind::Topic => {
                    !address.is_wild() && !address.name.starts_with(ADVISORIES)
                }
            };
            if creates {
                self.authorize_create(rights, address)?;
            }
        }
        Ok(())
    }

    /// Whether a bridge may take messages from a destination.
    pub(super) fn authorize_forwarding(
        &self,
        link: Key<Connection>,
        destination: &Destination,
        is_durable: bool,
    ) -> Result<(), Refusal> {
        let Some(rights) = self.clients.connections[link].rights.as_deref() else {
            return Ok(());
        };
        let is_allowed = if destination.is_temporary {
            rights.has_for_temporary(Right::Read)
        } else {
            // Each match of a transient wildcard is checked when it is routed.
            (!is_durable && destination.as_address().is_wild())
                || may_subscribe(rights, destination.as_address(), is_durable)
        };
        if is_allowed {
            return Ok(());
        }
        Err(denied(rights, ClientAction::Read, destination.to_string()))
    }

    pub(super) fn authorize_creation(
        &self,
        link: Key<Connection>,
        address: Address<'_>,
    ) -> Result<(), Refusal> {
        let rights = self.clients.connections[link].rights.as_deref();
        rights.map_or(Ok(()), |rights| self.authorize_create(rights, address))
    }

    fn authorize_create(&self, rights: &Rights, address: Address<'_>) -> Result<(), Refusal> {
        if self.exists(address) || rights.has(Right::Admin, address) {
            return Ok(());
        }
        Err(denied(rights, ClientAction::Create, url(address)))
    }

    /// A connection can delete only its own temporary destinations, which it had the right to create.
    fn authorize_delete(&self, rights: &Rights, text: &str) -> Result<(), Refusal> {
        if Written::parse(text).is_some() {
            return Ok(());
        }
        let address = self.parse_existing(text)?;
        if !self.exists(address) || rights.has(Right::Admin, address) {
            return Ok(());
        }
        Err(denied(rights, ClientAction::Delete, url(address)))
    }

    fn exists(&self, address: Address<'_>) -> bool {
        match address.kind {
            DestinationKind::Queue => self.queues_by_name.get(address.name).is_some(),
            DestinationKind::Topic => self.topics_by_name.get(address.name).is_some(),
        }
    }

    /// Whether a connection may get the messages of a destination that a wildcard matched.
    pub(super) fn may_receive(&self, connection: Key<Connection>, target: Target) -> bool {
        let rights = self.clients.connections[connection].rights.as_ref();
        rights.is_none_or(|rights| may_read(rights, self.address(target)))
    }

    /// The same for a subscription, and a destination that need not exist.
    pub(super) fn may_join(&self, subscription: Key<Subscription>, address: Address<'_>) -> bool {
        let connection = self.clients.subscriptions[subscription].connection;
        let rights = self.clients.connections[connection].rights.as_ref();
        rights.is_none_or(|rights| may_read(rights, address))
    }

    /// An AMQP message cannot be edited, so a false `user-id` is refused where the broker vouches for senders.
    /// The session passes the claimed names as `JMSXUserID` headers, which are removed here.
    pub(super) fn check_claimed_user(
        &self,
        connection: Key<Connection>,
        message: &mut Message,
    ) -> Result<(), Refusal> {
        if MessageView::new(message).format() != StoredFormat::Amqp {
            return Ok(());
        }
        let principal = self.clients.connections[connection].peer.principal.as_ref();
        let mut is_true = true;
        for claim in message
            .headers
            .extract_if(.., |header| header.name == USER_ID)
        {
            is_true &= principal.is_some_and(|principal| principal.name == claim.value);
        }
        if is_true || !self.limits.populates_user_id {
            return Ok(());
        }
        Err(Refusal::Unfit {
            reason: "the user-id or JMSXUserID of the message is not the authenticated user: leave it out".to_owned(),
        })
    }

    /// Replaces the `JMSXUserID` of a client's message where the broker vouches for senders. The protocols then remove a
    /// property of that name.
    pub(super) fn set_user_id(&self, connection: Key<Connection>, message: &mut Message) {
        let is_populated = self.limits.populates_user_id;
        if !is_populated && self.limits.permissions.is_empty() {
            return;
        }
        let principal = self.clients.connections[connection].peer.principal.as_ref();
        if is_populated || principal.is_some() {
            message.headers.retain(|header| header.name != USER_ID);
        }
        if let Some(principal) = principal.filter(|_| is_populated) {
            message.headers.push(Header {
                name: USER_ID.to_owned(),
                value: principal.name.clone(),
            });
        }
    }
}

/// Whether the broker itself can answer a message to this address.
fn is_request(text: &str) -> bool {
    is_statistics(text) || is_errand_address(text)
}

/// An advisory that quotes a message also needs the right to read that message's destination.
pub(super) fn may_read(rights: &Rights, address: Address<'_>) -> bool {
    rights.has(Right::Read, address)
        && message_source(address).is_none_or(|source| rights.has(Right::Read, source))
}

/// A durable subscription collects messages while the groups of its user are unknown, so its user
/// must be able to read everything that its wildcard can ever match.
pub(super) fn may_subscribe(rights: &Rights, address: Address<'_>, is_durable: bool) -> bool {
    if !address.is_wild() {
        return may_read(rights, address);
    }
    if !is_durable {
        return rights.may_read_some(address);
    }
    let reads_all = |kind| rights.has(Right::Read, Address { kind, name: ">" });
    rights.has(Right::Read, address)
        && (!may_match_message_advisories(address.name)
            || reads_all(DestinationKind::Queue) && reads_all(DestinationKind::Topic))
}

/// Whether the user has a right to every destination of an address that the broker has accepted.
pub(super) fn has_right_to_all(rights: &Rights, right: Right, text: &str) -> bool {
    if Written::parse(text).is_some() {
        // Only the owner of a temporary destination may see its messages, and that is a connection.
        return right != Right::Read && rights.has_for_temporary(right);
    }
    let addresses = Address::parse_all(text, usize::MAX);
    addresses.is_ok_and(|all| all.into_iter().all(|address| rights.has(right, address)))
}

/// `action` is `Read`, `Write` or `Create`.
pub(super) fn authorize_temporary(
    rights: &Rights,
    action: ClientAction,
    name: Written<'_>,
) -> Result<(), Refusal> {
    let right = if action == ClientAction::Read {
        Right::Read
    } else if action == ClientAction::Write {
        Right::Write
    } else {
        Right::Admin
    };
    if rights.has_for_temporary(right) {
        return Ok(());
    }
    Err(denied(rights, action, name.url()))
}

pub(super) fn denied(rights: &Rights, action: ClientAction, target: String) -> Refusal {
    Refusal::Denied(denial(rights, action, target))
}

/// A target is cut to this length, because the name of a temporary destination is not checked yet.
const TARGET_BYTES_MAX: usize = 2_100;

#[expect(clippy::unnecessary_box_returns, reason = "refusals hold it in a box")]
fn denial(rights: &Rights, action: ClientAction, mut target: String) -> Box<Denial> {
    target.truncate(target.floor_char_boundary(TARGET_BYTES_MAX));
    Box::new(Denial {
        user: rights.user().to_owned(),
        action,
        target,
    })
}

/// A destination as ActiveMQ prints it.
pub(super) fn url(address: Address<'_>) -> String {
    format!("{}://{}", address.kind.as_str(), address.name)
}
