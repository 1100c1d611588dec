//! Keeps ZooKeeper's record of a resized cluster in step with the log.

use std::collections::BTreeSet;

use replicamq_quorum::{Epoch, NodeId, Resizing, VoterSet};
use zookeeper_client as zk;

use super::join::parse;
use super::run::{Broken, Runner, Session};
use super::znodes::{ClusterNode, EpochNode, Paths, Places, RESIZED_FORMAT, to_json};

/// Adds the writes that store `record` to a transaction. They fail if `nodes` is no longer at `version`.
pub(super) fn write_record(
    writer: &mut zk::MultiWriter<'_>,
    paths: &Paths,
    (cluster, cluster_version): (ClusterNode, i32),
    (places, version): (Places, i32),
    record: &Resizing,
) -> Result<(), zk::Error> {
    let cluster = ClusterNode {
        format: RESIZED_FORMAT,
        ..cluster
    };
    writer.add_set_data(&paths.cluster, &to_json(&cluster), Some(cluster_version))?;
    let places = to_json(&places.resized(record));
    writer.add_set_data(&paths.nodes, &places, Some(version))
}

impl Runner {
    /// The last voter set in this node's log.
    pub(super) fn own_voters(&self) -> Option<VoterSet> {
        self.commands.voters.borrow().clone()
    }

    /// Marks the cluster as resized if this node's log has a voter set and ZooKeeper has lost its record.
    pub(super) async fn restore_record(&self, session: &mut Session) -> Result<(), Broken> {
        let Some(own) = self.own_voters() else {
            return Ok(());
        };
        let record = Resizing::unpublished(own.nodes);
        let missing = |found: Option<Resizing>| found.is_none().then(|| record.clone());
        while !self.update_record(session, None, missing).await? {}
        Ok(())
    }

    /// Publishes a committed set, and deletes the registrations of other nodes. The master repeats it if it fails.
    pub(super) async fn publish(
        &self,
        session: &mut Session,
        (epoch, voters): (Epoch, VoterSet),
    ) -> Result<(), Broken> {
        let after = |found: Option<Resizing>| {
            let found = found.unwrap_or_else(|| Resizing::unpublished(BTreeSet::new()));
            Some(found.after(&voters, epoch))
        };
        let updated = self.update_record(session, Some(epoch), after).await;
        updated.map(drop)
    }

    /// Replaces the record with the result of `change`, if there is one. A `master` of an epoch changes nothing once
    /// a later one was claimed. False if another write came first.
    async fn update_record(
        &self,
        session: &mut Session,
        master: Option<Epoch>,
        change: impl Fn(Option<Resizing>) -> Option<Resizing>,
    ) -> Result<bool, Broken> {
        let (client, paths) = (session.client.clone(), session.paths.clone());
        let (data, stat) = session.during(client.get_data(&paths.nodes)).await?;
        let places: Places = parse(&paths.nodes, &data)?;
        let Some(record) = change(places.resizing()) else {
            return Ok(true);
        };
        let (data, cluster_stat) = session.during(client.get_data(&paths.cluster)).await?;
        let cluster = (parse(&paths.cluster, &data)?, cluster_stat.version);
        let mut writer = client.new_multi_writer();
        write_record(
            &mut writer,
            &paths,
            cluster,
            (places, stat.version),
            &record,
        )?;
        if let Some(epoch) = master {
            let (data, stat) = session.during(client.get_data(&paths.epoch)).await?;
            if parse::<EpochNode>(&paths.epoch, &data)?.epoch > epoch.0 {
                return Ok(true);
            }
            writer.add_check_version(&paths.epoch, stat.version)?;
            for name in session.during(client.list_children(&paths.nodes)).await? {
                let node = NodeId::new(&name);
                if !record.includes(&node) {
                    writer.add_delete(&paths.node(&node), None)?;
                }
            }
        }
        let written = writer.commit();
        match session
            .during(async { written.await.map_err(zk::Error::from) })
            .await
        {
            Ok(_) => Ok(true),
            Err(Broken::Error(zk::Error::BadVersion | zk::Error::NoNode)) => Ok(false),
            Err(broken) => Err(broken),
        }
    }
}
