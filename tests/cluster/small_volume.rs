//! Brokers on a small volume: they fit into it, block producers when it is full, and recover.
#![expect(clippy::unwrap_used, reason = "the helpers of tests fail the test")]

use std::fs::{self, File};
use std::io::Write as _;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use replicamq_harness::cluster::{
    Cluster, free_address, member, not_tested, shared_zookeeper, status,
};
use replicamq_harness::stomp::Client;
use replicamq_harness::{process, wait};
use serde_json::Value;
use tempfile::TempDir;

const QUEUE: &str = "/queue/small";
const VOLUME_BYTES: usize = 32 << 20;
const BODY_BYTES: usize = 64 << 10;

/// A node logs this when its volume is full.
pub(crate) const STORE_CLOSED: &str = "The store is closed";

/// Text that RocksDB cannot compress.
pub(crate) fn incompressible(bytes: usize) -> String {
    let letter = |_| char::from(rand::random_range(b'0'..=b'z'));
    (0..bytes).map(letter).collect()
}

/// A mounted tmpfs.
struct Volume(PathBuf);

impl Volume {
    fn mount(at: &Path) -> Option<Self> {
        fs::create_dir_all(at).unwrap();
        let size = format!("size={VOLUME_BYTES}");
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(at);
        if !mount.output().is_ok_and(|output| output.status.success()) {
            not_tested("a tmpfs cannot be mounted");
            return None;
        }
        Some(Self(at.to_owned()))
    }

    /// Takes all free space, as another program would.
    fn fill(&self) {
        let mut options = File::options();
        let opened = options.create(true).append(true).open(self.0.join("other"));
        let mut file = opened.unwrap();
        while file.write_all(&[0; 4096]).is_ok() {}
    }

    fn free(&self) {
        fs::remove_file(self.0.join("other")).unwrap();
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("-l").arg(&self.0).status());
    }
}

/// A standalone broker on its own volume.
struct Standalone {
    process: Option<Child>,
    stomp: SocketAddr,
    admin: SocketAddr,
    volume: Volume,
    folder: TempDir,
}

impl Standalone {
    fn prepare() -> Option<Self> {
        let folder = tempfile::tempdir().unwrap();
        Some(Self {
            process: None,
            stomp: free_address(),
            admin: free_address(),
            volume: Volume::mount(&folder.path().join("volume"))?,
            folder,
        })
    }

    fn start(&mut self, flags: &[&str]) -> Client {
        self.kill();
        let log = File::create(self.folder.path().join("log")).unwrap();
        let mut command = process::command();
        command.args(["serve", "--node", "alone"]).args(flags);
        command.arg("--directory").arg(self.volume.0.join("data"));
        command.args(["--stomp", &format!("tcp://{}", self.stomp)]);
        command.args(["--admin", &format!("tcp://{}", self.admin)]);
        self.process = Some(command.stderr(log).spawn().unwrap());
        connect(self.stomp)
    }

    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            drop(process.kill());
            process.wait().unwrap();
        }
    }
}

impl Drop for Standalone {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let log = fs::read_to_string(self.folder.path().join("log"));
            replicamq_harness::cluster::say(&log.unwrap_or_default());
        }
    }
}

fn connect(address: SocketAddr) -> Client {
    wait::until("the broker serves", || {
        Client::connect_within(address, wait::PATIENCE).ok()
    })
}

/// Sends a message without waiting for its receipt.
fn send_unconfirmed(client: &mut Client, body: &str) {
    let headers = [
        ("destination", QUEUE),
        ("persistent", "true"),
        ("receipt", "unconfirmed"),
    ];
    client.write("SEND", &headers, body);
    client.flush().unwrap();
}

fn send_numbered(client: &mut Client, count: usize) {
    let body = incompressible(BODY_BYTES);
    for number in 0..count {
        client.send(QUEUE, &format!("{number} {body}")).unwrap();
    }
}

/// Consumes the messages of `send_numbered`, and returns when the acknowledgements are stored.
fn consume_numbered(address: SocketAddr, count: usize) {
    let mut consumer = connect(address);
    consumer.subscribe(QUEUE).unwrap();
    for number in 0..count {
        let message = consumer.read().unwrap();
        assert!(
            message.text().starts_with(&format!("{number} ")),
            "{number}"
        );
        consumer.acknowledge_later(&message);
        consumer.flush().unwrap();
    }
    consumer.ask("DISCONNECT", &[], "").unwrap();
}

#[track_caller]
fn until_status(admin: SocketAddr, what: &str, holds: impl Fn(&Value) -> bool) {
    wait::until(what, || status(admin).filter(&holds));
}

fn is_blocked_by_disk(status: &Value) -> bool {
    let reason = status["waiting"][0]["reason"].as_str();
    reason.is_some_and(|reason| reason.starts_with("the disk is full"))
}

fn is_short(status: &Value, node: &str) -> bool {
    member(status, node).is_some_and(|member| member["is_short_of_space"] == true)
}

#[test]
fn traffic_of_several_times_the_volume_passes_with_default_settings() {
    let Some(mut broker) = Standalone::prepare() else {
        return;
    };
    let mut producer = broker.start(&[]);
    // A quarter of the volume at a time, so that the messages reach RocksDB.
    let count = VOLUME_BYTES / 4 / BODY_BYTES;
    for _ in 0..12 {
        send_numbered(&mut producer, count);
        consume_numbered(broker.stomp, count);
    }
    let status = status(broker.admin).unwrap();
    let clients = status["members"][0]["client_addresses"].as_str().unwrap();
    assert!(
        clients.ends_with(&broker.stomp.port().to_string()),
        "{status}"
    );
}

