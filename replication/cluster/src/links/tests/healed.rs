//! Calls to a node after a partition has healed.

use super::*;

/// Relays connections. A change of `partitions` silences the open ones for good, as TCP's backoff does for a while.
async fn relay(listener: TcpListener, to: SocketAddr, partitions: watch::Receiver<()>) {
    let mut connections = JoinSet::new();
    loop {
        let (mut client, _) = listener.accept().await.unwrap();
        let mut server = TcpStream::connect(to).await.unwrap();
        let mut partitions = partitions.clone();
        partitions.mark_unchanged();
        connections.spawn(async move {
            tokio::select! {
                biased;
                _ = partitions.changed() => std::future::pending().await,
                _ = tokio::io::copy_bidirectional(&mut client, &mut server) => {}
            }
        });
    }
}

#[tokio::test]
async fn a_replica_that_follows_again_can_call_its_master_at_once() {
    let (mut a, mut b) = pair();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    b.knows(&[("a", listener.local_addr().unwrap())]);
    let (partition, partitions) = watch::channel(());
    let mut tasks = JoinSet::new();
    tasks.spawn(relay(listener, a.links.address(), partitions));
    b.links.send(&a.id, Message::Ask);
    assert_eq!(a.message("b").await, Message::Ask);

    partition.send_replace(());
    b.links.follow(&a.id, &hello());
    assert_eq!(a.message("b").await, Message::Hello(hello()));
    a.links.send(&b.id, entries(13, 10));
    assert_eq!(b.message("a").await, entries(13, 10));
    b.links.send(&a.id, Message::Ask);
    assert_eq!(a.message("b").await, Message::Ask);
}
