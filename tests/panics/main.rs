//! Panics in an embedded broker. The broker has no code that panics on request, so the logger panics on a chosen line.

mod tripwire;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use replicamq::gateway::{Context, Listener};
use replicamq::host::{self, Observer};
use replicamq::{Broker, Builder, Error, Gateways};
use replicamq_config::Embedded;
use replicamq_harness::stomp::Client;
use replicamq_harness::wait::PATIENCE;
use replicamq_harness::zookeeper::ZooKeeper;
use replicamq_panics::Scope;
use replicamq_proto::admin::v1::StatusRequest;
use replicamq_proto::admin::v1::admin_client::AdminClient;
use tempfile::{NamedTempFile, TempDir};
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;
use tripwire::Tripwire;

const ANY_PORT: &str = "tcp://127.0.0.1:0";

fn builder() -> Builder {
    Broker::builder().memory().stomp(ANY_PORT)
}

fn client(broker: &Broker) -> Client {
    Client::connect(broker.stomp_address().expect("it has the port")).expect("the broker serves")
}

fn address(broker: &Broker, scheme: &str) -> SocketAddr {
    let urls = broker.client_urls();
    let url = urls.iter().find(|url| url.starts_with(scheme));
    let port = url.and_then(|url| url.rsplit(':').next()?.parse().ok());
    ([127, 0, 0, 1], port.expect("it has the port")).into()
}

/// Everything that the broker sends until it closes the connection.
fn exchange(address: SocketAddr, request: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("the port is open");
    stream
        .set_read_timeout(Some(PATIENCE))
        .expect("the time is not zero");
    stream
        .write_all(request.as_bytes())
        .expect("the broker reads");
    let mut response = String::new();
    stream
        .read_to_string(&mut response)
        .expect("the broker closes the connection");
    response
}

fn http(address: SocketAddr, start: &str, header: &str) -> String {
    let head = "HTTP/1.1\r\nHost: localhost\r\nConnection: close";
    exchange(address, &format!("{start} {head}\r\n{header}\r\n\r\n"))
}

