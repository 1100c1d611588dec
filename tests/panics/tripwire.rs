//! A logger that panics once, in the task that logs a chosen text.

use std::io;
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::time::Duration;

use replicamq_harness::wait::PATIENCE;
use replicamq_panics::Scope;
use tokio::time::{sleep, timeout};

struct State {
    trigger: Option<&'static str>,
    log: String,
}

fn state() -> MutexGuard<'static, State> {
    static STATE: Mutex<State> = Mutex::new(State {
        trigger: None,
        log: String::new(),
    });
    STATE.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Writer;

impl io::Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (line, mut state) = (String::from_utf8_lossy(bytes), state());
        state.log += &line;
        assert!(
            state.trigger.take_if(|text| line.contains(*text)).is_none(),
            "tripped"
        );
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Only one exists at a time, because the logger and the counters belong to the process.
pub(crate) struct Tripwire {
    scope: Scope,
    count_before: u64,
    _turn: tokio::sync::MutexGuard<'static, ()>,
}

impl Tripwire {
    pub(crate) async fn arm(trigger: &'static str, scope: Scope) -> Self {
        static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
        static LOGGER: Once = Once::new();
        let turn = TURN.lock().await;
        LOGGER.call_once(|| {
            tracing_subscriber::fmt()
                .with_env_filter("info,zookeeper_client=debug")
                .with_writer(|| Writer)
                .init();
        });
        *state() = State {
            trigger: Some(trigger),
            log: String::new(),
        };
        Self {
            scope,
            count_before: scope.count(),
            _turn: turn,
        }
    }

    /// Waits until the panic is logged, and checks that its scope counted it once.
    pub(crate) async fn contained(&self) {
        let logged = async {
            while !state().log.contains("contained a panic") {
                sleep(Duration::from_millis(5)).await;
            }
        };
        assert!(timeout(PATIENCE, logged).await.is_ok(), "{}", state().log);
        assert_eq!(self.scope.count(), self.count_before + 1);
    }
}
