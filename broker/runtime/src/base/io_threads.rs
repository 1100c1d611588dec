//! Threads for client connections: their sockets, TLS and codecs. Each thread has a single-threaded runtime, and a
//! connection stays on the thread that it started on.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// How long a stopped node waits for blocking work, such as the verification of a snapshot.
pub(crate) const SHUTDOWN_MAX: Duration = Duration::from_secs(2);

/// The usual size of a main thread's stack.
pub(crate) const STACK_BYTES: usize = 8 << 20;

/// Owns the threads. Dropping it cancels their tasks and waits until they have ended.
#[derive(Debug, Default)]
pub(crate) struct IoThreads {
    threads: Vec<(oneshot::Sender<()>, JoinHandle<()>)>,
    workers: Vec<Arc<Worker>>,
}

/// Starts connections on the I/O threads, or on the caller's thread if there are none.
#[derive(Debug, Clone, Default)]
pub(crate) struct Spawner(Arc<[Arc<Worker>]>);

#[derive(Debug)]
struct Worker {
    runtime: Handle,
    tasks: AtomicUsize,
}

/// Counts a task toward its worker's load until the task ends or is cancelled.
struct Counted(Arc<Worker>);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.tasks.fetch_sub(1, Ordering::Relaxed);
    }
}

impl IoThreads {
    pub(crate) fn start(count: usize) -> io::Result<Self> {
        let mut started = Self::default();
        for number in 1..=count {
            let (stop, stopped) = oneshot::channel::<()>();
            let (report, reported) = std::sync::mpsc::sync_channel(1);
            // The thread builds the runtime, because one cannot be dropped in an async context.
            let run = move || {
                let mut builder = Builder::new_current_thread();
                match builder.enable_all().thread_name("replicamq-pool").build() {
                    Ok(runtime) => {
                        drop(report.send(Ok(runtime.handle().clone())));
                        drop(runtime.block_on(stopped));
                        runtime.shutdown_timeout(SHUTDOWN_MAX);
                    }
                    Err(error) => drop(report.send(Err(error))),
                }
            };
            let thread = thread::Builder::new()
                .name(format!("replicamq-io-{number}"))
                .stack_size(STACK_BYTES)
                .spawn(run)?;
            started.threads.push((stop, thread));
            started.workers.push(Arc::new(Worker {
                runtime: reported.recv().map_err(io::Error::other)??,
                tasks: AtomicUsize::new(0),
            }));
        }
        Ok(started)
    }

    pub(crate) fn spawner(&self) -> Spawner {
        Spawner(self.workers.as_slice().into())
    }
}

impl Drop for IoThreads {
    fn drop(&mut self) {
        let (stops, threads): (Vec<_>, Vec<_>) = self.threads.drain(..).unzip();
        drop(stops);
        for thread in threads {
            // A task's panic is reported through its `JoinSet`.
            drop(thread.join());
        }
    }
}

impl Spawner {
    /// Starts `task` on the thread with the fewest connections.
    pub(crate) fn spawn<F>(
        &self,
        tasks: &mut JoinSet<()>,
        task: impl FnOnce() -> F + Send + 'static,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let workers = self.0.iter();
        let Some(worker) = workers.min_by_key(|it| it.tasks.load(Ordering::Relaxed)) else {
            tasks.spawn(task());
            return;
        };
        // A client may close a connection and at once reconnect with the same client id. The other threads first poll
        // their sockets, so that the node hears of the two in that order.
        let mut polls = JoinSet::new();
        for other in self.0.iter() {
            if !Arc::ptr_eq(other, worker) && other.tasks.load(Ordering::Relaxed) > 0 {
                polls.spawn_on(tokio::task::yield_now(), &other.runtime);
            }
        }
        worker.tasks.fetch_add(1, Ordering::Relaxed);
        let counted = Counted(Arc::clone(worker));
        // An async block that captured the future itself would take twice its size.
        let task = async move {
            while polls.join_next().await.is_some() {}
            drop(polls);
            task().await;
            drop(counted);
        };
        tasks.spawn_on(task, &worker.runtime);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts a task that lasts until the returned sender is dropped, and returns the name of its thread.
    async fn start(spawner: &Spawner, tasks: &mut JoinSet<()>) -> (String, oneshot::Sender<()>) {
        let (name, named) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        spawner.spawn(tasks, async || {
            let thread = thread::current();
            name.send(thread.name().unwrap().to_owned()).unwrap();
            drop(ended.await);
        });
        (named.await.unwrap(), end)
    }

    #[tokio::test]
    async fn a_connection_starts_on_the_thread_with_the_fewest() {
        let threads = IoThreads::start(2).unwrap();
        let (spawner, mut tasks) = (threads.spawner(), JoinSet::new());
        let (first, _open) = start(&spawner, &mut tasks).await;
        assert_eq!(first, "replicamq-io-1");
        for _ in 0..2 {
            let (name, end) = start(&spawner, &mut tasks).await;
            assert_eq!(name, "replicamq-io-2");
            drop(end);
            tasks.join_next().await.unwrap().unwrap();
        }
    }

    #[tokio::test]
    async fn without_threads_a_connection_runs_on_the_callers() {
        let spawner = IoThreads::start(0).unwrap().spawner();
        let (name, _open) = start(&spawner, &mut JoinSet::new()).await;
        assert_eq!(Some(name.as_str()), thread::current().name());
    }

    #[tokio::test]
    async fn dropping_the_threads_ends_their_connections() {
        let threads = IoThreads::start(1).unwrap();
        let mut tasks = JoinSet::new();
        let (_, end) = start(&threads.spawner(), &mut tasks).await;
        assert!(!end.is_closed());
        drop(threads);
        assert!(end.is_closed());
    }
}
