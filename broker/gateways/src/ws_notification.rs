//! WS-BaseNotification 1.3 over SOAP 1.1 and 1.2.
//!
//! | Layer | Modules |
//! |---|---|
//! | Documents, without I/O | `xml`, `soap`, `fault`, `time`, `topic`, `notification`, `operation`, `request`, `wsdl`, `record` |
//! | Requests | `server` for a connection, `endpoint` for HTTP, `service` for the operations |
//! | State | `registry`, which keeps its records in `store`; `pull_point` |
//! | Delivery | `worker` for each subscription, and `push` |

mod endpoint;
mod fault;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod memory;
mod notification;
mod operation;
mod pull_point;
mod push;
mod record;
mod registry;
mod request;
mod server;
mod service;
mod soap;
mod store;
#[cfg(test)]
mod tests;
mod time;
mod topic;
mod worker;
mod wsdl;
mod xml;

use replicamq::gateway::{Context, Listener, supervise};
use replicamq_panics::Scope;

pub(crate) async fn serve(listener: Listener, context: Context) {
    let port = server::Port::new(context.clone());
    let clients = listener.serve(&context, move |stream, address| {
        port.clone().serve(stream, address)
    });
    // A new registry restores its state from the store.
    let registry = supervise(Scope::Gateway, || registry::run(&context));
    tokio::join!(clients, registry);
}
