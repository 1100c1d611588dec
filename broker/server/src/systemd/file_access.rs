//! Lets root's `--check-config` fail for a file that the broker could not read under its systemd unit.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use replicamq_config::{Loaded, Refusal};
use rustix::process::{Gid, Uid, geteuid};

use super::accounts::KEYS_GROUP;
use super::unit::Unit;

/// Every value that names a file, also in tables such as `[[issuer]]`.
fn named_files(table: &toml::Table, found: &mut Vec<(String, PathBuf)>) {
    for (key, value) in table {
        match value {
            toml::Value::String(text) => found.push((key.clone(), text.into())),
            toml::Value::Array(items) => {
                for inner in items.iter().filter_map(toml::Value::as_table) {
                    named_files(inner, found);
                }
            }
            _ => {}
        }
    }
}

/// Opens the files in a thread that has given up root. Linux keeps these ids for each thread.
#[cfg(target_os = "linux")]
fn open_as((user, groups): (u32, Vec<u32>), paths: &[&Path]) -> Option<usize> {
    use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};
    let first_unreadable = || {
        let groups: Vec<_> = groups.into_iter().map(Gid::from_raw).collect();
        let (user, group) = (Uid::from_raw(user), *groups.first()?);
        set_thread_groups(&groups).ok()?;
        set_thread_res_gid(group, group, group).ok()?;
        set_thread_res_uid(user, user, user).ok()?;
        paths.iter().position(|path| File::open(path).is_err())
    };
    std::thread::scope(|scope| scope.spawn(first_unreadable).join().ok().flatten())
}

#[cfg(not(target_os = "linux"))]
fn open_as(_: (u32, Vec<u32>), _: &[&Path]) -> Option<usize> {
    None
}

pub(crate) fn check(configuration: &Path, loaded: &Loaded) -> Result<(), Refusal> {
    let store = loaded.config.directory.join("IDENTITY");
    let runs_as_root = store.metadata().is_ok_and(|it| it.uid() == 0);
    if !geteuid().is_root() || runs_as_root {
        return Ok(());
    }
    let Ok(configuration) = fs::canonicalize(configuration) else {
        return Ok(());
    };
    let Some((identity, unit)) = Unit::of(&configuration).and_then(|it| Some((it.identity()?, it)))
    else {
        return Ok(());
    };
    let mut files = vec![("config".to_owned(), configuration)];
    named_files(&loaded.to_toml().parse().unwrap_or_default(), &mut files);
    let overrides = unit.overrides();
    files.retain(|(key, _)| !overrides.contains_key(key.as_str()));
    files.extend(
        overrides
            .into_iter()
            .map(|(key, path)| (key.to_owned(), path)),
    );
    // systemd copies credentials for the broker.
    files.retain(|(_, path)| {
        path.is_absolute() && path.is_file() && !path.starts_with("/run/credentials")
    });
    let name = &unit.name;
    if let Some((key, path)) = files.iter().find(|(_, path)| unit.hides(path)) {
        let problem = format!(
            "{name} cannot see {}, because it hides that directory",
            path.display()
        );
        return Err(loaded.refuse(key, problem, "move the file to /etc/replicamq"));
    }
    let paths: Vec<_> = files.iter().map(|(_, path)| path.as_path()).collect();
    let Some((key, path)) = open_as(identity, &paths).map(|at| &files[at]) else {
        return Ok(());
    };
    let path = path.display();
    let remedy = format!(
        "run `chgrp {KEYS_GROUP} {path} && chmod g+r {path}`, and check the modes of its directories"
    );
    Err(loaded.refuse(
        key,
        format!("the user of {name} cannot read {path}"),
        &remedy,
    ))
}
