//! Lets root's `--check-config` fail for a file that the broker could not read under its systemd unit.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use replicamq_config::{KEYS, Loaded, Refusal, comments, read_text};
use rustix::process::{Gid, Uid, geteuid};

use super::accounts::{self, KEYS_GROUP};

/// Of an environment file.
const FILE_BYTES_MAX: u64 = 1 << 20;

const PROPERTIES: &str = "--property=LoadState,ExecStart,Environment,EnvironmentFiles,User,Group,DynamicUser,SupplementaryGroups,ProtectHome,PrivateTmp";

/// The last id of systemd's range for dynamic users. It stands in for the one that the unit will get.
const DYNAMIC_ID: u32 = 65_519;

/// The output of `systemctl show`.
struct Unit {
    name: String,
    properties: String,
}

impl Unit {
    /// The unit that runs `configuration`, if systemd has one.
    fn of(configuration: &Path) -> Option<Self> {
        let name = format!("replicamq@{}.service", configuration.file_stem()?.to_str()?);
        let properties = accounts::output("systemctl", &["show", PROPERTIES, "--", &name])?;
        let unit = Self { name, properties };
        let is_configuration =
            |word: &str| fs::canonicalize(word).is_ok_and(|it| it == configuration);
        let runs_it = unit.words("ExecStart").any(is_configuration);
        (runs_it && unit.is("LoadState", "loaded")).then_some(unit)
    }

    fn words<'a>(&'a self, property: &'a str) -> impl Iterator<Item = &'a str> {
        let lines = self.properties.lines();
        let values = lines.filter_map(move |line| line.strip_prefix(property)?.strip_prefix('='));
        values.flat_map(str::split_whitespace)
    }

    fn is(&self, property: &str, value: &str) -> bool {
        self.words(property).next() == Some(value)
    }

    /// The values that replace those of the configuration file, by key.
    fn overrides(&self) -> BTreeMap<&'static str, PathBuf> {
        let files = self.words("EnvironmentFiles");
        let files: Vec<_> = files
            .filter_map(|path| {
                read_text(Path::new(path), FILE_BYTES_MAX, comments::hash_lines).ok()
            })
            .collect();
        let lines = files.iter().flat_map(|text| text.lines());
        let assignments = self.words("Environment").chain(lines);
        let variables: BTreeMap<_, _> = assignments
            .filter_map(|it| it.trim().split_once('='))
            .collect();
        let value = |(key, variable): &(&'static str, &str)| {
            Some((
                *key,
                variables.get(variable)?.trim_matches(['"', '\'']).into(),
            ))
        };
        let mut overrides: BTreeMap<_, _> = KEYS.iter().filter_map(value).collect();
        if self
            .words("ExecStart")
            .any(|it| it == "--security-token-file")
        {
            overrides.insert("security_token_file", PathBuf::new());
        }
        overrides
    }

    /// `None` if the unit runs as root.
    fn identity(&self) -> Option<(u32, Vec<u32>)> {
        let named = self.words("User").next().and_then(accounts::user_ids);
        let dynamic = self
            .is("DynamicUser", "yes")
            .then(|| (DYNAMIC_ID, vec![DYNAMIC_ID]));
        let (user, mut groups) = named.or(dynamic).filter(|(user, _)| *user != 0)?;
        let more = self.words("Group").chain(self.words("SupplementaryGroups"));
        groups.extend(more.filter_map(accounts::group_id));
        Some((user, groups))
    }

    fn hides(&self, path: &Path) -> bool {
        let is_below = |folders: &[&str]| folders.iter().any(|it| path.starts_with(it));
        (self.is("ProtectHome", "yes") && is_below(&["/home", "/root", "/run/user"]))
            || (self.is("PrivateTmp", "yes") && is_below(&["/tmp", "/var/tmp"]))
    }
}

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
    let remedy = if unit.words("SupplementaryGroups").any(|it| it == KEYS_GROUP) {
        format!(
            "run `chgrp {KEYS_GROUP} {path} && chmod g+r {path}`, and check the modes of its directories"
        )
    } else {
        format!(
            "give the unit and the file the group {KEYS_GROUP}, as \"Private files\" in deployment.md describes"
        )
    };
    Err(loaded.refuse(
        key,
        format!("the user of {name} cannot read {path}"),
        &remedy,
    ))
}
