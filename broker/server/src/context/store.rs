//! The files of a user's contexts: `NAME.toml` for each, and `default` with the name of the default context.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::{Context, anyhow, ensure};
use replicamq_config::comments::{self, Comments};
use replicamq_config::read_text;
use tempfile::NamedTempFile;

use super::options::{Options, check};

const DEFAULT: &str = "default";
const NAME_BYTES_MAX: usize = 64;
const FILE_BYTES_MAX: u64 = 1 << 20;

pub(super) struct Store {
    directory: PathBuf,
}

impl Store {
    pub(super) fn of_user() -> anyhow::Result<Self> {
        let path = |name| {
            env::var_os(name)
                .map(PathBuf::from)
                .filter(|path| path.is_absolute())
        };
        let base = path("XDG_CONFIG_HOME").or_else(|| Some(path("HOME")?.join(".config")));
        let base = base.context("contexts need the variable HOME or XDG_CONFIG_HOME")?;
        let directory = base.join("replicamq/contexts");
        Ok(Self { directory })
    }

    pub(super) fn names(&self) -> anyhow::Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        if self.directory.exists() {
            let entries = fs::read_dir(&self.directory);
            for entry in entries.with_context(|| format!("read {}", self.directory.display()))? {
                let file = entry?.file_name();
                names.extend(
                    file.to_string_lossy()
                        .strip_suffix(".toml")
                        .map(str::to_owned),
                );
            }
        }
        Ok(names)
    }

    pub(super) fn load(&self, name: &str) -> anyhow::Result<Options> {
        let path = self.existing(name)?;
        let text = read(&path, comments::toml)?;
        let parse = || {
            // The error's own text would quote the line, which may hold a secret.
            let options = toml::from_str::<Options>(&text).map_err(|error| {
                let before = error.span().and_then(|span| text.get(..span.start));
                let line = before.unwrap_or_default().split('\n').count();
                anyhow!("line {line}: {}", error.message())
            })?;
            check(&options).map(|()| options)
        };
        parse().with_context(|| format!("read {}", path.display()))
    }

    pub(super) fn save(&self, name: &str, options: &Options) -> anyhow::Result<()> {
        self.write(&self.path(name)?, &toml::to_string(options)?)
    }

    pub(super) fn delete(&self, name: &str) -> anyhow::Result<()> {
        let path = self.existing(name)?;
        if self.default_name()?.as_deref() == Some(name) {
            self.set_default(None)?;
        }
        fs::remove_file(&path).with_context(|| format!("delete {}", path.display()))
    }

    /// A home directory that cannot be entered, as after a change of user, has no default.
    pub(super) fn default_name(&self) -> anyhow::Result<Option<String>> {
        let path = self.directory.join(DEFAULT);
        if !path.exists() {
            return Ok(None);
        }
        let name = read(&path, comments::none)?;
        Ok(name.split_whitespace().next().map(str::to_owned))
    }

    pub(super) fn set_default(&self, name: Option<&str>) -> anyhow::Result<()> {
        self.write(&self.directory.join(DEFAULT), name.unwrap_or_default())
    }

    fn path(&self, name: &str) -> anyhow::Result<PathBuf> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
        ensure!(
            (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_plain),
            "{name:?} is not a context name: use up to {NAME_BYTES_MAX} letters, digits, dots, hyphens and underscores"
        );
        Ok(self.directory.join(format!("{name}.toml")))
    }

    fn existing(&self, name: &str) -> anyhow::Result<PathBuf> {
        let path = self.path(name)?;
        ensure!(
            path.exists(),
            "the context {name} does not exist: see `replicamq context list`"
        );
        Ok(path)
    }

    /// Replaces a file atomically. Only its owner can read it.
    fn write(&self, path: &Path, text: &str) -> anyhow::Result<()> {
        let write = || {
            fs::create_dir_all(&self.directory)?;
            let mut file = NamedTempFile::new_in(&self.directory)?;
            file.write_all(text.as_bytes())?;
            file.as_file().sync_all()?;
            file.persist(path).map(drop).map_err(|failed| failed.error)
        };
        write().with_context(|| format!("write {}", path.display()))
    }
}

fn read(path: &Path, comments: Comments) -> anyhow::Result<String> {
    read_text(path, FILE_BYTES_MAX, comments)
        .map_err(|error| anyhow!("read {}: {}", path.display(), error.with_hint()))
}
