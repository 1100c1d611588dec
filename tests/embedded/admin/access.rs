//! What each call of `admin.proto` gives a caller without a login, a monitor and an operator.
//!
//! The expectations follow docs/admin-access.md. They must not be derived from the broker's table of calls.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use prost::Message as _;
use replicamq::{Broker, Connection, Consumer, Message, Subscription};
use replicamq_proto::admin::v1::*;
use replicamq_proto::archive::v1 as archive;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use self::Outcome::{Bodies, Denied, Failed, Headers, Login, Served};
use super::{HISTORY, channel};
use crate::{ANY_PORT, memory, next};

const PROTO: &str = include_str!("../../../proto/replicamq/admin/v1/admin.proto");

/// Every message has this text as its body, and the other one in its headers.
const BODY: &str = "secret body";
const HEADER: &str = "secret header";

/// The hash of `a-long-test-password`, and the `Authorization` headers of the two users who have it.
const HASH: &str = "$argon2id$v=19$m=19456,t=2,p=1$zgw6kqYX1P9K5YiCZh4tbQ$dYmIbI8TrjoyqZBHVhyKaJN+oBMR5xdVxpi/1zl0IO8";
const MONITOR: &str = "Basic bW9uYTphLWxvbmctdGVzdC1wYXNzd29yZA==";
const OPERATOR: &str = "Basic b3R0bzphLWxvbmctdGVzdC1wYXNzd29yZA==";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// Refused for lack of a login.
    Login,
    /// Refused for lack of a role.
    Denied,
    /// Permitted, but the broker's state does not allow it.
    Failed(Code),
    /// Answered without any part of a message.
    Served,
    /// Answered with headers of a message, but no body.
    Headers,
    Bodies,
}

const MISSING: Outcome = Failed(Code::NotFound);
const IMPOSSIBLE: Outcome = Failed(Code::FailedPrecondition);

const CALLERS: [&str; 4] = [
    "no login, on a port that requires one",
    "no login, with users but neither a token nor admin_login",
    "a monitor",
    "an operator",
];

