//! Spaces out logins after broken handshakes.
//!
//! MySQL and MariaDB block a client's address after `max_connect_errors` (100) of them in a row, however slowly they
//! come. The pause therefore grows without a limit, and a changed TLS file ends it.

use std::time::Duration;

use replicamq_config::DatabaseTls;
use replicamq_transport::renewed::Stamp;
use tokio::task::spawn_blocking;

use super::error::SqlError;

const FIRST_PAUSE_MS: u64 = 100;

/// A shorter pause is not logged.
const LOGGED_PAUSE_MS: u64 = 10_000;

/// The versions of the CA file, the client certificate and its key.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct TlsFiles(Vec<Option<Stamp>>);

impl TlsFiles {
    pub(super) async fn of(tls: &DatabaseTls) -> Self {
        let tls = tls.clone();
        let stamps = spawn_blocking(move || {
            let identity = tls.identity.iter().flat_map(|(chain, key)| [chain, key]);
            let paths = tls.ca.iter().chain(identity);
            paths.map(|path| Stamp::of(path)).collect()
        });
        Self(stamps.await.unwrap_or_default())
    }
}

/// The broken handshakes with one server since the last login.
#[derive(Debug, Default)]
pub(super) struct Handshakes {
    last_error: Option<SqlError>,
    pause_ms: u64,
    next_ms: u64,
    /// As they were before the last attempt.
    files: TlsFiles,
}

impl Handshakes {
    pub(super) fn is_failing(&self) -> bool {
        self.last_error.is_some()
    }

    /// Permits one attempt, or repeats the last error.
    pub(super) fn admit(&mut self, now_ms: u64, files: TlsFiles) -> Result<(), SqlError> {
        match &self.last_error {
            Some(error) if now_ms < self.next_ms && files == self.files => Err(error.clone()),
            _ => {
                // The process's other connections wait for the outcome.
                self.next_ms = now_ms + FIRST_PAUSE_MS;
                self.files = files;
                Ok(())
            }
        }
    }

    /// Takes an error that the server does not count, so that it is repeated instead of an older one.
    pub(super) fn update(&mut self, error: &SqlError) {
        if let Some(last) = &mut self.last_error {
            last.clone_from(error);
        }
    }

    pub(super) fn failed(&mut self, now_ms: u64, error: SqlError) {
        self.pause_ms = FIRST_PAUSE_MS.max(self.pause_ms.saturating_add(self.pause_ms / 4));
        self.next_ms = now_ms.saturating_add(self.pause_ms);
        if self.pause_ms >= LOGGED_PAUSE_MS {
            tracing::warn!(
                "{error}. The next attempt is in {:?}, so that the server does not block this host, or as soon as a TLS file changes",
                Duration::from_secs(self.pause_ms / 1_000)
            );
        }
        self.last_error = Some(error);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_year_of_broken_handshakes_stays_below_the_limit_and_a_new_file_is_tried_at_once() {
        const YEAR_MS: u64 = 365 * 86_400_000;
        let (mut handshakes, mut now_ms, mut attempts) = (Handshakes::default(), 0, 0);
        while now_ms < YEAR_MS {
            now_ms = handshakes.next_ms;
            handshakes.admit(now_ms, TlsFiles::default()).unwrap();
            handshakes.failed(now_ms, SqlError::tls("unknown issuer"));
            let early_ms = handshakes.next_ms - 1;
            assert!(handshakes.admit(early_ms, TlsFiles::default()).is_err());
            assert!(handshakes.pause_ms <= FIRST_PAUSE_MS + now_ms / 4);
            attempts += 1;
            assert!(attempts < 90);
        }
        assert!(handshakes.admit(now_ms, TlsFiles(vec![None])).is_ok());
        assert!(handshakes.admit(now_ms, TlsFiles(vec![None])).is_err());
    }
}
