//! Measures the work of the broker's thread without a clock, so that the same input always takes the same steps.
//!
//! A unit is roughly a nanosecond of an optimized build. A loop over something that a client can make large calls
//! [`charge`] for each item, and stops when its [`WorkBudget`] is used up. [`WorkAudit`] finds the loops that do not.

use std::cell::Cell;

/// The work that one step of the broker aims for.
pub(crate) const STEP: u64 = 1_000_000;

/// The cost of looking at one name or key.
pub(crate) const SCAN: u64 = 50;

/// The cost of joining, leaving or serving one destination or consumer.
pub(crate) const VISIT: u64 = 500;

/// The cost of creating one message, such as an advisory or a dead letter.
pub(crate) const MESSAGE: u64 = 2_000;

/// The units that an audit counts for one access to a slab.
const ACCESS: u64 = 20;

/// The work at which an audit fails. A step may run several loops, and each completes its last item.
const AUDITED_MAX: u64 = 10 * STEP;

thread_local! {
    static CHARGED: Cell<u64> = const { Cell::new(0) };
    static STEP_BUDGET: Cell<WorkBudget> = const { Cell::new(WorkBudget { end: STEP }) };
    static ACCESSES: Cell<u64> = const { Cell::new(0) };
}

#[inline]
pub(crate) fn charge(units: u64) {
    CHARGED.set(CHARGED.get() + units);
}

/// Gives the event that begins a budget of its own.
#[inline]
pub(crate) fn begin_step() {
    STEP_BUDGET.set(WorkBudget::default());
}

/// Whether the current event should leave further work to a later step.
#[inline]
pub(crate) fn is_step_used_up() -> bool {
    STEP_BUDGET.get().is_used_up()
}

/// Counts an access to a slab for audits. It compiles to nothing in a release build.
#[inline]
pub(crate) fn count_access() {
    #[cfg(count_accesses)]
    ACCESSES.set(ACCESSES.get() + 1);
}

/// An allowance for the work that brokers and selectors do on this thread. The default is about a millisecond.
#[derive(Debug, Clone, Copy)]
pub struct WorkBudget {
    end: u64,
}

impl Default for WorkBudget {
    #[inline]
    fn default() -> Self {
        Self::of(STEP)
    }
}

impl WorkBudget {
    /// An allowance of so many units, each of which is roughly a nanosecond.
    #[inline]
    pub fn of(units: u64) -> Self {
        Self {
            end: CHARGED.get() + units,
        }
    }

    /// Whether the work since its creation has reached the allowance.
    #[inline]
    pub fn is_used_up(self) -> bool {
        CHARGED.get() >= self.end
    }

    /// Applies `keeps` to the items in order until the budget is used up, and drops the rest. The first item is always
    /// examined. Returns the first item that was not.
    pub(crate) fn retain<T>(
        self,
        items: &mut Vec<T>,
        mut keeps: impl FnMut(&T) -> bool,
    ) -> Option<T> {
        let mut rest = std::mem::take(items).into_iter();
        for item in rest.by_ref() {
            if keeps(&item) {
                items.push(item);
            }
            if self.is_used_up() {
                break;
            }
        }
        rest.next()
    }
}

/// An assertion for tests and the simulator that one step does a bounded amount of work.
///
/// It counts what was charged and, except in a release build, every access to a destination, connection, subscription
/// or other item of a slab. It therefore also notices a loop that charges nothing.
#[derive(Debug, Clone, Copy)]
pub struct WorkAudit {
    began: u64,
}

impl WorkAudit {
    /// Starts to count.
    pub fn begin() -> Self {
        Self { began: audited() }
    }

    /// The work since [`Self::begin`].
    pub fn units(self) -> u64 {
        audited() - self.began
    }

    /// Panics if the step was too long.
    #[track_caller]
    pub fn end(self) {
        let units = self.units();
        assert!(
            units <= AUDITED_MAX,
            "one step did {units} units of work, and the limit is {AUDITED_MAX}: a loop must stop when its budget is used up"
        );
    }
}

fn audited() -> u64 {
    CHARGED.get() + ACCESSES.get() * ACCESS
}
