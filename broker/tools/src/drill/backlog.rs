//! Messages that wait in a queue from before the first signal until after the last round.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, ensure};
use replicamq_transport::clock;
use serde::Serialize;
use tokio::time::{sleep, timeout};

use super::ledger::Ledger;
use super::load::LoadPlan;
use super::pace::Pace;
use crate::client::{Event, Opening, Session};

pub(super) struct Backlog {
    plan: LoadPlan,
    ledger: Ledger,
    is_checked: bool,
}

/// The field names are part of the interface of `--json` and `--report`.
#[derive(Debug, Serialize)]
pub(super) struct BacklogFacts {
    stored: u64,
    /// False if the drill ended before it read the backlog. The counts below are then 0.
    checked: bool,
    received: u64,
    lost: u64,
    duplicated: u64,
    reordered: u64,
    unknown: u64,
}

impl Backlog {
    pub(super) fn new(load: &LoadPlan) -> Self {
        let plan = LoadPlan {
            run: format!("{}.backlog", load.run),
            // These connections see no failover, and are not read while they wait for the rate limit.
            opening: Opening {
                heart_beat: Duration::ZERO,
                ..load.opening.clone()
            },
            ..load.clone()
        };
        Self {
            plan,
            ledger: Ledger::new(1),
            is_checked: false,
        }
    }

    /// The queue's name, once a message has been sent to it.
    pub(super) fn queue(&self) -> Option<String> {
        (self.ledger.counts().sent > 0).then(|| self.plan.queue_name(0))
    }

    async fn connect(&self) -> anyhow::Result<Session> {
        Ok(Session::open(self.plan.broker.clone(), self.plan.opening.clone()).await?)
    }

    /// Sends `count` messages, each of which must be confirmed within `limit`.
    pub(super) async fn store(&mut self, count: u32, limit: Duration) -> anyhow::Result<()> {
        let mut session = self.connect().await?;
        let mut pace = Pace::new(self.plan.rate, 1);
        let (mut unsent, mut sending) = (count, BTreeMap::new());
        while unsent > 0 || !sending.is_empty() {
            let may_send = unsent > 0 && sending.len() < self.plan.in_flight;
            if may_send && pace.admit(clock::monotonic_ns()) {
                let sequence = self.ledger.send(0);
                let number = session.send_safely(self.plan.message(0, sequence));
                sending.insert(number, sequence);
                unsent -= 1;
            } else if sending.is_empty() {
                sleep(pace.delay(clock::monotonic_ns())).await;
            } else {
                let event = timeout(limit, session.next()).await;
                let event = event
                    .context("a send was not confirmed: if the queue is full, lower --backlog")??;
                if let Event::Receipt(number) = event
                    && let Some(sequence) = sending.remove(&number)
                {
                    self.ledger.confirm(0, sequence);
                }
            }
        }
        Ok(session.close().await?)
    }

    /// Consumes the backlog. A message is lost if it is still missing when nothing has arrived for `limit`.
    pub(super) async fn check(&mut self, limit: Duration) -> anyhow::Result<()> {
        let mut session = self.connect().await?;
        session.subscribe(self.plan.subscription(0));
        let mut missing = self.ledger.counts().missing;
        let mut acknowledging = BTreeSet::new();
        while missing > 0 || !acknowledging.is_empty() {
            let Ok(event) = timeout(limit, session.next()).await else {
                break;
            };
            match event? {
                Event::Message(message) => {
                    let known = self.plan.identify(&message.body).filter(|(_, sequence)| {
                        self.ledger.knows(0, *sequence)
                            && message.body == self.plan.message(0, *sequence).body
                    });
                    if let Some((_, sequence)) = known {
                        missing -= u64::from(!self.ledger.has_arrived(0, sequence));
                        let is_redelivered = message.header("redelivered") == Some("true");
                        self.ledger.deliver(0, sequence, is_redelivered);
                    } else {
                        self.ledger.deliver_unknown();
                    }
                    acknowledging.insert(session.acknowledge(&message, None));
                }
                Event::Receipt(number) => drop(acknowledging.remove(&number)),
                Event::Reconnected => acknowledging.clear(),
            }
        }
        self.is_checked = true;
        session.close().await?;
        self.ledger.counts().require_clean()?;
        ensure!(
            acknowledging.is_empty(),
            "the master did not confirm the acknowledgements"
        );
        Ok(())
    }

    pub(super) fn facts(&self) -> BacklogFacts {
        let counts = self.ledger.counts();
        BacklogFacts {
            stored: counts.confirmed,
            checked: self.is_checked,
            received: counts.delivered,
            lost: if self.is_checked { counts.missing } else { 0 },
            duplicated: counts.duplicated,
            reordered: counts.reordered,
            unknown: counts.unknown,
        }
    }
}

impl BacklogFacts {
    pub(super) fn line(&self) -> String {
        let Self {
            stored,
            checked,
            received,
            lost,
            duplicated,
            reordered,
            unknown,
        } = self;
        let result = if *checked {
            format!(
                "received {received} after the last round; lost {lost}, duplicated {duplicated}, reordered {reordered}, unknown {unknown}"
            )
        } else {
            "not checked".to_owned()
        };
        format!("backlog: stored {stored} before the first signal, {result}")
    }
}
