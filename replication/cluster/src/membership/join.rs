//! Becoming a member: the cluster's id, a voter's place, and our own znode.
//!
//! Every step may be repeated: it is after each disconnection, because the
//! answer to the last attempt may have been lost.

mod newcomer;
mod older_members;

use std::time::Duration;

use replicamq_quorum::{Epoch, NodeId, Resizing};
use tokio::time::Instant;
use zookeeper_client as zk;

use super::run::{Broken, Runner, Session};
use super::view::{Watches, get, list};
use super::znodes::{
    ClusterNode, EpochNode, FORMAT, MEMBER, MemberNode, PastRecord, Places, VoterNode, rank,
    to_json,
};
use super::{MembershipEvent, Past, RefusedMembership, Standing, access_list};

/// The znode of a dead process has expired by then, even if its session timeout was longer than this node's.
/// By default, ZooKeeper grants at most 40 s.
const EXPIRY_MAX: Duration = Duration::from_mins(1);

/// A member as it was found.
struct Found {
    path: String,
    rank: i64,
    member: MemberNode,
    owner: i64,
    /// The transaction that last wrote the znode.
    written: i64,
}

impl Runner {
    pub(super) async fn join(&mut self, session: &mut Session) -> Result<(), Broken> {
        self.member = None;
        self.refuse_older_members(session).await?;
        self.screen(session).await?;
        if self.needs_roll_call() {
            self.roll_call(session).await?;
            // Another node may have restored its cluster during the wait.
            self.refuse_older_members(session).await?;
            self.screen(session).await?;
        }
        self.prepare(session).await?;
        let cluster = self.cluster(session).await?;
        self.restore_record(session).await?;
        let standing = self.register(session, cluster.recreated).await?;
        self.enter(session, &cluster).await?;
        self.stand(session, &cluster, Some(standing)).await
    }

    /// Looks what this store counts for, and tells the node if it does not know. `before`: what it counted for
    /// when this process came.
    async fn stand(
        &mut self,
        session: &mut Session,
        cluster: &ClusterNode,
        before: Option<Standing>,
    ) -> Result<(), Broken> {
        // A process that we waited for may have been filled meanwhile, or had the original of
        // this directory and gone on with it.
        let now = self.register(session, cluster.recreated).await?;
        let standing = before.filter(|_| !now.is_lacking()).unwrap_or(now);
        let filled = |known: &(String, Standing)| known.1 == Standing::New;
        // A new node is a known one when it comes back.
        let standing = match standing {
            Standing::Known if self.joined.as_ref().is_some_and(filled) => Standing::New,
            standing => standing,
        };
        let joined = Some((cluster.cluster.clone(), standing));
        let is_news = self.joined != joined;
        let is_first = self.joined.is_none();
        self.joined = joined;
        let is_lacking = self.is_to_be_told(standing);
        // What it knows better than ZooKeeper it says itself, once it is a member.
        if is_first || is_lacking || is_news && !standing.is_lacking() {
            let cluster = cluster.cluster.clone();
            self.tell(MembershipEvent::Joined { cluster, standing })
                .await;
        }
        if is_lacking {
            self.unfilled().await;
        }
        Ok(())
    }

    /// Whether the node believes its store to be whole, and another process went on without it.
    fn is_to_be_told(&self, standing: Standing) -> bool {
        standing.is_lacking() && self.is_succeeded && self.is_filled()
    }

