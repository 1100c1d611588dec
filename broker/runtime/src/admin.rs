//! What operators ask: the gRPC service, and the answers' contents.

mod convert;
mod operate;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use replicamq_cluster::{MemberInfo, TokenCheck, accept};
use replicamq_core::{Decision, DestinationStatus, DurableStatus, Operation, Xid};
use replicamq_node::Node;
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::admin::v1::admin_client::AdminClient;
use replicamq_proto::admin::v1::admin_server::{Admin, AdminServer};
use replicamq_quorum::{NodeId, Role};
use replicamq_store::{Aside, Sizes};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Response, Status};

pub(crate) use self::convert::role_name;
use self::convert::{
    absent, destination, durable, fill_aside, fill_own, fill_replica, name, waiting,
};
pub(crate) use self::operate::Outcome;
pub(crate) use self::transactions::{Decisions, Told};
use crate::run::network::Network;
use crate::run::{formats, without_master};
use replicamq_config::Secret;

/// Questions that wait for the node loop.
pub(crate) const ASKED_MAX: usize = 64;

/// Destinations that the node loop tells of at a time.
pub(crate) const DESTINATIONS_PAGE: usize = 500;

/// How long a replica waits for the master's answer.
const MASTER_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a disk has to tell what lies on it; less than a tool waits for an answer.
const LOOK_TIMEOUT: Duration = Duration::from_secs(1);

/// A tool that is connected and silent is asked so often whether it is still there.
const KEEPALIVE_EVERY: Duration = Duration::from_secs(30);

/// The largest answer: tens of thousands of destinations.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// The role of a node that is not there.
const ABSENT: &str = "absent";

/// A question for the node loop.
#[derive(Debug)]
pub(crate) enum Asked {
    Status(oneshot::Sender<Answer>),
    /// The next page, from behind the last of the one before on.
    Destinations {
        last: Option<DestinationStatus>,
        answer: oneshot::Sender<Vec<DestinationStatus>>,
    },
    /// The same of durable subscriptions.
    Durables {
        last: Option<DurableStatus>,
        answer: oneshot::Sender<Vec<DurableStatus>>,
    },
    Transfer {
        to: Option<NodeId>,
        dry_run: bool,
        answer: oneshot::Sender<Handover>,
    },
    Operate {
        operation: Operation,
        answer: oneshot::Sender<Outcome>,
    },
    Transactions {
        decided: Option<(Xid, Decision)>,
        answer: oneshot::Sender<Told>,
    },
}

/// What came of the wish that another node leads.
#[derive(Debug)]
pub(crate) enum Handover {
    Begun(wire::TransferResponse),
    Refused(String),
    /// Another node is master; its admin connector.
    Elsewhere(String),
}

/// What the node loop knows.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: wire::StatusResponse,
    /// Whom to ask for the rest, if another node is master.
    pub(crate) master: Option<String>,
}

/// What the loop remembers for operators.
#[derive(Debug)]
pub(crate) struct Board {
    node: NodeId,
    cluster: String,
    replicas: u32,
    sync: String,
    members: BTreeMap<NodeId, MemberInfo>,
    role: Role,
    elections: u64,
    last_note: String,
    last_election_reason: String,
    no_checkpoint: String,
    client_addresses: String,
    is_short_of_space: bool,
}

impl Board {
    pub(crate) fn new(node: NodeId, replicas: u32, sync: String) -> Self {
        Self {
            node,
            cluster: String::new(),
            replicas,
            sync,
            members: BTreeMap::new(),
            role: Role::Electing,
            elections: 0,
            last_note: String::new(),
            last_election_reason: String::new(),
            no_checkpoint: String::new(),
            client_addresses: String::new(),
            is_short_of_space: false,
        }
    }

    pub(crate) fn node(&self) -> &NodeId {
        &self.node
    }

    pub(crate) fn client_addresses(&mut self, addresses: String) {
        self.client_addresses = addresses;
    }

    pub(crate) fn short_of_space(&mut self, is_short: bool) {
        self.is_short_of_space = is_short;
    }

    pub(crate) fn replicas(&self) -> usize {
        self.replicas as usize
    }

    pub(crate) fn cluster(&mut self, cluster: String) {
        self.cluster = cluster;
    }

    pub(crate) fn members(&mut self, members: BTreeMap<NodeId, MemberInfo>) {
        self.members = members;
    }

    pub(crate) fn note(&mut self, note: &str) {
        note.clone_into(&mut self.last_note);
    }

    /// Why the master's checkpoint could not be fetched; empty if nothing is in the way.
    pub(crate) fn no_checkpoint(&mut self, reason: &str) {
        reason.clone_into(&mut self.no_checkpoint);
    }

