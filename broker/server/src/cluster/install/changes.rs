//! Decides the content of each installed file from the new archive, the previous archive, and the operator's edits.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;

use anyhow::{Context, bail, ensure};
use replicamq_config::{comments, decode_text};
use replicamq_tools::terminal::remark;
use toml::Table;
use toml_edit::DocumentMut;

use crate::cluster::archive::Archive;
use crate::cluster::init::authority::CERTIFICATE;
use crate::cluster::init::ensemble::{CONFIGURATION, KEY_STORE};
use crate::cluster::init::files::{self, Access, File};
use crate::cluster::init::folders::editable;
use crate::cluster::init::{TOKEN, ZK_PASSWORD};

/// The keys that `cluster init` changes in later runs.
const MANAGED: [&str; 4] = ["members", "replicas", "zk_address", "zk_path"];
/// These matter only to a node that starts.
const WITHOUT_RESTART: [&str; 2] = ["members", "replicas"];
/// A `NODE.env` from a folder sets these to copies that systemd makes at the start, which would hide a renewal.
const CREDENTIALS: [&str; 4] = [
    "/tls-key",
    "/definitions",
    "/zk-password",
    "only root needs to read them.",
];

/// The groups that may read private files. Without them, only the owner may.
#[derive(Clone, Copy, Default)]
pub(super) struct Groups {
    pub(super) broker: Option<u32>,
    pub(super) zookeeper: Option<u32>,
}

pub(super) struct Changes {
    /// Each file as it will be.
    pub(super) files: Vec<File>,
    /// The nodes whose running processes would miss a change.
    pub(super) outdated_nodes: BTreeSet<String>,
    pub(super) is_zookeeper_outdated: bool,
}

impl Changes {
    /// A restart is decided from the previous archive, so that a repeated run does not forget it.
    pub(super) fn new(archive: &Archive, installed: Option<&Archive>) -> anyhow::Result<Self> {
        let (nodes, directory) = (
            &archive.manifest.nodes,
            Path::new(&archive.manifest.directory),
        );
        let differs = |name| installed.is_none_or(|it| it.file(name) != archive.file(name));
        let mut changes = Self {
            files: Vec::new(),
            outdated_nodes: BTreeSet::new(),
            is_zookeeper_outdated: [CONFIGURATION, KEY_STORE, CERTIFICATE]
                .into_iter()
                .any(differs),
        };
        for new in &archive.files {
            let path = directory.join(&new.name);
            let local = path.exists().then(|| File::read(&path)).transpose()?;
            let base = installed.and_then(|it| it.file(&new.name));
            let node = nodes.iter().find(|node| new.name == format!("{node}.toml"));
            let mut file = new.clone();
            if let (Some(node), Some(local)) = (node, &local) {
                let (content, needs_restart) = merged(new, base, local, &path)?;
                changes
                    .outdated_nodes
                    .extend(needs_restart.then(|| node.clone()));
                file.content = content;
            } else if let Some(local) = local.as_ref().filter(|local| local.content != new.content)
                && is_kept(archive, new, base, local)?
            {
                remark(&format!("{} keeps its local changes.", path.display()));
                file.content.clone_from(&local.content);
            }
            if local.is_some_and(|local| local.access == Access::Private) && node.is_some() {
                file.access = Access::Private;
            }
            changes.files.push(file);
        }
        for node in nodes {
            changes
                .files
                .extend(without_credentials(&directory.join(format!("{node}.env")))?);
            if [TOKEN, ZK_PASSWORD].into_iter().any(differs) {
                changes.outdated_nodes.insert(node.clone());
            }
        }
        Ok(changes)
    }

