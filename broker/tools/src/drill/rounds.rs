//! The rounds of `drill kill-master`.

use std::fs::File;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use replicamq_proto::admin::v1::StatusResponse;
use replicamq_transport::clock;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::backlog::Backlog;
use super::cleanup::{CLEANUP_TIMEOUT, remove_queues};
use super::cluster::{Cluster, POLL_INTERVAL};
use super::interruption::Interruption;
use super::load::{Gate, Load, LoadPlan};
use super::others::{Census, OtherClients};
use super::report::{self, ClusterFacts, DrillFacts};
use super::summary::{Row, Summary, heading};
use super::target::Target;
use super::{Fault, KillMasterArgs};
use crate::client::{BrokerUri, Failover, Opening};
use crate::status::{Destination, Report};
use crate::terminal;

/// How often a condition is looked at; what is measured does not depend on it.
const POLL: Duration = Duration::from_millis(10);
/// A broker that hangs is not waited for longer.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

struct Rounds<'a> {
    args: &'a KillMasterArgs,
    target: Target,
    cluster: Cluster,
    load: Load,
    backlog: Backlog,
    /// Waits for the other clients while the round goes on.
    observer: JoinSet<OtherClients>,
    interruption: Interruption,
    rows: Vec<Row>,
    /// The node that is down or hangs because of us.
    victim: Option<String>,
}

pub(super) async fn run(args: KillMasterArgs) -> anyhow::Result<()> {
    let mut target = Target::new(&args).await?;
    args.confirm.question(&format!(
        "Stop the master of {} {} times? All its clients will see the failovers.",
        target.description(),
        args.rounds
    ))?;
    let create = |path| File::create(path).context("create --report");
    let report_file = args.report.as_ref().map(create).transpose()?;
    target.start_missing(&args).await?;
    let nodes = target.nodes(&args).await?;
    terminal::remark(&format!(
        "waiting until {} nodes follow one master",
        nodes.len()
    ));
    let ready = async {
        let limit = args.catch_up_timeout.0;
        let cluster = Cluster::discover(nodes, args.load_balancer, limit).await?;
        let status = cluster.caught_up(limit).await?;
        anyhow::Ok((cluster, status))
    };
    let (cluster, status) = ready.await.context("the cluster is not ready")?;
    cluster.mode.check(args.signal)?;
    let mut plan = load_plan(&args, &cluster, &status)?;
    if plan.opening.login.is_none()
        && let Some((user, password)) = target.client_login()?
    {
        plan.opening.login = Some(user.reveal().to_owned());
        plan.opening.passcode = Some(password.reveal().to_owned());
    }
    let facts = DrillFacts::of(&args, &plan);
    let backlog = Backlog::new(&plan);
    let load = Load::start(plan).await.context(
        "cannot connect the drill's clients, whose options are --brokers, --brokers-tls-ca, --login and --passcode-file",
    )?;
    let mut rounds = Rounds {
        args: &args,
        target,
        cluster,
        load,
        backlog,
        observer: JoinSet::new(),
        interruption: Interruption::listen()?,
        rows: Vec::new(),
        victim: None,
    };
    let done = rounds.all().await;
    rounds.finish(done, facts, report_file).await
}

fn load_plan(
    args: &KillMasterArgs,
    cluster: &Cluster,
    status: &StatusResponse,
) -> anyhow::Result<LoadPlan> {
    let mut broker = match &args.brokers {
        Some(brokers) => brokers.clone(),
        None => BrokerUri {
            addresses: cluster.stomp_endpoints(status)?,
            failover: None,
        },
    };
    let failover = broker.failover.get_or_insert_with(Failover::default);
    failover.timeout.get_or_insert(args.timeout.0);
    Ok(LoadPlan {
        opening: Opening {
            heart_beat: args.heart_beat.0,
            timeout: CONNECT_TIMEOUT,
            ..args.client.opening(&broker, &cluster.nodes()[0].admin)?
        },
        broker,
        pairs: args.pairs.get() as usize,
        rate: args.rate,
        in_flight: args.in_flight.get(),
        size: args.size as usize,
        holds_latest: args.signal != Fault::Terminate,
        run: format!("{:08x}", rand::random::<u32>()),
    })
}

