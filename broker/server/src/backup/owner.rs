//! Gives a directory that root has restored to the broker's account.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::Context;
use rustix::process::geteuid;

use crate::systemd::accounts::{self, ACCOUNT};

pub(super) struct Owner {
    /// The outermost directory that the restore creates, or the data directory if it exists.
    top: PathBuf,
    /// The ids of a user and a group; `None` if nothing indicates an account other than root.
    ids: Option<(u32, u32)>,
}

impl Owner {
    /// Call it before the directory is created. `None` unless the process runs as root.
    pub(super) fn of(directory: &Path) -> anyhow::Result<Option<Self>> {
        if !geteuid().is_root() {
            return Ok(None);
        }
        let directory = std::path::absolute(directory)?;
        let missing = directory.ancestors().take_while(|path| !path.exists());
        let top = missing.last().unwrap_or(&directory).to_owned();
        let mut existing = top.ancestors().take(2).filter_map(|it| it.metadata().ok());
        let found = existing.find(|it| it.uid() != 0);
        let ids = found.map(|it| (it.uid(), it.gid())).or_else(|| {
            let (user, groups) = accounts::user_ids(ACCOUNT)?;
            Some((user, *groups.first()?))
        });
        Ok(Some(Self { top, ids }))
    }

    /// Returns a line for the report.
    pub(super) fn apply(&self) -> anyhow::Result<String> {
        let Some((user, group)) = self.ids else {
            return Ok(format!(
                "The files belong to root. If the broker runs as another user, run `chown -R USER {}`.",
                self.top.display()
            ));
        };
        let top = self.top.canonicalize()?;
        accounts::give_tree(&top, user, Some(group))
            .context("the store is restored, but its owner could not be changed")?;
        Ok(format!("The files belong to the user with the id {user}."))
    }
}
