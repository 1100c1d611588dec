//! Refuses an archive that does not belong on this host, or whose files would not work here.

use std::fs;
use std::io::ErrorKind;
use std::net::{TcpListener, UdpSocket};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use replicamq::host;
use replicamq_cluster::Operator;
use replicamq_config::{self as config, Address, Config, Keys};
use replicamq_tools::terminal::remark;
use tempfile::TempDir;
use toml::{Table, Value};

use super::changes::Changes;
use super::services::Services;
use crate::cluster::KeeperArgs;
use crate::cluster::archive::Archive;
use crate::cluster::init::ensemble::{self, KEY_STORE};
use crate::cluster::init::files::{self, Access};
use crate::cluster::init::folders::editable;
use crate::cluster::init::{TOKEN, ZK_PASSWORD};

pub(super) fn identity(
    archive: &Archive,
    installed: Option<&Archive>,
    force: bool,
) -> anyhow::Result<()> {
    let (new, host) = (&archive.manifest, &archive.manifest.host);
    let directory = Path::new(&new.directory);
    let remedy = format!(
        "to give this machine another purpose, stop its services, and move {} and its data away",
        directory.display()
    );
    if let Some(installed) = installed {
        let old = &installed.manifest;
        ensure!(
            old.cluster == new.cluster,
            "this host has the files of another cluster: {remedy}"
        );
        ensure!(
            old.host == *host,
            "this archive is for {host}, but this machine is {}: install its own archive",
            old.host
        );
        ensure!(
            installed.revision <= archive.revision,
            "this archive is older than the installed one: copy the current one from the output directory of `replicamq cluster init`"
        );
        return Ok(());
    }
    for node in nodes_in(directory) {
        ensure!(
            new.nodes.contains(&node),
            "this archive is for {host}, but {} has the files of the node {node}: install that node's archive, or {remedy}",
            directory.display()
        );
        for secret in [TOKEN, ZK_PASSWORD] {
            let local = fs::read(directory.join(secret)).ok();
            let differs = local
                .zip(archive.file(secret))
                .is_some_and(|(local, new)| local.trim_ascii() != new.content.trim_ascii());
            ensure!(
                !differs,
                "this host has the files of another cluster, with another {secret}: {remedy}"
            );
        }
    }
    ensure!(
        force || is_this_machine(host),
        "this archive is for {host}, which is not an address of this machine: install this host's own archive. If that name leads here through address translation, add --force"
    );
    Ok(())
}

/// The cluster nodes that were installed by hand.
fn nodes_in(directory: &Path) -> Vec<String> {
    let paths = fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    let is_node = |path: &PathBuf| {
        path.extension().is_some_and(|it| it == "toml")
            && Keys::read(path).is_ok_and(|it| it.zk_address.is_some())
    };
    let name = |path: PathBuf| Some(path.file_stem()?.to_str()?.to_owned());
    paths.filter(is_node).filter_map(name).collect()
}

/// Only the addresses of this machine can be bound.
fn is_this_machine(host: &str) -> bool {
    UdpSocket::bind((host, 0)).is_ok()
}

/// A private directory with the files as they will be, and configurations that refer to them there.
pub(super) struct Staged<'a> {
    archive: &'a Archive,
    directory: TempDir,
    nodes: Vec<(&'a str, Config)>,
}

