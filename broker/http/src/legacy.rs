//! ActiveMQ's routes: Jolokia, the XML pages, REST messaging and Ajax.

mod acks;
mod ajax;
mod clients;
mod feed;
mod form;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod headers;
mod jolokia;
mod lists;
mod pages;
mod poll;
mod queue_browse;
mod rest;
mod senders;
mod xml;

use axum::routing::{any, get};
use axum::{Extension, Router};

use self::clients::Clients;
use crate::App;

/// The default of `amq.js`, the path in ActiveMQ's demo application, and the one beside the other APIs.
const AJAX_PATHS: [&str; 3] = ["/amq", "/demo/amq", "/api/amq"];

pub(crate) fn routes() -> Router<App> {
    let mut messaging = Router::new();
    for path in with_subpaths(rest::PATH) {
        messaging = messaging.route(&path, any(rest::handle));
    }
    for path in AJAX_PATHS.into_iter().flat_map(with_subpaths) {
        messaging = messaging.route(&path, any(ajax::handle));
    }
    let mut router = messaging.layer(Extension(Clients::start()));
    for path in with_subpaths(jolokia::PATH) {
        router = router.route(&path, any(jolokia::handle));
    }
    for page in ["queues", "topics", "subscribers"] {
        router = router.route(&format!("/admin/xml/{page}.jsp"), get(pages::handle));
    }
    router.route(queue_browse::ROUTE, get(queue_browse::handle))
}

fn with_subpaths(path: &str) -> [String; 3] {
    ["", "/", "/{*rest}"].map(|tail| format!("{path}{tail}"))
}

/// Rewrites an address such as `/queue/orders` in ActiveMQ's notation, `queue://orders`.
fn uri_of(address: &str) -> String {
    match address
        .strip_prefix('/')
        .and_then(|rest| rest.split_once('/'))
    {
        Some((kind, name)) => format!("{}://{name}", kind.trim_start_matches("remote-")),
        None => address.to_owned(),
    }
}
