//! Writes and updates the folder of each node and ZooKeeper server, and packs them into one archive for each host.

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use replicamq_config::{Keys, comments, decode_text};
use toml_edit::DocumentMut;

use super::authority::{self, Authority, CERTIFICATE};
use super::common::{self, DEFINITIONS};
use super::ensemble::{self, CONFIGURATION, KEY_STORE, Server};
use super::files::{self, Access, File, Folder};
use super::inputs::Inputs;
use super::plan::{Node, Plan, REPLICATION_PORT};
use super::{ADMIN_PASSWORD, InitArgs, TOKEN, ZK_PASSWORD, has_nodes, secret};
use crate::cluster::archive::{Archive, LocalServer, Manifest, Peer, Service};

pub(super) struct Folders<'a> {
    pub(super) args: &'a InitArgs,
    pub(super) plan: &'a Plan,
    pub(super) earlier: Option<&'a Inputs>,
    pub(super) output: &'a Path,
}

pub(super) fn archive_name(host: &str) -> String {
    // scp and tar take the part of a name before a colon for a host.
    format!("{}.tar", host.replace(':', "_"))
}

/// A node's configuration with its comments. A parser's error could quote a secret, so it is not passed on.
pub(crate) fn editable(content: &[u8]) -> Option<DocumentMut> {
    let text = decode_text(content, comments::toml).ok()?;
    Keys::without_repeated_lines(&text).parse().ok()
}

