//! Tests of the link over loopback sockets. `tests/site_py/test_link.py` covers TLS.

mod proxy;

use std::time::Duration;

use futures::FutureExt;
use tokio::io::AsyncWriteExt;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::SiteLinkEvent::{Down, Message, Up};
use super::limits::{HEARTBEAT, OUTBOUND_MAX, PIECE_BYTES, SILENCE_MAX};
use super::*;
use proxy::Proxy;

const PATIENCE: Duration = Duration::from_mins(1);
const BYTES_MAX: usize = 40 << 20;

fn config(site: &str, peers: &[&str]) -> SiteLinkConfig {
    SiteLinkConfig {
        site: site.to_owned(),
        node: format!("{site}-1"),
        bind: Some(([127, 0, 0, 1], 0).into()),
        peers: peers.iter().map(ToString::to_string).collect(),
        token: "secret".to_owned(),
        secondary_token: Some("next".to_owned()),
        tls: None,
        tls_server_name: None,
        message_bytes_max: BYTES_MAX,
    }
}

fn master(config: SiteLinkConfig) -> SiteLink {
    let mut link = SiteLink::start(config).unwrap();
    link.set_master(Some(1));
    link
}

fn address(link: &SiteLink) -> String {
    link.local_address().unwrap().to_string()
}

async fn next(link: &mut SiteLink) -> SiteLinkEvent {
    timeout(PATIENCE, link.next()).await.unwrap()
}

async fn up(link: &mut SiteLink) -> SitePeer {
    match next(link).await {
        Up(peer) => peer,
        other => panic!("{other:?}"),
    }
}

async fn carry(from: &mut SiteLink, to: &mut SiteLink, message: impl Into<Bytes>) {
    let message = message.into();
    from.send(message.clone());
    let is_equal = next(to).await == Message(message);
    assert!(is_equal);
}

async fn linked(one: &mut SiteLink, other: &mut SiteLink) {
    assert_eq!(up(one).await.site, other.shared.config.site);
    assert_eq!(up(other).await.site, one.shared.config.site);
    carry(one, other, "ping").await;
    carry(other, one, "pong").await;
    assert_eq!((one.problem(), other.problem()), (None, None));
}

async fn reports(link: &SiteLink, expected: &str) {
    let reported = async {
        while !link.problem().is_some_and(|it| it.contains(expected)) {
            sleep(Duration::from_millis(5)).await;
        }
    };
    assert!(
        timeout(PATIENCE, reported).await.is_ok(),
        "{:?}",
        link.problem()
    );
}

/// A dialer, a listener, and the proxy between them.
async fn pair() -> (SiteLink, SiteLink, Proxy) {
    let mut west = master(config("west", &[]));
    let proxy = Proxy::start(vec![address(&west)]).await;
    let mut east = master(SiteLinkConfig {
        bind: None,
        ..config("east", &[&proxy.address])
    });
    linked(&mut east, &mut west).await;
    (east, west, proxy)
}

#[tokio::test]
async fn messages_of_any_size_up_to_the_limit_arrive() {
    let (mut east, mut west, _proxy) = pair().await;
    let data = Bytes::from(b"0123456".repeat(BYTES_MAX / 6));
    for size in [0, PIECE_BYTES, PIECE_BYTES + 1, BYTES_MAX] {
        carry(&mut east, &mut west, data.slice(..size)).await;
        carry(&mut west, &mut east, data.slice(..size)).await;
    }
    east.send(data.slice(..=BYTES_MAX));
    assert_eq!(next(&mut west).await, Down);
    reports(&west, "exceeds the limit").await;
}

/// 16 MiB for each round trip of 80 ms is 200 MB/s.
#[tokio::test]
async fn sixteen_mebibytes_travel_without_a_window_update() {
    let (mut east, mut west, proxy) = pair().await;
    proxy.held.send_replace([false, true]);
    carry(&mut east, &mut west, vec![1; 16 << 20]).await;
    proxy.held.send_replace([true, false]);
    carry(&mut west, &mut east, vec![2; 16 << 20]).await;
}

#[tokio::test]
async fn masters_that_dial_each_other_agree_on_one_stream() {
    for _ in 0..20 {
        let mut west = master(config("west", &[]));
        let mut east = master(config("east", &[&address(&west), &address(&west)]));
        west.tasks
            .spawn(dial::run(Arc::clone(&west.shared), address(&east)));
        linked(&mut east, &mut west).await;
    }
}

