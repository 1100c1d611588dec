//! Watches the source's connection advisories for clients and bridges, which must not run beside a migration.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::bail;
use replicamq_protocols::openwire::{
    ConnectionInfo, ConsumerInfo, Destination, DestinationType, MessageDispatch, Name, ObjectId,
    Structure,
};
use replicamq_transport::clock;

use super::connection::{CONNECTION_PREFIX, Connection, DISCONNECT_GRACE_MS, Event};

/// How many clients a message names.
const NAMED_MAX: usize = 5;

/// A consumer of a topic whose messages need no acknowledgement.
pub(super) fn unlimited_consumer(destination: Destination) -> ConsumerInfo {
    ConsumerInfo {
        destination: Some(destination),
        prefetch_size: i32::MAX,
        ..ConsumerInfo::default()
    }
}

/// A consumer of `ActiveMQ.Advisory.SUBJECT`. ActiveMQ replays the current state to it.
pub(super) fn advisory_consumer(subject: &str) -> ConsumerInfo {
    unlimited_consumer(Destination {
        kind: DestinationType::Topic,
        physical_name: format!("ActiveMQ.Advisory.{subject}").as_str().into(),
    })
}

#[derive(Debug)]
struct OtherClient {
    client_id: String,
    address: Option<String>,
}

impl OtherClient {
    /// Bridges are named `CONNECTOR_BROKER_outbound` and `CONNECTOR_BROKER_inbound_BROKER`.
    fn is_bridge(&self) -> bool {
        self.client_id.ends_with("_outbound") || self.client_id.contains("_inbound_")
    }
}

#[derive(Debug)]
pub(super) struct Clients {
    pub(super) connection: Connection,
    others: BTreeMap<Name, OtherClient>,
    /// Whether the broker publishes advisories. Without them, no client is known.
    pub(super) has_advisories: bool,
    /// Bridges do no harm to a run that moves no messages.
    pub(super) allows_bridges: bool,
}

impl Clients {
    pub(super) async fn watch(mut connection: Connection) -> anyhow::Result<Self> {
        let (_, request) = (connection.client).subscribe(advisory_consumer("Connection"))?;
        let mut clients = Self {
            connection,
            others: BTreeMap::new(),
            has_advisories: false,
            allows_bridges: false,
        };
        while let Some(advisory) = clients.connection.dispatch_before(request).await? {
            clients.note(*advisory);
        }
        Ok(clients)
    }

    fn note(&mut self, advisory: MessageDispatch) {
        self.has_advisories = true;
        match advisory
            .message
            .and_then(|it| it.data_structure)
            .map(|it| *it)
        {
            Some(Structure::ConnectionInfo(ConnectionInfo {
                connection_id: Some(id),
                client_id,
                client_ip,
                ..
            })) if !id.value.starts_with(CONNECTION_PREFIX) => {
                let client = OtherClient {
                    client_id: client_id.unwrap_or_default(),
                    address: client_ip,
                };
                self.others.insert(id.value, client);
            }
            Some(Structure::RemoveInfo(removal)) => {
                if let Some(ObjectId::Connection(id)) = removal.object_id {
                    self.others.remove(&id.value);
                }
            }
            _ => {}
        }
    }

    async fn follow(&mut self) -> anyhow::Result<()> {
        if let Event::Dispatch(advisory) = self.connection.next().await? {
            self.note(*advisory);
        }
        Ok(())
    }

    pub(super) fn client_ids(&self) -> BTreeSet<String> {
        let clients = self.others.values();
        clients.map(|it| it.client_id.clone()).collect()
    }

    /// Keeps reading advisories during other work, because unread ones would block the broker's clients.
    pub(super) async fn beside(
        &mut self,
        work: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<()> {
        let mut work = Box::pin(work);
        loop {
            tokio::select! {
                outcome = &mut work => return outcome,
                followed = self.follow() => followed?,
            }
        }
    }

    /// Fails if a connection rules out a migration.
    pub(super) fn check(&self, allow_clients: bool) -> anyhow::Result<()> {
        let (bridges, clients): (Vec<_>, Vec<_>) =
            self.others.values().partition(|it| it.is_bridge());
        if !self.allows_bridges && !bridges.is_empty() {
            bail!(
                "ActiveMQ has a network bridge ({}), which could forward messages back while they move: remove the network connectors to and from it",
                names(&bridges)
            );
        }
        if !allow_clients && !clients.is_empty() {
            bail!(
                "clients are connected to ActiveMQ ({}): stop them, or pass --allow-clients if they do not use the destinations to move",
                names(&clients)
            );
        }
        if !allow_clients && !self.has_advisories {
            bail!(
                "ActiveMQ publishes no advisories, so its clients cannot be seen: set advisorySupport=\"true\", or stop all clients and pass --allow-clients"
            );
        }
        Ok(())
    }

    /// Like [`Clients::check`], but gives clients that have just been stopped time to disappear.
    pub(super) async fn await_absence(&mut self, allow_clients: bool) -> anyhow::Result<()> {
        let deadline_ms = clock::monotonic_ms() + DISCONNECT_GRACE_MS;
        while self.has_advisories && self.check(allow_clients).is_err() {
            tokio::select! {
                followed = self.follow() => followed?,
                () = clock::until(Some(deadline_ms)) => break,
            }
        }
        self.check(allow_clients)
    }

    /// Returns the reason once the migration has to stop. Cancellation safe.
    pub(super) async fn objection(&mut self, allow_clients: bool) -> anyhow::Error {
        loop {
            if let Err(reason) = (self.follow().await).and_then(|()| self.check(allow_clients)) {
                return reason;
            }
        }
    }
}

fn names(clients: &[&OtherClient]) -> String {
    let named = clients.iter().take(NAMED_MAX);
    let mut names: Vec<String> = named
        .map(|client| match &client.address {
            Some(address) => format!("{} from {address}", client.client_id),
            None => client.client_id.clone(),
        })
        .collect();
    if clients.len() > NAMED_MAX {
        names.push(format!("and {} more", clients.len() - NAMED_MAX));
    }
    names.join(", ")
}
