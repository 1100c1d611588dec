//! The logins and certificates with which a drill reaches the admin ports and the client ports.

use std::path::PathBuf;

use anyhow::Context;
use clap::Args;
use replicamq_config::{self as config, AdminUrl};
use replicamq_transport::tls::Trust;

use crate::client::{BrokerUri, Opening};
use crate::status::{Access, LoginArgs, NodeList, TokenArgs};

// There is no default address or context, and no variable for them: a command that kills brokers must name its cluster.
#[derive(Debug, Args)]
pub(super) struct AdminArgs {
    /// For --target command: take the nodes, the CA and both logins from this saved context. The default context is never used
    #[arg(long, value_name = "NAME", help_heading = "Target")]
    pub(super) context: Option<String>,

    /// For --target command: the admin address of any node, or of several, with https:// in front if it uses TLS
    #[arg(long, value_name = "HOST:PORT,…", help_heading = "Target")]
    node: Option<NodeList>,

    /// PEM file with the CA certificates used to verify https:// nodes [default: the node's setting, or the system trust store]
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,

    #[command(flatten)]
    token: TokenArgs,

    #[command(flatten)]
    login: LoginArgs,
}

impl AdminArgs {
    /// The access to one of the nodes in --node, which answers if any does.
    pub(super) async fn entry(&self) -> anyhow::Result<Access> {
        let nodes = self.node.as_ref().context(
            "--target command needs --context or --node: a drill never uses the default context",
        )?;
        let mut access = nodes.first();
        self.apply(&mut access)?;
        if nodes.has_several() {
            nodes.choose(&mut access).await;
        }
        Ok(access)
    }

    pub(super) fn user(&self) -> Option<&str> {
        self.login.user()
    }

    pub(super) fn access(&self, url: &AdminUrl) -> anyhow::Result<Access> {
        let mut access = Access {
            address: url.address.clone(),
            tls: url.is_tls.then(Trust::default),
            token: None,
            authorization: None,
        };
        self.apply(&mut access)?;
        Ok(access)
    }

    /// Overrides what a node's own files say with the options that were given.
    pub(super) fn apply(&self, access: &mut Access) -> anyhow::Result<()> {
        if let (Some(trust), Some(ca)) = (&mut access.tls, &self.tls_ca) {
            trust.ca = Some(config::expanded(ca)?);
        }
        if let Some(token) = self.token.token()? {
            access.token = Some(token);
        }
        access.authorization = self.login.authorization()?;
        Ok(())
    }
}

#[derive(Debug, Args)]
pub(super) struct ClientLoginArgs {
    /// User name of the producers and consumers, who use the queues drill-load.>
    #[arg(long, value_name = "NAME", help_heading = "Load")]
    login: Option<String>,

    /// A file that holds the password of --login
    #[arg(long, value_name = "FILE", help_heading = "Load")]
    passcode_file: Option<PathBuf>,

    /// PEM file with the CA certificates used to verify ssl:// client ports [default: as for the admin port]
    #[arg(long, value_name = "FILE", help_heading = "Load")]
    brokers_tls_ca: Option<PathBuf>,
}

impl ClientLoginArgs {
    pub(super) fn opening(&self, broker: &BrokerUri, admin: &Access) -> anyhow::Result<Opening> {
        let ca = self.brokers_tls_ca.as_deref().map(config::expanded);
        let trust = Trust {
            ca: ca.transpose()?.or_else(|| admin.tls.clone()?.ca),
            identity: None,
        };
        let passcode = self.passcode_file.as_deref().map(config::read_secret_file);
        Ok(Opening {
            login: self.login.clone(),
            passcode: passcode.transpose()?.map(|it| it.reveal().to_owned()),
            tls: broker.wants_tls().then(|| trust.config()).transpose()?,
            ..Opening::default()
        })
    }
}
