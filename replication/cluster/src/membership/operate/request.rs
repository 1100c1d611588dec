//! An operator's request to add or remove a node. The master carries it out, and checks again that it is safe.

use replicamq_proto::reported::MemberRole;
use replicamq_quorum::{NodeId, Resizing, majority};
use zookeeper_client as zk;

use super::super::access_list;
use super::super::resizing::write_record;
use super::super::znodes::{Places, VoterNode, to_json};
use super::{ClusterView, OperateError, Operator, Place, parse};

/// The limit of the `replicas` key.
const VOTERS_MAX: usize = 9;

/// A change of the voting members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Also cancels the removal of that node.
    Add(NodeId),
    /// Like `Add`, even if the node lacks the cluster's users or permission rules.
    ForceAdd(NodeId),
    /// Also cancels the addition of that node.
    Remove(NodeId),
    Replace {
        old: NodeId,
        new: NodeId,
    },
}

fn refused<T>(reason: String) -> Result<T, OperateError> {
    Err(OperateError::Resize(reason))
}

impl ClusterView {
    /// The record that requests `change`, or the reason against it. Repeating a pending request changes nothing.
    pub fn plan(&self, change: &Change) -> Result<Resizing, OperateError> {
        let nodes = self.places.iter().map(|place| place.node.clone());
        let now = self.resizing.clone();
        let now = now.unwrap_or_else(|| Resizing::unpublished(nodes.collect()));
        let (add, remove) = match change.clone() {
            Change::Add(node) | Change::ForceAdd(node) => (Some(node), None),
            Change::Remove(node) => (None, Some(node)),
            Change::Replace { old, new } => (Some(new), Some(old)),
        };
        let wanted = Resizing {
            add,
            remove,
            ..now.clone()
        };
        let cancels_addition =
            wanted.add.is_none() && now.remove.is_none() && wanted.remove == now.add;
        let cancels_removal = wanted.remove.is_none() && wanted.add == now.remove;
        if wanted == now || cancels_addition || cancels_removal {
            return Ok(wanted);
        }
        if let Some(node) = &now.remove {
            return refused(format!(
                "{node} is being removed, and nodes change one at a time: wait until `replicamq cluster nodes` no longer lists it, or cancel with `replicamq cluster add {node}`"
            ));
        }
        if let Some(node) = &now.add {
            return refused(format!(
                "{node} is being added, and nodes change one at a time: start it and wait until it votes, or cancel with `replicamq cluster remove {node}`"
            ));
        }
        check_names(&wanted)?;
        if self.resizing.is_none() {
            self.check_running(wanted.remove.as_ref())?;
        }
        self.check_quorums(&wanted)?;
        Ok(wanted)
    }

    /// The first change replaces the configured size on every node that remains.
    fn check_running(&self, removed: Option<&NodeId>) -> Result<(), OperateError> {
        if self.places.len() < self.replicas {
            return refused(format!(
                "only {} of the cluster's {} nodes have ever joined: start the others first",
                self.places.len(),
                self.replicas
            ));
        }
        for Place { node, role, .. } in &self.places {
            if role.is_none() && removed != Some(node) {
                return refused(format!(
                    "{node} is not running: the first change of size needs every remaining node running"
                ));
            }
        }
        Ok(())
    }

    /// The members must have a quorum now, and those that remain must have one afterwards.
    fn check_quorums(&self, wanted: &Resizing) -> Result<(), OperateError> {
        for without in [None, wanted.remove.as_ref()] {
            let voters = wanted.voters.nodes.iter();
            let voters: Vec<&NodeId> = voters.filter(|node| Some(*node) != without).collect();
            let ready = self.places.iter();
            let ready = ready.filter(|place| place.filled && place.role.is_some());
            let ready = ready.filter(|place| voters.contains(&&place.node)).count();
            let (size, needed) = (voters.len(), majority(voters.len()));
            if ready < needed {
                let without = without.map_or_else(String::new, |node| format!("without {node}, "));
                return refused(format!(
                    "{without}only {ready} of {size} nodes are running and in sync, but a quorum is {needed}: bring the others back first"
                ));
            }
        }
        Ok(())
    }
}

fn check_names(wanted: &Resizing) -> Result<(), OperateError> {
    let voters = &wanted.voters;
    if let Some(node) = wanted
        .add
        .clone()
        .filter(|node| voters.nodes.contains(node))
    {
        return Err(OperateError::AVoter { node });
    }
    match wanted.remove.clone() {
        Some(node) if !voters.nodes.contains(&node) => Err(OperateError::NotAVoter {
            node,
            voters: voters.to_string(),
        }),
        Some(node) if voters.nodes.len() == 1 => {
            refused(format!("{node} is the only member, and cannot be removed"))
        }
        None if voters.nodes.len() >= VOTERS_MAX => {
            refused(format!("a cluster has at most {VOTERS_MAX} nodes"))
        }
        Some(_) | None => Ok(()),
    }
}