    pub(crate) fn role(&mut self, role: &Role) {
        if *role == Role::Electing {
            self.elections += 1;
            self.last_election_reason.clone_from(&self.last_note);
        }
        self.role = role.clone();
    }

    pub(crate) fn status(&self, node: &Node, network: &Network, sizes: Sizes) -> Answer {
        let quorum = node.quorum();
        let (epoch, claimed_by) = quorum.known_epoch();
        let serving = quorum.serving_master();
        let mut members: Vec<_> = self
            .members
            .iter()
            .map(|(id, info)| Self::member(id, info, serving.as_ref()))
            .collect();
        let mut missing: BTreeSet<&NodeId> = quorum.voters().collect();
        missing.insert(&self.node);
        missing.retain(|id| !self.members.contains_key(*id));
        members.extend(missing.into_iter().map(absent));
        let own = members
            .iter_mut()
            .find(|member| member.node == self.node.as_str())
            .expect("the own member was just added");
        fill_own(own, node, sizes);
        own.no_checkpoint.clone_from(&self.no_checkpoint);
        own.is_short_of_space = self.is_short_of_space;
        if own.client_addresses.is_empty() {
            own.client_addresses.clone_from(&self.client_addresses);
        }
        for replica in node.quorum().replicas() {
            if let Some(member) = members
                .iter_mut()
                .find(|member| member.node == replica.node.as_str())
            {
                fill_replica(member, &replica, node.quorum().positions().2.0);
            }
        }
        let status = wire::StatusResponse {
            node: self.node.as_str().to_owned(),
            cluster: self.cluster.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            replicas: self.replicas,
            sync: self.sync.clone(),
            zookeeper: network.keeper_state().to_owned(),
            zk_session_timeout_ms: u64::try_from(network.session_timeout().as_millis())
                .unwrap_or(u64::MAX),
            epoch: epoch.0,
            master: serving.as_ref().map_or_else(String::new, name),
            members,
            destinations: Vec::new(),
            durables: Vec::new(),
            waiting: waiting(node),
            elections: self.elections,
            last_election_reason: self.last_election_reason.clone(),
            incomplete: String::new(),
            claimed_by: claimed_by.map_or_else(String::new, name),
            no_master: without_master::reason(quorum),
            writable_format: node.writable_format(),
            discarded: convert::discarded(node),
        };
        let master = self.master();
        Answer { status, master }
    }

    /// The admin connector of the master that this node follows.
    pub(crate) fn master(&self) -> Option<String> {
        match &self.role {
            Role::Replica { master, .. } => self
                .members
                .get(master)
                .map(|info| info.admin_address.clone())
                .filter(|address| !address.is_empty()),
            Role::Electing | Role::Candidate { .. } | Role::Rising { .. } | Role::Master { .. } => {
                None
            }
        }
    }

    /// What is told of a handover that has begun.
    pub(crate) fn handover(&self, node: &Node, to: &NodeId) -> wire::TransferResponse {
        wire::TransferResponse {
            from: self.node.as_str().to_owned(),
            epoch: node.quorum().known_epoch().0.0,
            to: to.as_str().to_owned(),
        }
    }

    /// Before the node has found its cluster. An asker that went away needs no answer.
    pub(crate) fn answer_waiting(&self, asked: Asked, reason: &str) {
        match asked {
            Asked::Status(answer) => drop(answer.send(self.waiting(reason))),
            Asked::Destinations { answer, .. } => drop(answer.send(Vec::new())),
            Asked::Durables { answer, .. } => drop(answer.send(Vec::new())),
            Asked::Transfer { answer, .. } => {
                drop(answer.send(Handover::Refused(reason.to_owned())));
            }
            Asked::Operate { answer, .. } => drop(answer.send(Outcome::NoMaster)),
            Asked::Transactions { answer, .. } => {
                drop(answer.send(Told::Refused(reason.to_owned())));
            }
        }
    }

    fn waiting(&self, reason: &str) -> Answer {
        let own = wire::MemberStatus {
            node: self.node.as_str().to_owned(),
            role: "electing".to_owned(),
            ..Default::default()
        };
        let status = wire::StatusResponse {
            node: self.node.as_str().to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            replicas: self.replicas,
            sync: self.sync.clone(),
            zookeeper: "disconnected".to_owned(),
            members: vec![own],
            incomplete: reason.to_owned(),
            no_master: reason.to_owned(),
            ..Default::default()
        };
        Answer {
            status,
            master: None,
        }
    }

