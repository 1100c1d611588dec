//! The endpoint of ActiveMQ's `amq.js`.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::Request;
use axum::http::{Method, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use replicamq::host::AdminHandle;
use replicamq::{Body, Message};

use super::clients::{Api, Clients, Identity};
use super::form::Form;
use super::headers::SANDBOX;
use super::poll::{Batch, Client, Demand, Interest};
use super::rest;
use super::xml::{self, Document};
use crate::error::HttpError;
use crate::guard::{Messaging, Visit};

/// The default and the limit of `timeout`, and the messages in one response, as in ActiveMQ.
const POLL_TIMEOUT: Duration = Duration::from_secs(25);
const MESSAGES_MAX: usize = 100;

/// The limit for a listener's id and for its selector, which are kept between requests.
const INTEREST_BYTES_MAX: usize = 16 << 10;

pub(super) async fn handle(
    Messaging(admin): Messaging,
    Extension(clients): Extension<Arc<Clients>>,
    visit: Visit,
    request: Request,
) -> Result<Response, HttpError> {
    if !matches!(*request.method(), Method::GET | Method::POST) {
        return Ok(rest::not_allowed("GET, POST"));
    }
    let mut form = Form::read(&admin, request, "/amq").await?;
    if let Some(acknowledgement) = form.acknowledgement()? {
        return clients.acks.acknowledge(&admin, acknowledgement).await;
    }
    let identity = Identity::of(&admin, &visit, &form, Api::Ajax)?;
    let is_poll = form.method == Method::GET || form.is_true("poll");
    let mode = is_poll.then(|| form.take_ack_mode()).transpose()?;
    let client = clients.get(&admin, &identity).await?;
    let answer = async {
        let ids = match form.method {
            Method::POST => perform(&admin, &client, &mut form).await?,
            _ => String::new(),
        };
        let Some(mode) = mode else {
            return Ok(ids.into_response());
        };
        let demand = Demand {
            only: None,
            count: MESSAGES_MAX,
            timeout: form.timeout("timeout", POLL_TIMEOUT)?,
        };
        let batch = client.poll(demand).await?;
        let response = response(&batch);
        clients.acks.attach(&admin, mode, batch.leases, response)
    };
    // A failed request may have added listeners, so it gets the cookie too.
    let mut response = answer.await.into_response();
    let cookie = identity.new_cookie.map(|value| (header::SET_COOKIE, value));
    response.headers_mut().extend(cookie);
    Ok(response)
}

/// Performs the commands of a POST in order, up to the first that fails. Returns a line with the id of each sent message.
async fn perform(
    admin: &AdminHandle,
    client: &Client,
    form: &mut Form,
) -> Result<String, HttpError> {
    let content = (!form.content.is_empty()).then(|| form.take_body());
    let form = &*form;
    let mut ids = String::new();
    let mut send = async |address: &str, body| {
        let message = form.message(body, is_control)?;
        ids.extend([message.id().unwrap_or_default(), "\n"]);
        Ok::<_, HttpError>(client.connection.send(address, message).await?)
    };
    for number in 0.. {
        let field = |first, later| match number {
            0 => form.get(first),
            _ => form.get(&format!("{later}{number}")),
        };
        let written = field("destination", 'd').map(str::to_owned);
        let written = written.or_else(|| form.header("destination"));
        let (Some(written), Some(text), Some(command)) =
            (written, field("message", 'm'), field("type", 't'))
        else {
            break;
        };
        let address = form.address(&written)?;
        match command {
            "send" => send(&address, Body::Text(text.to_owned())).await?,
            "listen" => {
                client
                    .listen(interest(form, address, written, text)?)
                    .await?;
            }
            "unlisten" => client.unlisten(&address),
            _ => {
                return Err(HttpError::bad_request(
                    "type must be send, listen or unlisten",
                ));
            }
        }
    }
    if let Some(body) = content {
        send(&form.destination_to_send(admin).await?, body).await?;
    }
    Ok(ids)
}

fn interest(
    form: &Form,
    address: String,
    written: String,
    id: &str,
) -> Result<Interest, HttpError> {
    let selector = form.header("selector");
    if id.len().max(selector.as_ref().map_or(0, String::len)) > INTEREST_BYTES_MAX {
        let message =
            format!("a listener's id or selector exceeds {INTEREST_BYTES_MAX} bytes: shorten it");
        return Err(HttpError::bad_request(message));
    }
    let id = id.to_owned();
    Ok(Interest {
        address,
        selector,
        id,
        written,
    })
}

/// The parameters of the protocol. ActiveMQ copies them to each message, and with them the bodies of a whole batch.
fn is_control(name: &str) -> bool {
    let number = name.strip_prefix(['d', 'm', 't']);
    number.is_some_and(|number| number.parse::<u32>().is_ok())
        || matches!(name, "message" | "clientId" | "poll" | "timeout")
}

fn response(batch: &Batch) -> Response {
    let mut document = Document::new(xml::AJAX_ROOT);
    for (interest, delivery) in batch.deliveries() {
        let attributes = [("id", &*interest.id), ("destination", &interest.written)];
        document.open("response", &attributes);
        document.body(&text_of(delivery));
        document.close("response");
    }
    let headers = [
        (header::CONTENT_TYPE, xml::CONTENT_TYPE),
        (header::CONTENT_SECURITY_POLICY, SANDBOX),
    ];
    (headers, document.finish()).into_response()
}

/// A body that is not UTF-8 becomes Base64.
fn text_of(message: &Message) -> Cow<'_, str> {
    if let Some(Ok(text)) = message.as_bytes().map(str::from_utf8) {
        return text.into();
    }
    let (_, content) = rest::content(message);
    str::from_utf8(&content)
        .map_or_else(|_| BASE64_STANDARD.encode(&content), str::to_owned)
        .into()
}
