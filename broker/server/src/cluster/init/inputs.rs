//! The hosts and options of a cluster. `cluster init` remembers them, so a later run names only what changes.

use std::fs;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use replicamq_config::{self as config, REPLICAS_MAX, comments, read_text};
use serde::{Deserialize, Serialize};

use super::ensemble::{self, Server};
use super::files::{self, Access};
use super::plan::{Host, Node};
use super::{
    ADMIN_PASSWORD, APP_PASSWORD, CONFIG_DIRECTORY_DEFAULT, InitArgs, TOKEN, Tls, ZK_PASSWORD,
    authority, common, has_nodes,
};

pub(super) const FILE: &str = "cluster-init.toml";
const DATA_DIRECTORY_DEFAULT: &str = "/var/lib/replicamq";
const CERTIFICATE_DAYS_DEFAULT: u16 = 1825;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Inputs {
    /// Random. It tells this cluster's archives from those of another.
    pub(super) cluster: String,
    /// Counts the runs.
    pub(super) revision: u64,
    /// An ensemble that others manage. `zookeeper` is then empty.
    pub(super) zk_address: Option<String>,
    pub(super) zk_path: String,
    pub(super) tls: Tls,
    pub(super) certificate_days: u16,
    pub(super) config_directory: String,
    pub(super) data_directory: String,
    /// Includes removed nodes, whose default names are not used again.
    nodes_created: u32,
    pub(super) nodes: Vec<Node>,
    pub(super) zookeeper: Vec<Server>,
}

impl Inputs {
    /// `None` before the first run, and for the output of release 0.5.0.
    pub(super) fn read(output: &Path) -> anyhow::Result<Option<Self>> {
        let path = output.join(FILE);
        if !fs::exists(&path).with_context(|| format!("cannot read {}", output.display()))? {
            return Ok(None);
        }
        let parse = || -> anyhow::Result<Self> {
            let text = read_text(&path, files::TEXT_BYTES_MAX, comments::toml)?;
            Ok(toml::from_str(&text)?)
        };
        let inputs = parse().with_context(|| format!("cannot read {}", path.display()))?;
        Ok(Some(inputs))
    }

    pub(super) fn save(&self, output: &Path) -> anyhow::Result<()> {
        let text = format!(
            "# The inputs of `replicamq cluster init`. Change them with that command.\n\n{}",
            toml::to_string(self)?
        );
        let mode = Access::Public as u32;
        files::replace(&output.join(FILE), text.as_bytes(), mode, None)
    }

    /// The `earlier` inputs, changed by the arguments.
    pub(super) fn new(
        args: &InitArgs,
        earlier: Option<&Self>,
        output: &Path,
    ) -> anyhow::Result<Self> {
        let mut inputs = match earlier {
            Some(earlier) => earlier.clone(),
            None => Self::first(args, output)?,
        };
        inputs.revision += 1;
        if let Some(address) = &args.zk_address {
            ensure!(
                inputs.zookeeper.is_empty(),
                "this cluster has its own ZooKeeper servers: omit --zk-address, or use another --output for a new cluster"
            );
            inputs.zk_address = Some(address.to_string());
        }
        let assign = |to: &mut String, given: Option<&String>| {
            given.inspect(|given| to.clone_from(given));
        };
        assign(&mut inputs.zk_path, args.zk_path.as_ref().map(|it| &it.0));
        assign(&mut inputs.config_directory, args.config_directory.as_ref());
        assign(&mut inputs.data_directory, args.data_directory.as_ref());
        inputs.tls = args.tls.unwrap_or(inputs.tls);
        inputs.certificate_days = args.certificate_days.unwrap_or(inputs.certificate_days);

        let removed = args.remove.as_deref().map(|name| inputs.remove(name));
        let removed = removed.transpose()?;
        inputs.add(&args.hosts, output)?;
        inputs.check()?;
        if inputs.zk_address.is_none() {
            inputs.zookeeper = ensemble::place(&inputs, &args.zk_hosts, removed.as_ref())?;
        } else {
            ensure!(
                args.zk_hosts.is_empty(),
                "this cluster uses an existing ensemble: change its servers with --zk-address"
            );
        }
        Ok(inputs)
    }

