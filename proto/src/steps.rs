//! Runs the admin calls that work one page at a time, for the broker and for the command line.
//!
//! The caller keeps the position and the counts, so an operation can continue on a new master.

use crate::admin::v1::{
    OperateRequest, OperateResponse, PurgeDurableRequest, PurgeDurableResponse, QueueAction,
};

/// A random number for an operation or a replay. It is never 0, and JavaScript can represent it exactly.
#[must_use]
pub fn new_operation_number() -> u64 {
    rand::random_range(1..1 << 53)
}

/// A request that is repeated until its operation is complete.
pub trait Stepped: Clone {
    type Response: Default;

    /// The number under which history records the operation's deletions.
    fn operation_mut(&mut self) -> &mut u64;

    /// Adds `step` to `total`, and becomes the request for the next step. Returns whether the operation is complete.
    fn advance(&mut self, total: &mut Self::Response, step: Self::Response) -> bool;
}

/// An operation in progress.
#[derive(Debug)]
pub struct Steps<R: Stepped> {
    /// The request for the next step.
    pub request: R,
    /// The counts of all answered steps, with the position that the last one reported.
    pub total: R::Response,
}

impl<R: Stepped> Steps<R> {
    /// Gives the operation a number, unless the request has one.
    pub fn new(mut request: R) -> Self {
        let number = request.operation_mut();
        if *number == 0 {
            *number = new_operation_number();
        }
        let total = R::Response::default();
        Self { request, total }
    }

    /// Calls `step` until the operation is complete, a step fails, or `proceed` returns false for the total so far.
    /// In the last two cases, another call continues the operation.
    pub async fn run<E, F>(
        &mut self,
        mut step: impl FnMut(R) -> F,
        mut proceed: impl FnMut(&R::Response) -> bool,
    ) -> Result<(), E>
    where
        F: Future<Output = Result<R::Response, E>>,
    {
        loop {
            let answer = step(self.request.clone()).await?;
            if self.request.advance(&mut self.total, answer) || !proceed(&self.total) {
                return Ok(());
            }
        }
    }
}

impl OperateRequest {
    /// Limits the operation to the message at one position.
    #[must_use]
    pub fn at(self, position: u64) -> Self {
        Self {
            next: position,
            end: position.saturating_add(1),
            messages_max: 1,
            ..self
        }
    }

    /// The request whose answer has the present end of the queue. It reads no messages.
    #[must_use]
    pub fn range_query(&self) -> Self {
        Self {
            queue: self.queue.clone(),
            action: QueueAction::DeleteMessages.into(),
            dry_run: true,
            ..Self::default()
        }
    }

    /// Continues where an earlier answer ended, and leaves out the messages that have arrived since.
    pub fn continue_after(&mut self, answer: &OperateResponse) {
        (self.next, self.end, self.queue_id) = (answer.next, answer.end, answer.queue_id);
    }
}

impl OperateResponse {
    /// Adds the counts of the following step, and takes its position.
    pub fn add_step(&mut self, step: Self) {
        *self = Self {
            done: self.done.saturating_add(step.done),
            in_flight: self.in_flight.saturating_add(step.in_flight),
            homeless: self.homeless.saturating_add(step.homeless),
            ..step
        };
    }
}

/// `messages_max` bounds all steps together. `u64::MAX` means no limit, and stays unchanged.
impl Stepped for OperateRequest {
    type Response = OperateResponse;

    fn operation_mut(&mut self) -> &mut u64 {
        &mut self.operation
    }

    fn advance(&mut self, total: &mut OperateResponse, step: OperateResponse) -> bool {
        if self.messages_max != u64::MAX {
            self.messages_max = self.messages_max.saturating_sub(step.done);
        }
        self.continue_after(&step);
        total.add_step(step);
        total.is_done |= self.messages_max == 0;
        total.is_done
    }
}

impl Stepped for PurgeDurableRequest {
    type Response = PurgeDurableResponse;

    fn operation_mut(&mut self) -> &mut u64 {
        &mut self.operation
    }

    fn advance(&mut self, total: &mut PurgeDurableResponse, step: PurgeDurableResponse) -> bool {
        if total.began_ms == 0 {
            total.began_ms = step.began_ms;
        }
        total.count += step.count;
        total.in_flight += step.in_flight;
        self.from.clone_from(&step.next);
        total.next = step.next;
        total.next.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    #[test]
    fn an_interrupted_operation_keeps_its_number_position_and_limit() {
        let mut steps = Steps::new(OperateRequest {
            messages_max: 25,
            ..Default::default()
        });
        let number = steps.request.operation;
        let mut asked = Vec::new();
        // A queue of 100 messages with pages of 10. The second call fails.
        let mut queue = |request: OperateRequest| {
            asked.push((request.operation, request.next, request.messages_max));
            let done = request.messages_max.min(10);
            let page = OperateResponse {
                done,
                next: request.next + done,
                end: 100,
                ..Default::default()
            };
            ready(if asked.len() == 2 { Err(()) } else { Ok(page) })
        };
        let mut run = |proceed| {
            let mut context = Context::from_waker(Waker::noop());
            let outcome = pin!(steps.run(&mut queue, |_| proceed)).poll(&mut context);
            (outcome, steps.total.done, steps.total.is_done)
        };
        assert_eq!(run(false), (Poll::Ready(Ok(())), 10, false));
        assert_eq!(run(true), (Poll::Ready(Err(())), 10, false));
        assert_eq!(run(true), (Poll::Ready(Ok(())), 25, true));
        assert_ne!(number, 0);
        let expected = [(0, 25), (10, 15), (10, 15), (20, 5)];
        assert_eq!(asked, expected.map(|(next, most)| (number, next, most)));
    }
}
