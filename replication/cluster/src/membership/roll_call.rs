//! Keeps a node from founding a cluster until every node in `members` has declared that it belongs to none.
//!
//! A node whose directory knows its cluster declares nothing. It recreates that cluster, which ends the wait.

pub(super) mod verdict;

use std::collections::BTreeMap;

use replicamq_quorum::NodeId;
use tokio::time::timeout;
use zookeeper_client as zk;

use self::verdict::{Declaration, Verdict, decide};
use super::join::random_id;
use super::run::{Broken, Runner, Session};
use super::view::{Watches, get_all, list};
use super::znodes::{ClusterNode, FORMAT, Paths, to_json};
use crate::limits::WARN_EVERY;

/// Declarations are ephemeral children of `zk_path`, which earlier releases never list.
const PREFIX: &str = "founding-";

type Declarations = BTreeMap<i64, Declaration>;

fn path(paths: &Paths, number: i64) -> String {
    format!("{}/{PREFIX}{number:010}", paths.root)
}

/// Whether a cluster exists, and the readable declarations.
async fn read(
    client: &zk::Client,
    paths: &Paths,
    watches: &mut Watches,
) -> Result<(bool, Declarations), zk::Error> {
    let names = list(client, &paths.root, watches).await?;
    let number = |name: &String| name.strip_prefix(PREFIX)?.parse().ok();
    let numbers: Vec<i64> = names.iter().filter_map(number).collect();
    let znodes: Vec<String> = numbers.iter().map(|one| path(paths, *one)).collect();
    let contents = get_all(client, &znodes, watches).await?;
    let found = numbers.into_iter().zip(contents);
    let declared =
        found.filter_map(|(number, data)| Some((number, serde_json::from_slice(&data?).ok()?)));
    let exists = client.check_stat(&paths.cluster).await?.is_some();
    Ok((exists, declared.collect()))
}

impl Runner {
    /// Whether `members` is set and this node knows no cluster.
    pub(super) fn needs_roll_call(&self) -> bool {
        !self.config.members.is_empty() && self.config.cluster.is_none() && self.joined.is_none()
    }

    /// Returns once ZooKeeper has a cluster, founded by this node or by another.
    pub(super) async fn roll_call(&mut self, session: &mut Session) -> Result<(), Broken> {
        let (client, paths) = (session.client.clone(), session.paths.clone());
        session.during(client.sync(&paths.root)).await?;
        self.create_root(session).await?;
        let mut watches = Watches::default();
        loop {
            let (exists, declared) = session.during(read(&client, &paths, &mut watches)).await?;
            let own = self.declaration(&declared);
            let is_own = |(_, one): &(&i64, &Declaration)| one.incarnation == own.incarnation;
            if exists {
                for (number, _) in declared.iter().filter(is_own) {
                    self.delete(session, &path(&paths, *number)).await?;
                }
                return Ok(());
            }
            let data = to_json(&own);
            match declared.iter().rfind(is_own) {
                None => {
                    let options = zk::CreateMode::EphemeralSequential.with_acls(self.acls());
                    let znode = format!("{}/{PREFIX}", paths.root);
                    session
                        .during(client.create(&znode, &data, &options))
                        .await?;
                }
                Some((number, written)) if *written != own => {
                    let znode = path(&paths, *number);
                    session.during(client.set_data(&znode, &data, None)).await?;
                }
                Some(_) => self.act(session, &own, &declared).await?,
            }
            // Every write above fires a watch. The timeout repeats the log line.
            let changed = async { Ok(timeout(WARN_EVERY, watches.fired()).await.is_ok()) };
            session.during(changed).await?;
        }
    }

    fn declaration(&self, declared: &Declarations) -> Declaration {
        Declaration {
            node: self.config.node.to_string(),
            incarnation: self.config.incarnation.clone(),
            members: self.config.members.iter().map(NodeId::to_string).collect(),
            empty: self.config.is_empty && !self.has_history(),
            seen: declared.keys().next_back().copied(),
        }
    }

    /// Founds the cluster, or reports why not.
    async fn act(
        &mut self,
        session: &mut Session,
        own: &Declaration,
        declared: &Declarations,
    ) -> Result<(), Broken> {
        let (replicas, root) = (self.config.replicas, session.paths.root.clone());
        let reason = match decide(own, replicas, declared) {
            Verdict::Found => return self.found(session, declared, false).await,
            Verdict::Recreate => return self.found(session, declared, true).await,
            Verdict::WaitFor(nodes) => format!(
                "waiting for {} to start: ZooKeeper has no cluster at {root}, and a new one is founded only when every node in `members` has reported that it is empty",
                nodes.join(", ")
            ),
            Verdict::Unlisted => format!(
                "waiting for a cluster at {root}: this node cannot found one, because `members` does not list {}",
                own.node
            ),
            Verdict::Incomplete => format!(
                "waiting for a cluster at {root}: this node cannot found one, because replicas = {replicas} but `members` lists only {}",
                own.members.len()
            ),
        };
        self.report_waiting(reason).await;
        Ok(())
    }

    /// Creates the cluster, unless another node has done so or a declaration has gone.
    async fn found(
        &mut self,
        session: &mut Session,
        declared: &Declarations,
        recreated: bool,
    ) -> Result<(), Broken> {
        const ANY_VERSION: i32 = -1;
        self.prepare(session).await?;
        let (client, paths) = (session.client.clone(), session.paths.clone());
        let cluster = to_json(&ClusterNode {
            cluster: random_id(),
            format: FORMAT,
            recreated,
            unused: recreated,
            supersedes: None,
        });
        let mut writer = client.new_multi_writer();
        for number in declared.keys() {
            writer.add_check_version(&path(&paths, *number), ANY_VERSION)?;
        }
        writer.add_create(&paths.cluster, &cluster, &self.persistent())?;
        let written = writer.commit();
        match session
            .during(async { written.await.map_err(zk::Error::from) })
            .await
        {
            Ok(_) if recreated => tracing::warn!(
                "the only data is in a directory that has lost its identity; no master is elected until you accept it: see `replicamq cluster accept-loss --help`"
            ),
            Ok(_) => tracing::info!("all members are empty: founded a cluster at {}", paths.root),
            Err(Broken::Error(zk::Error::NodeExists | zk::Error::NoNode)) => {}
            Err(broken) => return Err(broken),
        }
        Ok(())
    }
}