    fn first(args: &InitArgs, output: &Path) -> anyhow::Result<Self> {
        if output.exists() && has_nodes(output)? {
            ensure!(
                !args.hosts.is_empty() && args.zk_address.is_some(),
                "{} has no record of its inputs: repeat the hosts and options of the run that wrote it, once",
                output.display()
            );
        }
        ensure!(
            !args.hosts.is_empty(),
            "{} holds no cluster: list the hosts of a new one, or name an existing one's directory with --output",
            output.display()
        );
        // The applications of an existing ActiveMQ or ensemble may know only clear-text addresses.
        let is_all_new = args.zk_address.is_none() && args.from.is_none();
        Ok(Self {
            cluster: format!("{:032x}", rand::random::<u128>()),
            revision: 0,
            zk_address: None,
            zk_path: config::ZK_PATH_DEFAULT.to_owned(),
            tls: if is_all_new { Tls::All } else { Tls::Nodes },
            certificate_days: CERTIFICATE_DAYS_DEFAULT,
            config_directory: CONFIG_DIRECTORY_DEFAULT.to_owned(),
            data_directory: DATA_DIRECTORY_DEFAULT.to_owned(),
            nodes_created: 0,
            nodes: Vec::new(),
            zookeeper: Vec::new(),
        })
    }

    fn remove(&mut self, name: &str) -> anyhow::Result<Node> {
        let Some(index) = self.nodes.iter().position(|node| node.name == name) else {
            let nodes = self
                .nodes
                .iter()
                .map(|it| format!("{} on {}", it.name, it.host));
            let nodes = nodes.collect::<Vec<_>>().join(", ");
            bail!("--remove: there is no node {name}; the nodes are {nodes}");
        };
        Ok(self.nodes.remove(index))
    }

    /// Makes a node of each host that does not stand for a known one.
    fn add(&mut self, hosts: &[Host], output: &Path) -> anyhow::Result<()> {
        let mut unlisted = self.nodes.clone();
        let is_new = |host: &&Host| {
            let known = unlisted.iter().position(|node| host.means(node));
            known.map(|index| unlisted.remove(index)).is_none()
        };
        let new: Vec<&Host> = hosts.iter().filter(is_new).collect();
        ensure!(
            new.len() <= 1 || unlisted.is_empty(),
            "{} holds a cluster on other hosts: add one host at a time, or use another --output for a new cluster",
            output.display()
        );
        for Host { name, host } in new {
            self.nodes_created += 1;
            let default = || format!("broker-{}", self.nodes_created);
            let name = name.as_ref().map_or_else(default, |name| name.0.clone());
            ensure!(
                self.nodes.iter().all(|node| node.name != name),
                "two nodes are named {name}: give each its own name, as in NODE=HOST"
            );
            ensure!(
                !is_reserved(&name),
                "a node named {name} would collide with the cluster's files: choose another name"
            );
            let is_taken = |slot| {
                self.nodes
                    .iter()
                    .any(|it| it.host == *host && it.slot == slot)
            };
            let slot = (0..u16::MAX)
                .find(|slot| !is_taken(*slot))
                .unwrap_or_default();
            let host = host.clone();
            self.nodes.push(Node { name, host, slot });
        }
        Ok(())
    }

    fn check(&self) -> anyhow::Result<()> {
        let count = self.nodes.len();
        ensure!(count > 0, "a cluster needs at least one node");
        ensure!(
            count <= REPLICAS_MAX as usize,
            "{count} hosts are listed, but a cluster has at most {REPLICAS_MAX} nodes"
        );
        if let Some(local) = self.nodes.iter().find(|node| node.is_loopback()) {
            ensure!(
                self.nodes.iter().all(Node::is_loopback),
                "other machines cannot reach {}: use that machine's host name or IP address",
                local.host
            );
        }
        Ok(())
    }

    /// The hosts of the nodes and of the ZooKeeper servers, each once.
    pub(super) fn hosts(&self) -> Vec<&str> {
        let nodes = self.nodes.iter().map(|node| node.host.as_str());
        let mut hosts = Vec::new();
        for host in nodes.chain(self.zookeeper.iter().map(|it| it.host.as_str())) {
            if !hosts.contains(&host) {
                hosts.push(host);
            }
        }
        hosts
    }

    pub(super) fn has_tls(&self) -> bool {
        self.tls != Tls::Off
    }

    /// Whether the paths are those of the systemd units.
    pub(super) fn is_for_units(&self) -> bool {
        self.config_directory == CONFIG_DIRECTORY_DEFAULT
    }
}

fn is_reserved(name: &str) -> bool {
    let files = [
        TOKEN,
        ADMIN_PASSWORD,
        APP_PASSWORD,
        ZK_PASSWORD,
        common::FOLDER,
        FILE,
    ];
    let stems = ["ca", "definitions", "manifest"];
    name.starts_with(ensemble::NAME)
        || files
            .iter()
            .chain(&stems)
            .chain(&authority::FILES)
            .any(|it| *it == name)
}
