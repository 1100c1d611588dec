//! Heartbeats under back-pressure and without a lease.

use super::*;
use crate::base::inbox::Signals;

const SUBSCRIBE: &[u8] = b"SUBSCRIBE\nid:s\ndestination:/queue/a\n\n\0";

fn with_heartbeats() -> Settings {
    Settings::new(SessionConfig {
        stomp: beating(),
        ..SessionConfig::default()
    })
}

async fn subscriber(port: &mut Port) -> (TcpStream, Known) {
    let (mut client, known) = port.connected("heart-beat:0,100\n").await;
    client.write_all(SUBSCRIBE).await.unwrap();
    assert!(matches!(port.hears().await, Command::Subscribe(_)));
    (client, known)
}

/// Reads several heartbeats, and nothing else.
async fn expect_heartbeats(client: &mut TcpStream) {
    let mut beats = [0; 5];
    let read = timeout(PATIENCE, client.read_exact(&mut beats)).await;
    read.expect("heartbeats arrive").unwrap();
    assert_eq!(beats, [b'\n'; 5]);
}

/// Takes all of the inbox's capacity until the result is dropped.
async fn fill_inbox(port: &mut Port) -> Input {
    let filled = port.sender.commands(ConnectionId(0), vec![], usize::MAX);
    filled.await.unwrap();
    port.next().await
}

#[tokio::test]
async fn heartbeats_continue_while_the_inbox_is_full() {
    let mut port = Port::with(Arc::new(with_heartbeats()), Transport::Tcp).await;
    let (mut client, _known) = subscriber(&mut port).await;
    let full = fill_inbox(&mut port).await;
    let send = b"SEND\ndestination:/queue/b\n\nx\0";
    client.write_all(send).await.unwrap();
    expect_heartbeats(&mut client).await;
    assert!(port.inputs.try_recv().is_err());
    drop(full);
    assert_eq!(port.sent_to().await, "/queue/b");
}

#[tokio::test]
async fn heartbeats_overtake_a_message_that_waits_for_the_lease() {
    let (lease, held) = watch::channel(u64::MAX);
    let settings = with_heartbeats().with_lease(held);
    let mut port = Port::with(Arc::new(settings), Transport::Tcp).await;
    let (mut client, known) = subscriber(&mut port).await;
    lease.send_replace(0);
    known.deliver(1, &Arc::new(Message::default()));
    expect_heartbeats(&mut client).await;
    lease.send_replace(u64::MAX);
    assert!(until_nul(&mut client).await.starts_with("MESSAGE\n"));
}

#[tokio::test]
async fn heartbeats_stop_while_the_nodes_thread_hangs_without_a_lease() {
    let (lease, held) = watch::channel(u64::MAX);
    let settings = with_heartbeats().with_lease(held);
    let mut port = Port::with(Arc::new(settings), Transport::Tcp).await;
    let signals = Arc::new(Signals::default());
    let _reads = port
        .sender
        .configure(1 << 20, Arc::clone(&signals), |_, _| false);
    let (mut client, _known) = subscriber(&mut port).await;
    signals.turn_ms.store(1, Ordering::Relaxed);
    lease.send_replace(0);
    let interval = Duration::from_millis(BEATS.send_ms);
    let silence = async { while timeout(4 * interval, client.read_u8()).await.is_ok() {} };
    timeout(PATIENCE, silence).await.expect("heartbeats stop");
    signals.turn_ms.store(u64::MAX / 2, Ordering::Relaxed);
    expect_heartbeats(&mut client).await;
}

#[tokio::test]
async fn a_partly_written_message_is_finished_intact_while_the_inbox_is_full() {
    const BODY_BYTES: usize = 12 << 20;
    let mut port = Port::with(Arc::new(with_heartbeats()), Transport::Tcp).await;
    let (mut client, known) = subscriber(&mut port).await;
    let message = Message {
        body: vec![b'#'; BODY_BYTES].into(),
        ..Message::default()
    };
    known.deliver(1, &Arc::new(message));
    let _full = fill_inbox(&mut port).await;
    let read = async {
        while client.read_u8().await.unwrap() != b'#' {}
        let send = b"SEND\ndestination:/queue/b\n\nx\0";
        client.write_all(send).await.unwrap();
        let mut rest = vec![0; BODY_BYTES];
        client.read_exact(&mut rest).await.unwrap();
        rest
    };
    let mut rest = timeout(PATIENCE, read).await.expect("the message arrives");
    assert_eq!(rest.pop(), Some(0));
    assert!(!rest.contains(&b'\n'), "a heartbeat is inside the body");
    expect_heartbeats(&mut client).await;
}