    pub(super) fn acls(&self) -> zk::Acls<'static> {
        access_list(self.config.password.as_deref())
    }

    pub(super) fn persistent(&self) -> zk::CreateOptions<'static> {
        zk::CreateMode::Persistent.with_acls(self.acls())
    }

    /// Makes what every cluster has.
    pub(super) async fn prepare(&mut self, session: &mut Session) -> Result<(), Broken> {
        let paths = session.paths.clone();
        let client = session.client.clone();
        let options = self.persistent();
        // This server of ZooKeeper may be behind: what follows is read as it is now.
        session.during(client.sync(&paths.root)).await?;
        self.create_root(session).await?;
        // It is made after `nodes`: whoever sees it and still makes `nodes`, makes that anew.
        let before = session.during(get(&client, &paths.cluster, false)).await?;
        if let Some((data, ..)) = &before {
            let found = parse::<ClusterNode>(&paths.cluster, data)?;
            found.known(&paths.cluster).map_err(Broken::Refused)?;
        }
        let places = to_json(&Places {
            replicas: self.config.replicas,
            registered: 0,
            recreated: before.is_some(),
            resized: None,
            forced: None,
        });
        let epoch = to_json(&EpochNode {
            epoch: 0,
            master: None,
        });
        for (path, data) in [
            (&paths.nodes, places.as_slice()),
            (&paths.members, b""),
            (&paths.epoch, &epoch),
        ] {
            match session.during(client.create(path, data, &options)).await {
                Ok(_) | Err(Broken::Error(zk::Error::NodeExists)) => {}
                Err(broken) => return Err(broken),
            }
        }
        Ok(())
    }

    /// The cluster's id: ZooKeeper's, or the store's if ZooKeeper lost it, or a new one.
    async fn cluster(&mut self, session: &mut Session) -> Result<ClusterNode, Broken> {
        let path = session.paths.cluster.clone();
        let client = session.client.clone();
        let ours = match (&self.config.cluster, &self.joined) {
            (Some(cluster), _) | (None, Some((cluster, _))) => Some(cluster.clone()),
            (None, None) => None,
        };
        let options = self.persistent();
        loop {
            if let Some((data, stat, _)) = session.during(get(&client, &path, false)).await? {
                let found = parse::<ClusterNode>(&path, &data)?;
                let found = found.known(&path).map_err(Broken::Refused)?;
                match &ours {
                    Some(store) if *store != found.cluster => {
                        self.supersede(session, store, found, stat.version).await?;
                        continue;
                    }
                    _ => return Ok(found),
                }
            }
            if self.needs_roll_call() {
                // The cluster was deleted after the roll call.
                return Err(Broken::Rejoin);
            }
            let data = to_json(&ClusterNode {
                cluster: ours.clone().unwrap_or_else(random_id),
                format: FORMAT,
                recreated: ours.is_some(),
                unused: ours.is_some() && !self.has_history(),
                supersedes: None,
            });
            match session.during(client.create(&path, &data, &options)).await {
                // Read again: it may be somebody else's.
                Ok(_) | Err(Broken::Error(zk::Error::NodeExists)) => {}
                Err(broken) => return Err(broken),
            }
        }
    }

    /// Finds or takes a voter's place. Two nodes cannot take the last one:
    /// both would have to replace the same version of `nodes`.
    async fn register(
        &mut self,
        session: &mut Session,
        recreated: bool,
    ) -> Result<Standing, Broken> {
        let paths = session.paths.clone();
        let client = session.client.clone();
        let path = paths.node(&self.config.node);
        self.is_succeeded = false;
        loop {
            let (data, nodes) = session.during(client.get_data(&paths.nodes)).await?;
            let mut places: Places = parse(&paths.nodes, &data)?;
            let resizing = places.resizing();
            if resizing.is_none() && places.replicas != self.config.replicas {
                self.adopt_size(places.replicas, &paths.root).await?;
            }
            if let Some((data, stat, _)) = session.during(get(&client, &path, false)).await? {
                let known = self.recognise(session, &data, stat.version).await?;
                match known {
                    Some(Standing::New) if recreated || places.recreated || resizing.is_some() => {
                        return Ok(Standing::Known);
                    }
                    Some(standing) => return Ok(standing),
                    None => continue,
                }
            }
            self.check_admitted(session, &places).await?;
            // Where masters have been, an empty directory may be a wiped one: only a store that
            // brings the cluster's id is taken at its own word.
            let recreated = recreated || places.recreated;
            let fresh = match resizing {
                Some(_) => self.brings_store(),
                None => places.registered < places.replicas && (!recreated || self.brings_store()),
            };
            let recreated = recreated || resizing.is_some();
            places.registered += usize::from(fresh);
            let voter = VoterNode {
                store: fresh.then(|| self.config.store.clone()),
                replication: self.config.replication_address.clone(),
                process: None,
                accepted: false,
                past: PastRecord::default(),
            };
            let mut writer = client.new_multi_writer();
            writer.add_set_data(&paths.nodes, &to_json(&places), Some(nodes.version))?;
            writer.add_create(&path, &to_json(&voter), &self.persistent())?;
            let written = writer.commit();
            match session
                .during(async { written.await.map_err(zk::Error::from) })
                .await
            {
                Ok(_) if fresh && recreated => return Ok(Standing::Known),
                Ok(_) if fresh => return Ok(Standing::New),
                Ok(_) => return Ok(Standing::Unfilled),
                // Somebody registered at the same time: look again.
                Err(Broken::Error(zk::Error::BadVersion | zk::Error::NodeExists)) => {}
                Err(broken) => return Err(broken),
            }
        }
    }

    /// Refuses a node that has a configured size, or already counts quorums by another one.
    async fn adopt_size(&mut self, recorded: usize, path: &str) -> Result<(), Broken> {
        if !self.config.adopts_size || self.joined.is_some() || recorded == 0 {
            return Err(Broken::Refused(RefusedMembership::Replicas {
                path: path.to_owned(),
                keeper: recorded,
                node: self.config.replicas,
            }));
        }
        self.config.replicas = recorded;
        self.tell(MembershipEvent::Size(recorded)).await;
        Ok(())
    }

    /// Refuses a node without a registration unless the cluster has a vacancy, or lists the node.
    async fn check_admitted(&self, session: &mut Session, places: &Places) -> Result<(), Broken> {
        let (client, path) = (session.client.clone(), session.paths.nodes.clone());
        // No election needs a new directory, so it gets no benefit of the doubt from a record that may be outdated.
        let admits = |record: &Resizing| {
            record.admits(&self.config.node, self.own_voters().as_ref())
                && (!self.needs_roll_call() || record.includes(&self.config.node))
        };
        let voters = match places.resizing() {
            Some(record) if admits(&record) => return Ok(()),
            Some(record) => record.voters.nodes.iter().map(NodeId::to_string).collect(),
            None => session.during(client.list_children(&path)).await?,
        };
        if voters.len() >= places.replicas {
            return Err(Broken::Refused(self.stranger(session, voters)));
        }
        if self.needs_roll_call() && !self.config.members.contains(&self.config.node) {
            return Err(Broken::Refused(RefusedMembership::Config {
                name: "node",
                value: self.config.node.to_string(),
                why: "`members` does not list it, so it would take the place of another node: correct one of the two keys".to_owned(),
            }));
        }
        Ok(())
    }

    /// Whether this store was part of the cluster, and is not known to lack what it held.
    fn brings_store(&self) -> bool {
        match &self.joined {
            Some((_, Standing::Unfilled | Standing::Outdated(_))) => self.is_filled(),
            Some((_, Standing::New | Standing::Known)) => true,
            None => self.config.cluster.is_some(),
        }
    }

    /// We have a place: with this store? `None` if the znode changed meanwhile.
    async fn recognise(
        &mut self,
        session: &mut Session,
        data: &[u8],
        version: i32,
    ) -> Result<Option<Standing>, Broken> {
        let path = session.paths.node(&self.config.node);
        let voter: VoterNode = parse(&path, data)?;
        let (client, epoch) = (session.client.clone(), session.paths.epoch.clone());
        let (data, _) = session.during(client.get_data(&epoch)).await?;
        let epoch = Epoch(parse::<EpochNode>(&epoch, &data)?.epoch);
        let own = Some(self.config.incarnation.clone());
        let is_other = voter.process.is_some() && voter.process != own;
        // One that was set back tells of processes before this one.
        let is_current = epoch >= self.advert().past.promised;
        self.is_succeeded = self.joined.is_some() && is_other && is_current;
        self.config.is_filling &= !self.is_filled();
        let standing = self.standing(&voter, epoch);
        if self.is_to_be_told(standing) {
            // First of all: nobody else is to find a node that believes this.
            return Ok(Some(standing));
        }
        let mut place = voter.clone();
        place
            .replication
            .clone_from(&self.config.replication_address);
        if self.member.is_some() && self.config.is_filling {
            place.store = None;
        }
        if self.member.is_some() && (self.config.is_filling || !standing.is_lacking()) {
            place.process = own;
        }
        if place != voter {
            let client = session.client.clone();
            let data = to_json(&place);
            match session
                .during(client.set_data(&path, &data, Some(version)))
                .await
            {
                Ok(_) => {}
                Err(Broken::Error(zk::Error::BadVersion | zk::Error::NoNode)) => return Ok(None),
                Err(broken) => return Err(broken),
            }
        }
        Ok(Some(standing))
    }

    fn standing(&mut self, voter: &VoterNode, epoch: Epoch) -> Standing {
        if self.config.is_filling || !self.is_ours(voter) {
            return Standing::Unfilled;
        }
        let past = Past::from(voter.past);
        if let Some(outdated) = self.outdated(past) {
            return outdated;
        }
        self.past = self.past.max(past);
        if epoch == Epoch::default() {
            Standing::New
        } else {
            Standing::Known
        }
    }

    /// Whether a place is that of this store. One that is being filled is told by its process, which may have ended
    /// before it could say that it was done.
    fn is_ours(&self, voter: &VoterNode) -> bool {
        match (&voter.store, &voter.process) {
            (Some(store), _) => *store == self.config.store,
            (None, Some(process)) => self.config.predecessors.contains(process),
            (None, None) => false,
        }
    }

    /// Whether this directory once had more behind it, or a copy of it has. Later in the life of a process it is
    /// this process that wrote what it has, unless another one came.
    fn outdated(&self, past: Past) -> Option<Standing> {
        let own = match &self.joined {
            None => self.config.past,
            Some((_, outdated @ Standing::Outdated(_))) => return Some(*outdated),
            Some(_) if self.is_succeeded => self.advert().past,
            Some(_) => return None,
        };
        own.lacks(&past).then_some(Standing::Outdated(past))
    }

    fn stranger(&self, session: &Session, mut voters: Vec<String>) -> RefusedMembership {
        voters.sort();
        RefusedMembership::Stranger {
            node: self.config.node.clone(),
            path: session.paths.root.clone(),
            replicas: voters.len(),
            voters: voters.join(", "),
        }
    }

    /// Makes our znode, unless it is there; takes away that of a process before us
    /// which is known to be gone, and waits for that of any other to go.
    async fn enter(&mut self, session: &mut Session, cluster: &ClusterNode) -> Result<(), Broken> {
        let client = session.client.clone();
        let us = session.client.session_id().0;
        // What an expired session leaves goes within its timeout; one more for clocks that differ.
        let patience = Instant::now() + 2 * client.session_timeout();
        let mut made: Option<i64> = None;
        loop {
            let mut other: Option<Found> = None;
            let mut own: Option<Found> = None;
            for found in self.namesakes(session).await? {
                let incarnation = &found.member.incarnation;
                if *incarnation == self.config.incarnation {
                    if found.owner == us {
                        own = Some(found);
                    } else {
                        // Ours, of a session that we lost.
                        self.delete(session, &found.path).await?;
                    }
                } else if self.config.predecessors.contains(incarnation) {
                    tracing::info!(
                        node = %self.config.node,
                        znode = %found.path,
                        "removing the znode of a terminated process that used this data directory, without waiting for its session to expire"
                    );
                    self.delete(session, &found.path).await?;
                } else {
                    other = Some(found);
                }
            }
            match (own, other) {
                (Some(own), None) => {
                    if made == Some(own.rank) {
                        tracing::info!(node = %self.config.node, rank = own.rank, "joined the cluster at {}", session.paths.root);
                    }
                    self.member = Some(own.path);
                    return Ok(());
                }
                (None, None) => {
                    if self.joined.is_some() {
                        self.stand(session, cluster, None).await?;
                    }
                    let data = to_json(&MemberNode::new(&self.config, &self.advert()));
                    let options = zk::CreateMode::EphemeralSequential.with_acls(self.acls());
                    let path = session.paths.member(MEMBER);
                    let created = client.create(&path, &data, &options);
                    made = Some(session.during(created).await?.1.into_i64());
                }
                // Both came at once: the later goes back and waits.
                (Some(own), Some(other)) if own.rank < other.rank => {
                    self.member = Some(own.path);
                    return Ok(());
                }
                (own, Some(other)) => {
                    if let Some(own) = own {
                        self.delete(session, &own.path).await?;
                    }
                    self.outwait(session, other, patience).await?;
                }
            }
        }
    }

    /// All members under our name.
    async fn namesakes(&mut self, session: &mut Session) -> Result<Vec<Found>, Broken> {
        let client = session.client.clone();
        let paths = session.paths.clone();
        session.during(client.sync(&paths.members)).await?;
        let names = session.during(client.list_children(&paths.members)).await?;
        let mut found = read_members(session, names).await?;
        found.retain(|one| one.member.node == self.config.node.as_str());
        Ok(found)
    }

    pub(super) async fn delete(&mut self, session: &mut Session, path: &str) -> Result<(), Broken> {
        let client = session.client.clone();
        match session.during(client.delete(path, None)).await {
            Ok(()) | Err(Broken::Error(zk::Error::NoNode)) => Ok(()),
            Err(broken) => Err(broken),
        }
    }

    /// Waits for the znode of another process under our name to go.
    async fn outwait(
        &mut self,
        session: &mut Session,
        other: Found,
        patience: Instant,
    ) -> Result<(), Broken> {
        let duplicate = Broken::Refused(RefusedMembership::Duplicate {
            node: self.config.node.clone(),
            address: other.member.replication,
        });
        if self.screening().is_some() {
            // The screening saw no such znode, so a running process has just created it.
            return Err(duplicate);
        }
        let left = patience.saturating_duration_since(Instant::now());
        tracing::warn!(
            node = %self.config.node,
            znode = %other.path,
            "another process is registered with this node's id; waiting up to {} ms for its session to expire, in case it is a crashed run of this node",
            left.as_millis()
        );
        let client = session.client.clone();
        let (stat, watcher) = session
            .during(client.check_and_watch_stat(&other.path))
            .await?;
        if stat.is_none() {
            return Ok(());
        }
        let gone = session.during(async { Ok(watcher.changed().await) });
        match tokio::time::timeout_at(patience, gone).await {
            Ok(gone) => gone.map(drop),
            Err(_) => Err(duplicate),
        }
    }
}

