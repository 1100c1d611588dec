//! The calls behind `export`, `import` and `migrate`. All need the admin role, and a replica forwards them.

use bytes::BytesMut;
use replicamq_core::admin::{Request, Response};
use replicamq_core::{CHUNK_BYTES, body_id};
use replicamq_proto::archive::v1 as wire;

use super::mismatched;
use crate::admin::handle::forwarded;
use crate::admin::{AdminError, AdminHandle, Role, budget};

/// Chunks in one response.
const CHUNKS_MAX: u64 = 8;

/// The memory that is reserved for a page of an export, or for its chunks.
const EXPORT_BYTES: usize = 4 << 20;

/// Evaluates `$own` on the master, and forwards the call `$name` from a replica.
macro_rules! on_master {
    ($admin:ident.$name:ident($request:ident), $own:expr) => {
        match $admin.on_master(|_| Ok(())).await {
            Ok(()) => $own.await,
            Err(AdminError::NotMaster(master)) if $admin.caller.via.is_none() => {
                match $admin.to_master_patiently(&master, $request).await {
                    Ok((mut client, request)) => forwarded(client.$name(request).await),
                    Err(error) => Err(error),
                }
            }
            Err(error) => Err(error),
        }
        .map_err(retryable)
    };
}

/// The tools repeat a call that met a change of master.
fn retryable(error: AdminError) -> AdminError {
    match error {
        AdminError::NotMaster(_) => AdminError::no_master(),
        other => other,
    }
}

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

impl AdminHandle {
    pub(in crate::admin) async fn import(
        &self,
        request: wire::ImportRequest,
    ) -> Result<wire::ImportResponse, AdminError> {
        let change = self.authorize(Role::Admin, "import", described(request.target.as_ref()))?;
        // The tools end each target with a request without entries.
        let is_last = request.entries.is_empty();
        let answer = on_master!(self.import(request), async {
            match self.request(Request::Import(Box::new(request))).await? {
                Response::Imported(response) => Ok(response),
                _ => Err(mismatched()),
            }
        });
        let step = answer.as_ref().map(|one| (one.accepted.into(), is_last));
        if answer.as_ref().is_ok_and(|one| one.has_created) {
            change.with_action("create for import").record(Ok(1));
        }
        // A request that only reads the progress changes nothing.
        if !matches!(step, Ok((0, _))) || self.shared.steps.has_begun(&change) {
            self.shared.steps.record(change, step);
        }
        answer
    }

    pub(in crate::admin) async fn import_body(
        &self,
        request: wire::ImportBodyRequest,
    ) -> Result<wire::ImportBodyResponse, AdminError> {
        self.require(Role::Admin, "import", "a message body")?;
        on_master!(self.import_body(request), async {
            let stored = self.commit(Request::ImportBody(request)).await?;
            let is_upload_lost = stored.count == 0;
            Ok(wire::ImportBodyResponse { is_upload_lost })
        })
    }

    pub(in crate::admin) async fn list_targets(
        &self,
        request: wire::ListTargetsRequest,
    ) -> Result<wire::ListTargetsResponse, AdminError> {
        self.require(Role::Admin, "export", "the list of destinations")?;
        on_master!(
            self.list_targets(request),
            self.query(move |broker| Ok(broker.export_targets(request.after.as_ref())))
        )
    }

    pub(in crate::admin) async fn export(
        &self,
        request: wire::ExportRequest,
    ) -> Result<wire::ExportResponse, AdminError> {
        let change = self.authorize(Role::Admin, "export", described(request.target.as_ref()))?;
        budget::reserve_response(EXPORT_BYTES).await;
        let answer = on_master!(self.export(request), async {
            match self.request(Request::Export(Box::new(request))).await? {
                Response::Exported(response) => Ok(response),
                _ => Err(mismatched()),
            }
        });
        let step = answer.as_ref();
        let step = step.map(|page| (page.entries.len() as u64, page.next.is_none()));
        self.shared.steps.record(change, step);
        answer
    }

    pub(in crate::admin) async fn export_body(
        &self,
        request: wire::ExportBodyRequest,
    ) -> Result<wire::ExportBodyResponse, AdminError> {
        self.require(Role::Admin, "export", "a message body")?;
        budget::reserve_response(EXPORT_BYTES).await;
        on_master!(self.export_body(request), self.read_body(request))
    }

    async fn read_body(
        &self,
        request: wire::ExportBodyRequest,
    ) -> Result<wire::ExportBodyResponse, AdminError> {
        let external = request.body.unwrap_or_default();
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
