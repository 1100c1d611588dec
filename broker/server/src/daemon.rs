//! `replicamq start`, `stop` and `restart`: a broker in the background, for sites without a service manager.
//!
//! `start` locks the pid file and runs its own command line again as the log collector, which runs it once more as the
//! broker. Both inherit the locked file as standard input, and a pipe to `start` as standard output.
#![expect(clippy::doc_markdown, reason = "these comments are what --help prints")]

mod collector;
mod launch;
mod log_file;
mod options;
mod paths;
mod pid_file;
mod readiness;

use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::{Arg, ArgMatches, Args, ValueEnum};
use replicamq_config::{Bytes, Interval, KEYS};
use replicamq_tools::terminal::print;
use rustix::process::Signal;
use tokio::time::timeout;

use crate::cli::{ServeArgs, on_one_thread, serve};
use log_file::Rotation;
use paths::Paths;
use pid_file::Running;
pub(crate) use readiness::Readiness;

const LOG_FILE_BYTES_MIN: u64 = 1 << 10;

/// Time allowed for a process to exit after SIGKILL.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);

/// Start a broker in the background, with a pid file and a rotated log file.
///
/// This takes all options of `replicamq serve`. It returns when a standalone broker accepts clients, a cluster node has
/// registered with ZooKeeper, or a standby has found its master. If the broker fails first, it prints the end of the
/// log. It changes nothing if the broker is already running.
#[derive(Debug, Args)]
#[command(
    mut_args(hide_key),
    after_help = "\
Examples:
  replicamq start
  replicamq start --config /etc/replicamq/node.toml
  replicamq start --config activemq.xml --pid-file /run/replicamq/node.pid --log-file /var/log/replicamq/node.log"
)]
pub(crate) struct StartArgs {
    /// The pid file [default: a file named after the configuration file, in $XDG_STATE_HOME/replicamq or ~/.local/state/replicamq]
    #[arg(long, value_name = "FILE")]
    pid_file: Option<PathBuf>,

    /// The log file [default: a file in the default directory of the pid file]
    #[arg(long, value_name = "FILE")]
    log_file: Option<PathBuf>,

    /// Size at which the log file is renamed to FILE.1 and a new one is started
    #[arg(long, value_name = "BYTES", default_value = "16MiB", value_parser = log_file_bytes)]
    log_file_bytes_max: u64,

    /// Number of rotated log files to keep, 1 to 1000
    #[arg(long, value_name = "COUNT", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=1000))]
    log_files_kept: u16,

    /// How long to wait for the broker; one that is not ready by then keeps running
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = replicamq_config::parse_duration)]
    timeout: Interval,

    #[arg(long, hide = true)]
    run_as: Option<Role>,

    #[command(flatten)]
    serve: ServeArgs,
}

/// Stop a broker that `replicamq start` started.
///
/// This sends SIGTERM and waits until the broker has exited. A master first hands over to another node. Give the same
/// --pid-file or --config as for start. It also succeeds if the broker is not running.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq stop
  replicamq stop --config /etc/replicamq/node.toml
  replicamq stop --pid-file /run/replicamq/node.pid --timeout 10s --force")]
pub(crate) struct StopArgs {
    /// The configuration file, which only selects the default pid file and is not read
    #[arg(long, env = "REPLICAMQ_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,

    /// The pid file [default: as for start]
    #[arg(long, value_name = "FILE")]
    pid_file: Option<PathBuf>,

    /// How long to wait for the broker to exit
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = replicamq_config::parse_duration)]
    timeout: Interval,

    /// Kill the broker with SIGKILL if it has not exited after the timeout
    #[arg(long)]
    force: bool,
}

/// Stop a broker that `replicamq start` started, and start it again.
///
/// Give the same options as for start. The configuration is checked first, so an invalid one leaves the broker running.
/// A broker that is not running is started.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq restart
  replicamq restart --config /etc/replicamq/node.toml")]
pub(crate) struct RestartArgs {
    /// Kill the broker with SIGKILL if it has not exited after the timeout
    #[arg(long)]
    force: bool,

    #[command(flatten)]
    start: StartArgs,
}

/// The background processes.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum Role {
    Collector,
    Broker,
}

/// The help of `serve` lists the configuration keys.
fn hide_key(argument: Arg) -> Arg {
    let is_key = KEYS.iter().any(|(key, _)| argument.get_id() == key);
    if is_key {
        argument.hide(true)
    } else {
        argument
    }
}

fn log_file_bytes(text: &str) -> Result<u64, String> {
    match text.parse()? {
        Bytes(bytes @ LOG_FILE_BYTES_MIN..) => Ok(bytes),
        _ => Err(format!("use at least {}", Bytes(LOG_FILE_BYTES_MIN))),
    }
}

