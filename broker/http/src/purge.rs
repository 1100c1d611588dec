//! Repeats the steps of a durable subscription's purge within one HTTP request.

use std::time::Duration;

use replicamq::host::AdminHandle;
use replicamq_proto::admin::v1::{PurgeDurableRequest, PurgeDurableResponse};
use replicamq_proto::steps::Steps;
use replicamq_transport::clock;

use crate::error::HttpError;

/// Leaves time for a last step before the request times out.
const PURGE_TIME: Duration = Duration::from_secs(45);

/// Returns the sums, with `next` set if the time ran out.
pub(crate) async fn durable(
    admin: &AdminHandle,
    request: PurgeDurableRequest,
) -> Result<PurgeDurableResponse, HttpError> {
    let deadline = clock::now() + PURGE_TIME;
    let mut steps = Steps::new(request);
    let outcome = steps.run(
        |step| admin.purge_durable(step),
        |_| clock::now() < deadline,
    );
    let Err(mut error) = outcome.await.map_err(HttpError::from) else {
        return Ok(steps.total);
    };
    let deleted = steps.total.count;
    if deleted > 0 && !steps.request.dry_run {
        error.message = format!(
            "{}; at least {deleted} messages were deleted",
            error.message
        );
    }
    Err(error)
}
