//! `replicamq cluster init`: writes the files of each node of a new cluster. It never changes an existing file.

mod activemq;
pub(crate) mod authority;
mod common;
mod connectors;
mod files;
mod plan;
pub(crate) mod sites;

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::{Args, ValueEnum};
use replicamq_config::{self as config, XmlOptions, ZkAddress, ZkPath};
use replicamq_tools::terminal::{self, print};

use authority::Authority;
use common::{APP, Common, DEFINITIONS};
use files::{Access, File, Folder};
use plan::{Host, Node, Plan};

const TOKEN: &str = "token";
const ADMIN_PASSWORD: &str = "admin-password";
const APP_PASSWORD: &str = "app-password";
const ZK_PASSWORD: &str = "zk_password";
const CONFIG_DIRECTORY_DEFAULT: &str = "/etc/replicamq";

/// Write the configuration, definitions, secrets and certificates for each node of a new cluster.
///
/// This creates one folder for each node, whose files you copy into /etc/replicamq on its machine. It contacts neither
/// the hosts nor ZooKeeper. Run it again with more hosts to prepare further nodes with the same token and CA; existing
/// folders stay unchanged. A host that is listed several times gets different ports for each of its nodes.
///
/// Clients must log in, and the first user is app. There is no such user if all hosts are loopback addresses, or with --from.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq cluster init mq1.example.com mq2.example.com mq3.example.com --zk-address zk1,zk2,zk3
  replicamq cluster init mq1 mq2 mq3 --zk-address zk1,zk2,zk3 --from /opt/activemq/conf/activemq.xml
  replicamq cluster init east=10.0.0.1 west=10.0.1.1 north=10.0.2.1 --zk-address zk1,zk2,zk3 --tls all --output orders")]
pub(super) struct InitArgs {
    /// Each node's host name or IP address, optionally after a node name [default names: broker-1, broker-2, …]
    #[arg(required = true, value_name = "[NODE=]HOST", value_delimiter = ',')]
    hosts: Vec<Host>,

    /// Addresses of the ZooKeeper servers
    #[arg(long, value_name = "HOST:PORT,…")]
    zk_address: ZkAddress,

    /// The cluster's path in ZooKeeper
    #[arg(long, value_name = "PATH", default_value = config::ZK_PATH_DEFAULT)]
    zk_path: ZkPath,

    /// The directory to write to
    #[arg(long, value_name = "DIR", default_value = "replicamq-cluster")]
    output: PathBuf,

    /// Which connections use TLS
    #[arg(long, value_enum, default_value_t = Tls::Nodes)]
    tls: Tls,

    /// Validity of the nodes' certificates, 1 to 3650 days
    #[arg(long, value_name = "DAYS", default_value_t = 1825, value_parser = clap::value_parser!(u16).range(1..=3650))]
    certificate_days: u16,

    /// Where a node's files will be on its machine
    #[arg(long, value_name = "DIR", default_value = CONFIG_DIRECTORY_DEFAULT, value_parser = absolute)]
    config_directory: String,

    /// The parent of a node's data directory on its machine
    #[arg(long, value_name = "DIR", default_value = "/var/lib/replicamq", value_parser = absolute)]
    data_directory: String,

    /// Take users, rules, policies, connectors, bridges and limits from this activemq.xml
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,

