//! Counts the messages that a migration would move and finds those that it would refuse, without consuming any.

use std::collections::{BTreeMap, BTreeSet};

use replicamq_protocols::openwire::MessageDispatch;
use replicamq_protocols::openwire::client::{self, management};

use super::clients::unlimited_consumer;
use super::connection::{Connection, Event, Refused, Source, unique_id};
use super::drain::{is_bridged, refusal};
use super::inventory::{Backlog, Durable, Inventory, Selection};
use super::memory;
use super::report::{Depth, Report, Row};
use super::scheduler::Scheduler;
use super::time_zone;

/// ActiveMQ loads counted messages into its memory, so counting stops here.
const BROWSED_MAX: i32 = 10_001;

/// ActiveMQ's default `maxBrowsePageSize`, at which a browser may have been cut off.
const BROWSE_PAGE: u64 = 400;

/// ActiveMQ stops loading messages at a share of its memory limit, which is rarely lower than this.
const LOADED_BYTES: u64 = 16 << 20;

const COUNTS_TOO_LOW: &str = "ActiveMQ is short of memory, so the counts may be too low";

/// The subscriptions of `connected` client ids are listed without a count.
pub(super) async fn count(
    source: &Source,
    selection: &Selection<'_>,
    (inventory, connected): (&Inventory, &BTreeSet<String>),
    report: &mut Report,
) -> anyhow::Result<()> {
    let depths = queue_depths(source).await?;
    match memory::is_short(source).await {
        Ok(false) => {}
        Ok(true) => report.warnings.push(COUNTS_TOO_LOW.to_owned()),
        Err(error) => report.warnings.push(format!("{error:#}")),
    }
    let mut browsing = source.open(&unique_id()).await?;
    for backlog in &inventory.backlogs {
        let mut row = Row::of(backlog);
        let tally = match &backlog.durable {
            None => {
                let known = depths.get(&*backlog.destination.physical_name);
                row.depth = known.map(|&messages| Depth {
                    messages,
                    is_lower_bound: false,
                });
                browse(&mut browsing, backlog).await
            }
            Some(durable) if connected.contains(&durable.client_id) => {
                report.destinations.push(row);
                continue;
            }
            Some(durable) => count_durable(source, durable, backlog).await,
        };
        match tally {
            Ok(tally) => {
                let may_be_cut_off = backlog.durable.is_none() && tally.messages >= BROWSE_PAGE;
                row.depth.get_or_insert(tally.depth(may_be_cut_off));
                row.problem = tally.first_refusal;
            }
            Err(error) => row.problem = Some(format!("{error:#}")),
        }
        report.destinations.push(row);
    }
    browsing.close().await;
    let mut connection = source.open(&unique_id()).await?;
    if let Err(error) = count_jobs(&mut connection, selection, report).await {
        let mut row = Row::of_jobs();
        row.problem = Some(format!("{error:#}"));
        report.destinations.push(row);
    }
    connection.close().await;
    Ok(())
}

/// The exact depths by queue name if the source has the statistics plugin, and none otherwise.
async fn queue_depths(source: &Source) -> anyhow::Result<BTreeMap<String, u64>> {
    let mut connection = source.open(&unique_id()).await?;
    let client = &mut connection.client;
    client.open_producer()?;
    let reply_to = client.create_temporary_topic()?;
    client.subscribe(unlimited_consumer(reply_to.clone()))?;
    let request = client.send(management::queue_statistics(&reply_to))?;
    let mut depths = BTreeMap::new();
    loop {
        match connection.dispatch_before(request).await {
            Ok(Some(reply)) => {
                depths.extend(reply.message.as_ref().and_then(management::queue_depth));
            }
            Err(error) if !error.is::<Refused>() => return Err(error),
            Ok(None) | Err(_) => break,
        }
    }
    connection.close().await;
    Ok(depths)
}

#[derive(Debug, Default)]
pub(super) struct Tally {
    /// Messages that came from ReplicaMQ.
    pub(super) bridged: u64,
    messages: u64,
    bytes: u64,
    /// Describes the message at which a migration would stop.
    first_refusal: Option<String>,
}

impl Tally {
    fn add(&mut self, dispatch: MessageDispatch) {
        let Some(message) = dispatch.message else {
            return;
        };
        self.messages += 1;
        self.bridged += u64::from(is_bridged(&message));
        self.bytes += u64::from(message.window_bytes().unsigned_abs());
        if let (None, Some(destination)) = (&self.first_refusal, dispatch.destination) {
            let id = message.message_id.clone().unwrap_or_default();
            let unfit = client::stored(message, &destination).err();
            self.first_refusal = unfit.map(|unfit| refusal(&id, &unfit));
        }
    }

    fn is_full(&self) -> bool {
        self.messages >= u64::from(BROWSED_MAX.unsigned_abs())
    }

    fn depth(&self, may_be_cut_off: bool) -> Depth {
        Depth {
            messages: self.messages - u64::from(self.is_full()),
            is_lower_bound: may_be_cut_off || self.is_full() || self.bytes >= LOADED_BYTES,
        }
    }
}

pub(super) async fn browse(connection: &mut Connection, queue: &Backlog) -> anyhow::Result<Tally> {
    let (browser, _) = connection.client.subscribe(queue.browser(BROWSED_MAX))?;
    let mut tally = Tally::default();
    while !tally.is_full() {
        if let Event::Dispatch(dispatch) = connection.next().await?
            && dispatch.consumer_id.as_ref() == Some(&browser)
        {
            if dispatch.message.is_none() {
                break;
            }
            tally.add(*dispatch);
        }
    }
    let closed = connection.client.close_consumer(&browser)?;
    connection.confirm(closed).await?;
    Ok(tally)
}

/// A subscription cannot be browsed, so this receives its messages and returns them unacknowledged.
async fn count_durable(
    source: &Source,
    durable: &Durable,
    backlog: &Backlog,
) -> anyhow::Result<Tally> {
    let mut connection = source.open(&durable.client_id).await?;
    let mut tally = Tally::default();
    let counted = async {
        let client = &mut connection.client;
        let (consumer, mut request) = client.subscribe(backlog.consumer(BROWSED_MAX))?;
        for _ in 0..durable.empty_reads() {
            request = client.set_topic_prefetch(&consumer, BROWSED_MAX)?;
        }
        while let Some(dispatch) = connection.dispatch_before(request).await? {
            tally.add(*dispatch);
        }
        anyhow::Ok(())
    };
    let counted = counted.await;
    connection.close().await;
    counted.map(|()| tally)
}

async fn count_jobs(
    connection: &mut Connection,
    selection: &Selection<'_>,
    report: &mut Report,
) -> anyhow::Result<()> {
    let Some(mut scheduler) = Scheduler::open(connection).await? else {
        return Ok(());
    };
    let census = scheduler.census(selection).await?;
    let mut row = Row::of_jobs();
    let zone = time_zone::for_jobs(&mut scheduler, &census, &mut row).await?;
    report.note_cron_jobs(&census, zone.as_ref());
    scheduler.remove_markers(false).await?;
    row.depth = Some(Depth {
        messages: census.selected,
        is_lower_bound: census.hidden > 0,
    });
    row.problem = row.problem.or(census.first_refusal);
    report.destinations.push(row);
    report.note_hidden_jobs(census.hidden, selection.is_everything());
    Ok(())
}
