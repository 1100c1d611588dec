//! The settings of a `replicamq@` unit, including its drop-ins, as systemd reports them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use replicamq_config::{KEYS, comments, read_text};

use super::accounts;

/// Of an environment file.
const FILE_BYTES_MAX: u64 = 1 << 20;

const PROPERTIES: &str = "--property=LoadState,ExecStart,Environment,EnvironmentFiles,User,Group,SupplementaryGroups,ProtectHome,PrivateTmp,ProtectSystem,ReadWritePaths";

/// It stands in for the id of an account that the unit creates at its first start. No file belongs to it.
const FUTURE_ID: u32 = 65_519;

/// The output of `systemctl show`.
pub(super) struct Unit {
    pub(super) name: String,
    properties: String,
}

impl Unit {
    pub(super) fn named(instance: &str) -> Option<Self> {
        let name = format!("replicamq@{instance}.service");
        let properties = accounts::run("systemctl", &["show", PROPERTIES, "--", &name]).ok()?;
        Some(Self { name, properties }).filter(|unit| unit.is("LoadState", "loaded"))
    }

    /// The unit that runs `configuration`, if systemd has one.
    pub(super) fn of(configuration: &Path) -> Option<Self> {
        let is_configuration =
            |word: &str| fs::canonicalize(word).is_ok_and(|it| it == configuration);
        Self::named(configuration.file_stem()?.to_str()?)
            .filter(|unit| unit.words("ExecStart").any(is_configuration))
    }

    pub(super) fn words<'a>(&'a self, property: &'a str) -> impl Iterator<Item = &'a str> {
        let lines = self.properties.lines();
        let values = lines.filter_map(move |line| line.strip_prefix(property)?.strip_prefix('='));
        values.flat_map(str::split_whitespace)
    }

    fn is(&self, property: &str, value: &str) -> bool {
        self.words(property).next() == Some(value)
    }

    /// The values that replace those of the configuration file, by key.
    pub(super) fn overrides(&self) -> BTreeMap<&'static str, PathBuf> {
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

    /// The ids of the user and its groups, with the primary one first. `None` if the unit runs as root.
    pub(super) fn identity(&self) -> Option<(u32, Vec<u32>)> {
        let future = || {
            (
                FUTURE_ID,
                vec![accounts::group_id(accounts::KEYS_GROUP).unwrap_or(FUTURE_ID)],
            )
        };
        let ids = accounts::user_ids(self.words("User").next()?).unwrap_or_else(future);
        let (user, mut groups) = Some(ids).filter(|(user, _)| *user != 0)?;
        let more = self.words("Group").chain(self.words("SupplementaryGroups"));
        groups.extend(more.filter_map(accounts::group_id));
        Some((user, groups))
    }

    pub(super) fn hides(&self, path: &Path) -> bool {
        let is_below = |folders: &[&str]| folders.iter().any(|it| path.starts_with(it));
        (self.is("ProtectHome", "yes") && is_below(&["/home", "/root", "/run/user"]))
            || (self.is("PrivateTmp", "yes") && is_below(&["/tmp", "/var/tmp"]))
    }

    /// Whether the sandbox makes the path read-only.
    pub(super) fn protects(&self, path: &Path) -> bool {
        let is_system = ["/usr", "/boot", "/efi", "/etc"]
            .iter()
            .any(|it| path.starts_with(it));
        let is_opened = self
            .words("ReadWritePaths")
            .any(|it| path.starts_with(it.trim_start_matches(['-', '+'])));
        is_system && !is_opened && !self.is("ProtectSystem", "no")
    }
}
