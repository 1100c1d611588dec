//! `replicamq kubernetes`: the tasks that the Helm chart runs in pods of their own. A broker never calls the Kubernetes API.
#![expect(clippy::doc_markdown, reason = "these comments are what --help prints")]

mod api;
mod certificate;
mod plan;
mod probe;
mod rollout;
mod secrets;
mod stateful_set;
mod wait;

use std::path::PathBuf;

use anyhow::bail;
use clap::{Args, Subcommand};
use replicamq_config::LogFormat;

use crate::{logging, signals};
use api::Api;

/// Generate Secrets and restart pods safely in Kubernetes.
///
/// The Helm chart runs these commands. They work inside a pod, with its service account and in its namespace.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq kubernetes secrets --random mq/token --tls-secret mq-tls --ca-secret mq-ca --host '*.mq.prod.svc'
  replicamq kubernetes rollout --brokers mq --zookeeper zk --admin '{pod}.mq.prod.svc:8161'
  replicamq kubernetes wait mq zk --timeout 10m")]
pub(crate) struct KubernetesArgs {
    #[command(subcommand)]
    task: Task,

    /// The directory with the service account's files token, ca.crt and namespace
    #[arg(
        long,
        global = true,
        value_name = "DIR",
        default_value = "/var/run/secrets/kubernetes.io/serviceaccount"
    )]
    service_account: PathBuf,
}

#[derive(Debug, Subcommand)]
enum Task {
    Secrets(secrets::SecretsArgs),
    Rollout(rollout::RolloutArgs),
    Wait(wait::WaitArgs),
}

pub(crate) async fn kubernetes(args: KubernetesArgs) -> anyhow::Result<()> {
    let api = Api::in_pod(&args.service_account)?;
    logging::start("info", LogFormat::Text)?;
    // The first process of a container ignores SIGTERM unless it handles it.
    let told_to_stop = signals::until_told_to_stop()?;
    match args.task {
        Task::Secrets(args) => secrets::secrets(&api, &args),
        Task::Rollout(args) => tokio::select! {
            failed = rollout::rollout(&api, &args) => failed,
            () = told_to_stop => Ok(()),
        },
        Task::Wait(args) => tokio::select! {
            result = wait::wait(&api, &args) => result,
            () = told_to_stop => bail!("interrupted before the pods were ready"),
        },
    }
}