impl StartArgs {
    fn paths(&self) -> anyhow::Result<Paths> {
        Paths::new(
            self.serve.config.as_deref(),
            self.pid_file.as_deref(),
            self.log_file.as_deref(),
        )
    }

    fn rotation(&self) -> Rotation {
        Rotation {
            bytes_max: self.log_file_bytes_max,
            files_kept: self.log_files_kept,
        }
    }
}

pub(crate) fn start(args: StartArgs, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    run(args, matches, async |_| Ok(()))
}

pub(crate) fn restart(args: RestartArgs, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let limit = args.start.timeout;
    run(args.start, matches, async |paths| {
        let Some(running) = pid_file::find(&paths.pid_file).await? else {
            return Ok(());
        };
        require_same_options(&running, matches)?;
        terminate(running, limit, args.force).await
    })
}

pub(crate) async fn stop(args: StopArgs) -> anyhow::Result<()> {
    let path = paths::pid_file(args.config.as_deref(), args.pid_file.as_deref())?;
    match pid_file::find(&path).await? {
        Some(running) => terminate(running, args.timeout, args.force).await,
        None => print(&[format!(
            "No broker is running with the pid file {}.",
            path.display()
        )]),
    }
}

/// `before_launch` runs only if the configuration is valid.
fn run(
    args: StartArgs,
    matches: &ArgMatches,
    before_launch: impl AsyncFnOnce(&Paths) -> anyhow::Result<()>,
) -> anyhow::Result<ExitCode> {
    match args.run_as {
        _ if args.serve.check_config => serve(args.serve, matches, None),
        Some(Role::Broker) => serve(args.serve, matches, Some(Readiness::new)),
        Some(Role::Collector) => on_one_thread(async {
            collector::collect(&args.paths()?, args.rotation(), again("--run-as=broker")?)
        }),
        None => {
            if let Some(config) = &args.serve.config {
                let is_stream = config.exists() && !config.is_file();
                ensure!(
                    !is_stream && !config.starts_with("/dev/stdin"),
                    "{} is not a regular file: save the configuration in one, or use `replicamq serve`",
                    config.display()
                );
            }
            let paths = args.paths()?;
            let checked = again("--check-config")?.stdout(Stdio::null()).status();
            match checked.context("check the configuration")?.code() {
                Some(0) => {}
                Some(2) => return Ok(ExitCode::from(2)),
                _ => return Ok(ExitCode::FAILURE),
            }
            let log = log_file::open(&paths.log_file)?;
            on_one_thread(async {
                before_launch(&paths).await?;
                launch::launch(&paths, log, again("--run-as=collector")?, args.timeout).await
            })
        }
    }
}

/// This process's command line as a `start` command, with `flag` in place of the options that `start` lacks or sets itself.
fn again(flag: &str) -> anyhow::Result<Command> {
    let program = std::env::current_exe().context("find this program's path")?;
    let options = std::env::args_os().skip(2);
    let options = options.filter(|option| option != "--force" && option != "--run-as=collector");
    let mut command = Command::new(program);
    command.args(["start", flag]).args(options);
    Ok(command)
}

fn require_same_options(running: &Running, matches: &ArgMatches) -> anyhow::Result<()> {
    let given = std::env::args_os().map(|one| one.to_string_lossy().into_owned());
    let mut given: Vec<String> = given.collect();
    // It may come from the environment.
    given.extend(matches.contains_id("config").then(|| "--config".to_owned()));
    let dropped = options::dropped(&running.arguments()?, &given);
    ensure!(
        dropped.is_empty(),
        "the running broker was started with {}: repeat the options, or use `replicamq stop` and `replicamq start` to drop them",
        dropped.join(" and ")
    );
    Ok(())
}

async fn terminate(running: Running, limit: Interval, force: bool) -> anyhow::Result<()> {
    let pid = running.pid();
    running.signal(Signal::TERM)?;
    if let Ok(exited) = timeout(limit.0, running.exited()).await {
        exited?;
        return print(&[format!("Stopped the broker (pid {pid}).")]);
    }
    if !force {
        bail!(
            "the broker (pid {pid}) is still running {limit} after SIGTERM: wait longer with --timeout, or kill it with --force"
        );
    }
    running.signal(Signal::KILL)?;
    let exited = timeout(KILL_TIMEOUT, running.exited()).await;
    exited.with_context(|| {
        format!("the broker (pid {pid}) is still running after SIGKILL: check its disk")
    })??;
    print(&[format!(
        "Killed the broker (pid {pid}), which had not stopped after {limit}."
    )])
}