#[tokio::test]
async fn a_session_that_panics_returns_its_messages_and_its_slot() {
    for io_threads in [0, 2] {
        let builder = builder()
            .set("io_threads", io_threads)
            .set("connections_max", 2);
        let tripwire = Tripwire::arm("TRIP", Scope::Connection).await;
        let broker = builder.start().await.unwrap();
        let (mut victim, mut bystander) = (client(&broker), client(&broker));
        victim.subscribe("/queue/a").unwrap();
        bystander.send("/queue/a", "held").unwrap();
        assert_eq!(victim.read().unwrap().text(), "held");
        bystander.subscribe("/queue/a").unwrap();

        victim.write("TRIP", &[], "");
        victim.flush().unwrap();
        tripwire.contained().await;
        let message = bystander.read().unwrap();
        assert_eq!(
            (&*message.text(), message.header("redelivered")),
            ("held", "true")
        );
        client(&broker).send("/queue/b", "x").unwrap();
        broker.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn a_bridge_that_panics_is_dialed_again() {
    // This line is logged with a lock held, which the next attempt needs.
    let tripwire = Tripwire::arm("connected to broker", Scope::Bridge).await;
    let far = builder().openwire(ANY_PORT).set("broker_name", "far");
    let far = far.start().await.unwrap();
    let uri = format!("static:(tcp://{})", far.openwire_address().unwrap());
    let near = builder().toml(&format!("[[network]]\nuri = \"{uri}\""));
    let near = near.start().await.unwrap();
    tripwire.contained().await;
    let mut consumer = client(&far);
    consumer.subscribe("/queue/a").unwrap();
    client(&near).send("/queue/a", "forwarded").unwrap();
    assert_eq!(consumer.read().unwrap().text(), "forwarded");
}

#[tokio::test]
async fn a_gateway_client_that_panics_releases_its_memory() {
    async fn serve(listener: Listener, context: Context) {
        let shared = context.clone();
        let serve = move |mut stream: tokio::net::TcpStream, _| {
            let context = shared.clone();
            async move {
                let _whole_share = context.reserve_inbound(usize::MAX).await;
                tracing::warn!("TRIP");
                stream.write_all(b"served").await.unwrap();
            }
        };
        listener.serve(&context, serve).await;
    }
    let tripwire = Tripwire::arm("TRIP", Scope::Gateway).await;
    let mut gateways = Gateways::default();
    gateways.http = Some(|listener, context| Box::pin(serve(listener, context)));
    let builder = builder().gateways(gateways).openwire("http://127.0.0.1:0");
    let broker = builder.start().await.unwrap();
    assert_eq!(exchange(address(&broker, "http"), ""), "");
    tripwire.contained().await;
    assert_eq!(exchange(address(&broker, "http"), ""), "served");
}

#[tokio::test]
async fn an_http_tunnel_that_panics_frees_its_name() {
    let tripwire = Tripwire::arm("an HTTP tunnel", Scope::Gateway).await;
    let builder = builder().gateways(replicamq_gateways::all());
    let builder = builder
        .openwire("http://127.0.0.1:0")
        .set("connect_timeout", "2s");
    let broker = builder.start().await.unwrap();
    let open = || http(address(&broker, "http"), "HEAD /", "clientID: same");
    assert!(open().starts_with("HTTP/1.1 200"));
    tripwire.contained().await;
    assert!(open().starts_with("HTTP/1.1 200"));
}

#[tokio::test]
async fn a_panic_in_the_task_of_the_zookeeper_library_ends_only_its_session() {
    let (zookeeper, folder) = (ZooKeeper::start().unwrap(), TempDir::new().unwrap());
    // The library's own task logs each reply.
    let tripwire = Tripwire::arm("operation get reply", Scope::ZooKeeper).await;
    let builder = Broker::builder()
        .directory(folder.path())
        .cluster(&format!("127.0.0.1:{}", zookeeper.port()), "a")
        .set("bind", ANY_PORT)
        .set("replicas", 1);
    let broker = builder.start().await.unwrap();
    timeout(PATIENCE, broker.wait_until_master())
        .await
        .unwrap()
        .unwrap();
    tripwire.contained().await;
}

#[derive(Debug)]
struct Unobserved;

impl Observer for Unobserved {
    fn ready(&self) {}

    fn status(&self, _: &str) {}
}

fn users() -> NamedTempFile {
    let mut file = NamedTempFile::new().expect("a temporary file");
    file.write_all(b"shop=secret\n").expect("it is writable");
    file
}

#[tokio::test]
async fn an_admin_request_that_panics_gets_an_internal_error() {
    // The user TRIP, with two passwords.
    let logins = ["Basic VFJJUDp4", "Basic VFJJUDp5"];
    let tripwire = Tripwire::arm("TRIP", Scope::Admin).await;
    let users = users();
    let keys = format!(
        "store = 'memory'\nadmin = '{ANY_PORT}'\nsecurity_token = 'token'\nmonitor_groups = 'a'\nusers_properties = '{}'",
        users.path().display()
    );
    let source = Arc::new(Embedded {
        texts: vec![keys],
        ..Embedded::default()
    });
    let (config, routes) = (source.load().unwrap().config, replicamq_http::routes);
    let broker = host::launch(
        config,
        Arc::new(Unobserved),
        routes,
        Gateways::default(),
        source,
    )
    .unwrap();
    broker.wait_until_master().await.unwrap();
    let admin = broker.admin_address().unwrap();
    let metrics = |login: &str| http(admin, "GET /metrics", &format!("Authorization: {login}"));
    let response = metrics(logins[0]);
    assert!(response.starts_with("HTTP/1.1 500"), "{response}");
    tripwire.contained().await;
    drop(tripwire);

    let tripwire = Tripwire::arm("TRIP", Scope::Admin).await;
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{admin}")).unwrap();
    let mut grpc = AdminClient::new(endpoint.connect().await.unwrap());
    let request = |login: &str| {
        let mut request = tonic::Request::new(StatusRequest::default());
        request
            .metadata_mut()
            .insert("authorization", login.parse().unwrap());
        request
    };
    let failed = grpc.status(request(logins[1])).await.unwrap_err();
    assert_eq!(failed.code(), tonic::Code::Internal);
    tripwire.contained().await;
    grpc.status(request("Bearer token")).await.unwrap();
    assert!(metrics("Bearer token").contains("replicamq_panics_total{scope=\"admin\"} 2"));
}

#[tokio::test]
async fn a_panic_in_the_node_loop_stops_the_broker_although_a_client_caused_it() {
    assert_engine_panic_stops_broker(2).await;
}

#[tokio::test]
async fn a_panic_in_the_engine_stops_the_broker_although_a_connection_ran_it() {
    assert_engine_panic_stops_broker(0).await;
}

async fn assert_engine_panic_stops_broker(io_threads: usize) {
    // The engine writes the audit line for a denied send.
    let _tripwire = Tripwire::arm("TRIP", Scope::Connection).await;
    let users = users();
    let builder = builder()
        .set("users_properties", users.path().display())
        .set("io_threads", io_threads)
        .set("anonymous_access", true)
        .toml("[[permission]]\nqueue = 'open'\nread = '*'");
    let broker = builder.start().await.expect("the broker starts");
    let address = broker.stomp_address().expect("it has the port");
    let mut client = client(&broker);
    client.write("SEND", &[("destination", "/queue/TRIP")], "x");
    client.flush().expect("the broker reads");
    let stopped = timeout(PATIENCE, broker.stopped()).await.expect("it stops");
    assert_eq!(stopped, Err(Error::Panicked("tripped".to_owned())));
    assert!(TcpStream::connect(address).is_err());
}
