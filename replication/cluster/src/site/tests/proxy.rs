//! A round-robin TCP load balancer that can stop forwarding.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

pub(super) struct Proxy {
    pub(super) address: String,
    /// Whether data is held back toward the listener, and toward the dialer.
    pub(super) held: watch::Sender<[bool; 2]>,
    _task: JoinSet<()>,
}

impl Proxy {
    pub(super) async fn start(targets: Vec<String>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (held, holding) = watch::channel([false; 2]);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            for target in targets.iter().cycle() {
                let (mut dialer, _) = listener.accept().await.unwrap();
                let mut target = TcpStream::connect(target).await.unwrap();
                let holding = holding.clone();
                connections.spawn(async move {
                    let (dialer, target) = (dialer.split(), target.split());
                    tokio::join!(
                        forward(dialer.0, target.1, holding.clone(), 0),
                        forward(target.0, dialer.1, holding, 1)
                    );
                });
            }
        });
        Self {
            address,
            held,
            _task: task,
        }
    }
}

async fn forward(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    mut held: watch::Receiver<[bool; 2]>,
    direction: usize,
) {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let count = from.read(&mut buffer).await.unwrap_or(0);
        drop(held.wait_for(|held| !held[direction]).await);
        if count == 0 || to.write_all(&buffer[..count]).await.is_err() {
            return drop(to.shutdown().await);
        }
    }
}
