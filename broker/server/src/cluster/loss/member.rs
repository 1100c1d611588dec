//! `replicamq cluster accept-loss` in the directory of a stopped member. Nothing is written before the cluster's other
//! members have been considered, because even opening a damaged store here would cost the node its vote.

use anyhow::{Context, bail};
use replicamq::host::{ALONE, keeper_access};
use replicamq_cluster::{Operator, Past};
use replicamq_config::Cluster;
use replicamq_quorum::{NodeId, Position, Sequence};
use replicamq_store::{Fill, OpenError, Options, Seen, look};
use replicamq_tools::terminal::{print, table};

use super::{
    AcceptLossArgs, DRY_RUN, MEMBER_HEADINGS, accepted, describe_quorum, found, in_sync,
    leave_bad_sectors, open, read_tables, report, salvage_tables,
};
use crate::cluster::KEEPER_TIMEOUT;

/// What the directory holds.
struct Inspected {
    end: Position,
    /// It would vote at its next start, with its store or without.
    votes: bool,
    /// The first entry of the log, if the node can vote with that log alone.
    log_first: Option<Sequence>,
    needs_salvage: bool,
}

/// A session of its own for each step, because reading the tables takes longer than one lasts.
async fn connect(cluster: &Cluster) -> anyhow::Result<Operator> {
    Ok(Operator::connect(keeper_access(cluster, KEEPER_TIMEOUT)).await?)
}

/// How far ZooKeeper knows this node's directory to have advanced.
async fn past(cluster: &Cluster, node: &NodeId) -> anyhow::Result<Past> {
    let mut places = connect(cluster).await?.view().await?.places.into_iter();
    let place = places.find(|place| place.node == *node);
    Ok(place.map(|place| place.past).unwrap_or_default())
}

pub(super) async fn accept(
    args: &AcceptLossArgs,
    cluster: &Cluster,
    options: &Options,
) -> anyhow::Result<()> {
    let (node, lost) = (NodeId::new(&options.node), args.lost());
    if lost.contains(&node) {
        bail!("--lost {node} names this node: name only members that will not return");
    }
    let seen = readable(look(options))?;
    let seen = seen
        .map(|seen| found(seen, &options.directory))
        .transpose()?;
    if seen
        .as_ref()
        .is_some_and(|it| it.identity.cluster.as_deref() == Some(ALONE))
    {
        bail!(
            "this directory belongs to a standalone broker: pass --directory instead of --config"
        );
    }
    let past = past(cluster, &node).await?;
    let inspected = inspect(options, seen, &past, args.salvage)?;

    let survey = connect(cluster).await?.survey(&lost).await?;
    let mut own = survey.inspection(&node)?;
    (own.end, own.votes) = (inspected.end, inspected.votes);
    (own.log_first, own.needs_salvage) = (inspected.log_first, inspected.needs_salvage);
    let review = survey.review_acceptance(&own, args.salvage, &args.command());
    print(&table(&MEMBER_HEADINGS, &review.rows))?;
    print(&review.outlook)?;
    match review.refusal {
        Some(reason) if args.dry_run => {
            return print(&[
                format!("Without --dry-run this would be refused: {reason}."),
                DRY_RUN.to_owned(),
                review.next,
            ]);
        }
        Some(reason) => {
            print(&[review.next])?;
            bail!("nothing was changed: {reason}");
        }
        None if !review.is_needed && inspected.votes && !inspected.needs_salvage => {
            return print(&[in_sync(&node), review.next]);
        }
        None if !review.is_needed => {
            print(&["The cluster repairs this node by itself. Nothing to accept.".to_owned()])?;
            if args.dry_run {
                print(&[DRY_RUN.to_owned()])?;
            }
            return print(&[review.next]);
        }
        None if args.dry_run => {
            return print(&[
                DRY_RUN.to_owned(),
                "Next: repeat this command without --dry-run.".to_owned(),
            ]);
        }
        None => {}
    }
    if args.salvage {
        leave_bad_sectors(&options.directory)?;
        salvage_tables(options)?;
    }
    record_acceptance(cluster, options, &past).await?;
    print(&[review.next])
}

/// Marks the store as in sync, in the directory and in ZooKeeper.
async fn record_acceptance(
    cluster: &Cluster,
    options: &Options,
    past: &Past,
) -> anyhow::Result<()> {
    let node = NodeId::new(&options.node);
    let store = open(options.clone())?;
    let operator = connect(cluster).await?;
    store.mark_filled().context("mark the store as in sync")?;
    // ZooKeeper may forget that it was told to.
    store.record_join(past.joins)?;
    let (quorum, id) = (
        describe_quorum(&store, &operator).await?,
        store.identity().store,
    );
    drop(store);
    let end = look(options)?.map(|seen| seen.last);
    // Reading the log may have outlasted the session.
    connect(cluster).await?.adopt(&node, &id, end).await?;
    print(&[accepted(&node)])?;
    print(&quorum)
}

/// `None` if a sector cannot be read.
fn readable<T>(read: Result<T, OpenError>) -> anyhow::Result<Option<T>> {
    match read {
        Err(error) if error.is_unreadable() => {
            print(&[format!("  unreadable   {error}")])?;
            Ok(None)
        }
        read => Ok(Some(read?)),
    }
}

/// Prints what it finds. `seen` is `None` if part of the directory is unreadable.
fn inspect(
    options: &Options,
    seen: Option<Seen>,
    past: &Past,
    salvage: bool,
) -> anyhow::Result<Inspected> {
    let log = readable(Seen::intact_log(options))?.flatten();
    let here = match (&log, &seen) {
        (Some(log), _) => Past {
            held: log.last,
            promised: log.promised,
            joins: log.joins,
        },
        (None, Some(seen)) => Past {
            held: seen.last,
            promised: seen.promised,
            joins: seen.identity.joins,
        },
        (None, None) => *past,
    };
    let is_outdated = here.lacks(past);
    let log = log.filter(|_| !is_outdated);
    let is_filled = seen.as_ref().is_some_and(|it| it.fill == Fill::Filled);
    let is_log_only = log.is_some() && !is_filled;
    let is_unreadable = seen.is_none();
    if let Some(mut seen) = seen {
        (seen.last, seen.promised) = (here.held, here.promised);
        let node = NodeId::new(&options.node);
        print(&report(&seen, is_log_only, &options.directory, &node))?;
    }
    if is_outdated {
        print(&[format!("  outdated     this node previously had {past}")])?;
    }
    let is_in_sync = is_filled && !is_outdated;
    let reads_tables = !is_unreadable && (salvage || !is_in_sync);
    let has_bad_table = reads_tables && readable(read_tables(options)?)? != Some(false);
    let needs_salvage = has_bad_table || is_log_only || is_unreadable;
    Ok(Inspected {
        end: here.held,
        votes: log.is_some() || (is_in_sync && !needs_salvage),
        log_first: log.map(|log| log.first),
        needs_salvage,
    })
}
