//! Performs an operation through the administrative calls, which check the caller's role and write the audit log.

use std::collections::BTreeSet;

use replicamq::host::{AdminError, AdminHandle};
use replicamq_core::{Selector, StringNumbers};
use replicamq_proto::admin::v1::{self as wire, QueueAction};
use replicamq_transport::clock;
use serde_json::{Map, Value, json};

use super::Answer;
use super::attributes::{self, job_table, job_time};
use super::beans::{self, Bean, Class, Names, Subject, reference};
use super::destinations::{self, address};
use super::facts::{Facts, Need};
use super::failure::Failure;
use super::jobs::{Jobs, Selection};
use super::messages::{self, Holder, Shape};
use super::name::{ObjectName, glob};
use super::operations::{self, Action, Arguments, Operation};
use super::read;
use super::request::{Call, Wanted, text_of};
use super::subscribers::{self, Subscriber};
use crate::legacy::lists;

pub(super) async fn exec(admin: &AdminHandle, call: &Call) -> Result<Answer, Failure> {
    let bean = beans::find_one(admin, &call.bean).await?;
    let operation = operations::resolve(bean.class, call)?;
    check_allowed(admin, &bean.name, operation.name())?;
    let arguments = Arguments::bind(operation, &call.arguments)?;
    let destination = |kind: &str| match &bean.subject {
        Subject::Destination(one) => destinations::request(one),
        _ => wire::DestinationRequest {
            kind: kind.to_owned(),
            name: arguments.text("name"),
        },
    };
    let facts = async |need| Facts::load(admin, &BTreeSet::from([need]), None).await;
    Ok(Answer::complete(match operation.3 {
        Action::Create(kind) => {
            let typed = crate::typed::destination(kind, &arguments.text("name"));
            void(
                admin
                    .create_destination(typed.map_err(|it| AdminError::Invalid(it.message))?)
                    .await,
            )?
        }
        Action::Delete(kind) => void(admin.delete_destination(destination(kind)).await)?,
        Action::Query(kind) => query(admin, kind, &arguments).await?,
        Action::CreateDurable => create_durable(admin, &arguments).await?,
        Action::DeleteDurable => delete_durable(admin, &bean, &arguments).await?,
        Action::Operate(action) => {
            let done = operate(admin, address(destination("queue")), action, &arguments).await?;
            count(operation, done)
        }
        Action::Browse(shape) => return browse(admin, &bean, &arguments, shape).await,
        Action::Get(get) => get(&bean),
        Action::Matches(kind) => subscriber(&bean)
            .matches(kind, &arguments.text("name"))
            .into(),
        Action::ResetStatistics => void(admin.reset_statistics(statistics_of(&bean)).await)?,
        Action::RemoveGroups => remove_groups(admin, destination("queue"), &arguments).await?,
        Action::RemoveFromDurable => remove_message(admin, subscriber(&bean), &arguments).await?,
        Action::ConnectorUrl => connector_url(admin, &arguments.text("type")),
        Action::ConnectionCount => connection_count(admin, &bean).await?,
        Action::Send => {
            let request = messages::to_send(destination("queue"), &arguments)?;
            admin.send(request).await?.id.into()
        }
        Action::Close => close(admin, &bean).await?,
        Action::HealthStatus => attributes::health(&facts(Need::Status).await?),
        Action::HealthList => facts(Need::Status)
            .await?
            .worries()
            .map(health_row)
            .collect(),
        Action::HealthTable => {
            let facts = facts(Need::Status).await?;
            facts
                .worries()
                .map(|one| (&one.code, health_row(one)))
                .collect()
        }
        Action::Jobs => list_jobs(admin, Selection::All, &arguments).await?,
        Action::NextJobs => list_jobs(admin, Selection::Next, &arguments).await?,
        Action::DeleteJob => delete_jobs(admin, arguments.text("jobId"), false).await?,
        Action::DeleteJobs => delete_jobs(admin, String::new(), true).await?,
    }))
}

