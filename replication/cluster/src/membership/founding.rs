//! Creates a cluster's path in ZooKeeper, and settles which cluster owns it.
//!
//! After ZooKeeper has lost its data, an empty node without the key `members` founds a new cluster. That
//! cluster yields to a node with data, but only until an epoch is claimed in it.

use replicamq_quorum::{Epoch, Position};
use zookeeper_client as zk;

use super::RefusedMembership;
use super::join::parse;
use super::run::{Broken, Runner, Session};
use super::znodes::{ClusterNode, EpochNode, FORMAT, Places, to_json};

impl Runner {
    /// Creates `zk_path` unless it exists. ZooKeeper checks the parent's access list before it reports
    /// that a znode exists, so an existing path must not be created again.
    pub(super) async fn create_root(&self, session: &mut Session) -> Result<(), Broken> {
        let (client, root) = (session.client.clone(), session.paths.root.clone());
        if session.during(client.check_stat(&root)).await?.is_some() {
            return Ok(());
        }
        let created = async {
            if let Some((parent, _)) = root.rsplit_once('/')
                && !parent.is_empty()
                && client.check_stat(parent).await?.is_none()
            {
                let acls = self.parent_access_list();
                let options = zk::CreateMode::Persistent.with_acls(zk::Acls::new(&acls));
                client.mkdir(parent, &options).await?;
            }
            client.create(&root, b"", &self.persistent()).await
        };
        match session.during(created).await {
            Ok(_) | Err(Broken::Error(zk::Error::NodeExists)) => Ok(()),
            Err(Broken::Error(zk::Error::NoAuth)) if self.joined.is_none() => {
                Err(Broken::Refused(RefusedMembership::CannotCreate {
                    path: root,
                }))
            }
            Err(broken) => Err(broken),
        }
    }

    /// Other clusters may create their paths below the same parent, but cannot delete this one's.
    fn parent_access_list(&self) -> Vec<zk::Acl> {
        let anyone = |permission| zk::Acl::new(permission, zk::AuthId::anyone());
        if self.config.password.is_none() {
            return vec![anyone(zk::Permission::ALL)];
        }
        vec![
            zk::Acl::new(zk::Permission::ALL, zk::AuthId::authed()),
            anyone(zk::Permission::READ | zk::Permission::CREATE),
        ]
    }

    /// Whether this node has ever voted or stored an entry.
    pub(super) fn has_history(&self) -> bool {
        let past = self.config.past.max(self.advert().past);
        past.held != Position::default() || past.promised != Epoch::default()
    }

    /// Replaces the cluster that was `found`, at this `version` of its znode, by this node's cluster
    /// `store`, or refuses this node. After `Ok`, the caller reads the znode again.
    pub(super) async fn supersede(
        &self,
        session: &mut Session,
        store: &str,
        found: ClusterNode,
        version: i32,
    ) -> Result<(), Broken> {
        let (client, paths) = (session.client.clone(), session.paths.clone());
        let (store, path) = (store.to_owned(), paths.root.clone());
        if found.supersedes.as_ref() == Some(&store) {
            return Err(Broken::Refused(RefusedMembership::Superseded {
                store,
                path,
            }));
        }
        let (epoch, epoch_stat) = session.during(client.get_data(&paths.epoch)).await?;
        let (places, places_stat) = session.during(client.get_data(&paths.nodes)).await?;
        let replicas = self.config.replicas;
        let yields = (!found.recreated || found.unused)
            && parse::<EpochNode>(&paths.epoch, &epoch)?.epoch == 0
            && (parse::<Places>(&paths.nodes, &places)?.replicas == replicas
                || self.own_voters().is_some());
        if !yields || !self.has_history() {
            let keeper = found.cluster;
            return Err(Broken::Refused(RefusedMembership::OtherCluster {
                store,
                keeper,
                path,
            }));
        }
        let cluster = ClusterNode {
            cluster: store,
            format: FORMAT,
            recreated: true,
            unused: false,
            supersedes: Some(found.cluster),
        };
        let places = Places {
            replicas,
            registered: 0,
            resized: None,
            forced: None,
            recreated: true,
        };
        let mut writer = client.new_multi_writer();
        // Written, not only checked: a claim that is already on its way must fail.
        writer.add_set_data(&paths.epoch, &epoch, Some(epoch_stat.version))?;
        writer.add_set_data(&paths.cluster, &to_json(&cluster), Some(version))?;
        writer.add_set_data(&paths.nodes, &to_json(&places), Some(places_stat.version))?;
        for node in session.during(client.list_children(&paths.nodes)).await? {
            writer.add_delete(&format!("{}/{node}", paths.nodes), None)?;
        }
        let written = writer.commit();
        match session
            .during(async { written.await.map_err(zk::Error::from) })
            .await
        {
            Ok(_) => {
                tracing::warn!(
                    "{path} held a new cluster that never had a master; this node has data, so its cluster replaces that one"
                );
                Ok(())
            }
            Err(Broken::Error(zk::Error::BadVersion | zk::Error::NoNode)) => Ok(()),
            Err(broken) => Err(broken),
        }
    }
}
