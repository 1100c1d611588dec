//! `replicamq migrate`: moves queues, durable subscriptions and scheduled messages from a running ActiveMQ.

mod clients;
mod connection;
mod drain;
mod dry_run;
mod firings;
mod inventory;
mod jobs;
mod memory;
mod prepare;
mod progress;
mod repeats;
mod report;
mod run;
mod scheduler;
mod sweep;
mod target;
mod time_zone;
mod tracking;

use std::path::PathBuf;
use std::pin::pin;

use anyhow::{Context, anyhow, bail};
use clap::Args;
use replicamq_config::{self as config, Endpoint, Secret, Transport};
use replicamq_transport::tls::Trust;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::client::{BrokerUri, Opening};
use crate::status::{NodeArgs, RetryingClient};
use clients::Clients;
use connection::{Source, unique_id};
use drain::Sink;
use inventory::{Filter, Inventory, Selection};
use progress::Progress;
use report::Report;
use run::{Migration, Stopped};

/// ActiveMQ admits one connection with this id, and so one migration at a time.
const CLIENT_ID: &str = "replicamq-migrate";

/// Move queues, durable subscriptions and scheduled messages from a running ActiveMQ.
///
/// Stop ActiveMQ's clients first. Each message is deleted from ActiveMQ after ReplicaMQ has committed it, and keeps its
/// ID, headers, property types and order. If the command is interrupted or killed, run it again: no message is lost or
/// duplicated. The exit code is 1 if the migration is incomplete.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a command-line flag")]
#[command(after_help = "\
Examples:
  replicamq migrate --from tcp://old:61616 --dry-run
  replicamq migrate --from tcp://old:61616 --config /etc/replicamq/node.toml
  replicamq migrate --from tcp://old:61616 --prepare --allow-clients
  replicamq migrate --from ssl://old:61617 --from-user admin --from-password-file old.password --node new:8161
  replicamq migrate --from tcp://old:61616 --destination 'orders.>' --destination '/topic/prices.>'")]
pub struct MigrateArgs {
    #[command(flatten)]
    source: SourceArgs,

    /// Move only this queue, or this topic's durable subscriptions, with their scheduled messages; accepts wildcards and
    /// can be repeated [default: everything]
    #[arg(long, value_name = "PATTERN", value_parser = Filter::parse)]
    destination: Vec<Filter>,

    /// Leave these destinations on ActiveMQ; accepts wildcards and can be repeated
    #[arg(long, value_name = "PATTERN", value_parser = Filter::parse)]
    exclude: Vec<Filter>,

    /// List what would be moved, without contacting ReplicaMQ
    #[arg(long)]
    dry_run: bool,

    /// Only create the queues and offline durable subscriptions on ReplicaMQ; for a migration through a bridge
    #[arg(long, conflicts_with = "dry_run")]
    prepare: bool,

    /// Run although ActiveMQ has clients; they must not use the destinations that are moved
    #[arg(long)]
    allow_clients: bool,

    /// Print the result as one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten, next_help_heading = "ReplicaMQ")]
    node: NodeArgs,
}

#[derive(Debug, Args)]
struct SourceArgs {
    /// ActiveMQ's OpenWire connector, as tcp://HOST:PORT or ssl://HOST:PORT
    #[arg(long, value_name = "URI", value_parser = source_address, help_heading = "ActiveMQ")]
    from: Endpoint,

    /// The user on ActiveMQ
    #[arg(long, value_name = "NAME", help_heading = "ActiveMQ")]
    from_user: Option<String>,

    /// The password of --from-user
    #[arg(
        long,
        env = "REPLICAMQ_FROM_PASSWORD",
        hide_env_values = true,
        value_name = "SECRET",
        requires = "from_user",
        help_heading = "ActiveMQ"
    )]
    from_password: Option<Secret>,

    /// A file that holds the password of --from-user
    #[arg(
        long,
        value_name = "FILE",
        requires = "from_user",
        conflicts_with = "from_password",
        help_heading = "ActiveMQ"
    )]
    from_password_file: Option<PathBuf>,

    /// PEM file with the CA certificates used to verify ActiveMQ [default: the system trust store]
    #[arg(long, value_name = "FILE", help_heading = "ActiveMQ")]
    from_tls_ca: Option<PathBuf>,

    /// PEM file with the client certificate, if ActiveMQ requests one
    #[arg(
        long,
        value_name = "FILE",
        requires = "from_tls_key",
        help_heading = "ActiveMQ"
    )]
    from_tls_certificate: Option<PathBuf>,

    /// PEM file with the private key for --from-tls-certificate
    #[arg(
        long,
        value_name = "FILE",
        requires = "from_tls_certificate",
        help_heading = "ActiveMQ"
    )]
    from_tls_key: Option<PathBuf>,
}

fn source_address(text: &str) -> Result<Endpoint, String> {
    match <[Endpoint; 1]>::try_from(text.parse::<BrokerUri>()?.addresses) {
        Ok([address]) => Ok(address),
        Err(_) => Err("name one broker: the current master".to_owned()),
    }
}

