//! Reading, at the start of a mastership, the small records from which the
//! broker is built: a few ranges, page by page.

use bytes::Bytes;
use replicamq_core::admin::StoredDefinitions;
use replicamq_core::{BootError, Broker, Limits, LoadRequest, Losses, Permissions, Policies};

const PAGE_PAIRS_MAX: usize = 10_000;

/// What is worked on at a time: between two pages the node is heard.
const PAGE_BYTES_MAX: usize = 512 << 10;

/// The ranges still to read, and what was made of the others.
#[derive(Debug)]
pub(crate) struct Boot {
    ranges: Vec<(Bytes, Bytes)>,
    broker: replicamq_core::Boot,
    /// The rules with which the broker is being built, once that has begun.
    rules: Option<(Policies, Permissions)>,
    /// What the recount has found.
    losses: Losses,
}

pub(crate) enum Step {
    Read(LoadRequest),
    /// Everything was read.
    Done,
}

impl Boot {
    pub(crate) fn new(limits: Limits, losses: Losses) -> Self {
        let mut ranges = Broker::boot_ranges();
        ranges.reverse();
        Self {
            ranges,
            broker: replicamq_core::Boot::new(limits),
            rules: None,
            losses,
        }
    }

    /// The next page to read, if there is one.
    pub(crate) fn next(&self) -> Step {
        match self.ranges.last() {
            Some((from, to)) => Step::Read(LoadRequest {
                token: 0,
                from: from.clone(),
                to: to.clone(),
                pairs_max: PAGE_PAIRS_MAX,
                bytes_max: PAGE_BYTES_MAX,
            }),
            None => Step::Done,
        }
    }

    pub(crate) fn loaded(
        &mut self,
        pairs: Vec<(Bytes, Bytes)>,
        more: bool,
    ) -> Result<Step, BootError> {
        if self.rules.is_some() {
            return Ok(Step::Done);
        }
        let next = pairs.last().map(|(key, _)| after(key));
        self.broker.add(pairs)?;
        match (more, next) {
            (true, Some(from)) => {
                if let Some(range) = self.ranges.last_mut() {
                    range.0 = from;
                }
            }
            (true | false, _) => {
                self.ranges.pop();
            }
        }
        Ok(self.next())
    }

    /// `None` until everything was read, and again while the broker is being built.
    pub(crate) fn definitions(&self) -> Option<&StoredDefinitions> {
        self.broker
            .definitions()
            .filter(|_| self.ranges.is_empty() && self.rules.is_none())
    }

    /// Builds a part of the broker, once everything was read. Unless that was the last, it returns a read whose answer
    /// leads to the next call, so that the node handles other events in between.
    ///
    /// `limits` has the policies and rules that were set meanwhile.
    pub(crate) fn build(&mut self, epoch: u64, limits: &Limits) -> Result<Step, BootError> {
        match &self.rules {
            None => {
                self.rules = Some((limits.policies.clone(), limits.permissions.clone()));
                self.broker.set_limits(limits.clone());
            }
            Some(rules) if rules.0 == limits.policies && rules.1 == limits.permissions => {}
            Some(_) => {
                *self = Self::new(limits.clone(), std::mem::take(&mut self.losses));
                return Ok(self.next());
            }
        }
        if self.broker.build(epoch)? {
            return Ok(Step::Done);
        }
        let (from, _) = Broker::boot_ranges().swap_remove(0);
        Ok(Step::Read(LoadRequest {
            token: 0,
            to: after(&from),
            from,
            pairs_max: 1,
            bytes_max: PAGE_BYTES_MAX,
        }))
    }

    pub(crate) fn finish(self, epoch: u64) -> Result<Broker, BootError> {
        let mut broker = self.broker.finish(epoch)?;
        self.losses.count_in(&mut broker);
        Ok(broker)
    }
}

/// The smallest key that follows.
fn after(key: &Bytes) -> Bytes {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    Bytes::from(next)
}
