//! Repeats every case of the table for the role `team`, so a new call cannot escape its scope.

use super::*;

/// The first user has `admin` on the names under `mine`, and the second on all names.
const TEAM: &str = "Basic dGVzczphLWxvbmctdGVzdC1wYXNzd29yZA==";
const OWNER: &str = "Basic b3dlbjphLWxvbmctdGVzdC1wYXNzd29yZA==";

const RULES: &str = "
team_groups = 'small, large'
operator_groups = 'support'
permission = [
    { queue = 'mine.>', topic = 'mine.>', admin = 'small' },
    { queue = '>', topic = '>', admin = 'large', read = 'small', write = 'small' },
]";

async fn empty() -> (Broker, Channel, tempfile::TempDir) {
    let folder = tempfile::tempdir().expect("it is created");
    let file = folder.path().join("users");
    let users = format!("tess:{HASH}:small\nowen:{HASH}:large\notto:{HASH}:support\n");
    std::fs::write(&file, users).expect("it is written");
    let broker = started(&format!("users_file = '{}'\n{RULES}", file.display())).await;
    let channel = channel(&broker).await;
    (broker, channel, folder)
}

/// The response or the error as text. A search is continued to its end, because its steps depend on time.
async fn answer(channel: &Channel, name: &str, request: &[u8]) -> Result<String, String> {
    let mut request = request.to_vec();
    let mut earlier = String::new();
    loop {
        let response = call(channel.clone(), name, request.clone(), Some(TEAM)).await;
        let response = response.map_err(|it| format!("{:?}: {}", it.code(), it.message()))?;
        let step = FindMessageResponse::decode(&*response).unwrap_or_default();
        if name != "FindMessage" || step.next.is_empty() {
            return Ok(earlier + &response.escape_ascii().to_string());
        }
        earlier.extend(step.copies.iter().map(|it| &*it.destination));
        let mut next = FindMessageRequest::decode(&*request).expect("it was encoded");
        next.from = step.next;
        request = next.encode_to_vec();
    }
}

#[tokio::test]
async fn no_call_shows_or_changes_the_objects_of_another_team() {
    let (broker, channel, _folder) = empty().await;
    let mut before = Vec::new();
    for (name, request, _) in all_cases("", MessageLocator::default()) {
        before.push((answer(&channel, name, &request).await, request));
    }

    let _clients = fill(&broker).await;
    let cases = cases_for(&channel).await;
    for ((name, request, _), (expected, earlier)) in cases.iter().zip(before) {
        let got = answer(&channel, name, request).await;
        if *request == earlier {
            assert_eq!(got, expected, "{name}");
        } else {
            // The request has the id of an object, which was not known before.
            let error = got.expect_err(name);
            assert!(error.starts_with("NotFound"), "{name}: {error}");
        }
    }

    // The owner finds everything as an operator does, so the calls above have changed nothing.
    let mut refused = Vec::new();
    for (name, request, [.., expected]) in cases {
        match outcome(&call(channel.clone(), name, request, Some(OWNER)).await) {
            Denied if expected != Denied => refused.push(name),
            got => assert_eq!(got, expected, "{name}"),
        }
    }
    let whole_broker = "History CopyHistory Network Transactions ListDefinitions Transfer ResetStatistics DeleteScheduled";
    assert_eq!(refused.join(" "), whole_broker);
}

#[rustfmt::skip]
fn across_the_boundary() -> Vec<(&'static str, Vec<u8>, Outcome)> {
    let own = || HistoryFilter { destination: "mine.q".to_owned(), ..Default::default() };
    cases! {
        Send SendRequest { kind: "queue", name: "mine.q" } => Served;
        Send SendRequest { kind: "queue", name: "mine.q,orders" } => Denied;
        Send SendRequest { kind: "topic", name: ">" } => Denied;
        Send SendRequest { kind: "temp-queue", name: "mine.q" } => Denied;
        Browse BrowseRequest { queue: "mine.q,orders" } => Denied;
        Browse BrowseRequest { queue: "*.q" } => MISSING;
        Operate OperateRequest { queue: "mine.q", action: QueueAction::Copy, to: "/topic/mine.t", messages_max: 1_u64 } => Served;
        Operate OperateRequest { queue: "mine.q", action: QueueAction::Copy, to: "orders", messages_max: 1_u64 } => Denied;
        Operate OperateRequest { queue: "mine.q", action: QueueAction::Move, to: "mine.r,orders", messages_max: 1_u64 } => Denied;
        Operate OperateRequest { queue: "orders", action: QueueAction::Move, to: "mine.q", messages_max: 1_u64 } => Denied;
        Operate OperateRequest { queue: "mine.q", action: QueueAction::DeadLetter, message_id: "none" } => Served;
        Operate OperateRequest { queue: "mine.q", action: QueueAction::DeadLetter, message_id: "none", close_connection: 1_u64 } => MISSING;
        Operate OperateRequest { queue: "mine.q", action: QueueAction::DeleteMessages, messages_max: 9_u64 } => Served;
        ReplayHistory ChangeHistoryRequest { filter: own(), to: "mine.r" } => Served;
        ReplayHistory ChangeHistoryRequest { filter: own(), to: "orders" } => Denied;
        ReplayHistory ChangeHistoryRequest { filter: purged(), to: "mine.q" } => Denied;
        CreateDurable CreateDurableRequest { client_id: "tess", name: "own", topic: "/topic/mine.t" } => Served;
        BrowseDurable BrowseDurableRequest { client_id: "tess", name: "own" } => Served;
        BrowseDurable BrowseDurableRequest { client_id: "shop", name: "both" } => MISSING;
        PurgeDurable PurgeDurableRequest { client_id: "shop", name: "both" } => MISSING;
    }
}

#[tokio::test]
async fn every_source_and_target_must_belong_to_the_team() {
    let (broker, channel, _folder) = empty().await;
    let (connection, _consumer) = fill(&broker).await;
    let both = Subscription::new("/topic/mine.t,/topic/prices").durable("both");
    let _both = connection.subscribe(both).await.unwrap();
    for (name, request, expected) in across_the_boundary() {
        let shown = request.escape_ascii().to_string();
        let answer = call(channel.clone(), name, request, Some(TEAM)).await;
        assert_eq!(outcome(&answer), expected, "{name} {shown}");
    }
}

#[tokio::test]
async fn a_page_of_destinations_is_full_however_many_others_precede_it() {
    let (broker, channel, _folder) = empty().await;
    let connection = broker.connect().await.unwrap();
    let foreign = (0..600).map(|number| format!("a.{number}"));
    for name in foreign.chain(["mine.1", "mine.2", "mine.3", "z"].map(str::to_owned)) {
        connection.send(&name, Message::text("")).await.unwrap();
    }
    let mut request = DestinationsRequest {
        limit: 2,
        ..Default::default()
    };
    for expected in [&["mine.1", "mine.2"][..], &["mine.3"]] {
        let encoded = request.encode_to_vec();
        let page = call(channel.clone(), "Destinations", encoded, Some(TEAM)).await;
        let mut page = DestinationsResponse::decode(&*page.unwrap()).unwrap();
        let names: Vec<_> = page.destinations.iter().map(|it| &it.name).collect();
        assert_eq!(names, expected);
        request.after = page.destinations.pop();
    }
}