    fn member(id: &NodeId, info: &MemberInfo, serving: Option<&NodeId>) -> wire::MemberStatus {
        // A znode outlives its node by up to a session.
        let gone = info.role == "master" && serving != Some(id);
        let role = if gone { ABSENT } else { &info.role };
        wire::MemberStatus {
            node: name(id),
            role: role.to_owned(),
            replication_address: info.replication_address.clone(),
            client_addresses: info.client_addresses.clone(),
            weight: info.weight,
            format: formats::of_member(info),
            log_bytes: info.disk.log_bytes,
            store_bytes: info.disk.store_bytes,
            spare_bytes: info.disk.spare_bytes,
            is_short_of_space: info.disk.is_short,
            ..Default::default()
        }
    }
}

/// The service on the admin port.
#[derive(Debug)]
pub(crate) struct Service {
    asked: mpsc::Sender<Asked>,
    token: Option<Secret>,
    directory: PathBuf,
    /// Whoever holds it looks at the directory: a disk that hangs takes one thread, not all.
    looking: Arc<Semaphore>,
}

impl Service {
    pub(crate) fn new(
        asked: mpsc::Sender<Asked>,
        token: Option<Secret>,
        directory: PathBuf,
    ) -> Self {
        Self {
            asked,
            token,
            directory,
            looking: Arc::new(Semaphore::new(1)),
        }
    }

    /// What lies in the directory beside log and store.
    async fn aside(&self) -> Result<Aside, String> {
        let looked = async {
            let looking = Arc::clone(&self.looking).acquire_owned().await;
            let looking = looking.map_err(|closed| closed.to_string())?;
            let directory = self.directory.clone();
            let look = move || {
                let aside = Aside::of(&directory);
                drop(looking);
                aside.map_err(|error| error.to_string())
            };
            let looked = tokio::task::spawn_blocking(look).await;
            looked.map_err(|error| error.to_string())?
        };
        let looked = tokio::time::timeout(LOOK_TIMEOUT, looked).await;
        let looked = looked.unwrap_or_else(|_| Err("the disk is not responding".to_owned()));
        looked.map_err(|why| format!("cannot inspect {}: {why}", self.directory.display()))
    }

    async fn ask_master(
        &self,
        address: &str,
        with_durables: bool,
    ) -> Result<wire::StatusResponse, String> {
        let request = wire::StatusRequest {
            local: true,
            with_durables,
        };
        let (mut client, request) = self.to_master(address, request).await?;
        let answered = client.status(request).await.map(Response::into_inner);
        answered.map_err(|status| no_answer(address, &status.message()))
    }

    async fn to_master<T>(
        &self,
        address: &str,
        request: T,
    ) -> Result<(AdminClient<Channel>, Request<T>), String> {
        let channel = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|error| no_answer(address, &error))?
            .connect_timeout(MASTER_TIMEOUT)
            .timeout(MASTER_TIMEOUT)
            .connect()
            .await
            .map_err(|error| no_answer(address, &error))?;
        let mut request = Request::new(request);
        if let Some(token) = &self.token {
            let value = token.reveal().parse();
            let value = value.map_err(|error| no_answer(address, &error))?;
            request.metadata_mut().insert("replicamq-token", value);
        }
        let client = AdminClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
        Ok((client, request))
    }

    /// All that there is of a kind, page by page, so that the node loop does other work in between.
    async fn pages<T: Clone>(
        &self,
        asked: impl Fn(Option<T>, oneshot::Sender<Vec<T>>) -> Asked,
    ) -> Result<Vec<T>, Status> {
        let mut all = Vec::new();
        loop {
            let last = all.last().cloned();
            let page = self.ask(|answer| asked(last, answer)).await?;
            let is_last = page.len() < DESTINATIONS_PAGE;
            all.extend(page);
            if is_last {
                return Ok(all);
            }
        }
    }

    /// Asks the node loop.
    async fn ask<A>(&self, asked: impl FnOnce(oneshot::Sender<A>) -> Asked) -> Result<A, Status> {
        let stopping = || Status::unavailable("this node is starting or stopping: try again");
        let (answer, answered) = oneshot::channel();
        let sent = self.asked.send(asked(answer)).await;
        sent.map_err(|_| stopping())?;
        answered.await.map_err(|_| stopping())
    }
}

#[tonic::async_trait]
impl Admin for Service {
    async fn status(
        &self,
        request: Request<wire::StatusRequest>,
    ) -> Result<Response<wire::StatusResponse>, Status> {
        let wire::StatusRequest {
            local,
            with_durables,
        } = request.into_inner();
        let Answer { mut status, master } = self.ask(Asked::Status).await?;
        let destinations = self.pages(|last, answer| Asked::Destinations { last, answer });
        status.destinations = destinations.await?.into_iter().map(destination).collect();
        if with_durables {
            let durables = self.pages(|last, answer| Asked::Durables { last, answer });
            status.durables = durables.await?.into_iter().map(durable).collect();
        }
        match self.aside().await {
            Ok(aside) => fill_aside(&mut status, aside),
            Err(why) if status.incomplete.is_empty() => status.incomplete = why,
            Err(_) => {}
        }
        if let Some(master) = master.filter(|_| !local) {
            match self.ask_master(&master, with_durables).await {
                Ok(told) if told.node == status.master => complete(&mut status, told),
                Ok(other) => status.incomplete = mistaken(&status.master, &master, &other.node),
                Err(reason) => status.incomplete = reason,
            }
        }
        Ok(Response::new(status))
    }

