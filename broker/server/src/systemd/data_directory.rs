//! Prepares a unit's data directory, as root, before each start.
//!
//! The broker creates a store in an empty directory. So this step fails whenever the unit's store may be somewhere else.
//! It never copies or deletes a store.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use replicamq_config::{self as config, Keys, Refusal, StoreKind};
use replicamq_tools::terminal::remark;
use serde::{Deserialize, Serialize};

use super::accounts::run;
use super::unit::Unit;
use crate::cluster::init::files;

const DEFAULT_PARENT: &str = "/var/lib/replicamq";
/// The unit of release 0.5.0 kept its store here, and a link to it in `DEFAULT_PARENT`. Only root can enter it.
const PRIVATE_PARENT: &str = "/var/lib/private/replicamq";

/// The directory for a unit whose keys have no absolute one, and whose store needs one.
pub(crate) fn default_for(keys: &Keys, instance: &str) -> Result<Option<PathBuf>, Refusal> {
    let configured = keys
        .directory
        .as_deref()
        .map(config::expanded)
        .transpose()?;
    let is_needed = has_local_store(keys) || keys.store == Some(StoreKind::Shared);
    let is_missing = !configured.is_some_and(|it| it.is_absolute());
    Ok((is_needed && is_missing).then(|| Path::new(DEFAULT_PARENT).join(instance)))
}

fn has_local_store(keys: &Keys) -> bool {
    keys.store.unwrap_or_default() == StoreKind::Replicated || keys.sql_journal == Some(true)
}

/// Where a unit's directory was at its last start.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct Location {
    directory: PathBuf,
    mount_point: PathBuf,
}

struct Step<'a> {
    unit: Unit,
    instance: &'a str,
    directory: PathBuf,
    /// Only report what would keep the unit from starting.
    is_dry_run: bool,
}

pub(crate) fn prepare(instance: &str, file: &Path, is_dry_run: bool) -> anyhow::Result<()> {
    let unit = Unit::named(instance)
        .with_context(|| format!("systemd has no unit replicamq@{instance}"))?;
    let (mut keys, overrides) = (Keys::read(file)?, unit.overrides());
    let text = |key| overrides.get(key).and_then(|it| it.to_str());
    keys.store = text("store").and_then(|it| it.parse().ok()).or(keys.store);
    keys.sql_journal = text("sql_journal")
        .and_then(|it| it.parse().ok())
        .or(keys.sql_journal);
    keys.directory = overrides.get("directory").cloned().or(keys.directory);
    let shared = overrides
        .get("shared_directory")
        .or(keys.shared_directory.as_ref());
    let shared = shared
        .filter(|it| keys.store == Some(StoreKind::Shared) && it.is_absolute())
        .cloned();
    if !has_local_store(&keys) && shared.is_none() {
        return Ok(());
    }
    let directory = match default_for(&keys, instance)? {
        Some(default) => default,
        None => config::expanded(&keys.directory.clone().unwrap_or_default())?
            .components()
            .collect(),
    };
    let step = Step {
        unit,
        instance,
        directory,
        is_dry_run,
    };
    for path in shared.iter().chain([&step.directory]) {
        step.check_reachable(path)?;
        step.wait_for_mounts(path)?;
    }
    if has_local_store(&keys) {
        step.bring_store()?;
    }
    if is_dry_run {
        return Ok(());
    }
    step.remove_link()?;
    step.hand_over()?;
    step.record()
}

