//! `replicamq config`: converts an `activemq.xml`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use replicamq_config::{self as config, XmlOptions};
use replicamq_tools::terminal;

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
    terminal::remark(&match conversion.obstacles() {
        0 => "Nothing in this report stops the broker.".to_owned(),
        count => {
            format!("Items that stop the broker: {count}. The TOML lists them under `unconverted`.")
        }
    });
    Ok(())
}