impl Folders<'_> {
    /// Brings all folders and archives up to date, and returns the hosts whose archives have changed.
    pub(super) fn write(&self) -> anyhow::Result<Vec<String>> {
        let (inputs, output) = (&self.plan.inputs, self.output);
        let is_written = |node: &&Node| output.join(&node.name).exists();
        let (old, new): (Vec<&Node>, Vec<&Node>) = inputs.nodes.iter().partition(is_written);
        let updated = old.iter().map(|node| self.updated_configuration(node));
        let updated: Vec<_> = updated.collect::<anyhow::Result<_>>()?;
        let needs_authority =
            !new.is_empty() || self.args.changes_certificates() || !inputs.zookeeper.is_empty();
        if needs_authority {
            self.check_originals()?;
        }
        let authority = (needs_authority && inputs.has_tls()).then(|| self.authority());
        let authority = authority.transpose()?;
        for (node, text) in old.iter().zip(updated) {
            let folder = output.join(&node.name);
            files::update(
                &folder.join(format!("{}.toml", node.name)),
                &text,
                Access::Public,
            )?;
            if let Some(authority) = &authority {
                self.write_certificates(node, &folder, authority, self.args.renew)?;
            }
        }
        for node in new {
            self.create(node, authority.as_ref())?;
        }
        for server in &inputs.zookeeper {
            self.write_server(server, authority.as_ref())?;
        }
        self.delete_removed()?;
        let mut changed = Vec::new();
        for host in inputs.hosts() {
            if self.pack(host)? {
                changed.push(host.to_owned());
            }
        }
        Ok(changed)
    }

    fn authority(&self) -> anyhow::Result<Authority> {
        let (inputs, output) = (&self.plan.inputs, self.output);
        let authority = Authority::open(output)?;
        if self.args.new_ca {
            return authority.add_successor(output);
        }
        if !self.args.drop_old_ca {
            return Ok(authority);
        }
        let nodes = inputs
            .nodes
            .iter()
            .map(|it| format!("{0}/{0}.pem", it.name));
        let servers = inputs
            .zookeeper
            .iter()
            .map(|it| format!("{}/{KEY_STORE}", it.folder()));
        for path in nodes.chain(servers).map(|path| output.join(path)) {
            ensure!(
                !path.exists() || authority.has_issued(&File::read(&path)?.content),
                "{} is still signed by the old CA: first run `replicamq cluster init --renew`, and install its archives",
                path.display()
            );
        }
        authority.drop_predecessors(output)
    }

    /// Sets the keys that this run changes. Fails if the folder describes another host or cluster. Other edits are the
    /// operator's.
    fn updated_configuration(&self, node: &Node) -> anyhow::Result<String> {
        let path = self.output.join(format!("{0}/{0}.toml", node.name));
        let (shown, inputs) = (path.display(), &self.plan.inputs);
        let remedy = "delete that folder, or use another --output";
        let found = fs::read(&path).ok().and_then(|content| editable(&content));
        let mut found =
            found.with_context(|| format!("{shown} is missing or invalid: {remedy}"))?;
        let planned: DocumentMut = self
            .plan
            .configuration(node, &inputs.config_directory)?
            .parse()?;
        let value = |file: &DocumentMut, key| file.get(key)?.as_str().map(str::to_owned);

        let members = value(&found, "members").unwrap_or_default();
        let known = || {
            inputs
                .nodes
                .iter()
                .chain(self.earlier.into_iter().flat_map(|it| &it.nodes))
        };
        let knows_members = members
            .split(',')
            .all(|name| known().any(|it| it.name == name.trim()));
        if knows_members && value(&planned, "members") != Some(members) {
            found["members"] = planned["members"].clone();
            // Without it, the size follows `members`.
            found.remove("replicas");
        }
        let changes = [
            (
                "zk_address",
                self.args.zk_address.is_some() || !inputs.zookeeper.is_empty(),
            ),
            ("zk_path", self.args.zk_path.is_some()),
            ("hostname", false),
            ("replication_tls_ca", false),
        ];
        for (key, is_changed) in changes {
            let (old, new) = (value(&found, key), value(&planned, key));
            if old != new {
                let [old, new] = [old, new].map(|it| it.unwrap_or_else(|| "unset".to_owned()));
                ensure!(
                    is_changed,
                    "{key} is {old} in {shown}, but would now be {new}: give the hosts and options that match it, {remedy}"
                );
                found[key] = planned[key].clone();
            }
        }
        Ok(found.to_string())
    }

    /// Fails if a secret that the existing nodes share would be generated again.
    fn check_originals(&self) -> anyhow::Result<()> {
        let (inputs, output) = (&self.plan.inputs, self.output);
        if self.earlier.is_none() && !has_nodes(output)? {
            return Ok(());
        }
        let definitions = format!("{}/{DEFINITIONS}", common::FOLDER);
        let a_node_has = |file: &str| {
            let mut nodes = inputs.nodes.iter();
            nodes.any(|node| output.join(&node.name).join(file).exists())
        };
        let uses_definitions = output.join(ADMIN_PASSWORD).exists() || a_node_has(DEFINITIONS);
        let shared = [TOKEN]
            .into_iter()
            .chain(a_node_has(ZK_PASSWORD).then_some(ZK_PASSWORD))
            .chain(uses_definitions.then_some(definitions.as_str()));
        for name in shared.chain(authority::FILES.into_iter().filter(|_| inputs.has_tls())) {
            let path = output.join(name);
            ensure!(
                path.exists(),
                "{} is missing, so new files would not suit the existing nodes: restore it, or use another --output for a new cluster",
                path.display()
            );
        }
        Ok(())
    }

    fn create(&self, node: &Node, authority: Option<&Authority>) -> anyhow::Result<()> {
        let (plan, output, name) = (self.plan, self.output, &node.name);
        let folder = Folder::new(output)?;
        let configuration = plan.configuration(node, &plan.inputs.config_directory)?;
        folder.write(&format!("{name}.toml"), &configuration, Access::Public)?;
        folder.write(TOKEN, &secret(&output.join(TOKEN))?, Access::Private)?;
        if plan.has_zk_password {
            let password = File::read(&output.join(ZK_PASSWORD))?.content;
            folder.write(ZK_PASSWORD, &password, Access::Private)?;
        }
        plan.common.copy_to(&folder)?;
        if let Some(authority) = authority {
            self.write_certificates(node, folder.path(), authority, true)?;
        }
        if plan.inputs.is_for_units() {
            folder.write(
                &format!("{name}.env"),
                &plan.environment(node),
                Access::Public,
            )?;
        }
        folder.publish(&output.join(name))
    }

    fn write_certificates(
        &self,
        node: &Node,
        folder: &Path,
        authority: &Authority,
        is_issued: bool,
    ) -> anyhow::Result<()> {
        if is_issued || self.args.changes_certificates() {
            files::update(&folder.join(CERTIFICATE), authority.pem(), Access::Public)?;
        }
        if is_issued {
            let (name, hosts) = (&node.name, std::slice::from_ref(&node.host));
            let issued = authority.issue_for(name, hosts, self.plan.inputs.certificate_days)?;
            files::update(
                &folder.join(format!("{name}.key")),
                &issued.key,
                Access::Private,
            )?;
            files::update(
                &folder.join(format!("{name}.pem")),
                &issued.certificate,
                Access::Public,
            )?;
        }
        Ok(())
    }

    fn write_server(&self, server: &Server, authority: Option<&Authority>) -> anyhow::Result<()> {
        let (inputs, folder) = (&self.plan.inputs, self.output.join(server.folder()));
        fs::create_dir_all(&folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
        let path = folder.join(CONFIGURATION);
        let text = if path.exists() {
            let text = decode_text(&File::read(&path)?.content, comments::hash_lines);
            let text = text.with_context(|| format!("cannot read {}", path.display()))?;
            ensemble::with_servers(&text, inputs, server)
        } else {
            ensemble::configuration(inputs, server)
        };
        files::update(&path, &text, Access::Public)?;
        let Some(authority) = authority else {
            return Ok(());
        };
        files::update(&folder.join(CERTIFICATE), authority.pem(), Access::Public)?;
        let path = folder.join(KEY_STORE);
        if self.args.renew || !path.exists() {
            let hosts = std::slice::from_ref(&server.host);
            let issued = authority.issue_for(&server.folder(), hosts, inputs.certificate_days)?;
            files::update(&path, &(issued.key + &issued.certificate), Access::Private)?;
        }
        Ok(())
    }

    fn delete_removed(&self) -> anyhow::Result<()> {
        let names = |inputs: &Inputs| -> Vec<String> {
            let nodes = inputs.nodes.iter().map(|node| node.name.clone());
            let servers = inputs.zookeeper.iter().map(Server::folder);
            nodes
                .chain(servers)
                .chain(inputs.hosts().into_iter().map(archive_name))
                .collect()
        };
        let kept = names(&self.plan.inputs);
        for name in self.earlier.map(names).unwrap_or_default() {
            let path = self.output.join(&name);
            if !kept.contains(&name) && path.exists() {
                let deleted = if path.is_dir() {
                    fs::remove_dir_all(&path)
                } else {
                    fs::remove_file(&path)
                };
                deleted.with_context(|| format!("cannot delete {}", path.display()))?;
            }
        }
        Ok(())
    }

    /// Returns whether the archive has changed.
    fn pack(&self, host: &str) -> anyhow::Result<bool> {
        let inputs = &self.plan.inputs;
        let nodes = inputs.nodes.iter().filter(|node| node.host == host);
        let nodes: Vec<String> = nodes.map(|node| node.name.clone()).collect();
        let server = inputs.zookeeper.iter().find(|server| server.host == host);
        let mut files = Vec::new();
        for folder in nodes.iter().cloned().chain(server.map(Server::folder)) {
            // The installed files need no credentials of systemd.
            let variables = format!("{folder}.env");
            let all = File::read_all(&self.output.join(folder))?;
            files.extend(all.into_iter().filter(|file| file.name != variables));
        }
        files.sort_by(|a, b| a.name.cmp(&b.name));
        files.dedup_by(|a, b| a.name == b.name);
        let archive = Archive {
            manifest: Manifest {
                cluster: inputs.cluster.clone(),
                host: host.to_owned(),
                directory: inputs.config_directory.clone(),
                nodes,
                zookeeper: server.map(|server| LocalServer {
                    id: server.id,
                    data_directory: server.data_directory(inputs),
                }),
                peers: peers(inputs, host),
            },
            revision: inputs.revision,
            files,
        };
        let path = self.output.join(archive_name(host));
        let is_same = |old: Archive| old.manifest == archive.manifest && old.files == archive.files;
        let is_changed = !Archive::read(&path).is_ok_and(is_same);
        if is_changed {
            archive.write(&path)?;
        }
        Ok(is_changed)
    }
}

fn peers(inputs: &Inputs, own: &str) -> Vec<Peer> {
    let nodes = inputs
        .nodes
        .iter()
        .map(|it| (Service::Broker, &it.host, it.port(REPLICATION_PORT)));
    let servers = inputs
        .zookeeper
        .iter()
        .map(|it| (Service::ZooKeeper, &it.host, ensemble::TLS_PORT));
    let others = nodes
        .chain(servers)
        .filter(|(_, host, _)| inputs.has_tls() && *host != own);
    let peer = |(service, host, port): (_, &String, _)| Peer {
        service,
        host: host.clone(),
        port,
    };
    others.map(peer).collect()
}
