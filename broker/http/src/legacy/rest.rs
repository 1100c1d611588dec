//! REST messaging at `/api/message`.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::Request;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use replicamq::host::AdminHandle;
use replicamq::{Body, Message, Value};

use super::clients::{Api, Clients, Identity, connect};
use super::form::Form;
use super::headers::{self, SANDBOX};
use super::poll::{Batch, Client, Demand, Interest};
use crate::error::HttpError;
use crate::guard::{Messaging, Visit};

pub(super) const PATH: &str = "/api/message";

/// The default and the limit of `readTimeout`, as in ActiveMQ.
const READ_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) async fn handle(
    Messaging(admin): Messaging,
    Extension(clients): Extension<Arc<Clients>>,
    visit: Visit,
    request: Request,
) -> Result<Response, HttpError> {
    let mut form = Form::read(&admin, request, PATH).await?;
    if let Some(acknowledgement) = form.acknowledgement()? {
        return clients.acks.acknowledge(&admin, acknowledgement).await;
    }
    let identity = Identity::of(&admin, &visit, &form, Api::Rest)?;
    match form.method {
        Method::POST if form.get("action") == Some("unsubscribe") => {
            clients.remove(&identity);
            Ok(StatusCode::OK.into_response())
        }
        Method::POST => {
            let body = form.take_body();
            let message = form.message(body, |name| name == "clientId")?;
            let id = message.id().unwrap_or_default().to_owned();
            let sender = clients.senders.take(&admin).await?;
            let destination = form.destination_to_send(&admin).await?;
            sender.connection.send(&destination, message).await?;
            clients.senders.keep(&admin, sender);
            Ok(([("messageID", id)], "Message sent").into_response())
        }
        Method::GET | Method::DELETE => receive(&admin, &clients, form, identity).await,
        _ => Ok(not_allowed("GET, POST, DELETE")),
    }
}

/// Also answers HEAD, which would consume a message and discard it.
pub(super) fn not_allowed(methods: &'static str) -> Response {
    let error = HttpError::new(
        StatusCode::METHOD_NOT_ALLOWED,
        format!("use one of {methods}"),
    );
    ([(header::ALLOW, methods)], error).into_response()
}

async fn receive(
    admin: &AdminHandle,
    clients: &Arc<Clients>,
    mut form: Form,
    identity: Identity,
) -> Result<Response, HttpError> {
    let mode = form.take_ack_mode()?;
    let respond = |batch: Batch| {
        let response = response(&form, &batch);
        clients.acks.attach(admin, mode, batch.leases, response)
    };
    let address = form.destination()?;
    let demand = Demand {
        only: Some(&address),
        count: 1,
        timeout: form.timeout("readTimeout", READ_TIMEOUT)?,
    };
    let interest = Interest {
        address: address.clone(),
        selector: form.header("selector"),
        ..Interest::default()
    };
    if !interest.has_topic() {
        let client = Client::of_queue(connect(admin).await?, interest);
        return respond(tokio::select! {
            biased;
            () = Box::pin(admin.revoked()) => Batch::default(),
            polled = client.poll(demand) => polled?,
        });
    }
    let client = clients.get(admin, &identity).await?;
    let polled = match client.listen(interest).await {
        Ok(()) => client.poll(demand).await.map_err(HttpError::from),
        Err(error) => Err(error),
    };
    if form.is_true("oneShot") {
        client.unlisten(&address);
    }
    drop(client);
    clients.remove_if_unused(&identity);
    let mut response = respond(polled?)?;
    let cookie = identity.new_cookie.map(|value| (header::SET_COOKIE, value));
    response.headers_mut().extend(cookie);
    Ok(response)
}

fn response(form: &Form, batch: &Batch) -> Response {
    let Some((_, delivery)) = batch.deliveries().next() else {
        return StatusCode::NO_CONTENT.into_response();
    };
    let (mut media_type, content) = content(delivery);
    if form.is_true("xml") {
        media_type = XML;
    } else if form.is_true("json") {
        media_type = JSON;
    }
    let mut headers = headers::of(delivery);
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    headers.insert(
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static(SANDBOX),
    );
    (headers, content).into_response()
}

const XML: &str = "application/xml;charset=utf-8";
const JSON: &str = "application/json";
const TEXT: &str = "text/plain;charset=utf-8";

/// The media type and the bytes of a message's body.
pub(super) fn content(message: &Message) -> (&'static str, Bytes) {
    match message.body() {
        Body::Text(text) if text.starts_with('<') => (XML, text.clone().into()),
        Body::Text(text) => (TEXT, text.clone().into()),
        Body::Bytes(content) | Body::Opaque { content, .. } => {
            ("application/octet-stream", content.clone())
        }
        Body::Map(entries) => {
            let object = headers::json_of(&Value::Map(entries.clone()));
            (JSON, object.to_string().into())
        }
        _ => (TEXT, Bytes::new()),
    }
}
