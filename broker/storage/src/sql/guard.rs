//! Confines a malformed reply, and a panic of sqlx, to the connection that received it.

use replicamq_panics::{Scope, contain};

use super::error::SqlError;
use super::relay::Relay;

/// Every exchange on a connection runs through its guard.
#[derive(Debug)]
pub(super) struct Guard {
    relay: Option<Relay>,
    /// Set unless the last reply was read to its end. The remainder could pass for the reply to the next statement.
    broken: Option<SqlError>,
}

impl Guard {
    pub(super) fn new(relay: Option<Relay>) -> Self {
        Self {
            relay,
            broken: None,
        }
    }

    /// Runs one exchange. After a cancellation, or any failure other than the server's own error, all later ones fail.
    pub(super) async fn run<T>(
        &mut self,
        exchange: impl Future<Output = sqlx::Result<T>>,
    ) -> Result<T, SqlError> {
        if let Some(error) = &self.broken {
            return Err(error.clone());
        }
        self.broken = Some(SqlError::timeout());
        contain(Scope::Sql, Box::pin(self.complete(exchange))).await?
    }

    async fn complete<T>(
        &mut self,
        exchange: impl Future<Output = sqlx::Result<T>>,
    ) -> Result<T, SqlError> {
        let outcome = match &mut self.relay {
            Some(relay) => tokio::select! {
                biased;
                outcome = exchange => outcome,
                never = relay.run() => match never {},
            },
            None => exchange.await,
        };
        match outcome {
            Ok(_) | Err(sqlx::Error::Database(_)) => {
                let outcome = outcome.map_err(SqlError::from);
                self.broken = None;
                outcome
            }
            Err(error) => {
                let relay = self
                    .relay
                    .take()
                    .filter(|_| matches!(error, sqlx::Error::Io(_)));
                let cause = relay.and_then(|relay| relay.failure);
                Err(self
                    .broken
                    .insert(cause.unwrap_or_else(|| error.into()))
                    .clone())
            }
        }
    }

    /// Runs the exchange that ends the session, and waits until it has been sent.
    pub(super) async fn close(mut self, goodbye: impl Future<Output = sqlx::Result<()>>) {
        if self.run(goodbye).await.is_ok()
            && let Some(relay) = &mut self.relay
        {
            contain(Scope::Sql, relay.finish())
                .await
                .unwrap_or_default();
        }
    }
}
