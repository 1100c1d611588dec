//! `replicamq kubernetes rollout`: observes the pods, and evicts the one that the plan selects.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use futures::future::join_all;
use replicamq_config::{AdminUrl, Interval, ZooKeeperState};
use replicamq_tools::status::{Access, TokenArgs, membership};
use replicamq_transport::clock;
use replicamq_transport::tls::Trust;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::api::{Api, object_name};
use super::plan::{self, Group, Health, Step};
use super::probe;
use super::stateful_set::{Pod, StatefulSet};

const PAUSE_IDLE: Duration = Duration::from_secs(3);
const PAUSE_ACTIVE: Duration = Duration::from_secs(1);

/// A rollout that makes no progress records a warning Event at this interval.
const STALLED_AFTER: Duration = Duration::from_mins(2);

const POD: &str = "{pod}";

/// Keep replacing outdated pods, one at a time and without losing the quorum.
///
/// The StatefulSets need the update strategy OnDelete, and each broker's node name must be the name of its pod. Pods that are
/// down go first, then ZooKeeper's followers and its leader, then the replicas and the master. A broker in service must pass
/// `replicamq check can-stop`. The rollout pauses while an updated pod is not ready, and respects disruption budgets.
#[derive(Debug, Args)]
pub(super) struct RolloutArgs {
    /// The StatefulSet of the brokers
    #[arg(long, value_name = "NAME", value_parser = object_name)]
    brokers: String,

    /// The StatefulSet of the ZooKeeper servers, which must allow the command srvr
    #[arg(long, value_name = "NAME", value_parser = object_name)]
    zookeeper: Option<String>,

    /// ZooKeeper's client port, without TLS
    #[arg(long, value_name = "PORT", default_value_t = 2181)]
    zookeeper_port: u16,

    /// A broker's admin address, with {pod} for the name of its pod, and https:// in front if it uses TLS
    #[arg(long, value_name = "HOST:PORT", value_parser = address_template)]
    admin: String,

    /// How long DNS caches keep a pod's former address; the master and ZooKeeper's leader are replaced this long after the others
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = replicamq_config::parse_duration)]
    dns_cache: Interval,

    /// PEM file with the CA certificates used to verify the brokers [default: the system trust store]
    #[arg(long, env = "REPLICAMQ_ADMIN_TLS_CA", value_name = "FILE")]
    tls_ca: Option<PathBuf>,

    #[command(flatten)]
    token: TokenArgs,
}

fn address_template(text: &str) -> Result<String, String> {
    if !text.contains(POD) {
        return Err(format!("write {POD} in place of the pod's name"));
    }
    text.replace(POD, "pod-0").parse::<AdminUrl>()?;
    Ok(text.to_owned())
}

impl RolloutArgs {
    fn access(&self, pod: &Pod) -> anyhow::Result<Access> {
        let url = self.admin.replace(POD, &pod.name).parse::<AdminUrl>();
        let url = url.map_err(anyhow::Error::msg)?;
        Ok(Access {
            address: url.address,
            token: self.token.token()?,
            tls: url.is_tls.then(|| Trust {
                ca: self.tls_ca.clone(),
                identity: None,
            }),
            authorization: None,
        })
    }

    async fn probe(&self, set: &StatefulSet) -> anyhow::Result<Vec<Health>> {
        let probes = set.pods.iter().map(|pod| async move {
            Ok(if set.name == self.brokers {
                probe::broker(pod, &self.access(pod)?).await
            } else {
                probe::zookeeper(pod, self.zookeeper_port).await
            })
        });
        join_all(probes).await.into_iter().collect()
    }
}

/// Returns only if the token cannot be read at the start.
pub(super) async fn rollout(api: &Api, args: &RolloutArgs) -> anyhow::Result<()> {
    args.token.token()?;
    let mut controller = Controller {
        api,
        args,
        addresses: BTreeMap::new(),
        waiting_since: None,
        checked_size: None,
    };
    let mut logged = String::new();
    loop {
        let result = controller.reconcile().await;
        let (line, pause) = match result {
            Ok(None) => ("all pods have the current revision".to_owned(), PAUSE_IDLE),
            Ok(Some(progress)) => (progress, PAUSE_ACTIVE),
            Err(error) => (format!("waiting: {error:#}"), PAUSE_IDLE),
        };
        if line != logged {
            tracing::info!("{line}");
            logged = line;
        }
        sleep(pause).await;
    }
}

struct Controller<'a> {
    api: &'a Api,
    args: &'a RolloutArgs,
    /// For each StatefulSet, the addresses of its pods and when they were first seen.
    addresses: BTreeMap<String, (Vec<Option<IpAddr>>, Instant)>,
    waiting_since: Option<Instant>,
    /// The number of broker pods that was last compared with the members of the cluster.
    checked_size: Option<usize>,
}

