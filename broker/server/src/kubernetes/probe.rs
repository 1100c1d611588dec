//! Asks the broker or the ZooKeeper server in a pod for its current state.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use replicamq_proto::admin::v1::HealthRequest;
use replicamq_tools::status::{Access, Client, QUERY_TIMEOUT, call_within};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::plan::{Health, State};
use super::stateful_set::Pod;

const ZOOKEEPER_TIMEOUT: Duration = Duration::from_secs(3);
const RESPONSE_BYTES_MAX: u64 = 4096;
const NO_ADDRESS: &str = "the pod has no address";

fn failing(state: State, problem: String) -> Health {
    Health {
        state,
        obstacle: Some(problem.clone()),
        problem,
    }
}

pub(super) async fn broker(pod: &Pod, access: &Access) -> Health {
    if pod.ip.is_none() {
        return failing(State::Unreachable, NO_ADDRESS.to_owned());
    }
    let request = HealthRequest { local: false };
    let response = match call_within(access, request, QUERY_TIMEOUT, Client::health).await {
        Ok(response) => response,
        Err(error) => return failing(State::Unreachable, error.to_string()),
    };
    // A cached address may have passed to another pod with the same certificate.
    if !response.node.is_empty() && response.node != pod.name {
        return failing(
            State::Unreachable,
            format!("its address leads to the node {}", response.node),
        );
    }
    Health {
        state: match (response.is_leader, response.is_ready) {
            (true, _) => State::Leader,
            (false, true) => State::Follower,
            (false, false) => State::OutOfSync,
        },
        problem: response.not_ready_reason,
        obstacle: (!response.can_stop).then_some(response.cannot_stop_reason),
    }
}

pub(super) async fn zookeeper(pod: &Pod, port: u16) -> Health {
    let Some(address) = pod.ip.map(|ip| SocketAddr::new(ip, port)) else {
        return failing(State::Unreachable, NO_ADDRESS.to_owned());
    };
    let response = timeout(ZOOKEEPER_TIMEOUT, srvr(address)).await;
    let response = match response.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(response) => response,
        Err(error) => return failing(State::Unreachable, format!("{address}: {error}")),
    };
    let state = match response
        .lines()
        .find_map(|line| line.strip_prefix("Mode: "))
    {
        Some("leader" | "standalone") => State::Leader,
        Some("follower" | "observer") => State::Follower,
        _ => return failing(State::OutOfSync, format!("{:.100}", response.trim())),
    };
    Health {
        state,
        problem: String::new(),
        obstacle: None,
    }
}

async fn srvr(address: SocketAddr) -> io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(b"srvr").await?;
    let mut response = String::new();
    stream
        .take(RESPONSE_BYTES_MAX)
        .read_to_string(&mut response)
        .await?;
    Ok(response)
}
