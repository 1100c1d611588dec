//! The locations of a background broker's pid file and log file.

use std::fs::{self, DirBuilder};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use replicamq_config::{configuration_path, expanded};

#[derive(Debug)]
pub(super) struct Paths {
    pub(super) pid_file: PathBuf,
    pub(super) log_file: PathBuf,
}

impl Paths {
    pub(super) fn new(
        config: Option<&Path>,
        pid_file: Option<&Path>,
        log_file: Option<&Path>,
    ) -> anyhow::Result<Self> {
        let log_file = match log_file {
            Some(path) => expanded(path)?,
            None => default(pid_file.or(config), "log")?,
        };
        let pid_file = self::pid_file(config, pid_file)?;
        let log = resolved(&log_file)?;
        for other in config.into_iter().chain([pid_file.as_path()]) {
            ensure!(
                log != resolved(&configuration_path(other))?,
                "{} cannot also be the log file: choose another --log-file",
                other.display()
            );
        }
        Ok(Self { pid_file, log_file })
    }
}

pub(super) fn pid_file(config: Option<&Path>, given: Option<&Path>) -> anyhow::Result<PathBuf> {
    match given {
        Some(path) => Ok(expanded(path)?),
        None => default(config, "pid"),
    }
}

pub(super) fn create_parent(file: &Path) -> std::io::Result<()> {
    let parent = file.parent().unwrap_or(Path::new(""));
    DirBuilder::new().recursive(true).mode(0o755).create(parent)
}

fn default(named_after: Option<&Path>, extension: &str) -> anyhow::Result<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from);
    let state = variable("XDG_STATE_HOME")
        .filter(|path| path.is_absolute())
        .or_else(|| std::env::home_dir().map(|home| home.join(".local/state")))
        .context("this user has no home directory: set --pid-file and --log-file")?;
    let name = named_after.map_or_else(|| Ok("replicamq".to_owned()), name)?;
    Ok(state.join("replicamq").join(format!("{name}.{extension}")))
}

/// The checksum tells apart files of the same name, such as the `activemq.xml` of two installations.
fn name(file: &Path) -> anyhow::Result<String> {
    let file = resolved(&configuration_path(file))?;
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let checksum = crc32c::crc32c(file.as_os_str().as_bytes());
    Ok(format!("{stem}-{checksum:08x}"))
}

/// Resolves the directory only, so that the result stays the same when the file is replaced or deleted.
fn resolved(file: &Path) -> anyhow::Result<PathBuf> {
    let file =
        std::path::absolute(file).with_context(|| format!("resolve `{}`", file.display()))?;
    let parent = file.parent().and_then(|one| fs::canonicalize(one).ok());
    Ok(match (parent, file.file_name()) {
        (Some(parent), Some(name)) => parent.join(name),
        _ => file,
    })
}
