//! ActiveMQ's routes: Jolokia, the XML pages, REST messaging and Ajax.

use axum::Router;

use crate::App;

pub(crate) fn routes() -> Router<App> {
    Router::new()
}
