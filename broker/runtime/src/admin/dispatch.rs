//! The path of every administrative call: check the caller, answer or forward, and write the audit line.

use std::any::Any;

use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use replicamq_panics::{Scope, contain};
use replicamq_proto::admin::v1::admin_client::AdminClient;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::audit::{Audit, Change};
use super::forward::{Timeout, forward};
use super::touched::Touched;
use super::{AdminError, AdminHandle, Role};

/// The role column of a call that needs no role.
pub(super) const ANYONE: Option<Role> = None;

/// A call of `admin.proto`. The table in `calls` implements it.
pub(super) trait Call: Sized + 'static {
    type Request: Send + Sync;
    type Response: Send;

    /// How long a node waits for another node's answer.
    const TIMEOUT: Timeout;

    fn row(admin: &AdminHandle, request: &Self::Request) -> Row<Self>;

    /// Answers on this node, or fails with [`AdminError::NotMaster`]. It does not check the caller.
    fn answer<'a>(
        admin: &'a AdminHandle,
        request: &'a Self::Request,
    ) -> BoxFuture<'a, Result<Self::Response, AdminError>>;

    fn send(
        client: AdminClient<Channel>,
        request: Request<Self::Request>,
    ) -> BoxFuture<'static, Result<Self::Response, Status>>;
}

/// The columns of the table for one request.
pub(super) struct Row<C: Call> {
    pub(super) does: Does,
    /// The lowest role that may make the request.
    pub(super) role: Option<Role>,
    /// Decides what the role `team` may do: see `team`.
    pub(super) touches: Vec<Touched>,
    pub(super) place: Place<C::Request>,
    pub(super) audit: Audit<C::Response>,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Does {
    /// Changes nothing, and reveals no part of a message.
    Views,
    /// Returns messages, or their bodies or headers. If monitors may call it, it leaves the bodies out for them.
    Reads,
    Changes,
    /// A change that adds messages to a destination.
    Sends,
    /// Like `Sends`, for messages that the broker already holds. On a broker whose clients need no login, a local caller
    /// needs none either, so that it can undo its own purge.
    Replays,
}

/// The node that answers a call with the request `Q`.
pub(super) enum Place<Q> {
    /// The node that receives it, which may ask other nodes.
    Receiver,
    Master,
    /// The master, unless this field of the request forbids forwarding. A forwarded request has the field set.
    MasterUnlessLocal(fn(&mut Q) -> &mut bool),
    /// The master of this site, whether or not it serves clients. The change takes effect even if the caller
    /// disconnects, so the call continues until it has its audit line.
    SiteMaster,
}

pub(super) fn dispatch<C: Call>(
    admin: &AdminHandle,
    request: C::Request,
) -> BoxFuture<'_, Result<C::Response, AdminError>> {
    Box::pin(async move {
        let row = C::row(admin, &request);
        let object = row.audit.object.describe(&row.touches);
        let change = admit(
            admin,
            row.does,
            row.role,
            &row.touches,
            (row.audit.action, object),
        )?;
        let (admin, is_detached) = (admin.clone(), matches!(row.place, Place::SiteMaster));
        let work = Box::pin(async move {
            let answer = answer::<C>(&admin, row.place, &row.touches, request).await;
            (row.audit.record)(&admin.shared.steps, change, answer.as_ref());
            answer
        });
        if is_detached {
            to_completion(work).await
        } else {
            work.await
        }
    })
}

fn admit(
    admin: &AdminHandle,
    does: Does,
    role: Option<Role>,
    touches: &[Touched],
    (action, object): (&'static str, String),
) -> Result<Change, AdminError> {
    let needs_login = || match does {
        Does::Views | Does::Changes => false,
        Does::Reads | Does::Sends => true,
        Does::Replays => !admin.authenticator().admits_anonymous(),
    };
    if let Some(source) = admin.caller.anonymous.filter(|_| needs_login()) {
        let reason = admin.shared.guard.refuse_anonymous(source);
        return Err(AdminError::Unauthenticated(reason));
    }
    if let Some(role) = role {
        admin.require(role, action, &object)?;
        admin.require_own_names(does, touches, (action, &object))?;
    }
    if matches!(does, Does::Changes | Does::Sends | Does::Replays) {
        admin.require_genuine(action, &object)?;
    }
    Ok(admin.change(action, object))
}

async fn answer<C: Call>(
    admin: &AdminHandle,
    place: Place<C::Request>,
    touches: &[Touched],
    mut request: C::Request,
) -> Result<C::Response, AdminError> {
    let own = admin.require_own_objects(touches);
    let master = match own.and_then(|()| C::answer(admin, &request)).await {
        Err(AdminError::NotMaster(master)) if !matches!(place, Place::Receiver) => master,
        answer => return answer,
    };
    // A request is forwarded at most once.
    if admin.caller.via.is_some() {
        return Err(AdminError::no_master());
    }
    if let Place::MasterUnlessLocal(local) = place
        && std::mem::replace(local(&mut request), true)
    {
        return Err(AdminError::NotMaster(master));
    }
    forward::<C>(admin, &master, request).await
}

impl AdminHandle {
    /// Runs `work` to its end, even if the request that waits for it is cancelled.
    pub async fn detach<T: Send + 'static>(
        &self,
        work: BoxFuture<'static, T>,
    ) -> Result<T, AdminError> {
        to_completion(Box::pin(work.map(Ok))).await
    }
}

/// Runs `work` to its end, even if the returned future is dropped.
pub(super) async fn to_completion<T: Send + 'static>(
    work: BoxFuture<'static, Result<T, AdminError>>,
) -> Result<T, AdminError> {
    // Erasing the type keeps tokio's task code from being compiled for every response.
    let work = work.map_ok(|answer| Box::new(answer) as Box<dyn Any + Send>);
    let answer = spawn(Box::pin(work)).await?;
    Ok(*answer.downcast().expect("the task returns this type"))
}

async fn spawn(
    work: BoxFuture<'static, Result<Box<dyn Any + Send>, AdminError>>,
) -> Result<Box<dyn Any + Send>, AdminError> {
    #[expect(
        clippy::disallowed_methods,
        reason = "the task outlives a request that times out"
    )]
    let task = tokio::spawn(contain(Scope::Admin, work));
    let stopped = |_| AdminError::Unavailable("this node is stopping".to_owned());
    let outcome = task.await.map_err(stopped)?;
    outcome.map_err(|panicked| AdminError::Unavailable(panicked.to_string()))?
}
