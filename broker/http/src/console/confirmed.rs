//! Limits an action to what its confirmation showed. The limits travel in hidden fields of the form.

use replicamq_proto::admin::v1 as wire;

use super::link::Params;
use super::{Context, destinations, prompt};
use crate::error::HttpError;

/// A field that is `None` sets no limit, as for a request that no dialog has preceded.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Confirmed {
    /// The identity of a queue, and the position at which it ended.
    pub(super) queue_id: Option<u64>,
    pub(super) end: Option<u64>,
    /// The time at which the backlog of a durable subscription was counted.
    pub(super) arrived_by_ms: Option<u64>,
    /// The messages of something that is deleted as a whole.
    pub(super) size: Option<u64>,
}

impl Confirmed {
    pub(super) fn of(form: &Params) -> Self {
        let field = |key| form.get(key).parse().ok();
        Self {
            queue_id: field("queue_id"),
            end: field("end"),
            arrived_by_ms: field("arrived_by_ms"),
            size: field("size"),
        }
    }

    pub(super) fn fields(&self) -> Vec<(&'static str, u64)> {
        let all = [
            ("queue_id", self.queue_id),
            ("end", self.end),
            ("arrived_by_ms", self.arrived_by_ms),
            ("size", self.size),
        ];
        all.into_iter()
            .filter_map(|(key, value)| Some((key, value?)))
            .collect()
    }

    /// The messages that have been added to the subject of a deletion since it was confirmed.
    pub(super) async fn growth(&self, cx: &Context) -> Result<u64, HttpError> {
        let Some(shown) = self.size else {
            return Ok(0);
        };
        Ok(size(cx).await?.unwrap_or(0).saturating_sub(shown))
    }
}

/// The messages that go with the subject of the action, if it is deleted as a whole.
pub(super) async fn size(cx: &Context) -> Result<Option<u64>, HttpError> {
    let (name, client_id) = (cx.here.get("name"), cx.here.get("client_id").to_owned());
    Ok(Some(match cx.here.get("do") {
        "delete-destination" => {
            destinations::find(cx, prompt::kind(cx), name)
                .await?
                .0
                .depth
        }
        "delete-jobs" => cx.admin.totals(wire::TotalsRequest {}).await?.scheduled,
        "delete-durable" => {
            let request = wire::RestorableRequest {
                name: name.to_owned(),
                is_durable: true,
                client_id,
                ..Default::default()
            };
            cx.admin.restorable(request).await?.messages
        }
        "delete-session" => super::mqtt::session(cx, &client_id).await?.depth,
        _ => return Ok(None),
    }))
}
