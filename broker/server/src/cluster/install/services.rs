//! The brokers and the ZooKeeper server of a host: their accounts, their state, and their starts and restarts.

use std::fs::{self, Permissions};
use std::ops::ControlFlow::{Break, Continue};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use replicamq_config::{self as config, Config, Keys};
use replicamq_proto::admin::v1::{HealthRequest, HealthResponse};
use replicamq_tools::status::{Access, Client, QUERY_TIMEOUT, call_within, poll};
use replicamq_tools::terminal::{print, remark};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::changes::{Changes, Groups};
use crate::cluster::archive::{Archive, LocalServer};
use crate::cluster::init::ensemble::{self, CONFIGURATION};
use crate::cluster::init::files;
use crate::systemd::accounts::{self, ACCOUNT, KEYS_GROUP, run};

const HOME: &str = "/var/lib/replicamq";
const ZOOKEEPER_UNIT: &str = "replicamq-zookeeper.service";
/// Its `ExecStart` is also the command for hosts without systemd.
const ZOOKEEPER_UNIT_TEXT: &str =
    include_str!("../../../../../deploy/systemd/replicamq-zookeeper.service");
const ZOOKEEPER_ACCOUNT: &str = "zookeeper";
const ZOOKEEPER_FILES: [&str; 2] = ["/usr/bin/java", "/usr/share/java/zookeeper.jar"];

/// For a restarted service to come back, or for the other nodes to catch up.
const PATIENCE: Duration = Duration::from_mins(3);
const PAUSE: Duration = Duration::from_millis(500);

struct Node<'a> {
    name: &'a str,
    file: PathBuf,
    is_new: bool,
    /// Its installed configuration, if it is running and ready.
    working: Option<Config>,
    is_running: bool,
    needs_restart: bool,
}

#[expect(clippy::struct_excessive_bools, reason = "each is an independent fact")]
pub(super) struct Services<'a> {
    archive: &'a Archive,
    /// The files have the paths of the units, and the services have accounts of their own.
    is_system: bool,
    has_systemd: bool,
    nodes: Vec<Node<'a>>,
    had_zookeeper: bool,
    is_zookeeper_outdated: bool,
}

impl<'a> Services<'a> {
    /// Fails if a service could not be started on this host.
    pub(super) async fn find(
        archive: &'a Archive,
        installed: Option<&Archive>,
        changes: &Changes,
        is_system: bool,
    ) -> anyhow::Result<Self> {
        let directory = Path::new(&archive.manifest.directory);
        let has_systemd = is_system && Path::new("/run/systemd/system").exists();
        let mut nodes = Vec::new();
        for name in &archive.manifest.nodes {
            let file = directory.join(format!("{name}.toml"));
            let health = health(&file, true).await.ok();
            let is_active = || run("systemctl", &["is-active", "--quiet", &unit(name)]).is_ok();
            let is_running = if has_systemd {
                is_active()
            } else {
                health.is_some()
            };
            ensure!(
                is_running || health.is_none(),
                "{name} is running without systemd: stop it, and this command starts it as {}",
                unit(name)
            );
            nodes.push(Node {
                name,
                is_new: !file.exists(),
                working: health
                    .filter(|it| it.is_ready)
                    .and_then(|_| config::load_file(&file).ok()),
                is_running,
                needs_restart: is_running && changes.outdated_nodes.contains(name),
                file,
            });
        }
        let services = Self {
            archive,
            is_system,
            has_systemd,
            nodes,
            had_zookeeper: installed.map_or(directory.join(CONFIGURATION).exists(), |it| {
                it.manifest.zookeeper.is_some()
            }),
            is_zookeeper_outdated: changes.is_zookeeper_outdated,
        };
        services.check_installation()?;
        Ok(services)
    }

    fn check_installation(&self) -> anyhow::Result<()> {
        let server = self.archive.manifest.zookeeper.as_ref();
        let units = self.nodes.iter().map(|node| unit(node.name));
        for unit in units
            .chain(server.map(|_| ZOOKEEPER_UNIT.to_owned()))
            .filter(|_| self.has_systemd)
        {
            let state = run(
                "systemctl",
                &["show", "--value", "--property=LoadState", &unit],
            )?;
            ensure!(
                state.trim() == "loaded",
                "systemd has no unit {unit}: install ReplicaMQ's package or tarball"
            );
        }
        let Some(server) = server else {
            return Ok(());
        };
        ensure!(
            !self.has_systemd || ZOOKEEPER_FILES.iter().all(|it| Path::new(it).exists()),
            "this host runs a ZooKeeper server, which is not installed: run `sudo apt install zookeeper`"
        );
        let found = fs::read_to_string(id_file(server)).ok();
        ensure!(
            found.is_none_or(|it| it.trim() == server.id.to_string() && !self.is_zookeeper_new()),
            "{} holds the data of another ZooKeeper server: move it away",
            server.data_directory
        );
        Ok(())
    }

