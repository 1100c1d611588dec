//! Lists and deletes MQTT sessions and retained messages.

use replicamq_core::admin::Request;
use replicamq_core::mqtt::SessionStatus;
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::store::v1::Message;
use replicamq_protocols::local::{Preview, mqtt_names};

use super::{TURN_ENTRIES_MAX, browse, required, searcher};
use crate::admin::query::paging::Page;
use crate::admin::{AdminError, AdminHandle, Role};

const PREVIEW_BYTES: usize = 256;

/// The bytes of retained messages that one query copies.
const TURN_BYTES_MAX: usize = 4 << 20;

impl AdminHandle {
    pub(in crate::admin) async fn own_list_mqtt_sessions(
        &self,
        request: &wire::ListMqttSessionsRequest,
    ) -> Result<wire::ListMqttSessionsResponse, AdminError> {
        let is_found = searcher(&request.search);
        let (mut page, mut last) = (Page::new(request.offset, request.limit), None::<String>);
        loop {
            let turn = self.query(move |broker| {
                // A subscription costs as much to copy as a session.
                let mut budget = TURN_ENTRIES_MAX;
                let sessions = broker.mqtt_sessions(last.as_deref()).take_while(|one| {
                    let has_budget = budget > 0;
                    budget = budget.saturating_sub(1 + one.subscriptions.len());
                    has_budget
                });
                Ok((sessions.collect::<Vec<_>>(), broker.mqtt_totals().sessions))
            });
            let (sessions, count) = turn.await?;
            last = sessions.last().map(|one| one.client_id.clone());
            let sessions = sessions.into_iter().filter(|one| self.sees_session(one));
            for one in sessions.map(session) {
                let mut filters = one.subscriptions.iter().map(|each| &each.filter);
                if is_found(&[&one.client_id, &one.user]) || filters.any(|text| is_found(&[text])) {
                    page.add(|| one);
                }
            }
            let knows_total =
                request.search.is_empty() && self.caller.team().is_none() && page.is_full();
            if knows_total || last.is_none() {
                let total = if knows_total { count } else { page.total };
                return Ok(wire::ListMqttSessionsResponse {
                    sessions: page.entries,
                    total,
                });
            }
        }
    }

    /// A session belongs to a team if it has subscriptions or a will, and all their topics do.
    fn sees_session(&self, session: &SessionStatus) -> bool {
        let Some(team) = self.caller.team() else {
            return true;
        };
        let (subscriptions, will) = (&session.subscriptions, session.will_topic.as_deref());
        (will.is_some() || !subscriptions.is_empty())
            && will.is_none_or(|address| team.has_all(address))
            && (subscriptions.iter()).all(|one| self.caller.sees("topic", &one.filter.pattern))
    }

    pub(in crate::admin) async fn own_list_retained(
        &self,
        request: &wire::ListRetainedRequest,
    ) -> Result<wire::ListRetainedResponse, AdminError> {
        let is_found = searcher(&request.search);
        let shows_bodies = self.caller.has(Role::Operator);
        let (mut page, mut last) = (Page::new(request.offset, request.limit), None::<String>);
        loop {
            let turn = self.query(move |broker| {
                let mut bytes = 0;
                let messages = broker
                    .retained_messages(last.as_deref())
                    .take(TURN_ENTRIES_MAX)
                    .take_while(|one| {
                        let fits = bytes < TURN_BYTES_MAX;
                        bytes += one.message.body.len() + one.message.envelope.len();
                        fits
                    });
                let copies = messages.map(|one| (one.topic.to_owned(), one.qos, one.message));
                Ok((
                    copies.collect::<Vec<_>>(),
                    broker.mqtt_totals().retained_messages,
                ))
            });
            let (messages, count) = turn.await?;
            last = messages.last().map(|(name, ..)| name.clone());
            for (name, qos, message) in messages {
                let topic = mqtt_names::topic(&format!("/topic/{name}"));
                if self.caller.sees("topic", &name) && is_found(&[&topic]) {
                    page.add(|| wire::RetainedMessage {
                        topic,
                        name,
                        qos,
                        body: Some(preview(&message, shows_bodies)),
                    });
                }
            }
            let knows_total =
                request.search.is_empty() && self.caller.team().is_none() && page.is_full();
            if knows_total || last.is_none() {
                let total = if knows_total { count } else { page.total };
                return Ok(wire::ListRetainedResponse {
                    messages: page.entries,
                    total,
                });
            }
        }
    }

    pub(in crate::admin) async fn own_delete_mqtt_subscription(
        &self,
        request: &wire::DeleteMqttSubscriptionRequest,
    ) -> Result<wire::Affected, AdminError> {
        let client_id = required("client_id", &request.client_id)?;
        let filters = self
            .query(move |broker| Ok(broker.mqtt_filters(&client_id)))
            .await?;
        let filter = filters
            .into_iter()
            .find(|one| mqtt_names::filter(one) == request.filter);
        let missing =
            || AdminError::NotFound(format!("subscription {} does not exist", request.filter));
        let filter = filter.ok_or_else(missing)?;
        self.commit(Request::DeleteMqttSubscription(
            request.client_id.clone(),
            filter,
        ))
        .await
    }

    pub(in crate::admin) async fn own_delete_mqtt_session(
        &self,
        request: &wire::DeleteMqttSessionRequest,
    ) -> Result<wire::Affected, AdminError> {
        let client_id = required("client_id", &request.client_id)?;
        self.commit(Request::DeleteMqttSession(client_id)).await
    }

    pub(in crate::admin) async fn own_delete_retained(
        &self,
        request: &wire::DeleteRetainedRequest,
    ) -> Result<wire::Affected, AdminError> {
        self.commit(Request::DeleteRetained(retained_name(request)?))
            .await
    }
}

/// The broker's name of the request's topic.
pub(in crate::admin) fn retained_name(
    request: &wire::DeleteRetainedRequest,
) -> Result<String, AdminError> {
    match (&*request.topic, &*request.name) {
        (topic, "") if !topic.is_empty() => {
            mqtt_names::broker_name(topic).map_err(AdminError::Invalid)
        }
        ("", name) if !name.is_empty() => Ok(name.to_owned()),
        _ => Err(AdminError::Invalid("give either topic or name".to_owned())),
    }
}

fn preview(message: &Message, shows_content: bool) -> wire::Body {
    let is_shown = shows_content && message.external_body.is_none();
    let bytes_max = if is_shown { PREVIEW_BYTES } else { 0 };
    browse::body(Preview::of(message, &message.body, bytes_max))
}

fn session(status: SessionStatus) -> wire::MqttSession {
    let subscriptions = status
        .subscriptions
        .into_iter()
        .map(|one| wire::MqttSubscription {
            filter: mqtt_names::filter(&one.filter),
            qos: one.qos,
            is_no_local: one.is_no_local,
            pattern: one.filter.pattern,
            queue: one.queue.unwrap_or_default(),
        });
    wire::MqttSession {
        client_id: status.client_id,
        connection: status.connection.map_or(0, |id| id.0),
        user: status.user.unwrap_or_default(),
        is_persistent: status.is_persistent,
        left_ms: status.left_ms,
        expires_ms: status.ends_ms.unwrap_or_default(),
        queue: status.queue.unwrap_or_default(),
        depth: status.messages,
        bytes: status.bytes,
        will_topic: status
            .will_topic
            .as_deref()
            .map(mqtt_names::topic)
            .unwrap_or_default(),
        subscriptions: subscriptions.collect(),
    }
}
