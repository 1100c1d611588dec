//! The login page, and the end of a session.

use askama::Template;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::response::{Html, IntoResponse, Response};

use super::link::{Link, Params};
use super::{assets, sso, text};
use crate::App;
use crate::error::HttpError;
use crate::guard::Visit;

#[derive(Template)]
#[template(path = "login.html")]
struct Login<'a> {
    node: &'a str,
    hint: &'a str,
    target: Link,
    providers: Vec<sso::Provider>,
    user: &'a str,
    error: String,
}

/// Answers a browser that could not be authenticated.
pub(super) fn demand(app: &App, wanted: &Link, method: &Method, error: &HttpError) -> Response {
    let next = wanted.to_string();
    if error.status == StatusCode::UNAUTHORIZED {
        let unsent = if method.is_safe() { "" } else { "1" };
        Link::to("login")
            .with("next", next)
            .with("unsent", unsent)
            .redirect()
    } else {
        render(app, &next, "", Some(error))
    }
}

pub(super) async fn show(State(app): State<App>, uri: Uri) -> Response {
    let here = Link::of(&uri);
    let unsent =
        "Your login had ended, so nothing was sent or changed. Log in, and submit the form again.";
    let notice = here
        .query
        .has("unsent", "1")
        .then(|| HttpError::new(StatusCode::OK, unsent));
    render(&app, here.get("next"), "", notice.as_ref())
}

pub(super) async fn submit(
    State(app): State<App>,
    visit: Visit,
    uri: Uri,
    body: Bytes,
) -> Response {
    let (here, form) = (Link::of(&uri), Params::parse(&body));
    let (next, user) = (here.get("next"), form.get("user"));
    match app.sessions.login(&visit, user, form.get("password")).await {
        Ok(cookie) => {
            ([(header::SET_COOKIE, cookie)], Link::local(next).redirect()).into_response()
        }
        Err(error) => render(&app, next, user, Some(&error)),
    }
}

pub(super) async fn logout(State(app): State<App>, visit: Visit, headers: HeaderMap) -> Response {
    let cookie = [(header::SET_COOKIE, app.sessions.logout(&headers, &visit))];
    (cookie, Link::to("login").redirect()).into_response()
}

pub(super) fn render(app: &App, next: &str, user: &str, error: Option<&HttpError>) -> Response {
    let page = Login {
        node: &app.system.config().node,
        hint: app.system.login_hint(),
        target: Link::to("login").with("next", Link::local(next)),
        providers: sso::providers(app, next),
        user,
        error: error.map_or_else(String::new, |error| text::sentence(&error.message)),
    };
    let status = error.map_or(StatusCode::OK, |error| error.status);
    (status, Html(page.to_string())).into_response()
}