/// A rule with a signature denies every operation of that name, and one with an invalid pattern applies to every bean.
fn check_allowed(admin: &AdminHandle, bean: &ObjectName, operation: &str) -> Result<(), Failure> {
    let denies = |rule: &String| {
        let (pattern, denied) = rule.rsplit_once('#').unwrap_or(("*:*", rule));
        glob(denied.split('(').next().unwrap_or(denied), operation)
            && ObjectName::parse(pattern).map_or(true, |it| it.matches(bean))
    };
    if admin.config().admin_access.jolokia_deny.iter().any(denies) {
        return Err(admin
            .deny(
                "use Jolokia",
                operation,
                "jolokia_deny lists this operation",
            )
            .into());
    }
    Ok(())
}

fn subscriber(bean: &Bean) -> &Subscriber {
    match &bean.subject {
        Subject::Subscriber(one) => one,
        _ => unreachable!("only subscriptions have this operation"),
    }
}

async fn browse(
    admin: &AdminHandle,
    bean: &Bean,
    arguments: &Arguments,
    shape: Shape,
) -> Result<Answer, Failure> {
    let (holder, name) = match &bean.subject {
        Subject::Destination(one) => match &*one.kind {
            // It has no durable subscriptions, so it stores nothing.
            "temp-topic" if matches!(shape, Shape::Table) => {
                return Ok(Answer::complete(json!({})));
            }
            "temp-topic" => return Ok(Answer::complete(json!([]))),
            "topic" => (Holder::Topic, one.name.clone()),
            _ => (
                Holder::queue(Some(one)),
                address(destinations::request(one)),
            ),
        },
        Subject::Subscriber(one) => match &one.mqtt_queue {
            Some(queue) => (Holder::queue(None), queue.clone()),
            None => (
                Holder::Durable(&one.consumer.client_id),
                one.consumer.durable.clone(),
            ),
        },
        _ => {
            let name = arguments.text("name");
            let found = destinations::named(admin, "queue", name.clone()).await?;
            (Holder::queue(found.first()), name)
        }
    };
    messages::browse(admin, holder, name, selector(arguments)?, shape).await
}

fn statistics_of(bean: &Bean) -> wire::ResetStatisticsRequest {
    let named = |kind: &str, name: &str| wire::ResetStatisticsRequest {
        kind: kind.to_owned(),
        name: name.to_owned(),
        ..Default::default()
    };
    match &bean.subject {
        Subject::Destination(one) => named(&one.kind, &one.name),
        Subject::Subscriber(one) => wire::ResetStatisticsRequest {
            client_id: one.consumer.client_id.clone(),
            connection: one.consumer.connection,
            ..match (&one.mqtt_queue, &one.durable) {
                (Some(queue), _) => named("queue", queue),
                (None, Some(durable)) => named("durable", &durable.name),
                (None, None) => named("consumer", &one.consumer.id),
            }
        },
        _ => named("broker", ""),
    }
}

async fn remove_groups(
    admin: &AdminHandle,
    queue: wire::DestinationRequest,
    arguments: &Arguments,
) -> Result<Value, AdminError> {
    let request = wire::RemoveGroupsRequest {
        kind: queue.kind,
        name: queue.name,
        group: arguments.get("groupName").map(text_of),
    };
    void(admin.remove_groups(request).await)
}

async fn remove_message(
    admin: &AdminHandle,
    from: &Subscriber,
    arguments: &Arguments,
) -> Result<Value, Failure> {
    if let Some(queue) = &from.mqtt_queue {
        operate(admin, queue.clone(), QueueAction::DeleteMessages, arguments).await?;
        return Ok(Value::Null);
    }
    let request = wire::RemoveDurableMessageRequest {
        client_id: from.consumer.client_id.clone(),
        name: from.consumer.durable.clone(),
        id: arguments.text("messageId"),
    };
    Ok(void(admin.remove_durable_message(request).await)?)
}

/// Finds a connector by its name or by the scheme of its URL.
fn connector_url(admin: &AdminHandle, wanted: &str) -> Value {
    let mut all = Names::new(admin).connectors.into_iter();
    let found = all.find(|(name, url)| *name == wanted || url.split(':').next() == Some(wanted));
    found.map(|(_, url)| url).into()
}

async fn connection_count(admin: &AdminHandle, bean: &Bean) -> Result<Value, AdminError> {
    let Subject::Connector(name) = bean.subject else {
        unreachable!("only connectors have this operation");
    };
    let (names, all) = (Names::new(admin), lists::connections(admin).await?);
    Ok(all
        .iter()
        .filter(|one| names.connector_of(one) == name)
        .count()
        .into())
}

