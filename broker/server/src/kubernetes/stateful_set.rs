//! A StatefulSet and its pods, as the Kubernetes API reports them.

use std::net::IpAddr;

use anyhow::Context;
use serde_json::Value;

use super::api::Api;

#[derive(Debug, Clone, Default)]
pub(super) struct StatefulSet {
    pub(super) name: String,
    pub(super) uid: String,
    /// The number of pods that it should have.
    pub(super) size: usize,
    /// Whether Kubernetes has processed the latest change. Until then, [`Pod::is_updated`] is unreliable.
    pub(super) is_observed: bool,
    /// In the order of their ordinals. Pods that a scale-down has yet to delete are included.
    pub(super) pods: Vec<Pod>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Pod {
    pub(super) name: String,
    pub(super) uid: String,
    pub(super) ordinal: usize,
    pub(super) ip: Option<IpAddr>,
    pub(super) is_updated: bool,
    /// The result of the readiness probe, which lags by some seconds.
    pub(super) is_ready: bool,
    pub(super) is_terminating: bool,
}

impl StatefulSet {
    pub(super) fn read(api: &Api, name: &str) -> anyhow::Result<Self> {
        let set = api.get(&format!("statefulsets/{name}"))?;
        let set = set.with_context(|| format!("the StatefulSet {name} does not exist"))?;
        let labels = set["spec"]["selector"]["matchLabels"].as_object();
        let terms = labels.into_iter().flatten();
        let terms: Vec<_> = terms
            .map(|(key, value)| format!("{key}={}", text(value)))
            .collect();
        let pods = api.list("pods", &terms.join(","))?;
        let mut pods: Vec<_> = pods.iter().filter_map(|pod| Pod::of(&set, pod)).collect();
        pods.sort_by_key(|pod| pod.ordinal);
        Ok(Self {
            name: name.to_owned(),
            uid: text(&set["metadata"]["uid"]),
            size: set["spec"]["replicas"].as_u64().unwrap_or(1).try_into()?,
            is_observed: set["status"]["observedGeneration"] == set["metadata"]["generation"],
            pods,
        })
    }

    pub(super) fn is_updated(&self) -> bool {
        self.pods.iter().all(|pod| pod.is_updated)
    }

    /// What Kubernetes is still doing to reach the requested number of pods.
    pub(super) fn pending_change(&self) -> Option<String> {
        let name = &self.name;
        if !self.is_observed {
            return Some(format!("Kubernetes has not processed the change to {name}"));
        }
        let is_leaving = |pod: &&Pod| pod.is_terminating || pod.ordinal >= self.size;
        if let Some(pod) = self.pods.iter().find(is_leaving) {
            return Some(format!("{} is terminating", pod.name));
        }
        let is_missing = |ordinal: &usize| self.pods.iter().all(|pod| pod.ordinal != *ordinal);
        let missing = (0..self.size).find(is_missing)?;
        Some(format!("{name}-{missing} does not exist"))
    }
}

impl Pod {
    /// `None` if the pod has the labels of the set but does not belong to it.
    fn of(set: &Value, pod: &Value) -> Option<Self> {
        let (metadata, status) = (&pod["metadata"], &pod["status"]);
        let mut owners = metadata["ownerReferences"].as_array()?.iter();
        owners.find(|owner| owner["uid"] == set["metadata"]["uid"])?;
        let name = text(&metadata["name"]);
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        Some(Self {
            ordinal: name.rsplit_once('-')?.1.parse().ok()?,
            name,
            uid: text(&metadata["uid"]),
            ip: text(&status["podIP"]).parse().ok(),
            is_updated: metadata["labels"]["controller-revision-hash"]
                == set["status"]["updateRevision"],
            is_ready: conditions.any(|it| it["type"] == "Ready" && it["status"] == "True"),
            is_terminating: !metadata["deletionTimestamp"].is_null(),
        })
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
