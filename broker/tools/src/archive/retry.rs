//! Repeats idempotent admin calls while a cluster changes its master.

use std::time::Duration;

use replicamq_transport::clock;
use tonic::{Request, Response, Status};

use crate::inspect::Client;
use crate::status::{Access, AskError, call};

/// How long one call is repeated.
const PATIENCE: Duration = Duration::from_mins(1);
/// The same for the first call, whose failure more likely means a wrong address.
const FIRST_PATIENCE: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(crate) struct RetryingClient {
    access: Access,
    /// Until the node has answered, an unreachable address is more likely a mistake than a restart.
    has_answered: bool,
}

impl RetryingClient {
    pub(crate) fn new(access: Access) -> Self {
        Self {
            access,
            has_answered: false,
        }
    }

    pub(crate) async fn call<Q: Clone, A>(
        &mut self,
        request: &Q,
        method: impl AsyncFn(&mut Client, Request<Q>) -> Result<Response<A>, Status>,
    ) -> Result<A, AskError> {
        let started = clock::now();
        let patience = if self.has_answered {
            PATIENCE
        } else {
            FIRST_PATIENCE
        };
        loop {
            let answer = call(&self.access, request.clone(), &method).await;
            let is_transient = match &answer {
                Err(AskError::Unreachable { .. }) => self.has_answered,
                Err(AskError::Failed { .. }) => true,
                _ => false,
            };
            if !is_transient || started.elapsed() >= patience {
                self.has_answered |= answer.is_ok();
                return answer;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}
