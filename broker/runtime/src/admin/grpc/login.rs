//! Authenticates a gRPC call before its body is read.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::Response;
use prost::Message;
use replicamq_core::Principal;
use replicamq_proto::admin::v1::ForwardedCaller;
use replicamq_quorum::NodeId;
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::admin::{AdminHandle, Caller, PeerInfo, Source, calls, parse_authorization};
use crate::auth::LoginError;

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
    let source = Source::of(&parts, peer.address);
    if is_public_without_login(&admin, &parts, source) {
        let principal = Arc::new(Principal::user("anonymous", [""; 0]));
        let caller = Caller::new(principal, None, Some(peer.address));
        parts.extensions.insert(admin.acting_for(caller));
        // An empty message stands in for the body, which is not read without a login.
        let request = Request::from_parts(parts, Body::from(&[0; 5][..]));
        return next.run(request).await;
    }
    match caller(&admin, &parts, source).await {
        Ok(caller) => {
            peer.admit();
            parts.extensions.insert(admin.acting_for(caller));
            next.run(Request::from_parts(parts, body)).await
        }
        Err(status) => status.into_http(),
    }
}

/// Whether the call lacks the credentials that the port requires, and is one that needs no role.
fn is_public_without_login(admin: &AdminHandle, parts: &Parts, source: Source) -> bool {
    let guard = &admin.shared.guard;
    let has = |name| parts.headers.contains_key(name);
    let name = parts.uri.path().strip_prefix("/replicamq.admin.v1.Admin/");
    let has_credentials = has(TOKEN) && guard.token().is_some() || has("authorization");
    !(has_credentials || source.is_local && guard.is_open())
        && name.is_some_and(|name| calls::is_public(admin, name))
}

async fn caller(admin: &AdminHandle, parts: &Parts, source: Source) -> Result<Caller, Status> {
    let guard = &admin.shared.guard;
    let token = parts.headers.get(TOKEN).filter(|_| guard.token().is_some());
    let has_token = token.is_some_and(|token| guard.is_token(token.as_bytes()));
    let may_omit_token = guard.token().is_none() || admin.config().accepts_peers_without_token;
    let forwarded = forwarded(parts);
    if let Some(forwarded) = &forwarded
        && (has_token || token.is_none() && may_omit_token)
        && is_member(admin, forwarded).await
    {
        let principal = Arc::new(Principal::user(&forwarded.user, [""; 0]));
        let caller = Caller::new(principal, None, forwarded.address.parse().ok());
        return Ok(admin.as_forwarded(caller, forwarded, source).await);
    }
    let authorization = parts.headers.get(AUTHORIZATION);
    if let Some((user, password)) =
        authorization.and_then(|value| parse_authorization(value.as_bytes()))
    {
        return guard
            .login(&user, &password, source)
            .await
            .map_err(|error| password_refusal(admin, &password, &error));
    }
    if let Some(token) = token {
        match guard.login_with_token(token.as_bytes(), source) {
            Err(LoginError::Denied) => {}
            verified => {
                let caller = verified.map_err(|error| refusal(&error))?;
                return Ok(narrowed(admin, caller, forwarded, source).await);
            }
        }
    }
    if guard.token().is_some() {
        guard.log_refusal(
            source,
            "refused a status request with a wrong or missing security_token",
        );
        return Err(Status::unauthenticated(
            "wrong or missing token: a status request needs the security_token of the queried node",
        ));
    }
    if !(source.is_local && guard.is_open()) {
        return Err(Status::unauthenticated(guard.refuse_anonymous(source)));
    }
    let caller = Caller {
        anonymous: guard.authenticator.has_accounts().then_some(source),
        ..Caller::system("anonymous", Some(source.address))
    };
    Ok(narrowed(admin, caller, forwarded, source).await)
}

fn password_refusal(admin: &AdminHandle, password: &str, error: &LoginError) -> Status {
    let denial = admin
        .token_denial(password)
        .filter(|_| *error == LoginError::Denied);
    denial.map_or_else(|| refusal(error), Status::unauthenticated)
}

fn refusal(error: &LoginError) -> Status {
    let message = error.to_string();
    match error {
        LoginError::Denied => Status::unauthenticated(message),
        LoginError::Throttled(_) => Status::resource_exhausted(message),
        LoginError::Unavailable(_) => Status::unavailable(message),
        LoginError::NoRole => Status::permission_denied(message),
    }
}

/// Applies the role of a forwarded request whose node is not known. Its claim of a user is not trusted.
async fn narrowed(
    admin: &AdminHandle,
    caller: Caller,
    forwarded: Option<ForwardedCaller>,
    source: Source,
) -> Caller {
    match forwarded {
        Some(forwarded) => admin.as_forwarded(caller, &forwarded, source).await,
        None => caller,
    }
}

fn forwarded(parts: &Parts) -> Option<ForwardedCaller> {
    parts.headers.get(CALLER)?;
    let metadata = MetadataMap::from_headers(parts.headers.clone());
    ForwardedCaller::decode(metadata.get_bin(CALLER)?.to_bytes().ok()?).ok()
}

/// Nodes know each other by the random process ids in ZooKeeper, as on the replication port.
async fn is_member(admin: &AdminHandle, forwarded: &ForwardedCaller) -> bool {
    let (node, process) = (NodeId::new(&forwarded.node), forwarded.process.clone());
    let is_member = admin.on_node(move |engine| Ok(engine.is_member(&node, &process)));
    is_member.await.unwrap_or(false)
}