    /// Returns a sentence about what was written.
    pub(super) fn apply(&self, directory: &Path, groups: Groups) -> anyhow::Result<String> {
        let mut written = Vec::new();
        for file in &self.files {
            let path = directory.join(&file.name);
            let group = if file.name == KEY_STORE {
                groups.zookeeper
            } else {
                groups.broker
            };
            let group = group.filter(|_| file.access == Access::Private);
            let mode = file.access as u32 | group.map_or(0, |_| 0o040);
            if fs::read(&path).is_ok_and(|content| content == file.content) {
                let set = chown(&path, None, group);
                let set =
                    set.and_then(|()| fs::set_permissions(&path, Permissions::from_mode(mode)));
                set.with_context(|| format!("cannot set the mode of {}", path.display()))?;
            } else {
                files::replace(&path, &file.content, mode, group)?;
                written.push(file.name.as_str());
            }
        }
        let directory = directory.display();
        Ok(if written.is_empty() {
            format!("The files in {directory} are up to date.")
        } else {
            format!("Installed in {directory}: {}", written.join(", "))
        })
    }
}

/// Whether a local file that differs from the archive's stays. Fails if both have changed.
fn is_kept(
    archive: &Archive,
    new: &File,
    base: Option<&File>,
    local: &File,
) -> anyhow::Result<bool> {
    let name = new.name.as_str();
    let is_certificate = Path::new(name)
        .extension()
        .is_some_and(|it| it == "pem" || it == "key");
    match base {
        Some(base) if base.content == local.content => Ok(false),
        Some(base) if base.content == new.content => Ok(true),
        // The package generates a token. `checks::identity` refuses to replace one that a node uses.
        None if name == TOKEN || is_certificate => Ok(false),
        None if name != CONFIGURATION => Ok(true),
        Some(_) | None => bail!(
            "{}/{name} was edited on this host, and the archive has another version: make the same edit in the output directory of `replicamq cluster init`, run that again, and move this file away",
            archive.manifest.directory
        ),
    }
}

/// The local configuration with the keys that have changed between the archives, and whether they need a restart.
fn merged(
    new: &File,
    base: Option<&File>,
    local: &File,
    path: &Path,
) -> anyhow::Result<(Vec<u8>, bool)> {
    let parse = |file: &File| {
        let parsed = editable(&file.content)
            .and_then(|it: DocumentMut| Some((it.to_string().parse::<Table>().ok()?, it)));
        parsed.with_context(|| format!("{} or its new version is not valid TOML", path.display()))
    };
    let ((new_keys, source), (local_keys, mut result)) = (parse(new)?, parse(local)?);
    let base_keys = parse(base.unwrap_or(local))?.0;
    let mut changed: BTreeSet<&str> = new_keys
        .keys()
        .chain(base_keys.keys())
        .map(String::as_str)
        .collect();
    changed.retain(|key| new_keys.get(*key) != base_keys.get(*key));
    changed.retain(|key| base.is_some() || MANAGED.contains(key));
    for &key in &changed {
        ensure!(
            [&base_keys, &new_keys]
                .iter()
                .any(|it| it.get(key) == local_keys.get(key)),
            "{key} was edited in {}, and the archive has another value: set that value in the file, or change it in the output directory of `replicamq cluster init`",
            path.display()
        );
        match source.get(key) {
            Some(value) => result[key] = value.clone(),
            None => drop(result.remove(key)),
        }
    }
    let needs_restart = base.is_none() || changed.iter().any(|key| !WITHOUT_RESTART.contains(key));
    let content = if base.is_some_and(|base| base.content == local.content) {
        new.content.clone()
    } else if changed.is_empty() {
        local.content.clone()
    } else {
        result.to_string().into_bytes()
    };
    Ok((content, needs_restart))
}

/// `None` if there is no such file.
fn without_credentials(path: &Path) -> anyhow::Result<Option<File>> {
    if !path.exists() {
        return Ok(None);
    }
    let mut file = File::read(path)?;
    let text = decode_text(&file.content, comments::hash_lines);
    let text = text.with_context(|| format!("cannot read {}", path.display()))?;
    let is_credential = |line: &str| {
        line.contains("credentials") && CREDENTIALS.iter().any(|it| line.trim_end().ends_with(it))
    };
    let kept = text
        .split_inclusive('\n')
        .filter(|line| !is_credential(line));
    file.content = kept.collect::<String>().into_bytes();
    Ok(Some(file))
}
