//! The in-process client exchanges messages with ActiveMQ's Java client and with a STOMP client.

use std::process::Command;

use replicamq::{Body, Message, Value};
use replicamq_harness::stomp::Client;
use replicamq_harness::wait::PATIENCE;

use crate::{ANY_PORT, memory, next, soon, start};

const TESTS: &str = env!("CARGO_MANIFEST_DIR");

fn class_path() -> String {
    let script = "from support.java.programs import CLASS_PATH; print(CLASS_PATH, end='')";
    let mut python = Command::new("python3");
    let output = python
        .args(["-B", "-c", script])
        .current_dir(TESTS)
        .output();
    String::from_utf8(output.expect("python3 runs").stdout).expect("paths are text")
}

#[tokio::test]
async fn java_and_rust_answer_each_other_with_typed_messages() {
    let (broker, connection) = start(memory().stomp(ANY_PORT).openwire(ANY_PORT)).await;
    let mut java = tokio::process::Command::new("java");
    java.args(["-cp", &class_path(), &format!("{TESTS}/embedded/Peer.java")]);
    let mut java = java
        .args(broker.client_urls())
        .kill_on_drop(true)
        .spawn()
        .unwrap();

    let mut requests = connection.subscribe("to-rust").await.unwrap();
    let request = next(&mut requests).await;
    assert_eq!(request.as_text(), Some("größe 😀"));
    assert_eq!(request.property("count"), Some(&Value::Long(7)));
    let reply = Message::map([("total", 2.5)]).with_property("ok", true);
    connection.reply(&request, reply).await.unwrap();

    let request = Message::text("é😀".repeat(400_000)).with_property("n", 21);
    let reply = connection
        .request("to-java", request, PATIENCE)
        .await
        .unwrap();
    let expected = Message::map([("length", 1_200_000), ("twice", 42)]);
    assert_eq!(reply.body(), expected.body());
    assert!(soon(java.wait()).await.unwrap().success());
}

#[tokio::test]
async fn stomp_headers_are_string_properties() {
    let (broker, connection) = start(memory().stomp(ANY_PORT)).await;
    let mut stomp = Client::connect(broker.stomp_address().unwrap()).unwrap();
    let headers = [
        ("destination", "/queue/in"),
        ("correlation-id", "c"),
        ("size", "9"),
    ];
    stomp.ask("SEND", &headers, "hello").unwrap();
    let mut input = connection.subscribe("in").await.unwrap();
    let got = next(&mut input).await;
    assert_eq!(
        (got.as_text(), got.correlation_id()),
        (Some("hello"), Some("c"))
    );
    assert_eq!(got.properties(), &[("size".to_owned(), "9".into())].into());

    let message = Message::new(Body::Text("größe".into())).with_property("size", 9);
    connection.send("out", message).await.unwrap();
    stomp.subscribe("/queue/out").unwrap();
    let frame = stomp.read().unwrap();
    assert_eq!((&*frame.text(), frame.header("size")), ("größe", "9"));
}
