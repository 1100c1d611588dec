//! The web console at `/admin/`: pages rendered on the server, which a small script keeps current.
//!
//! A GET request never changes anything. Names travel in the query, because browsers normalize `..` in a path.

mod action;
mod assets;
mod backlog;
mod body;
mod bulk;
mod chart;
mod clients;
mod confirmed;
mod dead_letters;
mod definitions;
mod destinations;
mod format;
mod history;
mod link;
mod login;
mod messages;
mod mqtt;
mod network;
mod old_links;
mod outcome;
mod overview;
mod page;
mod pending;
mod policy;
mod prefix;
mod prompt;
mod send;
mod sites;
mod sso;
mod submissions;
mod table;
mod text;
mod topology;
mod transfer;
mod waiting;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{any, get, post};
use replicamq::host::budget::{Upload, UploadError};
use replicamq::host::{AdminHandle, Role};

use self::link::Link;
use self::outcome::Outcome;
use self::page::{Page, Reply, Section};
pub(crate) use self::submissions::Submissions;
use crate::App;
use crate::body::check_form;
use crate::error::HttpError;
use crate::guard::{Auth, Visit};

/// The limit for a submitted form, which may hold a message.
const FORM_BYTES_MAX: usize = 8 << 20;

/// The response repeats the values of a form.
const FORM_WEIGHT: usize = 2;

/// Marks the requests of the console's script.
const BACKGROUND: &str = "x-console-background";

pub(crate) fn routes() -> Router<App> {
    let home = get(async || Redirect::to("/admin/"));
    Router::new()
        .route("/", home.clone())
        .route("/admin", home)
        .route("/admin/login", get(login::show).post(login::submit))
        .route("/admin/sso/{issuer}", get(sso::begin))
        .route("/admin/sso/{issuer}/callback", get(sso::callback))
        .route("/admin/logout", post(login::logout))
        .route("/admin/", any(serve))
        .route("/admin/{*page}", any(serve))
        .layer(axum::middleware::from_fn(prefix::apply))
        .merge(assets::routes())
}

/// An authenticated request for a page.
#[derive(Debug, Clone)]
struct Context {
    admin: AdminHandle,
    /// The requested page and its query.
    here: Link,
}

impl Context {
    fn can_operate(&self) -> bool {
        self.admin.caller().has(Role::Operator)
    }

    fn is_admin(&self) -> bool {
        self.admin.caller().has(Role::Admin)
    }

    fn is_team(&self) -> bool {
        self.admin.caller().team().is_some()
    }

    /// The page of an address, if it has one that the user may open.
    fn link_to(&self, address: &str) -> Option<Link> {
        Link::address(address).filter(|_| self.admin.caller().sees_address(address))
    }

    fn queue_link(&self, name: &str) -> Option<Link> {
        self.link_to(&format!("/queue/{name}"))
            .filter(|_| !name.is_empty())
    }

    /// The confirmation of an action, which returns to this page.
    fn action(&self, name: &str) -> Link {
        Link::action(name).with("back", &self.here)
    }
}

async fn serve(
    State(app): State<App>,
    auth: Result<Auth, HttpError>,
    visit: Visit,
    request: Request,
) -> Response {
    let (parts, body) = request.into_parts();
    let here = Link::of(&parts.uri);
    let admin = match auth {
        Ok(Auth(admin)) => admin,
        Err(error) if visit.is_browser => return login::demand(&app, &here, &parts.method, &error),
        Err(error) => return error.into_response(),
    };
    let cx = Context { admin, here };
    let reply = match parts.method {
        Method::GET | Method::HEAD => Box::pin(show(&cx)).await,
        Method::POST => Box::pin(submit(&app, &cx, &parts.headers, body)).await,
        _ => Err(not_allowed()),
    };
    let mut page = match reply {
        Ok(Reply::Page(page)) => page,
        Ok(Reply::Done(outcome, next)) => return outcome.redirect(&cx.admin, &next),
        Ok(Reply::Other(response)) => return response,
        Err(error) => Page::error(&cx, &error, parts.method.is_safe()),
    };
    let is_background = parts.headers.contains_key(BACKGROUND);
    let stored = Outcome::read(&cx.admin, &parts.headers).filter(|_| !is_background);
    let removal = stored.is_some().then(Outcome::removal);
    page.outcome = page.outcome.or(stored);
    page.peers = cx.admin.peer_urls().await;
    (removal, page.render(&cx)).into_response()
}

async fn show(cx: &Context) -> Result<Reply, HttpError> {
    let page = match cx.here.page() {
        "" => Box::pin(overview::overview(cx)).await,
        "nodes" => overview::nodes(cx).await,
        "network" => network::show(cx).await,
        "definitions" => definitions::list(cx).await,
        "definition" => definitions::edit::show(cx).await,
        "definitions-change" => definitions::confirm::show(cx).await,
        "definitions-history" => definitions::history(cx).await,
        "explain" => definitions::explain::show(cx).await,
        "queues" => destinations::list(cx, Section::Queues).await,
        "topics" => destinations::list(cx, Section::Topics).await,
        kind @ ("queue" | "topic") => destinations::detail(cx, kind).await,
        "messages" => messages::list(cx).await,
        "message" => messages::detail(cx).await,
        "body" => return messages::download(cx).await.map(Reply::Other),
        "dead-letters" => dead_letters::show(cx).await,
        "send" => send::show(cx),
        "connections" => clients::connections(cx).await,
        "consumers" => clients::consumers(cx).await,
        "subscriptions" => clients::durables(cx).await,
        "subscription" => backlog::list(cx).await,
        "mqtt" => mqtt::sessions(cx).await,
        "retained" => mqtt::retained(cx).await,
        "scheduled" => pending::scheduled(cx).await,
        "find" => history::find(cx).await,
        "history" => history::list(cx).await,
        "history-change" => history::change::show(cx).await,
        "transactions" => pending::transactions(cx).await,
        "action" => prompt::show(cx).await,
        _ => return old_links::redirect(cx).await.map(Reply::Other),
    };
    page.map(Reply::Page)
}

async fn submit(
    app: &App,
    cx: &Context,
    headers: &HeaderMap,
    body: axum::body::Body,
) -> Result<Reply, HttpError> {
    let body = Upload::up_to(FORM_BYTES_MAX)
        .weighted(FORM_WEIGHT)
        .read(headers, body)
        .await;
    let body = body.map_err(|error| match error {
        UploadError::TooLarge(_) => {
            let message =
                "the form is larger than 8 MiB: send large messages with a messaging client";
            HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, message)
        }
        error => error.into(),
    })?;
    check_form(&body)?;
    let form = Arc::new(link::Params::parse(&body));
    drop(body);
    let (own, values) = (cx.clone(), Arc::clone(&form));
    let work = Box::pin(async move { perform(&own, &values).await });
    let reply = app.submissions.once(cx, &form, work).await;
    match cx.here.page() {
        "send" => send::answer(cx, &form, reply),
        _ => reply,
    }
}

async fn perform(cx: &Context, form: &link::Params) -> Result<Reply, HttpError> {
    match cx.here.page() {
        "action" => action::submit(cx, form).await,
        "history-change" => history::change::submit(cx, form).await,
        "definition" => definitions::edit::submit(cx, form).await,
        "definitions-change" => definitions::confirm::submit(cx, form).await,
        "send" => send::submit(cx, form).await,
        _ => Err(not_allowed()),
    }
}

fn not_allowed() -> HttpError {
    let message = "this page does not accept the method: scripts make changes through /api/v1";
    HttpError::new(StatusCode::METHOD_NOT_ALLOWED, message)
}