/// Returns the number of affected messages.
async fn operate(
    admin: &AdminHandle,
    queue: String,
    action: QueueAction,
    arguments: &Arguments,
) -> Result<u64, Failure> {
    let limit = arguments
        .count("maximumMessages")
        .max(arguments.count("numberOfMessages"));
    if limit == 0 && arguments.get("numberOfMessages").is_some() {
        return Ok(0);
    }
    let request = wire::OperateRequest {
        queue,
        action: action.into(),
        to: arguments.text("destinationName"),
        selector: selector(arguments)?,
        messages_max: arguments.get("messageId").map_or(limit, |_| 1),
        ..Default::default()
    };
    Ok(admin.operate_to_end(request).await?.done)
}

async fn close(admin: &AdminHandle, bean: &Bean) -> Result<Value, AdminError> {
    let Subject::Connection(wire::ConnectionStatus { id, .. }) = bean.subject else {
        unreachable!("only connections have this operation");
    };
    let request = wire::CloseConnectionRequest { id, epoch: 0 };
    void(admin.close_connection(request).await)
}

async fn delete_jobs(admin: &AdminHandle, id: String, all: bool) -> Result<Value, AdminError> {
    let request = wire::DeleteScheduledRequest { id, all };
    void(admin.delete_scheduled(request).await)
}

async fn list_jobs(
    admin: &AdminHandle,
    mut selection: Selection,
    arguments: &Arguments,
) -> Result<Value, Failure> {
    if arguments.get("start").is_some() {
        selection = Selection::Between(time(arguments, "start")?..=time(arguments, "finish")?);
    }
    let jobs = Jobs::load(admin, selection).await?;
    let jobs = jobs.all()?;
    let mut table = job_table(jobs.iter());
    if let Some(is_wanted) = arguments.get("includeDestinationName") {
        for job in jobs {
            let name = job
                .destination
                .splitn(3, '/')
                .last()
                .filter(|_| is_wanted == "true");
            table[&job.id]["destinationName"] = name.unwrap_or_default().into();
        }
    }
    Ok(table)
}

/// The result of an operation without one. ActiveMQ reports no error for deleting something that does not exist.
fn void(outcome: Result<wire::Affected, AdminError>) -> Result<Value, AdminError> {
    match outcome {
        Ok(_) | Err(AdminError::NotFound(_)) => Ok(Value::Null),
        Err(error) => Err(error),
    }
}

fn count(operation: &Operation, done: u64) -> Value {
    match operation.returns() {
        "boolean" => (done > 0).into(),
        "int" => done.into(),
        _ => Value::Null,
    }
}

/// Selects the messages that the arguments name; empty for all.
fn selector(arguments: &Arguments) -> Result<String, Failure> {
    if let Some(id) = arguments.get("messageId") {
        return Ok(format!(
            "JMSMessageID = '{}'",
            text_of(id).replace('\'', "''")
        ));
    }
    let selector = arguments.text("selector");
    let parsed = Selector::parse(&selector, StringNumbers::Keep);
    parsed.map_err(|error| Failure::bad_selector(error.to_string()))?;
    Ok(selector)
}

/// A time in the form of [`job_time`], which sorts as text.
fn time(arguments: &Arguments, name: &str) -> Result<String, Failure> {
    let moment = replicamq_config::parse_moment(&arguments.text(name), clock::unix_ms());
    let moment = moment.map_err(|reason| Failure::invalid(format!("{name}: {reason}")))?;
    Ok(job_time(moment))
}

fn health_row(problem: &wire::Problem) -> Value {
    json!({
        "healthId": problem.code,
        "level": if problem.severity == "critical" { "ERROR" } else { "WARNING" },
        "message": problem.summary,
        "resource": problem.remedy,
    })
}

async fn create_durable(admin: &AdminHandle, arguments: &Arguments) -> Result<Value, Failure> {
    let durable = wire::DurableStatus {
        client_id: arguments.text("clientId"),
        name: arguments.text("subscriberName"),
        topics: arguments.text("topicName"),
        ..Default::default()
    };
    let request = wire::CreateDurableRequest {
        client_id: durable.client_id.clone(),
        name: durable.name.clone(),
        topic: durable.topics.clone(),
        selector: selector(arguments)?,
    };
    admin.create_durable(request).await?;
    Ok(reference(
        &Names::new(admin).subscriber(&Subscriber::of_durable(durable, None)),
    ))
}

