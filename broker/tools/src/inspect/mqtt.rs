//! `replicamq mqtt`.

use clap::{Args, Subcommand};
use replicamq_proto::admin::v1::{
    DeleteMqttSessionRequest, DeleteRetainedRequest, ListMqttSessionsRequest, ListRetainedRequest,
    MqttSession, RetainedMessage,
};

use super::{Client, Common, browse, counted, excerpt, listing, or_dash, time};
use crate::confirm::Confirm;
use crate::status::call;

/// Entries in one call, which keeps its answer within gRPC's size limit and its time limit.
const PAGE: u32 = 10_000;

/// List and delete MQTT sessions and retained messages.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq mqtt sessions --search sensors/
  replicamq mqtt delete-retained sensors/kitchen")]
pub struct MqttArgs {
    #[command(subcommand)]
    command: MqttCommand,
}

#[derive(Debug, Subcommand)]
enum MqttCommand {
    /// List the sessions with their subscriptions, connected or not
    #[command(after_help = "\
Examples:
  replicamq mqtt sessions
  replicamq mqtt sessions --json | jq '.[] | select(.connection == 0 and .depth > 0)'")]
    Sessions {
        /// Only sessions whose client id, user or topic filter contains this text
        #[arg(long, value_name = "TEXT")]
        search: Option<String>,

        #[command(flatten)]
        common: Common,
    },

    /// Delete an offline session with its subscriptions and messages
    #[command(after_help = "\
Examples:
  replicamq mqtt delete-session thermostat-17")]
    DeleteSession {
        /// The client id of the session
        client_id: String,

        #[command(flatten)]
        confirm: Confirm,

        #[command(flatten)]
        common: Common,
    },

    /// List the retained messages, with the beginning of each body
    #[command(after_help = "\
Examples:
  replicamq mqtt retained --search sensors/")]
    Retained {
        /// Only messages whose topic contains this text
        #[arg(long, value_name = "TEXT")]
        search: Option<String>,

        #[command(flatten)]
        common: Common,
    },

    /// Delete the retained message of a topic
    #[command(after_help = "\
Examples:
  replicamq mqtt delete-retained sensors/kitchen")]
    DeleteRetained {
        /// The topic as MQTT clients write it, without wildcards
        topic: String,

        #[command(flatten)]
        common: Common,
    },
}

pub async fn mqtt(args: MqttArgs) -> anyhow::Result<()> {
    match args.command {
        MqttCommand::Sessions { search, common } => {
            let (access, search) = (common.node.access()?, search.unwrap_or_default());
            let sessions = all(async |offset| {
                let request = ListMqttSessionsRequest {
                    search: search.clone(),
                    offset,
                    limit: PAGE,
                };
                Ok(call(&access, request, Client::list_mqtt_sessions)
                    .await?
                    .sessions)
            });
            common.print(&sessions.await?, |all| session_table(all))
        }
        MqttCommand::Retained { search, common } => {
            let (access, search) = (common.node.access()?, search.unwrap_or_default());
            let messages = all(async |offset| {
                let request = ListRetainedRequest {
                    search: search.clone(),
                    offset,
                    limit: PAGE,
                };
                Ok(call(&access, request, Client::list_retained)
                    .await?
                    .messages)
            });
            common.print(&messages.await?, |all| retained_table(all))
        }
        MqttCommand::DeleteSession {
            client_id,
            confirm,
            common,
        } => {
            let access = common.node.access()?;
            confirm.final_deletion(&format!("session {client_id} and its messages"), &access)?;
            let request = DeleteMqttSessionRequest {
                client_id: client_id.clone(),
            };
            let deleted = call(&access, request, Client::delete_mqtt_session).await?;
            let count = counted(deleted.count, "message");
            common.print(&deleted, |_| {
                vec![format!("Deleted the session {client_id} with {count}.")]
            })
        }
        MqttCommand::DeleteRetained { topic, common } => {
            let request = DeleteRetainedRequest {
                topic: topic.clone(),
                name: String::new(),
            };
            let deleted = call(&common.node.access()?, request, Client::delete_retained).await?;
            common.print(&deleted, |_| {
                vec![format!("Deleted the retained message of {topic}.")]
            })
        }
    }
}

/// Joins the pages that `page_at` returns for each offset.
async fn all<T>(page_at: impl AsyncFn(u64) -> anyhow::Result<Vec<T>>) -> anyhow::Result<Vec<T>> {
    let mut all = Vec::new();
    loop {
        let page = page_at(all.len() as u64).await?;
        let is_last = page.len() < PAGE as usize;
        all.extend(page);
        if is_last {
            return Ok(all);
        }
    }
}

fn session_table(sessions: &[MqttSession]) -> Vec<String> {
    let headings = [
        "CLIENT ID",
        "USER",
        "STATE",
        "EXPIRES",
        "PENDING",
        "SUBSCRIPTIONS",
    ];
    listing(sessions, "There are no MQTT sessions.", &headings, |one| {
        let filters = one
            .subscriptions
            .iter()
            .map(|each| format!("{} (QoS {})", each.filter, each.qos));
        vec![
            one.client_id.clone(),
            or_dash(&one.user),
            if one.connection == 0 {
                "offline"
            } else {
                "connected"
            }
            .to_owned(),
            or_dash(&time(one.expires_ms)),
            one.depth.to_string(),
            or_dash(&excerpt(&filters.collect::<Vec<_>>().join(", "), 200)),
        ]
    })
}

fn retained_table(messages: &[RetainedMessage]) -> Vec<String> {
    listing(
        messages,
        "There are no retained messages.",
        &["TOPIC", "QOS", "BYTES", "BODY"],
        |one| {
            let body = one.body.clone().unwrap_or_default();
            vec![
                one.topic.clone(),
                one.qos.to_string(),
                body.length.to_string(),
                or_dash(&excerpt(&browse::content(&body).join(" "), 80)),
            ]
        },
    )
}
