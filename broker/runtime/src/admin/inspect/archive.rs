//! The calls behind `export`, `import` and `migrate`.

use bytes::BytesMut;
use replicamq_core::admin::{Request, Response};
use replicamq_core::{CHUNK_BYTES, body_id};
use replicamq_proto::archive::v1 as wire;

use super::mismatched;
use crate::admin::audit::{Audit, custom};
use crate::admin::{AdminError, AdminHandle, budget};

/// Chunks in one response.
const CHUNKS_MAX: u64 = 8;

/// The memory that is reserved for a page of an export, or for its chunks.
const EXPORT_BYTES: usize = 4 << 20;

/// The object of an audit line.
fn described(target: Option<&wire::Target>) -> String {
    match target.map(|target| (target.kind(), target)) {
        Some((wire::TargetKind::Queue, queue)) => format!("/queue/{}", queue.name),
        Some((wire::TargetKind::Durable, one)) => format!("{}:{}", one.client_id, one.name),
        Some((wire::TargetKind::MqttSession, one)) => format!("MQTT session {}", one.client_id),
        Some((wire::TargetKind::MqttShare, one)) => {
            format!("shared MQTT subscription {}", one.name)
        }
        Some((wire::TargetKind::Retained, _)) => "retained messages".to_owned(),
        _ => "scheduled messages".to_owned(),
    }
}

pub(in crate::admin) fn import_audit(request: &wire::ImportRequest) -> Audit<wire::ImportResponse> {
    // The tools end each target with a request without entries.
    let is_last = request.entries.is_empty();
    let object = described(request.target.as_ref());
    custom(
        "import",
        object,
        move |steps, change, answer: Result<&wire::ImportResponse, _>| {
            let step = answer.map(|one| (one.accepted.into(), is_last));
            if answer.is_ok_and(|one| one.has_created) {
                change.with_action("create for import").record(Ok(1));
            }
            // A request that only reads the progress changes nothing.
            if !matches!(step, Ok((0, _))) || steps.has_begun(&change) {
                steps.record(change, step);
            }
        },
    )
}

pub(in crate::admin) fn export_audit(request: &wire::ExportRequest) -> Audit<wire::ExportResponse> {
    let step = |page: &wire::ExportResponse| (page.entries.len() as u64, page.next.is_none());
    let object = described(request.target.as_ref());
    custom("export", object, move |steps, change, answer| {
        steps.record(change, answer.map(step));
    })
}

impl AdminHandle {
    pub(in crate::admin) async fn own_import(
        &self,
        request: &wire::ImportRequest,
    ) -> Result<wire::ImportResponse, AdminError> {
        match self
            .request(Request::Import(request.clone().into()))
            .await?
        {
            Response::Imported(response) => Ok(response),
            _ => Err(mismatched()),
        }
    }

    pub(in crate::admin) async fn own_import_body(
        &self,
        request: &wire::ImportBodyRequest,
    ) -> Result<wire::ImportBodyResponse, AdminError> {
        let stored = self.commit(Request::ImportBody(request.clone())).await?;
        let is_upload_lost = stored.count == 0;
        Ok(wire::ImportBodyResponse { is_upload_lost })
    }

    pub(in crate::admin) async fn own_list_targets(
        &self,
        request: &wire::ListTargetsRequest,
    ) -> Result<wire::ListTargetsResponse, AdminError> {
        let after = request.after.clone();
        self.query(move |broker| Ok(broker.export_targets(after.as_ref())))
            .await
    }

    pub(in crate::admin) async fn own_export(
        &self,
        request: &wire::ExportRequest,
    ) -> Result<wire::ExportResponse, AdminError> {
        budget::reserve_response(EXPORT_BYTES).await;
        match self
            .request(Request::Export(request.clone().into()))
            .await?
        {
            Response::Exported(response) => Ok(response),
            _ => Err(mismatched()),
        }
    }

    pub(in crate::admin) async fn own_export_body(
        &self,
        request: &wire::ExportBodyRequest,
    ) -> Result<wire::ExportBodyResponse, AdminError> {
        budget::reserve_response(EXPORT_BYTES).await;
        let external = request.body.clone().unwrap_or_default();
        let first = request.offset / CHUNK_BYTES as u64;
        let end = external.length.div_ceil(CHUNK_BYTES as u64);
        let (body, mut data) = (body_id(&external), BytesMut::new());
        for index in first..end.min(first + CHUNKS_MAX) {
            match self.request(Request::Chunk { body, index }).await? {
                Response::Chunk(Some(chunk)) => data.extend_from_slice(&chunk),
                _ => break,
            }
        }
        let data = data.freeze();
        Ok(wire::ExportBodyResponse { data })
    }
}
