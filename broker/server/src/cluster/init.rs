//! `replicamq cluster init`: writes the files of each host of a cluster, and updates them in later runs. It never
//! replaces a secret that running nodes share.

mod activemq;
pub(crate) mod authority;
mod common;
mod connectors;
pub(super) mod ensemble;
pub(crate) mod files;
pub(super) mod folders;
mod inputs;
mod plan;
pub(crate) mod sites;
mod summary;

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::{Args, ValueEnum};
use replicamq_config::{self as config, XmlOptions, ZkAddress, ZkPath};
use replicamq_tools::terminal::{self, print};
use serde::{Deserialize, Serialize};

use common::Common;
use files::{Access, Folder};
use folders::Folders;
use inputs::Inputs;
use plan::{Host, Plan};

pub(super) const TOKEN: &str = "token";
const ADMIN_PASSWORD: &str = "admin-password";
const APP_PASSWORD: &str = "app-password";
pub(super) const ZK_PASSWORD: &str = "zk_password";
pub(super) const CONFIG_DIRECTORY_DEFAULT: &str = "/etc/replicamq";
const OUTPUT_DEFAULT: &str = "replicamq-cluster";

/// Write the configuration, secrets and certificates for each host of a cluster.
///
/// This creates one archive for each host, which `replicamq cluster install` installs there, and saves a context for the
/// cluster. Unless --zk-address names an existing ensemble, the archives include ZooKeeper's files. The command contacts
/// no host. A host that is listed several times gets different ports for each of its nodes.
///
/// The output directory remembers the hosts and options, so a later run names only what changes. It keeps your edits of the
/// files in each node's folder, and packs them into the archives.
///
/// Clients must log in, and the first user is app. There is no such user with --from, or with --zk-address if all hosts are
/// loopback addresses.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq cluster init mq1.example.com mq2.example.com mq3.example.com
  replicamq cluster init mq1 mq2 mq3 --from /opt/activemq/conf/activemq.xml
  replicamq cluster init east=10.0.0.1 west=10.0.1.1 north=10.0.2.1 --zk-address zk1,zk2,zk3 --tls all --output orders
  replicamq cluster init mq4.example.com --remove broker-3     # replace a host
  replicamq cluster init --renew                               # renew all certificates")]
pub(super) struct InitArgs {
    /// Each new node's host name or IP address, optionally after a node name [default names: broker-1, broker-2, …]
    #[arg(value_name = "[NODE=]HOST", value_delimiter = ',')]
    hosts: Vec<Host>,

    /// Use the existing ZooKeeper servers at these addresses
    #[arg(long, value_name = "HOST:PORT,…")]
    zk_address: Option<ZkAddress>,

    /// The hosts of the cluster's own ZooKeeper servers [default: the first three hosts, or the first five if there are that many]
    #[arg(
        long,
        value_name = "HOST,…",
        value_delimiter = ',',
        conflicts_with = "zk_address"
    )]
    zk_hosts: Vec<Host>,

    /// The cluster's path in ZooKeeper [default: /replicamq]
    #[arg(long, value_name = "PATH")]
    zk_path: Option<ZkPath>,

    /// The directory to write to [default: replicamq-cluster, or the cluster's directory that the command runs in]
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,

    /// Which connections use TLS [default: all, or nodes with --zk-address or --from]
    #[arg(long, value_enum)]
    tls: Option<Tls>,

    /// Validity of the nodes' certificates, 1 to 3650 days [default: 1825]
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u16).range(1..=3650))]
    certificate_days: Option<u16>,

    /// Where a node's files will be on its machine [default: /etc/replicamq]
    #[arg(long, value_name = "DIR", value_parser = absolute)]
    config_directory: Option<String>,

    /// The parent of a node's data directory on its machine [default: /var/lib/replicamq]
    #[arg(long, value_name = "DIR", value_parser = absolute)]
    data_directory: Option<String>,

    /// Take users, rules, policies, connectors, bridges and limits from this activemq.xml
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,

    #[command(flatten)]
    xml: XmlOptions,

    /// Take this node out of the files; a ZooKeeper server on its host moves to the newest host without one
    #[arg(long, value_name = "NODE", help_heading = "Later runs")]
    remove: Option<String>,

    /// Issue new keys and certificates for all hosts
    #[arg(long, group = "certificates", help_heading = "Later runs")]
    renew: bool,

    /// Create a new CA, which the hosts trust beside the old one, and which signs all later certificates
    #[arg(long, group = "certificates", help_heading = "Later runs")]
    new_ca: bool,

    /// Stop trusting the old CA, after --new-ca and --renew
    #[arg(long, group = "certificates", help_heading = "Later runs")]
    drop_old_ca: bool,
}

impl InitArgs {
    fn changes_certificates(&self) -> bool {
        self.renew || self.new_ca || self.drop_old_ca
    }