impl Operator {
    /// The master's protection that the node being added lacks. The master holds the addition back until it has it.
    pub async fn missing_protection(&self) -> Result<Option<&'static str>, OperateError> {
        let places: Places = self.read(&self.paths.nodes).await?;
        let Some(applicant) = places.applicant() else {
            return Ok(None);
        };
        let live = self.live_members().await?;
        let master = live
            .iter()
            .find(|it| MemberRole::parse(&it.role) == MemberRole::Master);
        let applicant = live.iter().find(|it| it.node == applicant.as_str());
        Ok(master.zip(applicant).and_then(|(master, applicant)| {
            master
                .access
                .as_ref()?
                .missing_from(Some(applicant.access.as_ref()?))
        }))
    }

    /// Records the request, and registers a new node so that it can start. With `dry_run` it only checks.
    pub async fn request(&self, change: &Change, dry_run: bool) -> Result<Resizing, OperateError> {
        let (client, paths) = (&self.client, &self.paths);
        self.during(client.sync(&paths.root)).await?;
        // Read before the view, so that any later change makes the write fail.
        let (places, stat) = self.during(client.get_data(&paths.nodes)).await?;
        let (cluster, cluster_stat) = self.during(client.get_data(&paths.cluster)).await?;
        let view = self.view().await?;
        let record = view.plan(change)?;
        let mut places: Places = parse(&paths.nodes, &places)?;
        if let Change::ForceAdd(node) = change {
            places.forced = Some(node.to_string());
        } else if view.resizing.as_ref() != Some(&record) {
            places.forced = None;
        }
        let places = (places, stat.version);
        let cluster = (parse(&paths.cluster, &cluster)?, cluster_stat.version);
        let mut writer = client.new_multi_writer();
        write_record(&mut writer, paths, cluster, places, &record).map_err(OperateError::Keeper)?;
        let registered = self.during(client.list_children(&paths.nodes)).await?;
        // An empty registration would mark a voter as out of sync, if this request cancels its removal.
        let is_new = |node: &&NodeId| {
            !record.voters.nodes.contains(*node)
                && registered.iter().all(|name| name != node.as_str())
        };
        if let Some(node) = record.add.as_ref().filter(is_new) {
            let acls = access_list(self.access.password.as_deref());
            let options = zk::CreateMode::Persistent.with_acls(acls);
            let (path, data) = (paths.checked_node(node)?, to_json(&VoterNode::default()));
            let added = writer.add_create(&path, &data, &options);
            added.map_err(OperateError::Keeper)?;
        }
        if !dry_run {
            let written = writer.commit();
            self.during(async { written.await.map_err(zk::Error::from) })
                .await?;
        }
        Ok(record)
    }
}

#[cfg(test)]
mod tests {
    use replicamq_quorum::Epoch;

    use super::super::tests::place;
    use super::*;

    /// Capital letters are running nodes, small letters dead ones.
    fn view(names: &str) -> ClusterView {
        let node = |name: char| place(&name.to_lowercase().to_string(), true, name.is_uppercase());
        let places: Vec<Place> = names.chars().map(node).collect();
        ClusterView {
            cluster: "c".to_owned(),
            replicas: places.len(),
            epoch: Epoch(4),
            master: None,
            resizing: None,
            places,
        }
    }

    fn said(view: &ClusterView, change: &str) -> String {
        let change = match change.split_at(1) {
            ("+", node) => Change::Add(NodeId::new(node)),
            (_, node) => Change::Remove(NodeId::new(node)),
        };
        let planned = view.plan(&change);
        planned.map_or_else(|error| error.to_string(), |_| "accepted".to_owned())
    }

    #[test]
    fn a_change_needs_known_names_and_a_quorum_before_and_after() {
        for (names, change, expected) in [
            ("ABC", "+d", "accepted"),
            ("ABc", "-c", "accepted"),
            ("ABC", "+b", "already a member"),
            ("ABC", "-x", "the members are a, b, c"),
            ("A", "-a", "the only member"),
            ("ABCDEFGHI", "+j", "at most 9"),
            ("ABc", "+d", "c is not running"),
            ("Ab", "-b", "only 1 of 2 nodes"),
        ] {
            let said = said(&view(names), change);
            assert!(said.contains(expected), "{names} {change}: {said}");
        }
        let mut resized = view("ABc");
        let nodes = ["a", "b", "c"].map(NodeId::new);
        resized.resizing = Some(Resizing::unpublished(nodes.into()));
        assert_eq!(said(&resized, "+d"), "accepted");
        assert!(said(&resized, "-b").contains("without b, only 1 of 2"));
    }

    #[test]
    fn a_pending_change_is_in_the_way() {
        let mut view = view("ABC");
        let adding = view.plan(&Change::Add(NodeId::new("d"))).unwrap();
        view.resizing = Some(adding);
        assert_eq!(said(&view, "+d"), "accepted");
        assert_eq!(said(&view, "-d"), "accepted");
        assert!(said(&view, "+e").contains("d is being added"));
        assert!(said(&view, "-a").contains("d is being added"));
        view.resizing = self::view("ABC")
            .plan(&Change::Remove(NodeId::new("b")))
            .ok();
        assert_eq!(said(&view, "+b"), "accepted");
        assert!(said(&view, "-c").contains("cancel with `replicamq cluster add b`"));
    }
}
