//! Nodes in containers, through `docker compose` or the older `docker-compose`.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use tokio::process::Command;

use super::{DrillNode, Fault, output};
use crate::status::Access;
use replicamq_config::{Address, Secret, TextError, comments, read_text};

const ENV_FILE_BYTES_MAX: u64 = 1 << 20;

/// The ports inside of the containers.
const STOMP_PORT: &str = "61613";
const ADMIN_PORT: &str = "8161";
const TOKEN: &str = "REPLICAMQ_SECURITY_TOKEN";
const USER: &str = "ACTIVEMQ_CONNECTION_USER";
const PASSWORD: &str = "ACTIVEMQ_CONNECTION_PASSWORD";

pub(in crate::drill) struct Compose {
    file: PathBuf,
    services: Vec<String>,
    /// `docker compose`, as opposed to `docker-compose`.
    plugin: bool,
}

impl Compose {
    pub(in crate::drill) async fn new(file: &Path, services: &[String]) -> anyhow::Result<Self> {
        let file = file
            .canonicalize()
            .with_context(|| format!("find {} (--compose-file)", file.display()))?;
        let mut version = Command::new("docker");
        version.args(["compose", "version"]);
        let mut compose = Self {
            file,
            services: services.to_vec(),
            plugin: output(version).await.is_ok(),
        };
        if compose.services.is_empty() {
            compose.services = broker_services(&compose.run(&["config", "--services"]).await?);
        }
        if compose.services.is_empty() {
            bail!(
                "{} has no services named broker-N: name the brokers with --services",
                compose.file.display()
            );
        }
        Ok(compose)
    }

    /// As `deploy/docker/compose` calls it, so that the project has the same name.
    async fn run(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let mut command = if self.plugin {
            let mut docker = Command::new("docker");
            docker.arg("compose");
            docker
        } else {
            Command::new("docker-compose")
        };
        command.arg("--project-directory").arg(self.folder());
        command.arg("-f").arg(&self.file).args(arguments);
        output(command).await
    }

    fn folder(&self) -> &Path {
        self.file.parent().unwrap_or(Path::new("/"))
    }

    /// The messaging user that the brokers get from .env, and its password.
    pub(super) fn client_login(&self) -> anyhow::Result<Option<(Secret, Secret)>> {
        let file = self.folder().join(".env");
        Ok(variable(&file, USER)?.zip(variable(&file, PASSWORD)?))
    }

    pub(super) async fn nodes(&self) -> anyhow::Result<Vec<DrillNode>> {
        let token = variable(&self.folder().join(".env"), TOKEN)?;
        let mut nodes = Vec::new();
        for service in &self.services {
            nodes.push(DrillNode {
                name: service.clone(),
                admin: Access {
                    address: self.published(service, ADMIN_PORT).await?,
                    token: token.clone(),
                    tls: None,
                    authorization: None,
                },
                stomp: Some(self.published(service, STOMP_PORT).await?),
            });
        }
        Ok(nodes)
    }

    /// Where a port of a container is reached from here.
    async fn published(&self, service: &str, port: &str) -> anyhow::Result<Address> {
        let answer = self.run(&["port", service, port]).await?;
        let address = answer.trim();
        match Address::from_authority(address) {
            Ok(address) if address.port != 0 => Ok(address),
            _ => bail!(
                "port {port} of {service} is not published on this machine: is the container running?"
            ),
        }
    }

    pub(super) async fn start_all(&self) -> anyhow::Result<()> {
        let services = self.services.iter().map(String::as_str);
        let arguments: Vec<&str> = std::iter::once("start").chain(services).collect();
        self.run(&arguments).await.map(drop)
    }

    pub(super) async fn fault(&self, node: &str, fault: Fault) -> anyhow::Result<()> {
        let done = match fault {
            Fault::Kill => self.run(&["kill", "-s", "SIGKILL", node]).await,
            Fault::Terminate => self.run(&["stop", node]).await,
            Fault::Stop => self.run(&["pause", node]).await,
        };
        done.map(drop)
    }

    pub(super) async fn heal(&self, node: &str, fault: Fault) -> anyhow::Result<()> {
        let done = match fault {
            Fault::Kill | Fault::Terminate => self.run(&["start", node]).await,
            Fault::Stop => self.run(&["unpause", node]).await,
        };
        done.map(drop)
    }
}

/// The names of the form `broker-N` in a list with one service per line, sorted.
fn broker_services(list: &str) -> Vec<String> {
    let is_broker = |name: &&str| {
        let number = name.strip_prefix("broker-");
        number.is_some_and(|number| number.parse::<u32>().is_ok())
    };
    let mut names: Vec<String> = list.lines().filter(is_broker).map(str::to_owned).collect();
    names.sort();
    names
}

/// A value that compose takes from its .env file.
fn variable(file: &Path, wanted: &str) -> anyhow::Result<Option<Secret>> {
    let text = match read_text(file, ENV_FILE_BYTES_MAX, comments::hash_lines) {
        Ok(text) => text,
        Err(TextError::Unreadable(_)) => return Ok(None),
        Err(error) => bail!("{}: {}", file.display(), error.with_hint()),
    };
    let value = text
        .lines()
        .filter_map(|line| line.split_once('='))
        .find(|(name, _)| name.trim() == wanted)
        .map(|(_, value)| value.trim().trim_matches(['"', '\'']));
    let secret = value
        .filter(|it| !it.is_empty())
        .map(str::parse)
        .transpose();
    secret.map_err(|problem| anyhow::anyhow!("{wanted} in {}: {problem}", file.display()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_default_services_are_the_numbered_brokers() {
        let list = "database\nbroker-2\nbroker-proxy\nbroker-1\n";
        assert_eq!(broker_services(list), ["broker-1", "broker-2"]);
    }

    #[test]
    fn the_token_is_found_among_other_variables() {
        let file = std::env::temp_dir().join(format!("replicamq-env-{}", std::process::id()));
        fs::write(
            &file,
            b"\xef\xbb\xbfREPLICAMQ_SECURITY_TOKEN='abc'\n# f\xfcr uns\nSTOMP_PORT_1=7000\n",
        )
        .unwrap();
        let found = variable(&file, TOKEN);
        fs::remove_file(&file).unwrap();
        assert_eq!(found.unwrap().unwrap().reveal(), "abc");
        assert!(variable(&file, TOKEN).unwrap().is_none());
    }
}