    fn output(&self) -> anyhow::Result<PathBuf> {
        if let Some(output) = &self.output {
            return Ok(config::expanded(output)?);
        }
        let here = std::env::current_dir().unwrap_or_default();
        let is_output =
            |it: &&Path| it.join(inputs::FILE).exists() || it.join(common::FOLDER).exists();
        let inside = here.ancestors().find(is_output);
        Ok(inside.unwrap_or(Path::new(OUTPUT_DEFAULT)).to_owned())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Tls {
    /// Replication, the admin port and the cluster's own ZooKeeper servers
    Nodes,
    /// Also the client ports
    All,
    /// None; no certificates are written
    Off,
}

fn absolute(text: &str) -> Result<String, &'static str> {
    if text.starts_with('/') {
        Ok(text.trim_end_matches('/').to_owned())
    } else {
        Err("use an absolute path")
    }
}

pub(super) fn init(args: &InitArgs) -> anyhow::Result<()> {
    let output = &args.output()?;
    // Bad arguments must not leave a directory behind.
    Inputs::new(args, Inputs::read(output)?.as_ref(), output)?;
    let _lock = lock(output)?;
    let earlier = Inputs::read(output)?;
    let inputs = Inputs::new(args, earlier.as_ref(), output)?;
    let is_new = earlier.is_none() && !has_nodes(output)? && !output.join(common::FOLDER).exists();
    ensure!(
        !args.changes_certificates() || inputs.has_tls() && !is_new,
        "{} has no certificates to replace",
        output.display()
    );
    let common = if is_new {
        Common::new(args, &inputs, output)?
    } else {
        Common::read(args, output)?
    };
    let mut plan = Plan {
        inputs,
        common,
        has_zk_password: false,
    };
    if is_new {
        check_imported(&plan, output)?;
        // Only a new cluster gets one, because a node with a password locks out those without it.
        secret(&output.join(ZK_PASSWORD))?;
        plan.common.save(output)?;
        secret(&output.join(TOKEN))?;
        plan.inputs
            .has_tls()
            .then(|| authority::Authority::open(output))
            .transpose()?;
        // An interrupted first run continues with these.
        plan.inputs.save(output)?;
    }
    plan.has_zk_password = output.join(ZK_PASSWORD).exists();
    let (plan, earlier) = (&plan, earlier.as_ref());
    let has_new_nodes = plan
        .inputs
        .nodes
        .iter()
        .any(|node| !output.join(&node.name).exists());
    let changed = Folders {
        args,
        plan,
        earlier,
        output,
    }
    .write()?;
    plan.inputs.save(output)?;

    warn(plan, has_new_nodes);
    let mut lines = summary::archives(&plan.inputs, &changed, output);
    lines.extend(
        earlier
            .into_iter()
            .flat_map(|it| summary::change(args, it, &plan.inputs, output)),
    );
    lines.extend(summary::access(plan, output));
    match summary::save_context(plan, output, is_new) {
        Ok(sentence) => lines.push(sentence),
        Err(error) => terminal::remark(&format!("warning: no context was saved: {error:#}")),
    }
    print(&lines)
}

fn warn(plan: &Plan, has_new_nodes: bool) {
    if !plan.common.has_definitions() && has_new_nodes {
        terminal::remark(
            "The new nodes have no users, permission rules or policies. Copy those of the cluster to them before `replicamq cluster add`.",
        );
    }
    let count = plan.inputs.nodes.len();
    if count.is_multiple_of(2) {
        terminal::remark(&format!(
            "warning: {count} nodes tolerate no more failures than {}: use an odd number",
            count - 1
        ));
    }
}

/// Creates a private output directory, and waits for other runs in it.
fn lock(output: &Path) -> anyhow::Result<fs::File> {
    let lock = || {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(output)?;
        let directory = fs::File::open(output)?;
        directory.lock().map(|()| directory)
    };
    lock().with_context(|| format!("cannot write to {}", output.display()))
}

/// Loads a trial configuration, so that settings that conflict with the cluster's are refused before any node is written.
fn check_imported(plan: &Plan, output: &Path) -> anyhow::Result<()> {
    if plan.common.settings.is_none() {
        return Ok(());
    }
    let folder = Folder::new(output)?;
    plan.common.copy_to(&folder)?;
    secret(&folder.path().join(TOKEN))?;
    for node in &plan.inputs.nodes {
        let trial = config::Embedded {
            texts: vec![plan.configuration(node, &folder.path().to_string_lossy())?],
            ..config::Embedded::default()
        };
        trial
            .load()
            .with_context(|| format!("the XML's settings do not suit {}", node.name))?;
    }
    Ok(())
}

/// Whether an earlier run has written any node, including those that are not listed now.
fn has_nodes(output: &Path) -> anyhow::Result<bool> {
    let entries = fs::read_dir(output).with_context(|| format!("read {}", output.display()))?;
    Ok(entries.flatten().any(|entry| {
        let file = entry.path().join(entry.file_name());
        file.with_added_extension("toml").exists()
    }))
}

/// The content of a file with a random secret, which is generated if it is missing.
fn secret(path: &Path) -> anyhow::Result<String> {
    if !path.exists() {
        let (high, low): (u128, u128) = rand::random();
        files::create(path, &format!("{high:032x}{low:032x}\n"), Access::Private)?;
    }
    Ok(format!("{}\n", config::read_secret_file(path)?.reveal()))
}