/// All members, with a watch on their list. The cluster need not exist yet.
async fn watch_members(session: &mut Session, watches: &mut Watches) -> Result<Vec<Found>, Broken> {
    let (client, path) = (session.client.clone(), session.paths.members.clone());
    let names = match session.during(list(&client, &path, watches)).await {
        Err(Broken::Error(zk::Error::NoNode)) => Vec::new(),
        names => names?,
    };
    read_members(session, names).await
}

/// The members with these znode names, except those that have gone or cannot be parsed.
async fn read_members(session: &mut Session, names: Vec<String>) -> Result<Vec<Found>, Broken> {
    let client = session.client.clone();
    let mut found = Vec::new();
    for name in names {
        let (path, Some(rank)) = (session.paths.member(&name), rank(&name)) else {
            continue;
        };
        let Some((data, stat, _)) = session.during(get(&client, &path, false)).await? else {
            continue;
        };
        if let Ok(member) = serde_json::from_slice(&data) {
            found.push(Found {
                path,
                rank,
                member,
                owner: stat.ephemeral_owner,
                written: stat.mzxid,
            });
        }
    }
    Ok(found)
}

/// A znode that somebody else wrote; damage is the operator's.
pub(super) fn parse<'a, T: serde::Deserialize<'a>>(
    path: &str,
    data: &'a [u8],
) -> Result<T, Broken> {
    serde_json::from_slice(data).map_err(|error| {
        Broken::Refused(RefusedMembership::Config {
            name: "zk_path",
            value: path.to_owned(),
            why: format!("the znode does not contain ReplicaMQ data: {error}"),
        })
    })
}

/// Two clusters never have the same.
pub(super) fn random_id() -> String {
    format!("{:032x}", rand::random::<u128>())
}