impl SourceArgs {
    fn source(&self) -> anyhow::Result<Source> {
        let trust = Trust {
            ca: self.from_tls_ca.clone(),
            identity: (self.from_tls_certificate.clone()).zip(self.from_tls_key.clone()),
        };
        let tls = (self.from.transport == Transport::Tls).then(|| trust.config());
        let from_file = (self.from_password_file.as_deref()).map(config::read_secret_file);
        Ok(Source {
            address: self.from.clone(),
            opening: Opening {
                tls: tls.transpose()?,
                ..Opening::default()
            },
            user: self.from_user.clone(),
            password: (from_file.transpose()?).or_else(|| self.from_password.clone()),
        })
    }
}

pub async fn migrate(args: Box<MigrateArgs>) -> anyhow::Result<()> {
    let source = args.source.source()?;
    let access = (!args.dry_run).then(|| args.node.access()).transpose()?;
    let selection = Selection {
        included: &args.destination,
        excluded: &args.exclude,
        allows_clients: args.allow_clients,
    };
    let client_id = (access.as_ref()).map_or_else(unique_id, |_| CLIENT_ID.to_owned());
    let connection = source.open(&client_id).await?;
    if connection.is_replicamq() {
        bail!(
            "{} is a ReplicaMQ broker: --from must name ActiveMQ; between ReplicaMQ brokers, use `replicamq export` and `replicamq import`",
            source.address
        );
    }
    let mut report = Report {
        source: connection.broker_name().to_owned(),
        dry_run: args.dry_run,
        prepare: args.prepare,
        ..Report::default()
    };
    let clients = Clients::watch(connection).await;
    let mut clients = clients.context("cannot read ActiveMQ.Advisory.Connection")?;
    clients.allows_bridges = args.prepare;
    if args.prepare && !clients.has_advisories {
        bail!(
            "ActiveMQ publishes no advisories, which a bridge and --prepare need: set advisorySupport=\"true\""
        );
    }
    if !args.dry_run {
        clients.await_absence(args.allow_clients).await?;
    }
    let inventory = Inventory::take(&source, &selection, clients.has_advisories).await?;
    note_gaps(&inventory, &selection, &mut report);
    let connected = clients.client_ids();
    let Some(admin) = access.map(RetryingClient::new) else {
        if let Err(objection) = clients.check(args.allow_clients) {
            report.warnings.push(objection.to_string());
        }
        let count = dry_run::count(&source, &selection, (&inventory, &connected), &mut report);
        clients.beside(count).await?;
        clients.connection.close().await;
        return report.print(args.json);
    };
    if args.prepare {
        let work = async {
            prepare::prepare(&admin, &inventory, &connected, &mut report).await?;
            if !args.allow_clients {
                prepare::check_stranded(&source, &inventory, &mut report).await?;
            }
            Ok(())
        };
        let outcome = clients.beside(work).await;
        clients.connection.close().await;
        return finish(outcome, &report, args.json);
    }
    let (stop, progress) = (CancellationToken::new(), Progress::new());
    let sink = Sink::new(&admin, &report.source, &progress);
    let migration = Migration::new(&source, &selection, &stop, sink).run(inventory, &mut report);
    let objection = clients.objection(args.allow_clients);
    let outcome = supervise(Box::pin(migration), objection, &stop, &progress).await;
    drop(progress);
    clients.connection.close().await;
    finish(outcome, &report, args.json)
}

/// Runs a migration, and stops it in an orderly way at a signal or an objection.
async fn supervise(
    migration: impl Future<Output = anyhow::Result<()>>,
    objection: impl Future<Output = anyhow::Error>,
    stop: &CancellationToken,
    progress: &Progress,
) -> anyhow::Result<()> {
    let mut migration = pin!(migration);
    let mut terminated = signal(SignalKind::terminate())?;
    let reason = tokio::select! {
        outcome = &mut migration => return outcome,
        reason = objection => reason,
        _ = tokio::signal::ctrl_c() => anyhow!("interrupted"),
        _ = terminated.recv() => anyhow!("terminated"),
        () = progress.show() => unreachable!("it never returns"),
    };
    stop.cancel();
    match migration.await {
        Err(error) if error.is::<Stopped>() => Err(reason),
        outcome => outcome,
    }
}

fn finish(outcome: anyhow::Result<()>, report: &Report, as_json: bool) -> anyhow::Result<()> {
    const INCOMPLETE: &str = "the migration is incomplete, and continues when you run it again";
    let printed = if outcome.is_err() && report.destinations.is_empty() {
        Ok(())
    } else {
        report.print(as_json)
    };
    outcome.context(INCOMPLETE)?;
    if !report.is_complete() {
        bail!(INCOMPLETE);
    }
    printed
}

/// Reports what the source has, or may have, that cannot be moved.
fn note_gaps(inventory: &Inventory, selection: &Selection<'_>, report: &mut Report) {
    for (backlog, reason) in &inventory.skipped {
        (report.warnings).push(format!("{backlog} is skipped: {reason}"));
    }
    if !inventory.knows_durables && selection.may_include_topics() {
        report.problems.push(
            "ActiveMQ does not list its durable subscriptions: upgrade it to 5.14 or later, or pass --exclude '/topic/>'"
                .to_owned(),
        );
    }
    if inventory.prepared_transactions > 0 && !report.prepare {
        report.problems.push(format!(
            "ActiveMQ has {} prepared XA transactions, whose messages cannot be moved: let their transaction manager complete them",
            inventory.prepared_transactions
        ));
    }
}
