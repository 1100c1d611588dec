//! What every client command is told: which broker, and as whom.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::{BrokerUri, Opening, locate};
use crate::status::ContextArg;
use replicamq_config::{self as config, Interval};
use replicamq_transport::tls::Trust;

/// Which broker, and as whom.
#[derive(Debug, Clone, Args)]
pub(crate) struct ClientOptions {
    /// Broker URI; for a cluster, list all nodes and the client finds the master:
    /// failover:(tcp://a:61613,tcp://b:61613,tcp://c:61613)
    #[arg(
        long,
        env = "REPLICAMQ_BROKER",
        default_value = "tcp://127.0.0.1:61613",
        value_name = "URI",
        help_heading = "Connection"
    )]
    pub broker: BrokerUri,

    /// Find the broker or its cluster through a node's configuration file, not through --broker
    #[arg(long, value_name = "FILE", help_heading = "Connection")]
    config: Option<PathBuf>,

    #[command(flatten)]
    _context: ContextArg,

    /// User name
    #[arg(
        long = "user",
        alias = "login",
        value_name = "NAME",
        help_heading = "Connection"
    )]
    pub login: Option<String>,

    /// Password
    #[arg(
        long = "password",
        alias = "passcode",
        env = "REPLICAMQ_PASSCODE",
        hide_env_values = true,
        value_name = "SECRET",
        help_heading = "Connection"
    )]
    pub passcode: Option<String>,

    /// A file that holds the password
    #[arg(
        long = "password-file",
        alias = "passcode-file",
        value_name = "FILE",
        conflicts_with = "passcode",
        help_heading = "Connection"
    )]
    passcode_file: Option<PathBuf>,

    /// PEM file with the CA certificates used to verify ssl:// brokers [default: the system trust store]
    #[arg(long, value_name = "FILE", help_heading = "Connection")]
    pub tls_ca: Option<PathBuf>,

    /// PEM file with the client certificate, for brokers that request one
    #[arg(
        long,
        value_name = "FILE",
        requires = "tls_key",
        help_heading = "Connection"
    )]
    pub tls_certificate: Option<PathBuf>,

    /// PEM file with the private key for --tls-certificate
    #[arg(
        long,
        value_name = "FILE",
        requires = "tls_certificate",
        help_heading = "Connection"
    )]
    pub tls_key: Option<PathBuf>,

    /// Client ID, required for durable subscriptions
    #[arg(long, value_name = "NAME", help_heading = "Connection")]
    pub client_id: Option<String>,

    /// Heartbeat interval in both directions; the connection is considered lost after two silent intervals; 0 disables heartbeats
    #[arg(
        long,
        default_value = "10s",
        value_name = "TIME",
        help_heading = "Connection", value_parser = replicamq_config::parse_duration)]
    pub heart_beat: Interval,

    /// Timeout for each connection attempt
    #[arg(
        long,
        default_value = "3s",
        value_name = "TIME",
        help_heading = "Connection", value_parser = replicamq_config::parse_duration)]
    pub connect_timeout: Interval,
}

impl ClientOptions {
    /// Fills in the options that `--config` and `--password-file` stand for. A command calls this first.
    pub(crate) async fn resolve(&mut self) -> anyhow::Result<()> {
        if let Some(path) = &self.passcode_file {
            self.passcode = Some(config::read_secret_file(path)?.reveal().to_owned());
        }
        if let Some(path) = &self.config {
            let node = Box::new(config::load_file(path)?);
            self.broker = Box::pin(locate::brokers(&node, path)).await?;
            // The client ports have the certificate of the admin port.
            if self.tls_ca.is_none() && node.admin_tls {
                self.tls_ca = node.admin_tls_ca;
            }
        }
        Ok(())
    }

    /// Fails where the files for TLS cannot be used; they are read only if a broker wants it.
    pub(crate) fn opening(&self) -> anyhow::Result<Opening> {
        let trust = Trust {
            ca: self.tls_ca.clone(),
            identity: self.tls_certificate.clone().zip(self.tls_key.clone()),
        };
        let tls = self.broker.wants_tls().then(|| trust.config());
        Ok(Opening {
            login: self.login.clone(),
            passcode: self.passcode.clone(),
            client_id: self.client_id.clone(),
            heart_beat: self.heart_beat.0,
            timeout: self.connect_timeout.0.max(Duration::from_millis(1)),
            tls: tls.transpose()?,
        })
    }
}

/// A header as `name=value`.
pub(super) fn header(text: &str) -> Result<(String, String), String> {
    let (name, value) = text
        .split_once('=')
        .ok_or_else(|| format!("`{text}` is not a header: write name=value"))?;
    if name.is_empty() {
        return Err(format!("`{text}` has no name before the ="));
    }
    let own: BTreeSet<&str> = ["destination", "receipt", "transaction", "content-length"].into();
    if own.contains(name) {
        return Err(format!("the header {name} is set by this command itself"));
    }
    Ok((name.to_owned(), value.to_owned()))
}

/// A destination in STOMP's form. A bare name is a queue, and ActiveMQ's `queue://` and `topic://` are accepted.
pub fn destination(text: &str) -> Result<String, String> {
    let starts = ["/queue/", "/topic/", "/temp-queue/", "/temp-topic/"];
    if starts
        .iter()
        .any(|start| text.len() > start.len() && text.starts_with(start))
    {
        return Ok(text.to_owned());
    }
    if let Some((kind @ ("queue" | "topic"), name)) = text.split_once("://")
        && !name.is_empty()
    {
        return Ok(format!("/{kind}/{name}"));
    }
    // `topic/news` lacks its first slash, and is not meant as a queue.
    if let Some(start) = starts.iter().find(|start| text.starts_with(&start[1..])) {
        return Err(format!(
            "`{text}` is ambiguous: write {start}{}, or /queue/{text} for a queue of that name",
            &text[start.len() - 1..]
        ));
    }
    if !text.trim().is_empty() && !text.starts_with('/') && !text.contains("://") {
        return Ok(format!("/queue/{text}"));
    }
    let name = text.trim_start_matches('/');
    let name = if name.trim().is_empty() || name.ends_with('/') || name.contains("://") {
        "NAME"
    } else {
        name
    };
    Err(format!(
        "`{text}` is not a destination: write /queue/{name} or /topic/{name}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_name_and_value() {
        assert_eq!(header("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert!(header("a").unwrap_err().contains("write name=value"));
        assert!(header("=b").unwrap_err().contains("no name"));
        assert!(
            header("receipt=1")
                .unwrap_err()
                .contains("by this command itself")
        );
    }

    #[test]
    fn destinations_have_a_kind() {
        assert_eq!(destination("/queue/a"), Ok("/queue/a".to_owned()));
        assert_eq!(destination("orders"), Ok("/queue/orders".to_owned()));
        assert_eq!(destination("topic://a"), Ok("/topic/a".to_owned()));
        assert!(
            destination("topic/a")
                .unwrap_err()
                .contains("write /topic/a, or")
        );
        assert!(destination("").is_err() && destination("tcp://a:1").is_err());
        assert_eq!(
            destination("/orders").unwrap_err(),
            "`/orders` is not a destination: write /queue/orders or /topic/orders"
        );
        assert_eq!(
            destination("/queue/").unwrap_err(),
            "`/queue/` is not a destination: write /queue/NAME or /topic/NAME"
        );
    }
}
