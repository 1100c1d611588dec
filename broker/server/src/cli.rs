//! The command line: its subcommands, and the runtime that each one needs.
#![expect(clippy::doc_markdown, reason = "these comments are what --help prints")]

mod generate;
mod help;
#[cfg(test)]
mod reference;

use std::path::PathBuf;
use std::process::{ExitCode, Termination};
use std::sync::Arc;

use anyhow::Context;
use clap::error::{ContextKind, ContextValue};
use clap::{Arg, ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use tokio::runtime::Builder;

use replicamq::host;
use replicamq_config as config;
use replicamq_tools::inspect::{clients, explain, history, mqtt, network, scheduled, topic};
use replicamq_tools::{
    archive, bench, check, client, definitions, drill, durable, migrate, queue, reload, status,
    terminal, transactions,
};

use crate::context::{ContextArgs, context, with_context};
use crate::daemon::{self, Readiness};
use crate::source::{Arguments, Source};
use crate::systemd::{self, Systemd};
use crate::{
    backup, cluster, config_command, hash_password, kubernetes, logging, open_files, signals, site,
    sql, user,
};

/// A replicated message broker that keeps its messages when a node fails.
#[derive(Debug, Parser)]
#[command(name = "replicamq", version = VERSION, arg_required_else_help = true, after_help = EXAMPLES)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

/// `deploy/dist` supplies a version that includes the commit.
const VERSION: &str = match option_env!("REPLICAMQ_BUILD_VERSION") {
    Some(version) => version,
    None => env!("CARGO_PKG_VERSION"),
};

const EXAMPLES: &str = "\
Examples:
  replicamq serve                                   # start a standalone broker
  replicamq send /queue/orders 'first order'        # send a message
  replicamq receive /queue/orders                   # receive it
  replicamq serve --config /etc/replicamq/node.toml # start a cluster node
  replicamq status --node 127.0.0.1:8161            # show the master and its replicas

For help on a command, add --help: replicamq send --help";

#[derive(Debug, Subcommand)]
enum Command {
    Serve(Box<ServeArgs>),
    Start(Box<daemon::StartArgs>),
    Stop(daemon::StopArgs),
    Restart(Box<daemon::RestartArgs>),
    Config(config_command::ConfigArgs),
    Context(ContextArgs),
    Send(client::SendArgs),
    Receive(client::ReceiveArgs),
    Browse(client::BrowseArgs),
    Status(status::StatusArgs),
    Check(check::CheckArgs),
    Queue(queue::QueueArgs),
    Topic(topic::TopicArgs),
    Durable(durable::DurableArgs),
    Connection(clients::ConnectionArgs),
    Consumer(clients::ConsumerArgs),
    Mqtt(mqtt::MqttArgs),
    Scheduled(scheduled::ScheduledArgs),
    History(history::HistoryArgs),
    Transactions(transactions::TransactionsArgs),
    Export(archive::ExportArgs),
    Import(archive::ImportArgs),
    Cluster(cluster::ClusterArgs),
    Site(site::SiteArgs),
    Kubernetes(kubernetes::KubernetesArgs),
    Backup(backup::BackupArgs),
    Restore(backup::RestoreArgs),
    Sql(sql::SqlArgs),
    Network(network::NetworkArgs),
    Migrate(Box<migrate::MigrateArgs>),
    Bench(bench::BenchArgs),
    Drill(drill::DrillArgs),
    Reload(reload::ReloadArgs),
    Definitions(definitions::DefinitionsArgs),
    User(user::UserArgs),
    Explain(explain::ExplainArgs),
    HashPassword(hash_password::HashPasswordArgs),
    Completions(generate::CompletionsArgs),
    Man(generate::ManArgs),
}

/// Run a standalone broker or a cluster node.
///
/// Without arguments, this starts a standalone broker on 127.0.0.1. With zk_address, it starts a cluster node: the nodes
/// elect a master through ZooKeeper, and a send is confirmed once a majority of them have the message on disk.
/// With store = "shared" or "sql", brokers compete for the lock of one directory or database, without ZooKeeper.
///
/// Each key can be set in the configuration file (zk_address), as a flag (--zk-address) or as an environment variable
/// (REPLICAMQ_ZK_ADDRESS). Flags override environment variables, which override the file.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq serve
  replicamq serve --openwire tcp://0.0.0.0:61616 --users-file users --directory /var/lib/replicamq
  replicamq serve --config /etc/replicamq/node.toml
  replicamq serve --config /etc/replicamq/node.toml --check-config
  replicamq serve --config /opt/activemq/conf/activemq.xml

Configuration file for one node of a three-node cluster:
  node = \"broker-1\"
  hostname = \"broker-1.example.com\"
  zk_address = \"zk1:2181,zk2:2181,zk3:2181\"
  openwire = \"tcp://0.0.0.0:61616\"
  stomp = \"tcp://0.0.0.0:61613\"
  admin = \"tcp://0.0.0.0:8161\"
  directory = \"/var/lib/replicamq\"
  security_token_file = \"/etc/replicamq/token\"
  users_file = \"/etc/replicamq/users\"

Clients list all nodes and find the master: failover:(tcp://broker-1:61616,tcp://broker-2:61616,tcp://broker-3:61616)")]
pub(crate) struct ServeArgs {
    /// TOML configuration file, whose keys are the options below with _ in place of -, or ActiveMQ's activemq.xml
    #[arg(long, env = "REPLICAMQ_CONFIG", value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,

    /// Print the effective configuration, with secrets hidden, and exit
    #[arg(long)]
    pub(crate) check_config: bool,

    /// The instance name of the systemd unit, which determines the default directory
    #[arg(long, hide = true, requires = "config", value_name = "NAME")]
    unit: Option<String>,

    /// Prepare the unit's data directory as root, and exit; with --check-config, change nothing
    #[arg(long, hide = true, requires = "unit")]
    prepare: bool,

    #[command(flatten)]
    keys: config::Keys,

    #[command(flatten)]
    xml: config::XmlOptions,
}

/// Reads the command line and does what it says.
pub(crate) fn dispatch() -> anyhow::Result<ExitCode> {
    let Some(matches) = parse()? else {
        return Ok(ExitCode::SUCCESS);
    };
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let (_, matches) = matches.subcommand().expect("clap requires one");
    match cli.command {
        Command::Serve(args) => serve(*args, matches, None),
        Command::Start(args) => daemon::start(*args, matches),
        Command::Stop(args) => on_one_thread(daemon::stop(args)),
        Command::Restart(args) => daemon::restart(*args, matches),
        Command::Send(args) => on_one_thread(client::send(args)),
        Command::Receive(args) => on_one_thread(client::receive(args)),
        Command::Browse(args) => on_one_thread(client::browse(args)),
        Command::Status(args) => on_one_thread(status::status(args)),
        Command::Check(args) => on_one_thread(check::check(args)),
        Command::Queue(args) => on_one_thread(queue::queue(args)),
        Command::Durable(args) => on_one_thread(durable::durable(args)),
        Command::Topic(args) => on_one_thread(topic::topic(args)),
        Command::Connection(args) => on_one_thread(clients::connection(args)),
        Command::Consumer(args) => on_one_thread(clients::consumer(args)),
        Command::Explain(args) => on_one_thread(explain::explain(args)),
        Command::Mqtt(args) => on_one_thread(mqtt::mqtt(args)),
        Command::Scheduled(args) => on_one_thread(scheduled::scheduled(args)),
        Command::History(args) => on_one_thread(history::history(args)),
        Command::Transactions(args) => on_one_thread(transactions::transactions(args)),
        Command::Export(args) => on_one_thread(backup::export(args)),
        Command::Import(args) => on_one_thread(archive::import(args)),
        Command::Cluster(args) => on_one_thread(cluster::cluster(args)),
        Command::Site(args) => on_one_thread(site::site(args)),
        Command::Kubernetes(args) => on_one_thread(kubernetes::kubernetes(args)),
        Command::Network(args) => on_one_thread(network::network(args)),
        Command::Migrate(args) => on_one_thread(migrate::migrate(args)),
        Command::Bench(args) => on_one_thread(bench::bench(args)),
        Command::Drill(args) => on_one_thread(drill::drill(args)),
        Command::Reload(args) => on_one_thread(reload::reload(args)),
        Command::Backup(args) => on_one_thread(backup::backup(args)),
        Command::Restore(args) => backup::restore(&args).map(|()| ExitCode::SUCCESS),
        Command::Config(args) => config_command::config(args).map(|()| ExitCode::SUCCESS),
        Command::Context(args) => context(args, matches).map(|()| ExitCode::SUCCESS),
        Command::Sql(args) => sql::sql(args).map(|()| ExitCode::SUCCESS),
        Command::Definitions(args) => on_one_thread(backup::definitions(args)),
        Command::User(args) => on_one_thread(user::user(args)),
        Command::Completions(args) => {
            generate::completions(&args, Cli::command()).map(|()| ExitCode::SUCCESS)
        }
        Command::Man(args) => generate::man(&args, Cli::command()).map(|()| ExitCode::SUCCESS),
        Command::HashPassword(args) => {
            hash_password::hash_password(&args).map(|()| ExitCode::SUCCESS)
        }
    }
}

/// The first pass finds the saved context, and the second has its options as defaults.
/// Returns `None` after it has printed help.
fn parse() -> anyhow::Result<Option<ArgMatches>> {
    let parse = |command: clap::Command| {
        let matches = command.try_get_matches();
        matches.unwrap_or_else(|error| without_secrets(error).exit())
    };
    let command = help::grouped(with_free_text(Cli::command())).mut_subcommands(help::with_aliases);
    if let Some(serve) = command.find_subcommand("serve")
        && std::env::args_os().skip(1).eq(["serve", "-h"])
    {
        let summary = help::serve_summary(serve).render_help().to_string();
        summary
            .lines()
            .try_for_each(terminal::line)
            .map_err(terminal::Output)?;
        return Ok(None);
    }
    let given = parse(command.clone());
    Ok(Some(parse(with_context(command, &given)?)))
}

/// Lets a secret, a selector or a search text start with `-`, in the options of all subcommands.
fn with_free_text(command: clap::Command) -> clap::Command {
    let allow_hyphen = |argument: Arg| match argument.get_value_names() {
        Some([name]) if ["SECRET", "CONDITION", "TEXT"].contains(&name.as_str()) => {
            argument.allow_hyphen_values(true)
        }
        _ => argument,
    };
    command
        .mut_args(allow_hyphen)
        .mut_subcommands(with_free_text)
}

/// One that is badly written is not shown either.
pub(crate) fn without_secrets(mut error: clap::Error) -> clap::Error {
    let argument = error.get(ContextKind::InvalidArg);
    if argument.is_some_and(|argument| argument.to_string().contains("<SECRET>")) {
        let hidden = ContextValue::String("***".to_owned());
        error.insert(ContextKind::InvalidValue, hidden);
    } else if let Some(ContextValue::String(value)) = error.get(ContextKind::InvalidValue) {
        let hidden = ContextValue::String(config::hide_url_passwords(value));
        error.insert(ContextKind::InvalidValue, hidden);
    }
    error
}

pub(crate) fn on_one_thread<T: Termination>(
    command: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<ExitCode> {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("start the runtime")?;
    let done = runtime.block_on(command);
    // A thread that waits for stdin must not keep the process alive.
    runtime.shutdown_background();
    done.map(T::report)
}

/// A broker in the background reports its progress through `readiness`, and any other to systemd.
pub(crate) fn serve(
    args: ServeArgs,
    matches: &ArgMatches,
    readiness: Option<fn(&config::Config) -> Readiness>,
) -> anyhow::Result<ExitCode> {
    if let (true, Some(unit), Some(file)) = (args.prepare, &args.unit, &args.config) {
        systemd::data_directory::prepare(unit, file, args.check_config)?;
        return Ok(ExitCode::SUCCESS);
    }
    let arguments = Arguments {
        unit: args.unit,
        keys: args.keys,
        matches: matches.clone(),
        file: args.config,
    };
    let mut loaded = arguments.load()?;
    host::prepare(&mut loaded)?;
    // The image's entry point reads the printed configuration to decide which users to add.
    let open_ports = host::check_open_ports(&mut loaded);
    if args.check_config {
        let shown = loaded.to_toml();
        if let Some(file) = &arguments.file {
            systemd::file_access::check(file, &loaded)?;
        }
        shown
            .lines()
            .try_for_each(terminal::line)
            .map_err(terminal::Output)?;
        open_ports?;
        for warning in &loaded.warnings {
            terminal::remark(&format!("warning: {warning}"));
        }
        return Ok(ExitCode::SUCCESS);
    }
    open_ports?;
    let filter = logging::start(&loaded.config.log, loaded.config.log_format)?;
    let source = Arc::new(Source::new(arguments, filter));
    tracing::info!("starting ReplicaMQ {}", env!("CARGO_PKG_VERSION"));
    for warning in &loaded.warnings {
        tracing::warn!("{warning}");
    }
    open_files::leave_files(&mut loaded);
    let readiness = readiness.map(|new| Arc::new(new(&loaded.config)));
    let observer: Arc<dyn host::Observer> = match readiness.clone() {
        Some(readiness) => readiness,
        None => Arc::new(Systemd),
    };
    on_one_thread(async {
        let told_to_stop = signals::until_told_to_stop()?;
        let mut hangups = signals::hangups()?;
        let responder = reload::verdict::Responder::open();
        let (http, gateways) = (replicamq_http::routes, replicamq_gateways::all());
        let broker = host::launch(loaded.config, observer, http, gateways, source)?;
        let reloads = async {
            while hangups.recv().await.is_some() {
                systemd::reload(&broker, responder.as_ref()).await;
            }
            std::future::pending().await
        };
        let reports = async {
            match &readiness {
                Some(readiness) => readiness.watch(&broker).await,
                None => systemd::end_startup_in_time().await,
            }
            std::future::pending().await
        };
        // A reload that is cancelled has been applied completely or not at all.
        tokio::select! {
            never = reloads => never,
            never = reports => never,
            failed = broker.stopped() => Ok(failed?),
            () = told_to_stop => Ok(broker.shutdown().await?),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn a_secret_that_is_badly_written_is_not_shown() {
        for arguments in [
            ["replicamq", "serve", "--security-token", "hunter2\n"],
            ["replicamq", "serve", "--zk-password", "hunter2\n"],
            ["replicamq", "status", "--security-token", "hunter2\n"],
        ] {
            let error = Cli::command().try_get_matches_from(arguments).unwrap_err();
            assert!(error.to_string().contains("hunter2"));
            let error = without_secrets(error).to_string();
            assert!(!error.contains("hunter2"), "{error}");
            assert!(error.contains("control characters"), "{error}");
        }
    }

    #[test]
    fn free_text_can_start_with_a_hyphen() {
        for (command, id) in [
            ("serve --security-token", "security_token"),
            ("status --security-token", "security_token"),
            ("queue browse a --user admin --password", "password"),
            ("send /queue/a --login shop --passcode", "passcode"),
            ("send /queue/a --user shop --password", "passcode"),
            ("queue browse a --selector", "selector"),
            ("connection list --search", "search"),
        ] {
            for value in ["-oXcHz", "--h4", "-h", "-1 < depth"] {
                let arguments = ["replicamq"].into_iter().chain(command.split(' '));
                let parser = with_free_text(Cli::command());
                let mut matches = &parser
                    .try_get_matches_from(arguments.chain([value]))
                    .unwrap();
                while let Some((_, inner)) = matches.subcommand() {
                    matches = inner;
                }
                assert_eq!(matches.get_raw(id).unwrap().next().unwrap(), value);
            }
        }
    }

    #[test]
    fn every_variable_that_a_command_hears_is_known() {
        let mut commands = vec![Cli::command()];
        while let Some(command) = commands.pop() {
            for argument in command.get_arguments() {
                let Some(name) = argument.get_env().and_then(|name| name.to_str()) else {
                    continue;
                };
                let known = config::KEYS.iter().any(|(_, variable)| *variable == name);
                assert!(
                    known
                        || config::OTHER_VARIABLES.contains(&name)
                        || config::MORE_VARIABLES.contains(&name),
                    "{name}"
                );
            }
            commands.extend(command.get_subcommands().cloned());
        }
    }

    #[test]
    fn every_subcommand_shows_an_example() {
        for command in Cli::command().get_subcommands() {
            let shown = command
                .get_after_help()
                .map(ToString::to_string)
                .unwrap_or_default();
            let example = format!("  replicamq {}", command.get_name());
            assert!(shown.contains(&example), "{}", command.get_name());
        }
    }
}