async fn delete_durable(
    admin: &AdminHandle,
    bean: &Bean,
    arguments: &Arguments,
) -> Result<Value, Failure> {
    let (client_id, name) = match &bean.subject {
        Subject::Subscriber(one) => (one.consumer.client_id.clone(), one.consumer.durable.clone()),
        _ => (arguments.text("clientId"), arguments.text("subscriberName")),
    };
    let sessions = lists::mqtt_sessions(admin, &client_id).await?;
    let own = sessions.into_iter().find(|one| one.client_id == client_id);
    let mut subscriptions = own.unwrap_or_default().subscriptions.into_iter();
    if let Some(wire::MqttSubscription { filter, .. }) =
        subscriptions.find(|one| subscribers::mqtt_name(one) == name)
    {
        let request = wire::DeleteMqttSubscriptionRequest { client_id, filter };
        return Ok(void(admin.delete_mqtt_subscription(request).await)?);
    }
    let request = wire::OperateRequest {
        queue: name,
        client_id,
        action: QueueAction::DeleteDurable.into(),
        ..Default::default()
    };
    admin.operate_to_end(request).await?;
    Ok(Value::Null)
}

/// One page of destinations for hawtio's tables, as a string of JSON with the attributes named as Java properties.
async fn query(admin: &AdminHandle, kind: &str, arguments: &Arguments) -> Result<Value, Failure> {
    let filter = arguments.text("filter");
    let filter = if filter.trim().is_empty() {
        Map::new()
    } else {
        operations::object("filter", &filter)?
    };
    let field = |name| filter.get(name).map(text_of).unwrap_or_default();
    let (search, condition) = (field("name"), field("filter"));
    let passes = |one: &wire::DestinationStatus| match &*condition {
        "empty" => lists::queue_size(one) == 0,
        "nonEmpty" => lists::queue_size(one) > 0,
        "noConsumer" => one.consumers == 0,
        "nonAdvisory" => !one.name.starts_with("ActiveMQ.Advisory."),
        _ => true,
    };
    let names = Names::new(admin);
    let all = destinations::list(admin, kind, &search).await?.into_iter();
    let bean = |one: wire::DestinationStatus| Bean {
        name: names.destination(kind, &one.name),
        class: if kind == "queue" {
            Class::Queue
        } else {
            Class::Topic
        },
        subject: Subject::Destination(one),
    };
    let beans: Vec<_> = all
        .filter(|one| one.name.contains(&search) && passes(one))
        .map(bean)
        .collect();
    let facts = read::facts(admin, &beans, &Wanted::All).await?;
    let row = |bean: &Bean| {
        let values = read::values(bean, &Wanted::All, &facts).into_iter();
        (
            bean.name.to_string(),
            values
                .map(|(name, value)| (property_name(&name), value))
                .collect::<Value>(),
        )
    };
    let column = field("sortColumn");
    let attribute = beans.first().and_then(|bean| {
        let mut names = attributes::of(bean.class).map(|one| one.0);
        names.find(|name| property_name(name) == column)
    });
    let number = |bean: &Bean| {
        let wanted = Wanted::One(attribute?.to_owned());
        read::values(bean, &wanted, &facts)
            .get(attribute?)?
            .as_f64()
    };
    let numbered = beans.iter().map(|bean| (number(bean).unwrap_or(0.0), bean));
    let mut rows: Vec<_> = numbered.collect();
    rows.sort_by(|(left, _), (right, _)| left.total_cmp(right));
    if field("sortOrder").eq_ignore_ascii_case("desc") {
        rows.reverse();
    }
    let [page, size] =
        ["page", "pageSize"].map(|name| usize::try_from(arguments.count(name)).unwrap_or(0));
    let data: Value = rows
        .into_iter()
        .skip(page.saturating_sub(1).saturating_mul(size))
        .take(size)
        .map(|(_, bean)| row(bean))
        .collect();
    Ok(json!({"data": data, "count": beans.len()})
        .to_string()
        .into())
}

/// Lowers the leading capitals of an attribute's name, as Jackson does.
fn property_name(attribute: &str) -> String {
    let (capitals, rest) = attribute.split_at(
        attribute
            .find(char::is_lowercase)
            .unwrap_or(attribute.len()),
    );
    capitals.to_lowercase() + rest
}