impl Rounds<'_> {
    async fn all(&mut self) -> anyhow::Result<()> {
        if !self.args.json {
            terminal::line(&heading(self.cluster.mode)).map_err(terminal::Output)?;
        }
        for round in 1..=self.args.rounds.get() {
            let row = self
                .round(round)
                .await
                .with_context(|| format!("round {round}"))?;
            let text = if self.args.json {
                serde_json::to_string(&row).context("write a row as JSON")?
            } else {
                row.line()
            };
            terminal::line(&text).map_err(terminal::Output)?;
            terminal::flush().map_err(terminal::Output)?;
            self.rows.push(row);
            self.load.counts().require_clean()?;
        }
        tokio::select! {
            checked = self.backlog.check(self.args.timeout.0) => checked.context("the backlog"),
            error = self.interruption.happens() => Err(error),
        }
    }

    async fn round(&mut self, round: u32) -> anyhow::Result<Row> {
        let before = self.load.counts();
        if round == 1 {
            self.store_backlog().await?;
        }
        self.start_load(self.args.load.0).await?;
        let census = self.census().await?;
        let old_master = self.stoppable_master().await?;
        self.load.arm();
        let signalled = report::timestamp();
        let began_ns = clock::monotonic_ns();
        self.victim = Some(old_master.clone());
        let exact = self.target.fault(&old_master, self.args.signal).await?;
        self.wait("a new master to serve every client", Load::has_moved)
            .await?;
        let timeline = self.load.timeline();
        // Where the signal takes its time to arrive, the old master's last answer tells when it did.
        let signal_ns = if exact {
            began_ns
        } else {
            began_ns.max(timeline.last_old_ns)
        };
        let suspended = (self.args.signal == Fault::Stop).then_some(old_master.as_str());
        let master = self
            .master(suspended)
            .await
            .context("find the new master")?;
        if let Some(census) = census {
            let (access, limit) = (self.cluster.admin(&master.node)?, self.args.timeout.0);
            let own = 2 * u64::from(self.args.pairs.get());
            self.observer
                .spawn_local(census.await_return(access, own, signal_ns, limit));
        }
        let healed_ns = self.restart(&old_master, began_ns).await?;
        self.load.set(Gate::Pause);
        let drained = self
            .wait("all acknowledged messages to arrive", Load::is_drained)
            .await;
        tokio::select! {
            status = self.cluster.caught_up(self.args.catch_up_timeout.0) => drop(status?),
            error = self.interruption.happens() => return Err(error),
        }
        let caught_up_ms = (clock::monotonic_ns() - healed_ns) / 1_000_000;
        let counts = self.load.counts().since(before);
        if counts.missing == 0 {
            drained?;
            self.emptied().await?;
        }
        let since = |ns: u64| ns.saturating_sub(signal_ns) / 1_000_000;
        let acknowledged = || timeline.acknowledged_ns.values().copied();
        Ok(Row {
            round,
            old_master,
            new_master: master.node,
            epoch: master.epoch,
            acknowledged_ms: since(acknowledged().min().unwrap_or(0)),
            all_acknowledged_ms: since(acknowledged().max().unwrap_or(0)),
            delivered_ms: since(timeline.delivered_ns.unwrap_or(0)),
            caught_up_ms,
            sent: counts.sent,
            lost: counts.missing,
            duplicated: counts.duplicated,
            redelivered: counts.redelivered,
            reordered: counts.reordered,
            unknown: counts.unknown,
            signalled,
            other_clients: self.other_clients().await?,
        })
    }

    /// Restarts or resumes the old master under load, and returns the time of that.
    async fn restart(&mut self, node: &str, signal_ns: u64) -> anyhow::Result<u64> {
        self.work(self.args.load.0).await?;
        if self.args.signal == Fault::Stop {
            let hung = Duration::from_nanos(clock::monotonic_ns() - signal_ns);
            self.work(self.args.stop_for.0.saturating_sub(hung)).await?;
        }
        self.target.heal(node, self.args.signal).await?;
        let healed_ns = clock::monotonic_ns();
        self.victim = None;
        self.work(self.args.load.0).await?;
        Ok(healed_ns)
    }

    async fn start_load(&mut self, time: Duration) -> anyhow::Result<()> {
        let before = self.load.counts();
        self.load.set(Gate::Send);
        self.work(time).await?;
        self.wait("the first delivery", |load| {
            load.counts().delivered > before.delivered
        })
        .await
    }

    async fn store_backlog(&mut self) -> anyhow::Result<()> {
        self.start_load(Duration::ZERO).await?;
        self.load.set(Gate::Pause);
        self.check_clients_reach_cluster().await?;
        let stored = self
            .backlog
            .store(self.args.backlog.get(), self.args.timeout.0);
        tokio::select! {
            stored = stored => stored.context("store the backlog"),
            error = self.interruption.happens() => Err(error),
        }
    }

    /// The master's connections, or `None` after a warning.
    async fn census(&mut self) -> anyhow::Result<Option<Census>> {
        let master = self.master(None).await?;
        let census = Census::take(&self.cluster.admin(&master.node)?).await;
        if let Err(error) = &census {
            terminal::remark(&format!("warning: cannot list the other clients: {error}"));
        }
        Ok(census.ok())
    }

    async fn other_clients(&mut self) -> anyhow::Result<Option<OtherClients>> {
        tokio::select! {
            others = self.observer.join_next() => Ok(others.transpose()?),
            error = self.interruption.happens() => Err(error),
        }
    }

    /// With wrong `--brokers`, the drill would stop one cluster and count the messages of another.
    async fn check_clients_reach_cluster(&self) -> anyhow::Result<()> {
        let report = self
            .cluster
            .destinations()
            .await?
            .context("the master does not list its queues")?;
        let is_listed = |name: &String| report.destinations.iter().any(|it| it.name == *name);
        ensure!(
            self.load.queues().iter().all(is_listed),
            "the drill's clients are connected to another broker than the master {}: check --brokers",
            report.master
        );
        Ok(())
    }

    async fn master(&mut self, suspended: Option<&str>) -> anyhow::Result<StatusResponse> {
        let began = Instant::now();
        loop {
            if let Some(master) = self.cluster.master(suspended).await? {
                return Ok(master);
            }
            ensure!(
                began.elapsed() < self.args.timeout.0,
                "no node reports that it is master"
            );
            self.work(POLL_INTERVAL).await?;
        }
    }

    async fn stoppable_master(&mut self) -> anyhow::Result<String> {
        let began = Instant::now();
        loop {
            let master = self.master(None).await?;
            let obstacle = self.cluster.obstacle(&master).await?;
            // Last chance to notice Ctrl-C before the signal.
            self.work(Duration::ZERO).await?;
            let Some(obstacle) = obstacle else {
                return Ok(master.node);
            };
            ensure!(
                began.elapsed() < self.args.catch_up_timeout.0,
                "{} cannot be stopped safely: {obstacle}",
                master.node
            );
            self.work(POLL_INTERVAL).await?;
        }
    }

    /// Waits until the queues hold nothing, not even with a consumer: what was acknowledged
    /// is gone, and nothing is left that should have come.
    async fn emptied(&mut self) -> anyhow::Result<()> {
        let began_ms = clock::monotonic_ms();
        loop {
            let told = self.cluster.destinations().await?;
            let left = told.map(|report| left(&report, self.load.queues()));
            if left.as_ref().is_some_and(Vec::is_empty) {
                return Ok(());
            }
            if clock::monotonic_ms() - began_ms > self.args.timeout.as_ms() {
                let left = left.map_or("no master responded".to_owned(), |left| left.join("; "));
                bail!(
                    "timed out after {} waiting for the queues to empty ({left})",
                    self.args.timeout
                );
            }
            self.work(POLL_INTERVAL).await?;
        }
    }

    /// Lets the load go on for a while.
    async fn work(&mut self, time: Duration) -> anyhow::Result<()> {
        tokio::select! {
            biased;
            error = self.interruption.happens() => Err(error),
            error = self.load.failure() => Err(error),
            () = sleep(time) => Ok(()),
        }
    }

    async fn wait(&mut self, what: &str, reached: impl Fn(&Load) -> bool) -> anyhow::Result<()> {
        let began_ms = clock::monotonic_ms();
        while !reached(&self.load) {
            self.work(POLL).await?;
            if clock::monotonic_ms() - began_ms > self.args.timeout.as_ms() {
                let counts = self.load.counts();
                bail!(
                    "timed out after {} waiting for {what} (sent {}, acknowledged {}, received {}, missing {})",
                    self.args.timeout,
                    counts.sent,
                    counts.confirmed,
                    counts.delivered,
                    counts.missing
                );
            }
        }
        Ok(())
    }

    /// Restarts the victim, deletes the queues and prints the report, whatever has happened.
    async fn finish(
        mut self,
        done: anyhow::Result<()>,
        drill: DrillFacts,
        file: Option<File>,
    ) -> anyhow::Result<()> {
        let mut left_down = None;
        if let Some(victim) = self.victim.take()
            && let Err(error) = self.target.heal(&victim, self.args.signal).await
        {
            terminal::remark(&format!("{victim} may still be down: {error:#}"));
            left_down = Some(victim);
        }
        let (counts, mut queues) = (self.load.counts(), self.load.queues().to_vec());
        queues.extend(self.backlog.queue());
        let ended = timeout(CLEANUP_TIMEOUT, self.load.end()).await;
        let done = done.and(ended.unwrap_or(Ok(())));
        let master = async || {
            let master = self.cluster.master(None).await?;
            master.map(|it| self.cluster.admin(&it.node)).transpose()
        };
        let left_queues = remove_queues(queues, master).await;
        let report = report::Report {
            summary: Summary::of(&self.rows, counts),
            cluster: ClusterFacts::of(&self.cluster),
            backlog: self.backlog.facts(),
            drill: drill.ending_now(),
            verdict: if done.is_ok() { "passed" } else { "failed" },
            failure: done.as_ref().err().map(|error| format!("{error:#}")),
            left_down,
            left_queues,
        };
        if let Some(file) = file {
            report.save(file, &self.rows)?;
        }
        report.print(&self.cluster, self.args.json)?;
        done
    }
}