/// The name of a call, a request, and the outcome for each of [`CALLERS`].
type Case = (&'static str, Vec<u8>, [Outcome; 4]);

macro_rules! cases {
    ($($name:ident $($request:ident)::+ { $($field:ident: $value:expr),* } => $outcomes:expr;)+) => {
        vec![$({
            let request = &mut $($request)::+::default();
            $(request.$field = $value.into();)*
            (stringify!($name), request.encode_to_vec(), $outcomes)
        }),+]
    };
}

// It follows the macro, which it uses.
mod teams;

#[rustfmt::skip]
fn views() -> Vec<Case> {
    let view = [Login, Served, Served, Served];
    cases! {
        Health HealthRequest {} => [Served; 4];
        Status StatusRequest { with_durables: true } => view;
        History HistoryRequest {} => view;
        CopyHistory CopyHistoryRequest {} => view;
        Totals TotalsRequest {} => view;
        Network NetworkRequest {} => view;
        Destinations DestinationsRequest {} => view;
        Durables DurablesRequest {} => view;
        ListDestinations ListDestinationsRequest {} => view;
        GetDestination DestinationRequest { kind: "queue", name: "orders" } => view;
        ListManaged ListManagedRequest { kind: "queue" } => view;
        GetManaged DestinationRequest { kind: "queue", name: "orders" } => view;
        ListConnections ListConnectionsRequest {} => view;
        ListConsumers ListConsumersRequest {} => view;
        ListProducers ListProducersRequest {} => view;
        ListDurables ListDurablesRequest {} => view;
        ListScheduled ListScheduledRequest {} => view;
        ListMqttSessions ListMqttSessionsRequest {} => view;
        ListHistories ListHistoriesRequest {} => view;
        Restorable RestorableRequest { name: "orders" } => view;
        Transactions TransactionsRequest {} => view;
        ListDefinitions ListDefinitionsRequest { kind: "policy" } => view;
        Operate OperateRequest { queue: "orders", action: QueueAction::DeleteMessages, messages_max: 9_u64, dry_run: true } => view;
        Operate OperateRequest { queue: "orders", action: QueueAction::Pause, dry_run: true } => view;
        Transfer TransferRequest { dry_run: true } => [Login, IMPOSSIBLE, IMPOSSIBLE, IMPOSSIBLE];
    }
}

fn purged() -> HistoryFilter {
    HistoryFilter {
        destination: "purged".to_owned(),
        ..Default::default()
    }
}

/// `job` is the id of a scheduled message, and `entry` locates a message in history.
#[rustfmt::skip]
fn reads_and_sends(job: &str, entry: MessageLocator) -> Vec<Case> {
    let headers = [Login, Login, Headers, Headers];
    let bodies = [Login, Login, Headers, Bodies];
    let for_admins = [Login, Login, Denied, Denied];
    let at = |kind: &str, name: &str, position: &str| MessageLocator {
        kind: kind.to_owned(), name: name.to_owned(), position: position.to_owned(), ..Default::default()
    };
    let topic = BrowseRequest { queue: "prices".to_owned(), body_bytes_max: 100, ..Default::default() };
    let orders = || archive::Target { kind: archive::TargetKind::Queue.into(), name: "orders".to_owned(), ..Default::default() };
    cases! {
        Browse BrowseRequest { queue: "orders", body_bytes_max: 100_u32 } => bodies;
        BrowseDurable BrowseDurableRequest { client_id: "shop", name: "audit", body_bytes_max: 100_u32 } => bodies;
        BrowseTopic BrowseTopicRequest { page: topic } => bodies;
        GetMessage GetMessageRequest { message: at("queue", "orders", "0"), body_bytes_max: 100_u32 } => bodies;
        GetMessage GetMessageRequest { message: at("scheduled", job, ""), body_bytes_max: 100_u32 } => bodies;
        GetMessage GetMessageRequest { message: entry, body_bytes_max: 100_u32 } => bodies;
        ListRetained ListRetainedRequest {} => [Login, Login, Served, Bodies];
        ReadBody MessageLocator { kind: "queue", name: "orders", position: "0" } => [Login, Login, Denied, Bodies];
        FindMessage FindMessageRequest { id: "ID:orders" } => headers;
        ListHistory ListHistoryRequest { filter: purged() } => headers;
        DeadLetters DeadLettersRequest { queue: "orders" } => headers;
        ListGroups DestinationRequest { kind: "queue", name: "grouped" } => headers;
        ListWaitingGroups DestinationRequest { kind: "queue", name: "grouped" } => [Login, Login, Served, Served];

        Send SendRequest { kind: "queue", name: "spare" } => [Login, Login, Denied, Served];
        ReplayHistory ChangeHistoryRequest { filter: purged() } => [Login, Login, Denied, Served];

        Backup BackupRequest {} => for_admins;
        ListTargets archive::ListTargetsRequest {} => for_admins;
        Export archive::ExportRequest { target: orders() } => for_admins;
        ExportBody archive::ExportBodyRequest {} => for_admins;
        Import archive::ImportRequest { source: "test", target: orders() } => for_admins;
        ImportBody archive::ImportBodyRequest {} => for_admins;
    }
}

/// The order matters: later requests use the queues and subscriptions that earlier ones create.
#[rustfmt::skip]
fn changes_and_definitions() -> Vec<Case> {
    let for_operators = |outcome| [Login, outcome, Denied, outcome];
    let for_admins = |outcome| [Login, outcome, Denied, Denied];
    cases! {
        CreateDestination DestinationRequest { kind: "queue", name: "spare" } => for_operators(Served);
        Operate OperateRequest { queue: "orders", action: QueueAction::Copy, to: "spare", messages_max: 1_u64 } => for_operators(Served);
        Operate OperateRequest { queue: "spare", action: QueueAction::Move, to: "other", messages_max: 1_u64 } => for_operators(Served);
        Operate OperateRequest { queue: "spare", action: QueueAction::Retry } => for_operators(Served);
        Operate OperateRequest { queue: "spare", action: QueueAction::RetryNow, message_id: "none" } => for_operators(Served);
        Operate OperateRequest { queue: "spare", action: QueueAction::DeadLetter, message_id: "none" } => for_operators(Served);
        Operate OperateRequest { queue: "spare", action: QueueAction::DeleteMessages } => for_operators(Served);
        Operate OperateRequest { queue: "spare", action: QueueAction::Pause } => for_operators(Served);
        Operate OperateRequest { queue: "spare", action: QueueAction::Resume } => for_operators(Served);
        RemoveGroups RemoveGroupsRequest { kind: "queue", name: "spare" } => for_operators(Served);
        ResetStatistics ResetStatisticsRequest { kind: "broker" } => for_operators(Served);
        CreateDurable CreateDurableRequest { client_id: "shop", name: "spare", topic: "spare" } => for_operators(Served);
        PurgeDurable PurgeDurableRequest { client_id: "shop", name: "spare" } => for_operators(Served);
        RemoveDurableMessage RemoveDurableMessageRequest { client_id: "shop", name: "spare", id: "ID:none" } => for_operators(Served);
        DeleteScheduled DeleteScheduledRequest { all: true } => for_operators(Served);
        DeleteRetained DeleteRetainedRequest { name: "prices" } => for_operators(Served);
        CloseConnection CloseConnectionRequest { id: 999_999_u64 } => for_operators(MISSING);

        Operate OperateRequest { queue: "other", action: QueueAction::Delete } => for_admins(Served);
        Operate OperateRequest { client_id: "shop", queue: "spare", action: QueueAction::DeleteDurable } => for_admins(Served);
        DeleteDestination DestinationRequest { kind: "queue", name: "spare" } => for_admins(Served);
        DeleteMqttSession DeleteMqttSessionRequest { client_id: "none" } => for_admins(MISSING);
        DeleteMqttSubscription DeleteMqttSubscriptionRequest { client_id: "none", filter: "a" } => for_admins(MISSING);
        EraseHistory ChangeHistoryRequest { filter: purged() } => for_admins(Served);
        Transactions TransactionsRequest { xid: "XID:[7,globalId=0a,branchId=]", decision: "commit" } => for_admins(IMPOSSIBLE);
        ReleasePeer ReleasePeerRequest { broker: "none" } => for_admins(MISSING);
        Transfer TransferRequest {} => for_admins(IMPOSSIBLE);
        HandOver HandOverRequest {} => for_admins(IMPOSSIBLE);
        ChangeSite ChangeSiteRequest { action: SiteAction::Switchover } => for_admins(IMPOSSIBLE);
        ForceSwitchover ChangeSiteRequest {} => for_admins(IMPOSSIBLE);
        YieldSite ChangeSiteRequest {} => for_admins(IMPOSSIBLE);
        Reload ReloadRequest { dry_run: true } => for_admins(Served);
        Explain ExplainRequest { user: "mona", action: "read", destination: "/queue/orders" } => for_admins(Served);
        GetDefinitions GetDefinitionsRequest {} => for_admins(Served);
        ListDefinitions ListDefinitionsRequest { kind: "user" } => for_admins(Served);
        AdoptDefinitions AdoptDefinitionsRequest { dry_run: true } => for_admins(Served);
        ApplyDefinitions ApplyDefinitionsRequest { dry_run: true } => for_admins(IMPOSSIBLE);
        EditDefinition EditDefinitionRequest { kind: "user", name: "mona", delete: true } => for_admins(IMPOSSIBLE);
        RestoreDefinitions RestoreDefinitionsRequest { version: 9_u64 } => for_admins(MISSING);
        ListPreviousLogins ListPreviousLoginsRequest { user: "mona" } => for_admins(Served);
        // Only another node may make this call.
        FollowDefinitions FollowDefinitionsRequest {} => for_admins(Denied);
    }
}

fn all_cases(job: &str, entry: MessageLocator) -> Vec<Case> {
    let messages = reads_and_sends(job, entry);
    [views(), messages, changes_and_definitions()].concat()
}

/// The cases for a filled broker that has an operator.
async fn cases_for(channel: &Channel) -> Vec<Case> {
    let ask = |name, request| call(channel.clone(), name, request, Some(OPERATOR));
    let jobs = ask("ListScheduled", Vec::new()).await.expect("it answers");
    let jobs = ListScheduledResponse::decode(&*jobs).expect("it is valid");
    let search = FindMessageRequest {
        id: "ID:purged".to_owned(),
        from: String::new(),
    };
    let found = ask("FindMessage", search.encode_to_vec()).await;
    let found = FindMessageResponse::decode(&*found.expect("it answers"));
    let entry = found.expect("it is valid").copies.remove(0).locator;
    all_cases(&jobs.jobs[0].id, entry.expect("a copy has a locator"))
}

async fn started(settings: &str) -> Broker {
    let builder = memory().admin(ANY_PORT);
    let broker = builder.toml(&format!("{settings}\n{HISTORY}")).start();
    broker.await.expect("the broker starts")
}

async fn filled(settings: &str) -> (Broker, Connection, Consumer) {
    let broker = started(settings).await;
    let (connection, owner) = fill(&broker).await;
    (broker, connection, owner)
}

/// Puts a message in each place from which a call can read one.
async fn fill(broker: &Broker) -> (Connection, Consumer) {
    let connection = broker
        .connect_as("shop")
        .await
        .expect("it accepts a connection");
    let durable = Subscription::new("/topic/prices").durable("audit");
    let durable = connection.subscribe(durable).await.expect("it subscribes");
    durable.close().await.expect("it detaches");
    let message = |id: &str| {
        let message = Message::text(BODY).with_id(id).with_group(HEADER);
        message.with_property("dlqDeliveryFailureCause", HEADER)
    };
    let hour = Duration::from_hours(1);
    for (destination, message) in [
        ("orders", message("ID:orders")),
        ("grouped", message("ID:grouped")),
        ("purged", message("ID:purged")),
        ("later", message("ID:later").with_delay(hour)),
        (
            "/topic/prices",
            message("ID:prices").with_property("ActiveMQ.Retain", true),
        ),
    ] {
        connection
            .send(destination, message)
            .await
            .expect("it is stored");
    }
    assert_eq!(broker.admin().purge("purged", "").await, Ok(1));
    let mut owner = connection
        .subscribe("grouped")
        .await
        .expect("it subscribes");
    next(&mut owner)
        .await
        .ack()
        .await
        .expect("it is acknowledged");
    (connection, owner)
}

#[tokio::test]
async fn each_call_gives_each_caller_what_the_manual_promises() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("users");
    std::fs::write(&file, format!("mona:{HASH}:watch\notto:{HASH}:support\n")).unwrap();
    let users = format!("users_file = '{}'", file.display());
    let roles = format!("{users}\nmonitor_groups = 'watch'\noperator_groups = 'support'");
    let (guarded, open) = (filled(&roles).await, filled(&users).await);
    let (to_guarded, to_open) = (channel(&guarded.0).await, channel(&open.0).await);
    let callers = [
        (&to_guarded, None),
        (&to_open, None),
        (&to_guarded, Some(MONITOR)),
        (&to_guarded, Some(OPERATOR)),
    ];

    let cases = cases_for(&to_guarded).await;
    let declared = PROTO.lines().filter_map(|line| {
        let (name, _) = line.trim().strip_prefix("rpc ")?.split_once('(')?;
        Some(name)
    });
    let covered: BTreeSet<_> = cases.iter().map(|(name, ..)| *name).collect();
    assert_eq!(declared.collect::<BTreeSet<_>>(), covered);

    let mut wrong = Vec::new();
    for (name, request, expected) in cases {
        for (index, (channel, login)) in callers.into_iter().enumerate() {
            let answer = call(channel.clone(), name, request.clone(), login).await;
            let (got, expected) = (outcome(&answer), expected[index]);
            if got != expected {
                let reason = answer.as_ref().err().map_or("", Status::message);
                let caller = CALLERS[index];
                wrong.push(format!(
                    "{name}, {caller}: {got:?}, not {expected:?} {reason}"
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));

    // Only dry runs had this queue as their subject.
    let orders = crate::destination(&guarded.0, "/queue/orders")
        .await
        .unwrap();
    assert_eq!((orders.depth, orders.is_paused), (1, false));
}

#[tokio::test]
async fn where_clients_need_no_login_a_local_caller_can_undo_its_purge_but_not_read() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("definitions.toml");
    let user = format!("[[user]]\nname = 'mona'\npassword_hash = '{HASH}'");
    std::fs::write(&file, format!("require_login = false\n{user}\n{HISTORY}")).unwrap();
    let (broker, ..) = &filled(&format!("definitions_file = '{}'", file.display())).await;
    let channel = channel(broker).await;
    let cases = reads_and_sends("", MessageLocator::default());
    for (name, request, _) in cases {
        let expected = if name == "ReplayHistory" {
            Served
        } else {
            Login
        };
        let answer = call(channel.clone(), name, request, None).await;
        assert_eq!(outcome(&answer), expected, "{name}");
    }
}

fn outcome(answer: &Result<Vec<u8>, Status>) -> Outcome {
    match answer.as_ref().map(|bytes| String::from_utf8_lossy(bytes)) {
        Ok(text) if text.contains(BODY) => Bodies,
        Ok(text) if text.contains(HEADER) => Headers,
        Ok(_) => Served,
        Err(status) => match status.code() {
            Code::Unauthenticated => Login,
            Code::PermissionDenied => Denied,
            code => Failed(code),
        },
    }
}

/// Returns the encoded responses. On the wire, a unary call is a stream of one.
async fn call(
    channel: Channel,
    name: &str,
    request: Vec<u8>,
    login: Option<&'static str>,
) -> Result<Vec<u8>, Status> {
    let mut request = Request::new(request);
    if let Some(login) = login {
        let metadata = request.metadata_mut();
        metadata.insert("authorization", login.parse().expect("it is ASCII"));
    }
    let path = format!("/replicamq.admin.v1.Admin/{name}")
        .parse()
        .expect("it is a path");
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.expect("the broker listens");
    let responses = client.server_streaming(request, path, Encoded).await?;
    let (mut responses, mut all) = (responses.into_inner(), Vec::new());
    while let Some(response) = responses.message().await? {
        all.extend(response);
    }
    Ok(all)
}

/// Passes messages on as bytes.
struct Encoded;

impl Codec for Encoded {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Encoded {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
