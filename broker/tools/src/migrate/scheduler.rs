//! Browses the jobs of ActiveMQ's scheduler.
//!
//! A marker job of our own shows whether the broker has a scheduler, and reveals jobs that cannot be
//! browsed. ActiveMQ drops the copy of a job whose message has outlived its time to live, but it numbers
//! all copies, so the numbers of two copies of the marker tell how many lay between them.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hasher};

use replicamq_core::Cron;
use replicamq_protocols::openwire::client::{
    BrowsedJob, JOB_ID, Range, RequestId, management, text_property,
};
use replicamq_protocols::openwire::{ConsumerId, Destination, Message, Unfit};
use replicamq_transport::clock;

use super::clients::unlimited_consumer;
use super::connection::Connection;
use super::inventory::Selection;
use super::sweep::{END_MS, Window};

/// Repeating jobs that fire take numbers too, so a gap is believed only if it shows this often.
const CENSUS_ATTEMPTS: usize = 3;

/// Fifty years: only markers are due later than this from now.
const MARKERS_FROM_MS: u64 = 50 * 365 * 24 * 3_600_000;

/// Copies are acknowledged in groups of this size, because the broker tracks each until then.
const UNACKNOWLEDGED_MAX: i32 = 1_000;

/// How many jobs a message names.
pub(super) const NAMED_MAX: usize = 20;

/// The copy of a job.
#[derive(Debug)]
pub(super) struct Copy {
    pub(super) job_id: String,
    pub(super) message: Message,
}

impl Copy {
    pub(super) fn is_selected(&self, selection: &Selection<'_>) -> bool {
        let destination = self.message.original_destination.as_ref();
        !management::is_marker(&self.message)
            && destination.is_some_and(|it| selection.includes(it))
    }

    fn number(&self) -> i64 {
        (self.message.message_id.as_ref()).map_or(0, |id| id.producer_sequence_id)
    }

    fn cron(&self) -> Option<Cron> {
        Cron::parse(&text_property(&self.message, "AMQ_SCHEDULED_CRON")?).ok()
    }

    /// When the job is first due by its producer's clock.
    pub(super) fn first_due_ms(&self) -> Option<u64> {
        let delay = text_property(&self.message, "AMQ_SCHEDULED_DELAY")?;
        (u64::try_from(self.message.timestamp).ok()?).checked_add(delay.trim().parse().ok()?)
    }
}

#[derive(Debug, Default)]
pub(super) struct Census {
    pub(super) selected: u64,
    /// Jobs whose copies ActiveMQ drops. Their destinations are unknown.
    pub(super) hidden: u64,
    /// The hashes of the ids that several visible jobs have.
    shared_ids: BTreeSet<u64>,
    /// A selected job has a cron expression.
    pub(super) has_cron: bool,
    /// Some of the selected jobs whose cron expression restricts both day fields.
    pub(super) with_other_dates: BTreeSet<String>,
    /// Describes a selected job that cannot be moved.
    pub(super) first_refusal: Option<String>,
}

impl Census {
    fn add_selected(&mut self, copy: &Copy) {
        self.selected += 1;
        if self.first_refusal.is_none() {
            let unfit = BrowsedJob::new(&copy.job_id, copy.message.clone()).err();
            self.first_refusal = unfit.map(|unfit| job_refusal(&copy.job_id, &unfit));
        }
        let Some(cron) = copy.cron() else {
            return;
        };
        self.has_cron = true;
        if cron.restricts_both_days() && self.with_other_dates.len() < NAMED_MAX {
            let job = format!("{} ({})", copy.job_id, cron.as_str());
            self.with_other_dates.insert(job);
        }
    }

    pub(super) fn are_ids_unique(&self) -> bool {
        self.hidden == 0 && self.shared_ids.is_empty()
    }

    /// Whether another job may have this id. A hidden job can have any.
    pub(super) fn may_share(&self, id: &str) -> bool {
        self.hidden > 0 || self.shared_ids.contains(&hashed(id))
    }
}

/// Describes a job that stays on the source.
pub(super) fn job_refusal(id: &str, unfit: &Unfit) -> String {
    format!("job {id} cannot be moved, so let ActiveMQ deliver it or delete it there: {unfit}")
}

pub(super) fn hashed(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(text.as_bytes());
    hasher.finish()
}

#[derive(Debug)]
pub(super) struct Scheduler<'a> {
    connection: &'a mut Connection,
    reply_to: Destination,
    consumer: ConsumerId,
    unacknowledged: Range,
    /// The broker's clock minus ours.
    clock_offset_ms: i64,
    last_number: Option<i64>,
    has_gap: bool,
}

impl<'a> Scheduler<'a> {
    /// Returns `None` if the broker has no scheduler. Otherwise, [`Scheduler::remove_markers`] must follow.
    pub(super) async fn open(connection: &'a mut Connection) -> anyhow::Result<Option<Self>> {
        let client = &mut connection.client;
        client.open_producer()?;
        let reply_to = client.create_temporary_topic()?;
        let (consumer, _) = client.subscribe(unlimited_consumer(reply_to.clone()))?;
        let sent = client.send(management::marker_job(&reply_to))?;
        if connection.dispatch_before(sent).await?.is_some() {
            return Ok(None);
        }
        let mut scheduler = Self {
            connection,
            reply_to,
            consumer,
            unacknowledged: Range::default(),
            clock_offset_ms: 0,
            last_number: None,
            has_gap: false,
        };
        scheduler.markers().await?;
        Ok(Some(scheduler))
    }