    async fn transfer(
        &self,
        request: Request<wire::TransferRequest>,
    ) -> Result<Response<wire::TransferResponse>, Status> {
        let request = request.into_inner();
        let to = (!request.to.is_empty()).then(|| NodeId::new(&request.to));
        let dry_run = request.dry_run;
        let asked = |answer| Asked::Transfer {
            to,
            dry_run,
            answer,
        };
        match self.ask(asked).await? {
            Handover::Begun(begun) => Ok(Response::new(begun)),
            Handover::Elsewhere(address) if !request.local => {
                let request = wire::TransferRequest {
                    local: true,
                    ..request
                };
                let connected = self.to_master(&address, request).await;
                let (mut client, request) = connected.map_err(Status::unavailable)?;
                client.transfer(request).await
            }
            Handover::Elsewhere(_) => Err(Status::failed_precondition("this node is not master")),
            Handover::Refused(reason) => Err(Status::failed_precondition(reason)),
        }
    }

    async fn operate(
        &self,
        request: Request<wire::OperateRequest>,
    ) -> Result<Response<wire::OperateResponse>, Status> {
        self.operate_on_queue(request.into_inner()).await
    }

    async fn transactions(
        &self,
        request: Request<wire::TransactionsRequest>,
    ) -> Result<Response<wire::TransactionsResponse>, Status> {
        let request = request.into_inner();
        let decided = transactions::decision(&request)?;
        let asked = |answer| Asked::Transactions { decided, answer };
        match self.ask(asked).await? {
            Told::Known(known) => Ok(Response::new(known)),
            Told::Elsewhere(address) if !request.local => {
                let request = wire::TransactionsRequest {
                    local: true,
                    ..request
                };
                let connected = self.to_master(&address, request).await;
                let (mut client, request) = connected.map_err(Status::unavailable)?;
                client.transactions(request).await
            }
            Told::Elsewhere(_) => Err(Status::failed_precondition("this node is not master")),
            Told::Refused(reason) => Err(Status::failed_precondition(reason)),
        }
    }
}

fn no_answer(address: &str, error: &dyn std::fmt::Display) -> String {
    format!("the master at {address} did not answer: {error}")
}

/// What a node advertises may lead back to whoever follows it.
fn mistaken(master: &str, address: &str, answered: &str) -> String {
    format!(
        "{master} advertises {address} as its admin connector, but {answered} answers there: set `admin` of {master} to an address that the other nodes can reach, as in \"tcp://0.0.0.0:8161\""
    )
}

/// Listens, and returns the serving to be run as a task.
pub(crate) fn listen(
    address: SocketAddr,
    service: Service,
    token: TokenCheck,
) -> anyhow::Result<impl Future<Output = ()> + Send> {
    let listener = std::net::TcpListener::bind(address).with_context(|| {
        format!(
            "listen on {address} for admin requests; choose another address with the key `admin`"
        )
    })?;
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let server = Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE_EVERY))
        .add_service(AdminServer::with_interceptor(service, token))
        .serve_with_incoming(accept(listener, "admin"));
    Ok(async move {
        if let Err(error) = server.await {
            tracing::error!("the admin server stopped: {error}");
        }
    })
}

/// Adds what the master told to a replica's own view; of itself, the replica knows best.
fn complete(status: &mut wire::StatusResponse, told: wire::StatusResponse) {
    for mut member in told.members {
        match status
            .members
            .iter_mut()
            .find(|own| own.node == member.node)
        {
            Some(own) if own.node == status.node => {
                own.lag_entries = member.lag_entries;
                own.lag_bytes = member.lag_bytes;
                own.lag_ms = member.lag_ms;
                own.connected = member.connected;
            }
            Some(own) => {
                // A master of release 0.1.0 reports no formats.
                member.format = member.format.max(own.format);
                *own = member;
            }
            None => status.members.push(member),
        }
    }
    status.destinations = told.destinations;
    status.durables = told.durables;
    status.waiting = told.waiting;
    status.discarded = told.discarded;
    status.writable_format = told.writable_format;
    // The node that we hear knows best whether it serves clients.
    status.master = told.master;
    status.no_master = told.no_master;
}
