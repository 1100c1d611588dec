//! `replicamq config`: converts an `activemq.xml`.

use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::path::PathBuf;

use anyhow::ensure;
use clap::{Args, FromArgMatches, Subcommand};
use replicamq::host;
use replicamq_config::{self as config, Config, Conversion, Keys, Loaded, XmlOptions};
use replicamq_tools::terminal;

use crate::cli::without_secrets;

/// Convert an ActiveMQ configuration.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq config convert conf/activemq.xml > replicamq.toml")]
pub(crate) struct ConfigArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Convert(ConvertArgs),
}

/// Print the TOML equivalent of an activemq.xml, and a report on standard error.
///
/// The report lists what was applied, what has no effect and what is unsupported, with line numbers. The files that the
/// XML refers to need not exist. The TOML contains the passwords of the XML, so protect it in the same way.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq config convert conf/activemq.xml > replicamq.toml
  replicamq config convert activemq.xml -D activemq.data=/var/lib/activemq --waive camelContext")]
struct ConvertArgs {
    /// The XML file, also as xbean:FILE or xbean:file:FILE
    #[arg(value_name = "FILE")]
    file: PathBuf,

    #[command(flatten)]
    options: XmlOptions,
}

pub(crate) fn config(args: ConfigArgs) -> anyhow::Result<()> {
    let Command::Convert(args) = args.command;
    let conversion = config::convert(&args.file, args.options)?;
    let printed = terminal::raw(conversion.toml().as_bytes());
    printed
        .and_then(|()| terminal::flush())
        .map_err(terminal::Output)?;
    conversion.report().lines().for_each(terminal::remark);
    verdict(&conversion).lines().for_each(terminal::remark);
    Ok(())
}

fn verdict(conversion: &Conversion) -> String {
    let count = conversion.obstacles();
    if count > 0 {
        return format!(
            "Items that stop the broker: {count}. The TOML lists them under `unconverted`."
        );
    }
    let config = match check_startup(conversion) {
        Ok(config) => config,
        Err(error) => return format!("The broker will not start: {error:#}"),
    };
    let verdict = if config.sql.as_ref().is_some_and(|sql| !sql.creates_tables) {
        "The broker will not start unless ReplicaMQ's tables exist: run the statements that `replicamq sql schema` prints, or pass --sql-create-tables true."
    } else if config.clients.is_empty() {
        "The broker will open no client port: add a <transportConnector>, or pass --openwire."
    } else if config.sql.is_some() {
        "Nothing in this report stops the broker. The database was not contacted."
    } else if config.cluster.is_some() {
        "Nothing in this report stops the broker. ZooKeeper was not contacted."
    } else {
        "Nothing in this report stops the broker."
    };
    verdict.to_owned()
}

/// The configuration of a `serve` without flags in this environment. It does not read the XML again, which may be a pipe.
pub(crate) fn load(conversion: &Conversion) -> anyhow::Result<Loaded> {
    let serve = Keys::augment_args(clap::Command::new("serve"));
    let matches = serve
        .try_get_matches_from(["serve"])
        .map_err(without_secrets)?;
    Ok(conversion.load(Keys::from_arg_matches(&matches)?, &matches)?)
}

fn check_startup(conversion: &Conversion) -> anyhow::Result<Config> {
    let mut loaded = load(conversion)?;
    host::prepare(&mut loaded)?;
    host::check_open_ports(&mut loaded)?;
    check_addresses(&loaded.config)?;
    Ok(loaded.config)
}

/// Fails for another machine's IP address. The ports are not tried, because ActiveMQ may still hold them.
fn check_addresses(config: &Config) -> anyhow::Result<()> {
    let clients = config.clients.iter().map(|port| &port.listen);
    let replication = config.cluster.as_ref().map(|it| &it.replication);
    let listeners = clients.chain(&config.admin).chain(replication);
    for address in listeners.filter_map(|it| it.bind.host.parse::<IpAddr>().ok()) {
        let is_foreign = !address.is_unspecified()
            && UdpSocket::bind((address, 0))
                .is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable);
        ensure!(
            !is_foreign,
            "cannot listen on {address}, which is not an address of this machine"
        );
    }
    Ok(())
}
