//! Authenticates a gRPC call before its body is read.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::Response;
use prost::Message;
use replicamq_core::Principal;
use replicamq_proto::admin::v1::ForwardedCaller;
use replicamq_quorum::NodeId;
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::admin::{AdminHandle, Caller, PeerInfo, Role};

/// The metadata entry with the security token.
pub(in crate::admin) const TOKEN: &str = "replicamq-token";

/// The metadata entry with a [`ForwardedCaller`].
pub(in crate::admin) const CALLER: &str = "replicamq-caller-bin";

pub(super) async fn authenticate(
    State(admin): State<AdminHandle>,
    request: Request,
    next: Next,
) -> Response {
    let (mut parts, body) = request.into_parts();
    let peer: PeerInfo = parts.extensions.remove().expect("the server adds it");
    if is_anonymous_health_check(&admin, &parts) {
        let principal = Arc::new(Principal::user("anonymous", [""; 0]));
        let caller = Caller::new(principal, None, Some(peer.address));
        parts.extensions.insert(admin.acting_for(caller));
        // An empty message stands in for the body, which is not read without a login.
        let request = Request::from_parts(parts, Body::from(&[0; 5][..]));
        return next.run(request).await;
    }
    match caller(&admin, &parts, &peer).await {
        Ok(caller) => {
            peer.admit();
            parts.extensions.insert(admin.acting_for(caller));
            next.run(Request::from_parts(parts, body)).await
        }
        Err(status) => status.into_http(),
    }
}

/// Such a call learns as much as `/health` tells.
fn is_anonymous_health_check(admin: &AdminHandle, parts: &Parts) -> bool {
    let has = |name| parts.headers.contains_key(name);
    parts.uri.path() == "/replicamq.admin.v1.Admin/Health"
        && !(admin.shared.guard.is_open() || has(TOKEN) || has("authorization"))
}

async fn caller(admin: &AdminHandle, parts: &Parts, peer: &PeerInfo) -> Result<Caller, Status> {
    let guard = &admin.shared.guard;
    let token = parts.headers.get(TOKEN);
    let has_token = token.is_some_and(|token| guard.is_token(token.as_bytes()));
    if let Some(forwarded) = forwarded(parts)
        && (has_token || guard.token().is_none() && is_member(admin, &forwarded).await)
    {
        let principal = Arc::new(Principal::user(&forwarded.user, [""; 0]));
        let role = Role::named(&forwarded.role);
        let mut caller = Caller::new(principal, role, forwarded.address.parse().ok());
        caller.via = Some(forwarded.node);
        return Ok(caller);
    }
    if has_token {
        return Ok(Caller::system("admin", Some(peer.address)));
    }
    if guard.is_open() {
        return Ok(Caller::system("anonymous", Some(peer.address)));
    }
    let from = peer.address.ip().to_string();
    tracing::warn!(target: "audit", from, "refused a status request with a wrong or missing security_token");
    Err(Status::unauthenticated(
        "wrong or missing token: a status request needs the security_token of the queried node",
    ))
}

fn forwarded(parts: &Parts) -> Option<ForwardedCaller> {
    parts.headers.get(CALLER)?;
    let metadata = MetadataMap::from_headers(parts.headers.clone());
    ForwardedCaller::decode(metadata.get_bin(CALLER)?.to_bytes().ok()?).ok()
}

/// Without a token, nodes know each other by the random process ids in ZooKeeper, as on the replication port.
async fn is_member(admin: &AdminHandle, forwarded: &ForwardedCaller) -> bool {
    let (node, process) = (NodeId::new(&forwarded.node), forwarded.process.clone());
    let is_member = admin.on_node(move |engine| Ok(engine.is_member(&node, &process)));
    is_member.await.unwrap_or(false)
}
