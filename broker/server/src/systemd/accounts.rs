//! Looks up and creates system users and groups, with the programs that use every source that the host has configured.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};

/// The unit's user.
pub(crate) const ACCOUNT: &str = "replicamq";
/// The unit has this group, so that the broker can read private files that belong to it.
pub(crate) const KEYS_GROUP: &str = "replicamq-keys";

/// Returns the program's output, and fails unless it succeeds.
pub(crate) fn run(program: &str, arguments: &[&str]) -> anyhow::Result<String> {
    let mut command = Command::new(program);
    let done = command.args(arguments).stdin(Stdio::null()).output();
    let done = done.with_context(|| format!("cannot run {program}"))?;
    let reason = String::from_utf8_lossy(&done.stderr);
    ensure!(
        done.status.success(),
        "`{program} {}` failed: {}",
        arguments.join(" "),
        reason.trim()
    );
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}

/// Creates the group and the user, each unless it exists.
pub(crate) fn create(user: &str, group: &str, home: &str) -> anyhow::Result<()> {
    if group_id(group).is_none() {
        run("groupadd", &["--system", group])?;
    }
    if user_ids(user).is_none() {
        let login = ["--shell", "/usr/sbin/nologin", "--no-create-home", user];
        run(
            "useradd",
            &[
                &["--system", "--gid", group, "--home-dir", home][..],
                &login,
            ]
            .concat(),
        )?;
    }
    Ok(())
}

/// Changes the owner of everything in `directory` that `user` does not own. Follows no links, and stays on one file system.
pub(crate) fn give_tree(directory: &Path, user: u32, group: Option<u32>) -> anyhow::Result<()> {
    let (directory, user) = (directory.to_string_lossy(), user.to_string());
    let owner = group.map_or_else(|| user.clone(), |group| format!("{user}:{group}"));
    let select = [&*directory, "-xdev", "!", "-uid", &user];
    let change = ["-execdir", "chown", "--no-dereference", &owner, "{}", "+"];
    run("find", &[&select[..], &change].concat()).map(drop)
}

pub(crate) fn group_id(name: &str) -> Option<u32> {
    let entry = run("getent", &["group", "--", name]).ok()?;
    entry.split(':').nth(2)?.parse().ok()
}

/// The user's id, and the ids of all its groups with the primary one first.
pub(crate) fn user_ids(name: &str) -> Option<(u32, Vec<u32>)> {
    let user = run("id", &["-u", "--", name]).ok()?.trim().parse().ok()?;
    let groups = run("id", &["-G", "--", name]).ok()?;
    let groups = groups.split_whitespace().filter_map(|id| id.parse().ok());
    Some((user, groups.collect()))
}