impl Step<'_> {
    fn former(&self) -> PathBuf {
        Path::new(PRIVATE_PARENT).join(self.instance)
    }

    fn record_file(&self) -> PathBuf {
        Path::new(PRIVATE_PARENT).join(format!(".{}.location", self.instance))
    }

    /// The link that systemd made for the unit of release 0.5.0.
    fn link(&self) -> Option<PathBuf> {
        let link = Path::new(DEFAULT_PARENT).join(self.instance);
        let target = fs::read_link(&link).ok()?;
        target
            .ends_with(format!("private/replicamq/{}", self.instance))
            .then_some(link)
    }

    fn remove_link(&self) -> anyhow::Result<()> {
        let remove = |link: PathBuf| {
            fs::remove_file(&link).with_context(|| format!("cannot delete {}", link.display()))
        };
        self.link().map_or(Ok(()), remove)
    }

    /// Where `path` leads, once the former unit's link is gone.
    fn resolved(&self, path: &Path) -> PathBuf {
        let link = self.link();
        let is_real = |it: &&Path| link.as_ref().is_none_or(|link| !it.starts_with(link));
        let mut existing = path.ancestors().filter(is_real).filter_map(|it| {
            let rest = path.strip_prefix(it).ok()?;
            Some(fs::canonicalize(it).ok()?.join(rest).components().collect())
        });
        existing.next().unwrap_or_else(|| path.to_owned())
    }

    fn mount_point(&self, path: &Path) -> anyhow::Result<PathBuf> {
        let (path, link) = (
            self.resolved(path),
            self.link().map(|it| self.resolved(&it)),
        );
        let existing = path
            .ancestors()
            .find(|it| it.exists() && Some(*it) != link.as_deref());
        let existing = existing.unwrap_or(Path::new("/")).to_string_lossy();
        let found = run(
            "findmnt",
            &["--noheadings", "--output=TARGET", "--target", &existing],
        )?;
        Ok(found.lines().next().unwrap_or_default().into())
    }

    fn check_reachable(&self, path: &Path) -> anyhow::Result<()> {
        let real = self.resolved(path);
        ensure!(
            !real.starts_with("/var/lib/private")
                && !self.unit.hides(&real)
                && !self.unit.protects(&real),
            "{} cannot keep messages in {}, because its sandbox hides that place or makes it read-only: configure a directory such as {DEFAULT_PARENT}/{}",
            self.unit.name,
            real.display(),
            self.instance
        );
        Ok(())
    }

    /// A unit cannot depend on a path from its configuration, so a transient unit does. The result of its start job counts,
    /// because `--wait` reports success for a unit whose dependency has failed.
    fn wait_for_mounts(&self, path: &Path) -> anyhow::Result<()> {
        if self.is_dry_run
            || path == Path::new(DEFAULT_PARENT).join(self.instance) && self.resolved(path) == path
        {
            return Ok(());
        }
        let quoted = |path: &Path| format!("{:?}", path.to_string_lossy());
        let property = format!(
            "--property=RequiresMountsFor={} {}",
            quoted(path),
            quoted(&self.resolved(path))
        );
        let waited = run(
            "systemd-run",
            &[
                "--quiet",
                "--service-type=oneshot",
                "--collect",
                &property,
                "true",
            ],
        );
        waited
            .map(drop)
            .with_context(|| format!("the storage of {} cannot be mounted", path.display()))
    }

    /// Moves the unit's store to its directory if it is elsewhere. Fails if a mount may hide it.
    fn bring_store(&self) -> anyhow::Result<()> {
        let (directory, former) = (self.resolved(&self.directory), self.former());
        let is_link = self
            .link()
            .is_some_and(|link| self.resolved(&link) == directory);
        let is_here = !is_link && holds_store(&directory)?;
        if holds_store(&former)? {
            ensure!(
                !is_here,
                "both {0} and {1} hold a store. The unit of release 0.5.0 used {0}: rename the one that you do not want",
                former.display(),
                directory.display()
            );
            return self.move_store(&former, &directory, is_link);
        }
        let recorded = fs::read(self.record_file())
            .ok()
            .and_then(|it| toml::from_slice(&it).ok());
        let Some(Location {
            directory: last,
            mount_point,
        }) = recorded
        else {
            return Ok(());
        };
        if last != directory && !is_here && holds_store(&last)? {
            return self.move_store(&last, &directory, is_link);
        }
        let current = self.mount_point(&last)?;
        // A store that was copied to a new disk, or to a new directory, is the one to use.
        let is_copy = is_here && (last != directory || current.starts_with(&mount_point));
        ensure!(
            current == mount_point || is_copy,
            "{} was on the file system at {} when {} last started, and is now on that at {}, so its store may be hidden. Mount the storage as it was, or copy the store there. To start with what is in {} now, run `sudo rm {}`",
            last.display(),
            mount_point.display(),
            self.unit.name,
            current.display(),
            directory.display(),
            self.record_file().display()
        );
        Ok(())
    }

    fn move_store(&self, from: &Path, to: &Path, is_link: bool) -> anyhow::Result<()> {
        let mount_point = self.mount_point(from)?;
        let is_mount_point = mount_point == from;
        let is_occupied = !is_link && fs::read_dir(to).is_ok_and(|mut it| it.next().is_some());
        if is_mount_point
            || is_occupied
            || from.is_symlink()
            || to.starts_with(from)
            || self.mount_point(to)? != mount_point
        {
            bail!(self.manual_move(from, to, is_mount_point));
        }
        if self.is_dry_run {
            return Ok(());
        }
        self.remove_link()?;
        let parents = [from, to].map(|it| it.parent().unwrap_or(it));
        create_parents(parents[1])?;
        fs::rename(from, to).with_context(|| self.manual_move(from, to, is_mount_point))?;
        parents
            .iter()
            .try_for_each(|it| fs::File::open(it)?.sync_all())?;
        remark(&format!(
            "moved the store from {} to {}",
            from.display(),
            to.display()
        ));
        Ok(())
    }

    fn manual_move(&self, from: &Path, to: &Path, is_mount_point: bool) -> String {
        let [old, new] = [from, to].map(quoted_for_shell);
        let mut commands = vec![format!("systemctl stop {}", self.unit.name)];
        commands.extend(
            self.link()
                .map(|link| format!("rm {}", quoted_for_shell(&link))),
        );
        commands.push(format!("mkdir -p {new}"));
        let note = if is_mount_point {
            commands.extend([format!("mount --bind {old} {new}"), format!("umount {old}")]);
            format!("\nAlso replace {old} with {new} in /etc/fstab, or in the disk's mount unit.")
        } else {
            commands.extend([
                format!("cp -a {old}/. {new}"),
                "sync".to_owned(),
                format!("mv {old} {old}.moved"),
            ]);
            format!("\nDelete {old}.moved once the broker shows its messages.")
        };
        commands.push(format!("systemctl start {}", self.unit.name));
        format!(
            "the store of {} is in {}, and cannot be renamed to its configured directory, {}. Move it with these commands:\n  sudo {}{note}",
            self.unit.name,
            from.display(),
            to.display(),
            commands.join(" &&\n  sudo ")
        )
    }

    /// Creates the directory, and gives it to the unit's account unless it has other uses.
    fn hand_over(&self) -> anyhow::Result<()> {
        let directory = self.resolved(&self.directory);
        let shown = directory.to_string_lossy();
        create_parents(directory.parent().unwrap_or(&directory))?;
        replicamq_store::create_private(&directory, false)
            .with_context(|| format!("cannot create {shown}"))?;
        let Some((user, groups)) = self.unit.identity() else {
            return Ok(());
        };
        let is_empty = fs::read_dir(&directory)?
            .flatten()
            .all(|it| it.file_name() == "lost+found");
        let is_own =
            is_empty || holds_store(&directory)? && replicamq_store::is_dedicated(&directory)?;
        // The group of a directory that the account already has may be the operator's choice.
        let group = (directory.metadata()?.uid() != user).then(|| groups[0]);
        if is_own {
            super::accounts::give_tree(&directory, user, group)?;
        }
        Ok(())
    }

    fn record(&self) -> anyhow::Result<()> {
        let location = Location {
            directory: self.resolved(&self.directory),
            mount_point: self.mount_point(&self.directory)?,
        };
        let (file, text) = (self.record_file(), toml::to_string(&location)?);
        if fs::read_to_string(&file).is_ok_and(|old| old == text) {
            return Ok(());
        }
        fs::create_dir_all(PRIVATE_PARENT)
            .with_context(|| format!("cannot create {PRIVATE_PARENT}"))?;
        files::replace(&file, text.as_bytes(), files::Access::Private as u32, None)
    }
}

/// The unit's umask would keep the account out of them.
fn create_parents(path: &Path) -> anyhow::Result<()> {
    if !path.exists() {
        run(
            "install",
            &["--directory", "--mode=0755", "--", &path.to_string_lossy()],
        )?;
    }
    Ok(())
}

/// A damaged store counts too.
fn holds_store(directory: &Path) -> anyhow::Result<bool> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        entries => entries.with_context(|| format!("cannot read {}", directory.display()))?,
    };
    let is_part = |name: &str| {
        ["IDENTITY", "CURRENT", "PROMISE", "journal"].contains(&name)
            || name.starts_with("generation-")
    };
    Ok(entries
        .flatten()
        .any(|entry| is_part(&entry.file_name().to_string_lossy())))
}

fn quoted_for_shell(path: &Path) -> String {
    let text = path.to_string_lossy();
    shlex::try_quote(&text).map_or_else(|_| text.to_string(), Into::into)
}