impl Controller<'_> {
    /// Takes at most one step and describes it. `None` if no pod is outdated.
    async fn reconcile(&mut self) -> anyhow::Result<Option<String>> {
        let groups = self.observe().await?;
        let brokers = &groups.last().expect("the brokers are always observed").set;
        self.check_size(brokers).await?;
        let reason = match plan::next(&groups) {
            Step::Done => {
                self.waiting_since = None;
                return Ok(None);
            }
            Step::Wait(reason) => reason,
            Step::Replace(pod) => match self.evict(pod) {
                Ok(()) => {
                    self.waiting_since = None;
                    let message = format!("replacing {}", pod.name);
                    self.record(brokers, "Normal", "ReplacingPod", &message);
                    return Ok(Some(message));
                }
                Err(error) => format!("{error:#}"),
            },
        };
        if self
            .waiting_since
            .get_or_insert_with(Instant::now)
            .elapsed()
            >= STALLED_AFTER
        {
            self.waiting_since = None;
            self.record(brokers, "Warning", "RolloutWaiting", &reason);
        }
        Ok(Some(format!("waiting: {reason}")))
    }

    /// Contacts the servers only if their answers can lead to an eviction.
    async fn observe(&mut self) -> anyhow::Result<Vec<Group>> {
        let mut groups = Vec::new();
        for name in self.args.zookeeper.iter().chain([&self.args.brokers]) {
            let set = StatefulSet::read(self.api, name)?;
            let current: (Vec<_>, _) =
                (set.pods.iter().map(|pod| pod.ip).collect(), Instant::now());
            let known = self
                .addresses
                .entry(name.clone())
                .or_insert_with(|| current.clone());
            if known.0 != current.0 {
                *known = current;
            }
            let has_new_addresses = known.1.elapsed() < self.args.dns_cache.0;
            groups.push(Group {
                set,
                health: Vec::new(),
                has_new_addresses,
            });
        }
        if groups.iter().any(|it| !it.set.is_updated())
            && groups.iter().all(|it| it.set.pending_change().is_none())
        {
            for group in &mut groups {
                group.health = self.args.probe(&group.set).await?;
            }
        }
        Ok(groups)
    }

    /// Warns once if the StatefulSet was scaled down without `cluster remove`, which leaves the quorum as large as it was.
    async fn check_size(&mut self, set: &StatefulSet) -> anyhow::Result<()> {
        let is_due = self.checked_size != Some(set.size) && set.pending_change().is_none();
        let Some(pod) = set.pods.iter().find(|pod| is_due && pod.ip.is_some()) else {
            return Ok(());
        };
        let Ok(status) = membership(&self.args.access(pod)?).await else {
            return Ok(());
        };
        self.checked_size = Some(set.size);
        let (members, pods) = (status.replicas as usize, set.size);
        if members > pods && ZooKeeperState::parse(&status.zookeeper) != ZooKeeperState::Unused {
            let message = format!(
                "the cluster has {members} members, but {} is scaled to {pods}: scale it back, and resize with `helm upgrade` or `replicamq cluster remove`",
                set.name
            );
            tracing::warn!("{message}");
            self.record(set, "Warning", "TooFewPods", &message);
        }
        Ok(())
    }

    /// The disruption budget serializes this with node drains, and the precondition protects a newer pod of the same name.
    fn evict(&self, pod: &Pod) -> anyhow::Result<()> {
        let eviction = json!({
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": pod.name},
            "deleteOptions": {"preconditions": {"uid": pod.uid}},
        });
        self.api
            .create(&format!("pods/{}/eviction", pod.name), &eviction)
    }

    /// Adds an Event, which `kubectl describe` shows for the StatefulSet.
    fn record(&self, set: &StatefulSet, severity: &str, reason: &str, message: &str) {
        let now = UNIX_EPOCH + Duration::from_millis(clock::unix_ms());
        let now = humantime::format_rfc3339_seconds(now).to_string();
        let event = json!({
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"generateName": format!("{}-", set.name)},
            "involvedObject": {
                "apiVersion": "apps/v1",
                "kind": "StatefulSet",
                "namespace": self.api.namespace,
                "name": set.name,
                "uid": set.uid,
            },
            "source": {"component": "replicamq-rollout"},
            "type": severity,
            "reason": reason,
            "message": message,
            "firstTimestamp": now,
            "lastTimestamp": now,
            "count": 1,
        });
        if let Err(error) = self.api.create("events", &event) {
            tracing::warn!("{error:#}");
        }
    }
}