#[test]
fn a_backlog_that_fills_the_volume_blocks_producers_until_it_is_consumed() {
    let Some(mut broker) = Standalone::prepare() else {
        return;
    };
    let mut producer = broker.start(&["--store-bytes-max", "0"]);
    let body = incompressible(BODY_BYTES);
    let mut sent = 0;
    producer.wait_at_most(std::time::Duration::from_secs(3));
    'filling: loop {
        send_unconfirmed(&mut producer, &format!("{sent} {body}"));
        sent += 1;
        while producer.read().is_err() {
            if is_blocked_by_disk(&status(broker.admin).expect("the broker runs")) {
                break 'filling;
            }
        }
    }
    assert!(sent * BODY_BYTES > VOLUME_BYTES / 2, "{sent}");
    // The last message arrives only after the space of the others was reclaimed.
    consume_numbered(broker.stomp, sent);
    until_status(broker.admin, "space is free", |now| !is_short(now, "alone"));
}

#[test]
fn a_broker_starts_on_a_full_volume_and_its_consumers_continue() {
    let Some(mut broker) = Standalone::prepare() else {
        return;
    };
    let count = VOLUME_BYTES / 8 / BODY_BYTES;
    send_numbered(&mut broker.start(&[]), count);
    broker.kill();
    broker.volume.fill();
    let mut producer = broker.start(&[]);
    send_unconfirmed(&mut producer, "blocked");
    until_status(broker.admin, "the producer waits", is_blocked_by_disk);
    consume_numbered(broker.stomp, count);
    broker.volume.free();
    assert_eq!(producer.read().unwrap().command, "RECEIPT");
}

#[test]
fn a_store_without_a_reserve_starts_by_deleting_old_log_segments() {
    let Some(mut broker) = Standalone::prepare() else {
        return;
    };
    let count = VOLUME_BYTES / 8 / BODY_BYTES;
    // By default, a standalone broker may have deleted every old segment already.
    let retention = ["--log-retention-bytes", "64MiB"];
    send_numbered(&mut broker.start(&retention), count);
    until_status(broker.admin, "the tables hold half of it", |now| {
        now["members"][0]["store_bytes"].as_u64() >= u64::try_from(count * BODY_BYTES / 2).ok()
    });
    broker.kill();
    let data = broker.volume.0.join("data");
    fs::remove_file(data.join("RESERVE")).unwrap();
    for entry in fs::read_dir(data.join("generation-1/log")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|kind| kind == "spare") {
            fs::remove_file(path).unwrap();
        }
    }
    broker.volume.fill();
    broker.start(&[]);
    consume_numbered(broker.stomp, count);
}

#[test]
fn producers_wait_while_no_quorum_has_space() {
    let mut cluster = Cluster::prepare(&shared_zookeeper(), "");
    let volumes = cluster
        .nodes
        .iter()
        .map(|node| Volume::mount(&node.directory));
    let Some(volumes) = volumes.collect::<Option<Vec<_>>>() else {
        return;
    };
    cluster.start_all();
    let master = &cluster.nodes[cluster.master()];
    let mut producer = connect(master.stomp);
    send_numbered(&mut producer, 20);
    for replica in cluster.replicas() {
        volumes[replica].fill();
        let name = &cluster.nodes[replica].name;
        until_status(master.admin, "the replica is short", |now| {
            let has_size = member(now, name).is_some_and(|one| one["log_bytes"] != 0);
            has_size && is_short(now, name)
        });
    }
    send_unconfirmed(&mut producer, "blocked");
    until_status(master.admin, "the producer waits", is_blocked_by_disk);
    consume_numbered(master.stomp, 20);
    volumes[cluster.replicas()[0]].free();
    assert_eq!(producer.read().unwrap().command, "RECEIPT");
}

#[test]
fn a_node_without_space_to_install_a_snapshot_tries_again() {
    let folder = tempfile::tempdir().unwrap();
    let Some(volume) = Volume::mount(folder.path()) else {
        return;
    };
    volume.fill();
    let mut cluster = Cluster::start_with("");
    send_numbered(&mut connect(cluster.nodes[cluster.master()].stomp), 20);
    let [wiped, _] = cluster.replicas();
    let node = &mut cluster.nodes[wiped];
    node.terminate();
    fs::remove_dir_all(&node.directory).unwrap();
    // A ZooKeeper that never answers lets the node create its directory, and no more.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    node.start(&["--zk-address", &silent.local_addr().unwrap().to_string()]);
    node.says("store opened");
    node.kill();
    // The last step of an installation writes this file.
    let switch = node.directory.join("CURRENT.tmp");
    std::os::unix::fs::symlink(volume.0.join("current"), &switch).unwrap();
    node.start(&["--weight", "9"]);
    assert!(node.says(STORE_CLOSED).contains("CURRENT.tmp"));
    assert!(node.log().contains("downloading a snapshot"));
    fs::remove_file(switch).unwrap();
    node.says("snapshot installed");
    cluster.complete();
    let master = cluster.master();
    cluster.nodes[master].terminate();
    consume_numbered(cluster.nodes[cluster.master()].stomp, 20);
}

#[test]
fn a_message_larger_than_the_free_space_is_refused_and_the_broker_continues() {
    let Some(mut broker) = Standalone::prepare() else {
        return;
    };
    let mut producer = broker.start(&[]);
    let body = incompressible(1 << 20).repeat(2 * (VOLUME_BYTES >> 20));
    producer.socket().set_write_timeout(None).unwrap();
    send_unconfirmed(&mut producer, &body);
    let refused = producer.read().unwrap().text();
    assert!(refused.contains("the disk is full"), "{refused}");
    send_numbered(&mut connect(broker.stomp), 10);
    consume_numbered(broker.stomp, 10);
}
