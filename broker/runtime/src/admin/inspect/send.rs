//! Sends one message for an operator.

use std::sync::Arc;
use std::time::Duration;

use replicamq_core::{Address, Principal};
use replicamq_proto::admin::v1 as wire;
use replicamq_protocols::local::Body;

use super::management::managed_name;
use super::{ANSWER_TIMEOUT, property, required, unconfirmed};
use crate::admin::{AdminError, AdminHandle, Caller, budget};
use crate::{Error, Message};

/// How long a send waits for space in a full destination.
const BLOCKED_TIMEOUT: Duration = Duration::from_secs(2);

const PRIORITY_MAX: u8 = 9;

impl AdminHandle {
    pub(in crate::admin) async fn own_send(
        &self,
        request: &wire::SendRequest,
    ) -> Result<wire::SendResponse, AdminError> {
        let to = managed_name(&request.kind, &required("name", &request.name)?)?;
        Address::parse(&to.destination.to_string(), usize::MAX)
            .map_err(|error| invalid(&error.to_string()))?;
        let address = to.to_string();
        // In the form of a JMS client's ids: a connection, a session, a producer and a sequence number.
        let number = request
            .submission
            .first_chunk()
            .map_or_else(rand::random, |it| u128::from_be_bytes(*it));
        let id = format!("ID:admin-{:024x}:1:1:1:1", number >> 32);
        let message = message(request)?.with_id(&id);
        self.on_master(|_| Ok(())).await?;
        // The role has been checked, so permission rules do not apply. The name is still the caller's.
        let sender = self.acting_for(Caller {
            principal: Arc::new(Principal::system(&self.caller.principal.name)),
            ..self.caller().clone()
        });
        let send = async {
            let connection = sender.connect(None).await?;
            let sent = connection.send_within(&address, message, BLOCKED_TIMEOUT);
            let sent = sent.await;
            drop(connection.close().await);
            sent
        };
        match tokio::time::timeout(ANSWER_TIMEOUT + budget::transfer_time(), send).await {
            Ok(Ok(())) => Ok(wire::SendResponse { id }),
            Ok(Err(Error::Refused(reason))) => Err(AdminError::Refused(format!(
                "the message was not sent: {reason}"
            ))),
            Ok(Err(Error::NotMaster | Error::Stopped)) => Err(AdminError::no_master()),
            Ok(Err(_)) | Err(_) => Err(unconfirmed()),
        }
    }
}

fn invalid(reason: &str) -> AdminError {
    AdminError::Invalid(reason.to_owned())
}

fn message(request: &wire::SendRequest) -> Result<Message, AdminError> {
    let body = request.body.as_ref().map(body).transpose()?;
    let mut message = Message::new(body.unwrap_or_default())
        .with_persistence(request.persistent.unwrap_or(true))
        .with_implicit_persistence(request.implicitly_persistent)
        .with_time_to_live(Duration::from_millis(request.time_to_live_ms));
    for (name, value) in property::parse_all(&request.properties)? {
        message = message.with_property(name, value);
    }
    if let Some(priority) = request.priority {
        let priority = u8::try_from(priority)
            .ok()
            .filter(|one| *one <= PRIORITY_MAX);
        message =
            message.with_priority(priority.ok_or_else(|| invalid("priority must be from 0 to 9"))?);
    }
    if request.delay_ms > 0 {
        message = message.with_delay(Duration::from_millis(request.delay_ms));
    }
    let fields = [
        (
            &request.correlation_id,
            Message::with_correlation_id as fn(_, String) -> _,
        ),
        (&request.reply_to, Message::with_reply_to),
        (&request.jms_type, Message::with_jms_type),
        (&request.group_id, Message::with_group),
    ];
    let given = fields.into_iter().filter(|(value, _)| !value.is_empty());
    Ok(given.fold(message, |message, (value, set)| set(message, value.clone())))
}

fn body(body: &wire::Body) -> Result<Body, AdminError> {
    let fields = [
        ("text", body.text.is_empty()),
        ("bytes", body.data.is_empty()),
        ("map", body.entries.is_empty()),
    ];
    let mut given = fields
        .into_iter()
        .filter_map(|(kind, is_empty)| (!is_empty).then_some(kind));
    let kind = match body.kind.as_str() {
        "" => given.next().unwrap_or("empty"),
        kind => kind,
    };
    let parsed = match kind {
        "empty" => Body::Empty,
        "text" => Body::Text(body.text.clone()),
        "bytes" => Body::Bytes(body.data.clone()),
        "map" => Body::Map(property::parse_all(&body.entries)?),
        _ => {
            return Err(invalid(
                "the kind of a sent body must be empty, text, bytes or map",
            ));
        }
    };
    if given.any(|other| other != kind) {
        return Err(invalid(
            "the body's content does not fit its kind: set only text for a text, data for bytes, or entries for a map",
        ));
    }
    Ok(parsed)
}
