//! How a client's socket is set up, and how it is left.

use std::io;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt, Interest};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use replicamq_transport::stream::Stream;

/// After a failed accept, so that the failure does not become a busy loop.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// A machine that has said nothing for so long is asked whether it is still there, …
const KEEPALIVE_IDLE: Duration = Duration::from_mins(1);
/// … again after so long, …
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// … and is gone when so many questions had no answer.
const KEEPALIVE_RETRIES: u32 = 3;

/// How often a client of which nothing is read is looked at, once it has sent something.
const HUNG_UP_EVERY: Duration = Duration::from_millis(100);

/// How long the last word to a client may take to arrive, …
const FAREWELL_MAX: Duration = Duration::from_secs(10);
/// … and how much it may send meanwhile: more than the largest frame that it began before
/// it was told to stop.
const FAREWELL_BYTES_MAX: u64 = 64 << 20;

/// A client that vanishes without a word keeps its messages no longer than it must, whether
/// or not it agreed to heart-beats.
pub(crate) fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_IDLE)
        .with_interval(KEEPALIVE_INTERVAL)
        .with_retries(KEEPALIVE_RETRIES);
    // No TCP_USER_TIMEOUT: it would also end the connection of a program that is there and works for long
    // on one message.
    SockRef::from(stream).set_tcp_keepalive(&keepalive)
}

/// Only Linux has this option. If it fails, the socket is broken, which the next write reports.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub(super) fn limit_unsent(stream: &TcpStream, bytes: u32) {
    #[cfg(target_os = "linux")]
    drop(SockRef::from(stream).set_tcp_notsent_lowat(bytes));
}

/// What the client said and nobody has read yet.
pub(super) fn unread_bytes(stream: &TcpStream) -> u64 {
    rustix::io::ioctl_fionread(stream).unwrap_or_default()
}

/// Waits until the client hangs up, whatever it sent before: nothing is read.
pub(super) async fn hung_up(stream: &TcpStream) -> io::Result<()> {
    while !stream.ready(Interest::READABLE).await?.is_read_closed() {
        sleep(HUNG_UP_EVERY).await;
    }
    Ok(())
}

/// Closes a connection so that what was written last arrives. To close a socket that holds
/// unread input is to reset the connection, and with a reset the client's system throws away
/// what the client has not read yet: the ERROR that tells it why.
pub(super) async fn leave(stream: Stream) {
    let farewell = async {
        let socket = stream.shutdown().await?;
        let mut rest = socket.take(FAREWELL_BYTES_MAX);
        tokio::io::copy(&mut rest, &mut tokio::io::sink()).await
    };
    // Whether the client heard it or is gone: this was all that could be done for it.
    drop(timeout(FAREWELL_MAX, farewell).await);
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_client_that_hangs_up_is_noticed_behind_what_it_sent() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (client, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
        let (stream, mut client) = (accepted.unwrap().0, client.unwrap());
        client.write_all(b"unread").await.unwrap();
        assert!(timeout(HUNG_UP_EVERY * 3, hung_up(&stream)).await.is_err());
        drop(client);
        hung_up(&stream).await.unwrap();
    }

    #[tokio::test]
    async fn a_client_that_vanishes_is_noticed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (client, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
        let (stream, _client) = (accepted.unwrap().0, client.unwrap());
        prepare(&stream).unwrap();
        let socket = SockRef::from(&stream);
        assert!(socket.keepalive().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap(), KEEPALIVE_IDLE);
        assert_eq!(socket.tcp_keepalive_interval().unwrap(), KEEPALIVE_INTERVAL);
        assert_eq!(socket.tcp_keepalive_retries().unwrap(), KEEPALIVE_RETRIES);
    }
}