    #[command(flatten)]
    xml: XmlOptions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Tls {
    /// Replication and the admin port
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
    let mut plan = Plan::new(args)?;
    let output = &config::expanded(&args.output)?;
    let cannot_write = || format!("cannot write to {}", output.display());
    let created = DirBuilder::new().recursive(true).mode(0o700).create(output);
    created.with_context(cannot_write)?;
    let lock = fs::File::open(output).with_context(cannot_write)?;
    lock.lock().with_context(cannot_write)?;
    if has_nodes(output)? || output.join(common::FOLDER).exists() {
        plan.common = Common::read(args, output)?;
    } else {
        plan.common = Common::new(args, output)?;
        check_imported(&plan, output)?;
        // Only a new cluster gets one, because a node with a password locks out those without it.
        secret(&output.join(ZK_PASSWORD))?;
        plan.common.save(output)?;
    }
    plan.has_zk_password = output.join(ZK_PASSWORD).exists();

    let is_written = |node: &&Node| output.join(&node.name).exists();
    let (old, new): (Vec<&Node>, Vec<&Node>) = plan.nodes.iter().partition(is_written);
    for node in &old {
        plan.check_existing(node, &output.join(&node.name))?;
    }
    if !new.is_empty() {
        write_nodes(&plan, &new, output)?;
    }
    if !old.is_empty() && !new.is_empty() {
        terminal::remark(
            "Add the new nodes to `members` in the files of the existing nodes, which need no restart.",
        );
    }
    if !plan.common.has_definitions() && !new.is_empty() {
        terminal::remark(
            "The new nodes have no users, permission rules or policies. Copy those of the cluster to them before `replicamq cluster add`.",
        );
    }
    if plan.nodes.len().is_multiple_of(2) {
        let count = plan.nodes.len();
        terminal::remark(&format!(
            "warning: {count} nodes tolerate no more failures than {}: use an odd number",
            count - 1
        ));
    }
    print(&summary(&plan, &new, output))
}

/// Loads a trial configuration, so that settings that conflict with the cluster's are refused before any node is written.
fn check_imported(plan: &Plan<'_>, output: &Path) -> anyhow::Result<()> {
    if plan.common.settings.is_none() {
        return Ok(());
    }
    let folder = Folder::new(output)?;
    plan.common.copy_to(&folder)?;
    secret(&folder.path().join(TOKEN))?;
    for node in &plan.nodes {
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

fn write_nodes(plan: &Plan<'_>, nodes: &[&Node], output: &Path) -> anyhow::Result<()> {
    let has_nodes = has_nodes(output)?;
    let uses_tls = plan.args.tls != Tls::Off;
    let definitions = format!("{}/{DEFINITIONS}", common::FOLDER);
    let a_node_has = |file: &str| {
        let mut nodes = plan.nodes.iter();
        nodes.any(|node| output.join(&node.name).join(file).exists())
    };
    let uses_definitions = output.join(ADMIN_PASSWORD).exists() || a_node_has(DEFINITIONS);
    let shared = [TOKEN]
        .into_iter()
        .chain(a_node_has(ZK_PASSWORD).then_some(ZK_PASSWORD))
        .chain(uses_definitions.then_some(definitions.as_str()));
    for name in shared.chain(authority::FILES.into_iter().filter(|_| uses_tls)) {
        let path = output.join(name);
        ensure!(
            !has_nodes || path.exists(),
            "{} is missing, so new nodes could not join the existing ones: restore it, or use another --output for a new cluster",
            path.display()
        );
    }
    let token = secret(&output.join(TOKEN))?;
    let authority = uses_tls.then(|| Authority::open(output)).transpose()?;
    for node in nodes {
        let (name, folder) = (&node.name, Folder::new(output)?);
        let configuration = plan.configuration(node, &plan.args.config_directory)?;
        folder.write(&format!("{name}.toml"), &configuration, Access::Public)?;
        folder.write(TOKEN, &token, Access::Private)?;
        if plan.has_zk_password {
            let password = File::read(&output.join(ZK_PASSWORD))?.content;
            folder.write(ZK_PASSWORD, &password, Access::Private)?;
        }
        plan.common.copy_to(&folder)?;
        if let Some(authority) = &authority {
            let issued = authority.issue(node, plan.args.certificate_days)?;
            folder.write(authority::CERTIFICATE, authority.pem(), Access::Public)?;
            folder.write(&format!("{name}.pem"), &issued.certificate, Access::Public)?;
            folder.write(&format!("{name}.key"), &issued.key, Access::Private)?;
        }
        if plan.args.config_directory == CONFIG_DIRECTORY_DEFAULT {
            folder.write(
                &format!("{name}.env"),
                &plan.environment(node),
                Access::Public,
            )?;
        }
        folder.publish(&output.join(name))?;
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

fn summary(plan: &Plan<'_>, new: &[&Node], output: &Path) -> Vec<String> {
    let row = |node: &Node| {
        let state = if new.contains(&node) {
            "written"
        } else {
            "unchanged"
        };
        let folder = output.join(&node.name).display().to_string();
        vec![
            node.name.clone(),
            state.to_owned(),
            folder,
            node.host.clone(),
        ]
    };
    let rows: Vec<_> = plan.nodes.iter().map(row).collect();
    let mut lines = terminal::table(&["NODE", "FILES", "FOLDER", "HOST"], &rows);
    let directory = &plan.args.config_directory;
    let start = format!("replicamq start --config {directory}/NODE.toml");
    lines.extend([
        String::new(),
        format!("Copy the files in each folder into {directory} on its host. Then start the node:"),
    ]);
    if directory == CONFIG_DIRECTORY_DEFAULT {
        lines.push("  systemctl enable --now replicamq@NODE".to_owned());
        lines.push("or, without systemd:".to_owned());
    }
    lines.extend([format!("  {start}"), String::new()]);
    let files = plan.common.files.iter();
    let private = files.filter(|file| file.access == Access::Private && file.name != DEFINITIONS);
    let private: Vec<&str> = private.map(|file| file.name.as_str()).collect();
    if !private.is_empty() {
        lines.push(format!(
            "Under systemd, first make these files readable by a group in the unit's SupplementaryGroups: {}",
            private.join(", ")
        ));
    }
    lines.extend(
        plan.failover_uri()
            .map(|uri| format!("JMS clients connect to {uri}")),
    );
    if plan.common.has_definitions() {
        let file = output.join(ADMIN_PASSWORD);
        lines.push(format!(
            "The first password of the console user admin is in {}",
            file.display()
        ));
    }
    let file = output.join(APP_PASSWORD);
    if file.exists() {
        lines.push(format!(
            "Clients must log in. The first password of the user {APP} is in {}",
            file.display()
        ));
    }
    lines.push(format!(
        "Keep {} private. Its secrets are needed to add nodes and to renew certificates.",
        output.display()
    ));
    lines
}