impl<'a> Staged<'a> {
    /// Fails if a node would refuse its configuration.
    pub(super) fn new(archive: &'a Archive, changes: &Changes) -> anyhow::Result<Self> {
        let real = &archive.manifest.directory;
        let directory = TempDir::new().context("cannot create a temporary directory")?;
        let stage = directory.path();
        for file in &changes.files {
            files::create(&stage.join(&file.name), &file.content, Access::Private)?;
        }
        for entry in fs::read_dir(real).into_iter().flatten().flatten() {
            let link = stage.join(entry.file_name());
            if !link.exists() {
                symlink(entry.path(), &link)
                    .with_context(|| format!("cannot create {}", link.display()))?;
            }
        }
        let shown = stage.to_string_lossy();
        let mut nodes = Vec::new();
        for node in &archive.manifest.nodes {
            let path = stage.join(format!("{node}.toml"));
            let keys = editable(&fs::read(&path)?).and_then(|it| it.to_string().parse().ok());
            let mut keys = keys.with_context(|| format!("{node}.toml is not valid TOML"))?;
            relocate(&mut keys, &format!("{real}/"), &format!("{shown}/"));
            fs::write(&path, keys.to_string())?;
            let load = || {
                let mut loaded = config::Embedded {
                    file: Some(path),
                    ..config::Embedded::default()
                }
                .load()?;
                host::prepare(&mut loaded)?;
                host::check_open_ports(&mut loaded)?;
                anyhow::Ok(loaded)
            };
            let loaded = match load() {
                Ok(loaded) => loaded,
                Err(error) => bail!(
                    "{node} would not start: {}",
                    format!("{error:#}").replace(&*shown, real)
                ),
            };
            for warning in &loaded.warnings {
                remark(&format!("warning: {}", warning.replace(&*shown, real)));
            }
            nodes.push((node.as_str(), loaded.config));
        }
        Ok(Self {
            archive,
            directory,
            nodes,
        })
    }

    pub(super) fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Fails if another program has a port of a service that is new on this host.
    pub(super) fn check_ports(&self, services: &Services<'_>) -> anyhow::Result<()> {
        let is_taken = |address: &Address| {
            TcpListener::bind((&*address.host, address.port))
                .is_err_and(|it| it.kind() == ErrorKind::AddrInUse)
        };
        for (node, config) in self.nodes.iter().filter(|(node, _)| services.is_new(node)) {
            let replication = config.cluster.iter().map(|it| &it.replication);
            let clients = config.clients.iter().map(|it| &it.listen);
            let mut listeners = config.admin.iter().chain(replication).chain(clients);
            if let Some(taken) = listeners.find(|it| is_taken(&it.bind)) {
                bail!(
                    "{node} needs port {}, which another program uses: stop that program, such as ActiveMQ or replicamq@standalone",
                    taken.bind.port
                );
            }
        }
        let local = ensemble::local_address(&self.archive.manifest.host);
        let tls = self.archive.file(KEY_STORE).map(|_| ensemble::TLS_PORT);
        let ports = ensemble::PEER_PORTS
            .into_iter()
            .chain([local.port])
            .chain(tls);
        let mut ports = ports.filter(|_| services.is_zookeeper_new());
        if let Some(port) = ports.find(|port| is_taken(&Address::new(&local.host, *port))) {
            bail!(
                "ZooKeeper needs port {port}, which another program uses: stop that program. To use an existing ensemble, write the cluster's files with `replicamq cluster init --zk-address`"
            );
        }
        Ok(())
    }

    /// Fails if a working node would not find its cluster after a restart with other ZooKeeper settings.
    pub(super) async fn check_zookeeper(&self, services: &Services<'_>) -> anyhow::Result<()> {
        for (node, new) in &self.nodes {
            let settings = |config: &Config| {
                let cluster = config.cluster.clone()?;
                let password = cluster.zk_password.map(|it| it.reveal().to_owned());
                Some((cluster.zk_servers, cluster.zk_path, password))
            };
            if services
                .working(node)
                .is_none_or(|old| settings(old) == settings(new))
            {
                continue;
            }
            let keeper = KeeperArgs {
                config: Some(self.path().join(format!("{node}.toml"))),
                ..KeeperArgs::default()
            };
            let find = async {
                let view = Operator::connect(keeper.access()?).await?.view().await?;
                ensure!(
                    view.places.iter().any(|it| it.node.as_str() == *node),
                    "the cluster there has no such member"
                );
                Ok(())
            };
            let context = || {
                format!(
                    "the new ZooKeeper settings would cut {node} off from its cluster; to move it, stop it first"
                )
            };
            find.await.with_context(context)?;
        }
        Ok(())
    }
}

fn relocate(keys: &mut Table, from: &str, to: &str) {
    for (_, value) in keys.iter_mut() {
        match value {
            Value::String(path) if path.starts_with(from) => path.replace_range(..from.len(), to),
            Value::Array(items) => {
                for table in items.iter_mut().filter_map(Value::as_table_mut) {
                    relocate(table, from, to);
                }
            }
            _ => {}
        }
    }
}
