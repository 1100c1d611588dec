//! Lets a rarely ready future share a task with a busy one, without being polled at each wake-up of the task.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// Polls its future only after that future has asked for it.
pub(crate) struct Gated<F> {
    future: F,
    gate: Option<Arc<Gate>>,
}

struct Gate {
    is_woken: AtomicBool,
    task: Waker,
}

impl Wake for Gate {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

pub(crate) fn gated<F: Future + Unpin>(future: F) -> Gated<F> {
    Gated { future, gate: None }
}

impl<F: Future + Unpin> Future for Gated<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let Self { future, gate } = self.get_mut();
        gate.take_if(|gate| !gate.task.will_wake(context.waker()));
        let gate = gate.get_or_insert_with(|| {
            Arc::new(Gate {
                is_woken: AtomicBool::new(true),
                task: context.waker().clone(),
            })
        });
        if !gate.is_woken.swap(false, Ordering::Acquire) {
            return Poll::Pending;
        }
        let waker = Waker::from(Arc::clone(gate));
        Pin::new(future).poll(&mut Context::from_waker(&waker))
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures::FutureExt;
    use tokio::sync::oneshot;
    use tokio::task::{JoinSet, yield_now};

    use super::*;

    #[tokio::test]
    async fn the_future_is_polled_only_for_its_own_wake_up_or_for_a_new_task() {
        let (sender, mut receiver) = oneshot::channel::<()>();
        let mut polls = 0;
        let mut rare = gated(poll_fn(move |context| {
            polls += 1;
            receiver.poll_unpin(context).map(|_| polls)
        }));
        assert_eq!((&mut rare).now_or_never(), None);
        let busy = async {
            for _ in 0..10 {
                yield_now().await;
            }
            drop(sender);
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(futures::future::join(rare, busy));
        assert_eq!(tasks.join_all().await, [(3, ())]);
    }
}