    pub(super) fn is_new(&self, name: &str) -> bool {
        self.nodes
            .iter()
            .any(|node| node.name == name && node.is_new)
    }

    pub(super) fn is_zookeeper_new(&self) -> bool {
        self.archive.manifest.zookeeper.is_some() && !self.had_zookeeper
    }

    /// The installed configuration of a node that is ready.
    pub(super) fn working(&self, name: &str) -> Option<&Config> {
        self.nodes
            .iter()
            .find(|node| node.name == name)?
            .working
            .as_ref()
    }

    pub(super) async fn check_restarts(&self) -> anyhow::Result<()> {
        for node in self
            .nodes
            .iter()
            .filter(|node| self.has_systemd && node.needs_restart)
        {
            node.wait_until_spare().await?;
        }
        Ok(())
    }

    /// Creates the accounts, and returns the groups for private files.
    pub(super) fn prepare(&self) -> anyhow::Result<Groups> {
        if !self.is_system {
            return Ok(Groups::default());
        }
        let directory = &self.archive.manifest.directory;
        let mode = fs::metadata(directory)?.permissions().mode();
        fs::set_permissions(directory, Permissions::from_mode(mode | 0o011))?;
        accounts::create(ACCOUNT, KEYS_GROUP, HOME)?;
        if let Some(server) = &self.archive.manifest.zookeeper {
            accounts::create(ZOOKEEPER_ACCOUNT, ZOOKEEPER_ACCOUNT, &server.data_directory)?;
        }
        Ok(Groups {
            broker: accounts::group_id(KEYS_GROUP),
            zookeeper: accounts::group_id(ZOOKEEPER_ACCOUNT),
        })
    }

    pub(super) async fn start(&self, force: bool) -> anyhow::Result<()> {
        match &self.archive.manifest.zookeeper {
            Some(server) => self.start_zookeeper(server).await?,
            None if self.had_zookeeper && self.has_systemd => {
                run("systemctl", &["disable", "--now", ZOOKEEPER_UNIT])?;
                print(&[format!("Stopped {ZOOKEEPER_UNIT}.")])?;
            }
            None if self.had_zookeeper => {
                print(&["Stop this host's ZooKeeper server.".to_owned()])?;
            }
            None => {}
        }
        for node in &self.nodes {
            if self.has_systemd {
                node.start(force).await?;
            } else if node.needs_restart || !node.is_running {
                self.print_command(node)?;
            }
        }
        Ok(())
    }

    fn print_command(&self, node: &Node<'_>) -> anyhow::Result<()> {
        let (name, file) = (node.name, node.file.display());
        if self.is_system {
            // `replicamq start` keeps its pid and log files below the account's home.
            self.create_owned(Path::new(HOME), ACCOUNT)?;
            self.create_owned(
                &Keys::read(&node.file)?.directory.unwrap_or_default(),
                ACCOUNT,
            )?;
        }
        let (verb, lead) = if node.is_running {
            ("restart", "Restart")
        } else {
            ("start", "Once most of the ZooKeeper servers run, start")
        };
        print(&[
            format!("{lead} {name} with this command:"),
            format!(
                "  {}replicamq {verb} --config {file}",
                self.as_account(ACCOUNT)
            ),
        ])
    }

    fn as_account(&self, account: &str) -> String {
        if self.is_system {
            format!("sudo runuser -u {account} -- ")
        } else {
            String::new()
        }
    }

    /// Leaves an existing directory as it is.
    fn create_owned(&self, path: &Path, account: &str) -> anyhow::Result<()> {
        let owner = accounts::user_ids(account).filter(|_| self.is_system);
        let create = || {
            replicamq_store::create_private(path, false)?;
            chown(
                path,
                owner.as_ref().map(|it| it.0),
                owner.as_ref().and_then(|it| it.1.first().copied()),
            )
        };
        if !path.exists() {
            create().with_context(|| format!("cannot create {}", path.display()))?;
        }
        Ok(())
    }