#[tokio::test]
async fn one_load_balanced_address_leads_to_the_latest_master() {
    let run = async |dialer, listener| {
        let mut nodes = [(); 3].map(|()| SiteLink::start(config(listener, &[])).unwrap());
        let proxy = Proxy::start(nodes.iter().map(address).collect()).await;
        let mut dialer = master(config(dialer, &[&proxy.address]));
        reports(&dialer, "is not the master").await;
        nodes[2].set_master(Some(1));
        linked(&mut dialer, &mut nodes[2]).await;
        // The deposed master has not noticed, and keeps its stream open.
        nodes[0].set_master(Some(2));
        assert_eq!(next(&mut dialer).await, Down);
        linked(&mut dialer, &mut nodes[0]).await;
        assert_eq!(next(&mut nodes[2]).await, Down);
    };
    tokio::join!(run("east", "west"), run("west", "east"));
}

#[tokio::test]
async fn silence_ends_a_link_but_idleness_and_a_slow_reader_do_not() {
    let cut = async |directions| {
        let (mut east, mut west, proxy) = pair().await;
        proxy.held.send_replace(directions);
        assert_eq!(next(&mut west).await, Down);
        assert_eq!(next(&mut east).await, Down);
        proxy.held.send_replace([false; 2]);
        linked(&mut east, &mut west).await;
    };
    let slow = async {
        let (mut east, mut west, _proxy) = pair().await;
        for number in 0..2000 {
            east.send(number.to_string().into());
            tokio::task::yield_now().await;
        }
        sleep(SILENCE_MAX + HEARTBEAT).await;
        for number in 0..2000 {
            assert_eq!(next(&mut west).await, Message(number.to_string().into()));
        }
        carry(&mut west, &mut east, "still up").await;
    };
    tokio::join!(
        cut([true, true]),
        cut([true, false]),
        cut([false, true]),
        slow
    );
}

#[tokio::test]
async fn nothing_from_a_closed_link_is_delivered() {
    let (mut east, mut west, _proxy) = pair().await;
    for is_new_epoch in [false, true] {
        east.send("stale".into());
        while west.current.as_ref().unwrap().inbound.is_empty() {
            sleep(Duration::from_millis(1)).await;
        }
        if is_new_epoch {
            west.set_master(Some(2));
        } else {
            west.drop_link();
            assert_eq!(next(&mut west).await, Down);
        }
        assert_eq!(next(&mut east).await, Down);
        east.send("sent while down".into());
        linked(&mut east, &mut west).await;
    }
}

#[tokio::test]
async fn a_full_queue_drops_the_link_instead_of_a_message() {
    let (mut east, _west, _proxy) = pair().await;
    for _ in 0..=OUTBOUND_MAX {
        east.send("x".into());
    }
    assert_eq!(east.next().now_or_never(), Some(Down));
}

#[tokio::test]
async fn a_wrong_token_or_name_is_reported_at_both_ends() {
    for (site, token, expected) in [
        ("east", "secre", "same site_token"),
        ("east", "", "same site_token"),
        ("west", "secret", "both ends have site_name"),
        ("\x1b[2J", "secret", "invalid site or node name"),
    ] {
        let mut west = master(config("west", &[]));
        let east = master(SiteLinkConfig {
            token: token.to_owned(),
            ..config(site, &[&address(&west)])
        });
        reports(&east, expected).await;
        reports(&west, expected).await;
        assert_eq!(west.next().now_or_never(), None);
    }
}

#[tokio::test]
async fn the_secondary_token_is_accepted() {
    let mut west = master(config("west", &[]));
    let mut east = master(SiteLinkConfig {
        token: "next".to_owned(),
        ..config("east", &[&address(&west)])
    });
    linked(&mut east, &mut west).await;
}

#[tokio::test]
async fn a_third_site_or_an_earlier_master_does_not_disturb_the_link() {
    let (mut east, mut west, proxy) = pair().await;
    for (site, epoch, expected) in [
        ("north", 9, "a pair has two sites"),
        ("east", 0, "already linked"),
    ] {
        let mut other = master(config(site, &[&proxy.address]));
        other.set_master(Some(epoch));
        reports(&other, expected).await;
        carry(&mut east, &mut west, "undisturbed").await;
    }
}

#[tokio::test]
async fn stopping_frees_the_port_and_ends_the_link() {
    let (mut east, west, _proxy) = pair().await;
    let again = SiteLinkConfig {
        bind: west.local_address(),
        ..config("west", &[])
    };
    let taken = SiteLink::start(again.clone()).unwrap_err();
    assert!(taken.to_string().contains("site_bind"), "{taken}");
    west.stop().await;
    let mut west = master(again);
    assert_eq!(next(&mut east).await, Down);
    linked(&mut east, &mut west).await;
}

#[tokio::test]
async fn closing_a_socket_interrupts_a_blocked_write() {
    let ((stream, _unread), closed) = (tokio::io::duplex(1), CancellationToken::new());
    let mut socket = socket::Socket::new(stream, closed.clone());
    let write = timeout(PATIENCE, socket.write_all(b"ab"));
    let (written, ()) = tokio::join!(write, async { closed.cancel() });
    assert!(written.unwrap().is_err());
}