/// What the queues still hold, in words; one that nobody knows holds nothing.
fn left(report: &Report, queues: &[String]) -> Vec<String> {
    let of_load = |queue: &&Destination| queue.kind == "queue" && queues.contains(&queue.name);
    let holds = |queue: &&Destination| queue.depth > 0 || queue.in_flight > 0;
    let found = report.destinations.iter().filter(of_load).filter(holds);
    found
        .map(|queue| {
            let Destination {
                name,
                depth,
                in_flight,
                ..
            } = queue;
            format!("{name}: depth {depth}, in flight {in_flight}")
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use replicamq_proto::admin::v1::DestinationStatus;

    use super::*;

    #[test]
    fn what_is_left_in_a_queue_of_the_drill_is_told() {
        let queue = |name: &str, depth, in_flight| DestinationStatus {
            kind: "queue".to_owned(),
            name: name.to_owned(),
            depth,
            in_flight,
            ..DestinationStatus::default()
        };
        let report = Report::from(StatusResponse {
            destinations: vec![
                queue("drill-1", 0, 0),
                queue("drill-2", 3, 1),
                queue("other", 7, 0),
            ],
            ..StatusResponse::default()
        });
        let names = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
        let queues = names(&["drill-1", "drill-2", "drill-3"]);
        assert_eq!(left(&report, &queues), ["drill-2: depth 3, in flight 1"]);
        assert!(left(&report, &names(&["drill-1"])).is_empty());
    }
}
