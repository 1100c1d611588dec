//! Saves a context for the cluster, and tells the operator the next steps.

use std::path::{Path, absolute};

use anyhow::Context;
use replicamq_tools::terminal;

use super::authority::CERTIFICATE;
use super::common::{ADMIN, APP};
use super::folders::archive_name;
use super::inputs::Inputs;
use super::plan::Plan;
use super::{ADMIN_PASSWORD, APP_PASSWORD, InitArgs, TOKEN, ZK_PASSWORD, ensemble};
use crate::context;

/// Returns a sentence about the context, whose name is that of the output directory.
pub(super) fn save_context(
    plan: &Plan,
    output: &Path,
    is_first_run: bool,
) -> anyhow::Result<String> {
    let output = absolute(output)?;
    let name = output.file_name().unwrap_or_default().to_string_lossy();
    let folder = output.to_str().context("the path is not valid UTF-8")?;
    let (inputs, node) = (&plan.inputs, &plan.inputs.nodes[0].name);
    let mut options = vec![
        ("node", plan.admin_urls()),
        ("zk-address", ensemble::address(inputs)),
        ("zk-path", inputs.zk_path.clone()),
    ];
    options.extend(plan.failover_uri().map(|uri| ("broker", uri)));
    let mut files = vec![
        ("tls-ca", CERTIFICATE.to_owned()),
        ("zk-password-file", ZK_PASSWORD.to_owned()),
    ];
    if plan.common.has_definitions() {
        options.push(("user", ADMIN.to_owned()));
        files.push(("password-file", ADMIN_PASSWORD.to_owned()));
    } else {
        files.push(("security-token-file", TOKEN.to_owned()));
    }
    if output.join(APP_PASSWORD).exists() {
        options.push(("login", APP.to_owned()));
        files.push(("passcode-file", APP_PASSWORD.to_owned()));
    }
    if plan.has_zk_tls() {
        files.extend([
            ("zk-tls-ca", CERTIFICATE.to_owned()),
            ("zk-tls-certificate", format!("{node}/{node}.pem")),
            ("zk-tls-key", format!("{node}/{node}.key")),
        ]);
    }
    files.retain(|(_, file)| output.join(file).exists());
    options.extend(
        files
            .into_iter()
            .map(|(flag, file)| (flag, format!("{folder}/{file}"))),
    );
    // Scripts that name an existing ensemble may rely on the commands' default addresses.
    let may_be_default = is_first_run && inputs.zk_address.is_none();
    let (name, is_default) =
        context::save_generated(&name, &output, options, is_first_run, may_be_default)?;
    Ok(if is_default {
        format!("Commands on this machine use the cluster through the default context, {name}.")
    } else {
        format!("To use the cluster from this machine, run `replicamq context use {name}`.")
    })
}

/// The archives, and how to install the `changed` ones.
pub(super) fn archives(inputs: &Inputs, changed: &[String], output: &Path) -> Vec<String> {
    let row = |host: &str| {
        let nodes = inputs.nodes.iter().filter(|node| node.host == host);
        let mut services: Vec<&str> = nodes.map(|node| node.name.as_str()).collect();
        services.extend(
            inputs
                .zookeeper
                .iter()
                .any(|it| it.host == host)
                .then_some("ZooKeeper"),
        );
        let state = if changed.iter().any(|it| it == host) {
            "written"
        } else {
            "unchanged"
        };
        let archive = output.join(archive_name(host)).display().to_string();
        vec![
            host.to_owned(),
            services.join(", "),
            state.to_owned(),
            archive,
        ]
    };
    let rows: Vec<_> = inputs.hosts().into_iter().map(row).collect();
    let mut lines = terminal::table(&["HOST", "RUNS", "FILES", "ARCHIVE"], &rows);
    if !changed.is_empty() {
        let sudo = if inputs.is_for_units() { "sudo " } else { "" };
        lines.extend([
            String::new(),
            "Copy each archive to its host, and install it there, one host after the other:"
                .to_owned(),
            format!("  {sudo}replicamq cluster install ARCHIVE"),
        ]);
    }
    lines
}

/// The steps of a change that the archives do not carry out.
pub(super) fn change(
    args: &InitArgs,
    earlier: &Inputs,
    inputs: &Inputs,
    output: &Path,
) -> Vec<String> {
    let names = inputs.nodes.iter().map(|node| node.name.as_str());
    let mut added = names.filter(|name| earlier.nodes.iter().all(|node| node.name != *name));
    let mut commands = Vec::new();
    commands.extend(args.remove.as_ref().map(|old| match added.next() {
        Some(new) => format!("  replicamq cluster replace {old} {new}"),
        None => format!("  replicamq cluster remove {old}"),
    }));
    commands.extend(added.map(|new| format!("  replicamq cluster add {new} --no-wait")));
    let mut lines = Vec::new();
    if !commands.is_empty() {
        lines.push("If the cluster is running, change its members first, and begin the installation with a new host:".to_owned());
        lines.extend(commands);
    }
    if args.new_ca {
        let file = output.join(CERTIFICATE);
        lines.push(format!(
            "Give all clients {}, which holds both CAs. Then continue with `replicamq cluster init --renew`.",
            file.display()
        ));
    }
    lines
}

/// How clients and people reach the cluster.
pub(super) fn access(plan: &Plan, output: &Path) -> Vec<String> {
    let mut lines = vec![String::new()];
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
