//! Nodes of different builds in one cluster, as during an upgrade and on the way back.
//!
//! `REPLICAMQ_EARLIER` is the earlier build; `tests/earlier` makes it.

use std::fs;
use std::path::{Path, PathBuf};

use replicamq_harness::cluster::{Cluster, shared_zookeeper};
use replicamq_harness::damage::{largest, rot};
use replicamq_harness::load::Load;
use replicamq_harness::process;

/// Until chance has made each build master.
const FAILOVERS_MAX: usize = 12;

fn earlier() -> PathBuf {
    let path = std::env::var_os("REPLICAMQ_EARLIER");
    PathBuf::from(path.expect("REPLICAMQ_EARLIER is set, as by `make test-upgrade`"))
}

#[test]
fn a_rolling_upgrade_and_the_way_back_lose_nothing() {
    let earlier = earlier();
    let mut cluster = Cluster::prepare(&shared_zookeeper(), "");
    for node in &mut cluster.nodes {
        node.binary.clone_from(&earlier);
    }
    cluster.start_all();
    let load = Load::start(&cluster.addresses(), "/queue/upgraded");
    load.goes_on(200);
    for build in [process::binary(), earlier] {
        let [first, second] = cluster.replicas();
        roll(&mut cluster, &load, first, &build);
        fail_over_between_builds(&mut cluster, &load, &build);
        copy_between_builds(&mut cluster, &load, &build);
        for node in [first, second, 0, 1, 2] {
            if cluster.nodes[node].binary != build {
                roll(&mut cluster, &load, node, &build);
            }
        }
    }
    load.nothing_is_lost();
}

/// One node is gone, the damaged one runs this build, and the intact one the earlier build.
#[test]
fn an_earlier_release_repairs_the_damaged_store_of_this_one() {
    for is_ahead in [false, true] {
        let mut cluster = Cluster::prepare(&shared_zookeeper(), "");
        let (intact, damaged, gone) = (0, 1, 2);
        cluster.nodes[intact].binary = earlier();
        cluster.start_all();
        let load = Load::start(&cluster.addresses(), "/queue/half-upgraded");
        load.goes_on(200);
        cluster.complete();
        if is_ahead {
            cluster.nodes[intact].kill();
            load.goes_on(100);
        }
        cluster.nodes[gone].kill();
        cluster.nodes[damaged].terminate();
        let store = largest(&cluster.nodes[damaged].directory, ".sst").with_file_name("CURRENT");
        let manifest = fs::read_to_string(&store).expect("RocksDB names its manifest");
        rot(&store.with_file_name(manifest.trim()), 10);
        cluster.nodes[damaged].start(&[]);
        if is_ahead {
            cluster.nodes[intact].start(&[]);
        }
        cluster.nodes[damaged].says("snapshot installed in place of the damaged store");
        load.goes_on(100);
        load.nothing_is_lost();
    }
}

/// As an operator does it: stopped, started with another build, level again.
fn roll(cluster: &mut Cluster, load: &Load, node: usize, build: &Path) {
    let ended = cluster.nodes[node].terminate();
    assert!(ended.success(), "{ended}");
    build.clone_into(&mut cluster.nodes[node].binary);
    cluster.start_all();
    load.goes_on(100);
}

/// Either build leads the other.
fn fail_over_between_builds(cluster: &mut Cluster, load: &Load, build: &Path) {
    let (mut one, mut other) = (false, false);
    for _ in 0..FAILOVERS_MAX {
        let master = cluster.master();
        load.goes_on(100);
        administer_between_builds(cluster);
        if cluster.nodes[master].binary == build {
            one = true;
        } else {
            other = true;
        }
        if one && other {
            return;
        }
        cluster.nodes[master].kill();
        load.goes_on(100);
        cluster.start_all();
    }
    panic!("{FAILOVERS_MAX} failovers, and only one build was ever master");
}

/// The commands of either build work through every node, which forwards them to the master.
fn administer_between_builds(cluster: &Cluster) {
    cluster.complete();
    let epoch = cluster.epoch();
    for tool in [process::binary(), earlier()] {
        for node in &cluster.nodes {
            let check = |command: &str, expected: &str| {
                let words: Vec<&str> = command.split(' ').collect();
                let (succeeded, output) = node.run_tool(&tool, &words);
                let (tool, node) = (tool.display(), node.binary.display());
                assert!(
                    succeeded && output.contains(expected),
                    "`{command}` of {tool} through {node}: {output}"
                );
            };
            check("queue send inbox parcel", "");
            check("queue move inbox outbox", "1 message");
            check("queue browse outbox", "parcel");
            check("queue show outbox", "outbox");
            check("queue purge outbox", "1 message");
            check("queue list", "upgraded");
            check("queue delete outbox", "outbox");
            check("durable list --json", "[]");
            check("transactions --json", "transactions");
            check("status", "upgraded");
            check("cluster transfer --dry-run", "");
        }
    }
    assert_eq!(cluster.epoch(), epoch, "a dry run moved the master");
}

/// Either build takes a checkpoint from whoever is master.
fn copy_between_builds(cluster: &mut Cluster, load: &Load, build: &Path) {
    for of_build in [true, false] {
        let replicas = cluster.replicas();
        let mut of_build = replicas
            .into_iter()
            .filter(|&node| (cluster.nodes[node].binary == build) == of_build);
        let Some(emptied) = of_build.next() else {
            continue;
        };
        cluster.nodes[emptied].kill();
        fs::remove_dir_all(&cluster.nodes[emptied].directory).expect("it was there");
        cluster.start_all();
        load.goes_on(100);
    }
}