    async fn start_zookeeper(&self, server: &LocalServer) -> anyhow::Result<()> {
        let manifest = &self.archive.manifest;
        self.create_owned(Path::new(&server.data_directory), ZOOKEEPER_ACCOUNT)?;
        if !id_file(server).exists() {
            files::create(
                &id_file(server),
                &format!("{}\n", server.id),
                files::Access::Public,
            )?;
        }
        let state = zookeeper_state(&manifest.host).await;
        if !self.has_systemd {
            if state.is_some() && !self.is_zookeeper_outdated {
                return Ok(());
            }
            let (_, start) = ZOOKEEPER_UNIT_TEXT
                .split_once("ExecStart=")
                .unwrap_or_default();
            let start = start.replace("\\\n    ", "");
            let start = start
                .lines()
                .next()
                .unwrap_or_default()
                .replace("/etc/replicamq", &manifest.directory);
            let lead = if state.is_some() {
                "Stop the ZooKeeper server, and start it again"
            } else {
                "Start the ZooKeeper server"
            };
            return print(&[
                format!("{lead} with this command:"),
                format!("  {}{start}", self.as_account(ZOOKEEPER_ACCOUNT)),
            ]);
        }
        let was_active = run("systemctl", &["is-active", "--quiet", ZOOKEEPER_UNIT]).is_ok();
        start_unit(ZOOKEEPER_UNIT, was_active, self.is_zookeeper_outdated)?;
        if state == Some(true) {
            poll(PATIENCE, PAUSE, async || {
                Ok(match zookeeper_state(&manifest.host).await {
                    Some(true) => Break(()),
                    _ => Continue(anyhow!("ZooKeeper has not rejoined its ensemble: see `journalctl -u {ZOOKEEPER_UNIT}`")),
                })
            })
            .await?;
        }
        Ok(())
    }
}

impl Node<'_> {
    /// A node that is not ready counts toward no quorum.
    async fn wait_until_spare(&self) -> anyhow::Result<()> {
        let mut is_reported = false;
        poll(PATIENCE, PAUSE, async || {
            let reason = match health(&self.file, false).await {
                Ok(health) if health.is_ready && !health.can_stop => health.cannot_stop_reason,
                _ => return Ok(Break(())),
            };
            if !std::mem::replace(&mut is_reported, true) {
                remark(&format!("waiting until {} can restart: {reason}", self.name));
            }
            Ok(Continue(anyhow!(
                "{} needs a restart, which would interrupt the clients ({reason}): bring the other nodes back first, or add --force",
                self.name
            )))
        })
        .await
    }

    async fn start(&self, force: bool) -> anyhow::Result<()> {
        if self.needs_restart && !force {
            self.wait_until_spare().await?;
        }
        start_unit(&unit(self.name), self.is_running, self.needs_restart)?;
        if self.working.is_none() || !self.needs_restart {
            return Ok(());
        }
        poll(PATIENCE, PAUSE, async || {
            let reason = match health(&self.file, true).await {
                Ok(health) if health.is_ready => return Ok(Break(())),
                Ok(health) => health.not_ready_reason,
                Err(error) => format!("{error:#}"),
            };
            Ok(Continue(anyhow!(
                "{} is not ready after its restart: {reason}",
                self.name
            )))
        })
        .await
    }
}

fn start_unit(unit: &str, is_running: bool, is_outdated: bool) -> anyhow::Result<()> {
    let (verb, done) = match (is_running, is_outdated) {
        (true, true) => ("restart", "Restarted"),
        (true, false) => ("start", "Already running:"),
        (false, _) => ("start", "Started"),
    };
    run("systemctl", &["enable", "--quiet", unit])?;
    run("systemctl", &[verb, unit]).with_context(|| format!("see `journalctl -u {unit}`"))?;
    print(&[format!("{done} {unit}")])
}

fn unit(node: &str) -> String {
    format!("replicamq@{node}.service")
}

fn id_file(server: &LocalServer) -> PathBuf {
    Path::new(&server.data_directory).join("myid")
}

async fn health(file: &Path, local: bool) -> anyhow::Result<HealthResponse> {
    let access = Access::from_config(file)?;
    Ok(call_within(
        &access,
        HealthRequest { local },
        QUERY_TIMEOUT,
        Client::health,
    )
    .await?)
}

/// Whether this host's server is part of a quorum. `None` if it does not answer.
async fn zookeeper_state(host: &str) -> Option<bool> {
    let address = ensemble::local_address(host);
    let ask = async {
        let mut stream = TcpStream::connect((&*address.host, address.port)).await?;
        stream.write_all(b"srvr").await?;
        let mut answer = String::new();
        stream.take(4096).read_to_string(&mut answer).await?;
        std::io::Result::Ok(answer.contains("Mode: "))
    };
    timeout(QUERY_TIMEOUT, ask).await.ok()?.ok()
}