    /// The time on the broker.
    pub(super) fn now_ms(&self) -> u64 {
        clock::unix_ms().saturating_add_signed(self.clock_offset_ms)
    }

    /// Starts a browse, whose copies must all be taken with [`Scheduler::next`].
    pub(super) fn browse(&mut self, window: Window) -> anyhow::Result<RequestId> {
        let request = management::browse_jobs(&self.reply_to, window.first_ms, window.last_ms);
        Ok(self.connection.client.send(request)?)
    }

    pub(super) async fn next(&mut self, browse: RequestId) -> anyhow::Result<Option<Copy>> {
        while let Some(dispatch) = self.connection.dispatch_before(browse).await? {
            let Some(message) = dispatch.message else {
                continue;
            };
            self.unacknowledged.last.clone_from(&message.message_id);
            self.unacknowledged.count += 1;
            if let Some(job_id) = text_property(&message, JOB_ID) {
                let copy = Copy { job_id, message };
                let previous = self.last_number.replace(copy.number());
                self.has_gap |= previous.is_some_and(|it| it.abs_diff(copy.number()) != 1);
                return Ok(Some(copy));
            }
        }
        if self.unacknowledged.count >= UNACKNOWLEDGED_MAX {
            let range = Range {
                destination: Some(self.reply_to.clone()),
                ..std::mem::take(&mut self.unacknowledged)
            };
            self.connection.client.acknowledge(&self.consumer, range)?;
        }
        Ok(None)
    }

    /// Whether the browses since the last call have shown every job in their windows.
    pub(super) async fn has_shown_all(&mut self) -> anyhow::Result<bool> {
        let has_marker = !self.markers().await?.is_empty();
        Ok(!std::mem::take(&mut self.has_gap) && has_marker)
    }

    fn is_own(&self, copy: &Copy) -> bool {
        copy.message.original_destination.as_ref() == Some(&self.reply_to)
    }

    /// Our marker, and those of runs that were killed or are running.
    async fn markers(&mut self) -> anyhow::Result<Vec<Copy>> {
        let browse = self.browse(Window {
            first_ms: self.now_ms() + MARKERS_FROM_MS,
            last_ms: END_MS,
        })?;
        let mut markers = Vec::new();
        while let Some(copy) = self.next(browse).await? {
            if management::is_marker(&copy.message) {
                let local_ms = clock::unix_ms().cast_signed();
                self.clock_offset_ms = copy.message.broker_out_time.saturating_sub(local_ms);
                markers.push(copy);
            }
        }
        Ok(markers)
    }

    pub(super) async fn census(&mut self, selection: &Selection<'_>) -> anyhow::Result<Census> {
        let mut census = Census {
            hidden: u64::MAX,
            ..Census::default()
        };
        for _ in 0..CENSUS_ATTEMPTS {
            let markers = self.markers().await?;
            let before = markers.iter().find(|it| self.is_own(it)).map(Copy::number);
            let (mut after, mut ids) = (None, Vec::new());
            census.selected = 0;
            let browse = self.browse(Window::ALL)?;
            while let Some(copy) = self.next(browse).await? {
                ids.push(hashed(&copy.job_id));
                if copy.is_selected(selection) {
                    census.add_selected(&copy);
                }
                after = after.or(self.is_own(&copy).then(|| copy.number()));
            }
            let numbered = after.zip(before).map_or(0, |(to, from)| to.abs_diff(from));
            census.hidden = census.hidden.min(numbered.saturating_sub(ids.len() as u64));
            ids.sort_unstable();
            let repeated = ids.windows(2).filter(|pair| pair[0] == pair[1]);
            census.shared_ids = repeated.map(|pair| pair[0]).collect();
            if census.hidden == 0 {
                break;
            }
        }
        Ok(census)
    }

    pub(super) async fn add_cron_marker(
        &mut self,
        cron: &str,
        delay_ms: u64,
    ) -> anyhow::Result<()> {
        self.send(management::cron_marker_job(&self.reply_to, cron, delay_ms))
            .await
    }

    /// The number of our markers that are due in `window`.
    pub(super) async fn count_own(&mut self, window: Window) -> anyhow::Result<usize> {
        let (browse, mut count) = (self.browse(window)?, 0);
        while let Some(copy) = self.next(browse).await? {
            count += usize::from(self.is_own(&copy));
        }
        Ok(count)
    }

    /// Removes the jobs of a window in which only markers are due.
    pub(super) async fn remove_window(&mut self, window: Window) -> anyhow::Result<()> {
        self.send(management::remove_jobs(window.first_ms, window.last_ms))
            .await
    }

    async fn send(&mut self, request: Message) -> anyhow::Result<()> {
        let sent = self.connection.client.send(request)?;
        self.connection.confirm(sent).await
    }

    /// Removes our marker, and with `all` those of other runs.
    pub(super) async fn remove_markers(&mut self, all: bool) -> anyhow::Result<()> {
        for marker in self.markers().await? {
            if all || self.is_own(&marker) {
                self.send(management::remove_job(&marker.job_id)).await?;
            }
        }
        Ok(())
    }
}
