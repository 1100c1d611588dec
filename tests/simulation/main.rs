//! A cluster under faults, from one seed: nothing acknowledged is lost, nobody
//! commits beside the master, and all is well again when the faults stop.
//!
//! `cargo sim` runs a bounded batch; `make sim SEEDS=100000` more of them,
//! `FROM=5000` from another one on; `make sim SEED=17` shows one seed's history.
//! `make sim-network` does the same for networks of brokers, and `make sim-resize` for clusters that change their size.
//! `make sim-sites` runs a primary site and its standby site, and `make sim-jms` a cluster with Java clients.
//! `make sim-progress` checks that busy Java applications recover from the faults, and `make sim-repair` that a cluster repairs damaged stores.
//! `make sim-ordered` runs queues with ordered groups.

use std::time::Duration;

use replicamq_simulation::bridges::faults::LINK_FAULTS;
use replicamq_simulation::faults::RESIZE_STEPS;
use replicamq_simulation::pace::Since;
use replicamq_simulation::plan::{FAULTS, Fault};
use replicamq_simulation::repair::HARMS;
use replicamq_simulation::simulation::{
    CLUSTER, HISTORY, JMS, NETWORK, ORDERED, Outcome, PROGRESS, REPAIR, RESIZING, SITES, Suite,
    drill,
};
use replicamq_simulation::sites::steps::STEPS;
use replicamq_simulation::slow::{self, Slowness};
use replicamq_simulation::terminal::{number, tell};
use replicamq_simulation::world::Figures;

/// As many as take a few seconds.
const SEEDS: u64 = 400;
const HISTORY_SEEDS: u64 = 60;
const ORDERED_SEEDS: u64 = 100;
const NETWORK_SEEDS: u64 = 200;
const RESIZING_SEEDS: u64 = 100;
const REPAIR_SEEDS: u64 = 200;
const JMS_SEEDS: u64 = 200;
const PROGRESS_SEEDS: u64 = 40;
const SITES_SEEDS: u64 = 150;
/// Runs of each drill, unless `DRILLS` is set.
const DRILLS: u64 = 3;
/// Failures that are told before a batch gives up; `FAILURES=1` stops at the first.
const FAILURES_MAX: u64 = 20;
/// Lines of history that a failure shows.
const LINES: usize = 150;
/// A batch tells how far it is, this often.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

#[test]
fn a_seed_gives_one_history() {
    assert_deterministic(CLUSTER, 8);
    assert_deterministic(REPAIR, 2);
    assert_deterministic(ORDERED, 1);
}

#[test]
fn a_seed_gives_one_history_of_a_network() {
    assert_deterministic(NETWORK, 3);
}

#[test]
fn a_seed_gives_one_history_of_two_sites() {
    assert_deterministic(SITES, 2);
}

#[test]
fn a_seed_gives_one_history_with_java_clients() {
    assert_deterministic(JMS, 2);
    assert_deterministic(PROGRESS, 1);
}

fn assert_deterministic(Suite { simulate, .. }: Suite, seeds: u64) {
    for seed in 0..seeds {
        let (first, second) = (simulate(seed, true), simulate(seed, true));
        assert_eq!(first.lines, second.lines, "seed {seed}");
        assert_eq!(first.hash, second.hash, "seed {seed}");
        let (third, fourth) = (simulate(seed, false), simulate(seed, false));
        assert_eq!(third.hash, fourth.hash, "seed {seed}");
        assert_eq!(third.simulated_us, first.simulated_us, "seed {seed}");
        assert_eq!(third.figures.steps, first.figures.steps, "seed {seed}");
    }
}

fn drills() -> u64 {
    number("DRILLS").unwrap_or(DRILLS).max(2)
}

#[test]
fn a_healthy_master_is_not_disturbed() {
    for seed in 0..drills() / 2 {
        for fault in [None, Some(Fault::KillReplica), Some(Fault::CutReplica)] {
            let outcome = drill(seed, fault);
            assert_eq!(outcome.violation, None, "drill {seed} of {fault:?}");
            assert_eq!(outcome.figures.masters, 1, "drill {seed} of {fault:?}");
        }
    }
}

#[test]
fn a_report_says_how_to_see_the_seed_again() {
    assert!(
        CLUSTER
            .report(3, 1)
            .ends_with("\nsee it again: make sim SEED=3\n")
    );
}

/// Of drills on ordinary machines, several faults each: the longest outages.
fn outages_ms(fault: Fault, seeds: u64) -> Vec<u64> {
    let mut worst: Vec<u64> = (0..seeds)
        .map(|seed| {
            let outcome = drill(seed, Some(fault));
            assert_eq!(outcome.violation, None, "drill {seed} of {fault:?}");
            assert!(outcome.figures.masters > 2, "drill {seed} of {fault:?}");
            outcome.figures.outage_us_max / 1_000
        })
        .collect();
    worst.sort_unstable();
    tell(&format!(
        "{fault:?}: the longest outage of a drill is {} ms in half of them, {} ms in the worst",
        worst[worst.len() / 2],
        worst[worst.len() - 1]
    ));
    worst
}

/// Its streams reset at once: nobody waits for a session or a lease.
#[test]
fn a_killed_master_costs_clients_less_than_a_second() {
    assert!(outages_ms(Fault::KillMaster, drills()).last() < Some(&1_000));
}

/// The successor has everything, and nobody has to notice anything.
#[test]
fn a_master_that_hands_over_costs_clients_less_than_a_fifth_of_a_second() {
    assert!(outages_ms(Fault::Transfer, drills()).last() < Some(&200));
}

/// Only its silence tells.
#[test]
fn a_master_cut_off_costs_clients_less_than_two_seconds() {
    assert!(outages_ms(Fault::CutMaster, drills()).last() < Some(&2_000));
}

/// It hears a quorum, which sees nothing wrong: only its own clock tells.
#[test]
fn a_master_whose_disk_hangs_costs_clients_less_than_four_seconds() {
    assert!(outages_ms(Fault::HungMaster, drills()).last() < Some(&4_000));
}

/// The others would have it stand, and it cannot: a quorum without it is enough.
#[test]
fn a_replica_whose_disk_hangs_costs_clients_less_than_four_seconds() {
    assert!(outages_ms(Fault::HungReplica, drills()).last() < Some(&4_000));
}

/// It says that it would promise, and would stand before the other, but does not. Where its
/// log ends later, nobody else may lead before one of them comes back: so not in the worst case.
#[test]
fn a_replica_without_zookeeper_is_not_waited_for() {
    // A median needs more samples than the other drills.
    let outages_ms = outages_ms(Fault::DeafReplica, drills().max(8));
    assert!(outages_ms[outages_ms.len() / 2] < 4_000);
}

fn check_slow(kinds: &[Slowness], holds: impl Fn(&slow::Progress) -> bool) {
    for seed in 0..drills() / 2 {
        for slowness in kinds {
            let progress = slow::drill(seed, *slowness);
            assert!(
                holds(&progress),
                "seed {seed} of {slowness:?}: {progress:?}"
            );
        }
    }
}

#[test]
fn a_slow_master_is_replaced_once_within_fifteen_seconds() {
    use Slowness::{MasterDisk, MasterDiskBesideWrongClock, MasterLink};
    let kinds = [
        MasterDisk(200),
        MasterDisk(1_000),
        MasterDisk(4_000),
        MasterDiskBesideWrongClock(200),
        MasterLink(150),
        MasterLink(400),
        MasterLink(700),
    ];
    check_slow(&kinds, |it| {
        matches!(it.elections[..], [..=15]) && it.sends > 100
    });
}

/// In the first run the successor wins within the old lease. In the second, its claim is seen before it asks for votes.
#[test]
fn a_master_that_hands_over_does_not_compete_with_its_successor() {
    for (seed, slowness) in [
        (4, Slowness::MasterLink(400)),
        (8, Slowness::MasterDisk(1_000)),
    ] {
        assert_eq!(
            slow::drill(seed, slowness).elections.len(),
            1,
            "{slowness:?}"
        );
    }
}

#[test]
fn a_master_stays_unless_another_node_is_much_faster() {
    use Slowness::{AllDisks, MasterDisk, MasterLink};
    check_slow(
        &[
            MasterDisk(50),
            MasterLink(50),
            AllDisks(1_100),
            AllDisks(5_000),
        ],
        |it| it.elections.is_empty() && it.sends > 0,
    );
}

#[test]
fn slow_disks_still_elect_a_master() {
    check_slow(
        &[1_100, 3_000, 5_000].map(Slowness::AllDisksAndElection),
        |it| it.elections.len() == 1 && it.sends > 0,
    );
}

#[test]
fn a_mostly_slow_master_is_replaced_and_reported() {
    check_slow(&[Slowness::MostlyMasterDisk(400)], |it| {
        matches!(it.elections[..], [..=20]) && it.slow_disk_seconds > 15
    });
}

#[test]
fn a_briefly_slow_master_stays() {
    check_slow(&[Slowness::BriefMasterDisk(300)], |it| {
        it.elections.is_empty() && it.sends > 0
    });
}

#[test]
fn equally_noisy_disks_cause_no_handover() {
    use Slowness::{NoisyDisks, SpikyDisks};
    let kinds = [
        NoisyDisks(250),
        NoisyDisks(400),
        NoisyDisks(1_500),
        SpikyDisks(400),
        SpikyDisks(600),
    ];
    check_slow(&kinds, |it| it.elections.is_empty() && it.sends > 0);
}

/// Each survivor claims at most once, and the election waits for at most these two writes.
#[test]
fn a_slow_zookeeper_still_elects_a_master() {
    for ms in [700, 1_600, 3_000] {
        check_slow(&[Slowness::KeeperAndElection(ms)], |it| {
            matches!(it.elections[..], [second] if second <= 2 * ms / 1_000 + 1) && it.claims <= 2
        });
    }
}

#[test]
fn a_claim_that_others_see_first_is_not_overtaken() {
    check_slow(&[Slowness::KeeperAndLateAnswer(1_300)], |it| {
        matches!(it.elections[..], [..=3]) && it.claims == 1
    });
}

#[test]
fn an_unanswered_claim_does_not_block_the_other_survivor() {
    check_slow(&[Slowness::KeeperAndLostClaim(1_000)], |it| {
        matches!(it.elections[..], [..=4])
    });
}

#[test]
fn lag_is_the_age_of_the_oldest_missing_entry() {
    check_slow(&[Slowness::ReplicaLink(200)], |it| {
        (100..400).contains(&it.lag_ms)
    });
    // An entry waits for the sync that is under way, and then for its own.
    check_slow(&[Slowness::ReplicaDisk(1_500)], |it| {
        (2_000..3_200).contains(&it.lag_ms)
    });
}

#[test]
fn handovers_back_off_if_every_master_is_slow() {
    check_slow(&[Slowness::EveryMaster(300)], |it| {
        it.elections.len() > 1 && it.elections.windows(2).all(|pair| pair[1] - pair[0] >= 29)
    });
}

#[test]
fn every_seed_keeps_the_promises() {
    run_batch(CLUSTER, SEEDS);
}

#[test]
fn every_seed_keeps_the_promises_while_the_size_changes() {
    let Some(batch) = run_batch(RESIZING, RESIZING_SEEDS) else {
        return;
    };
    let resizes = batch.figures.resizes;
    tell(&format!("{resizes:?}; the steps are {RESIZE_STEPS:?}"));
    if batch.seeds >= RESIZING_SEEDS {
        let cases = [
            resizes.added,
            resizes.removed,
            resizes.masters_removed,
            resizes.cancelled,
        ];
        let mut counts = cases.into_iter().chain(resizes.crashes);
        assert!(counts.all(|count| count > 0), "{resizes:?}");
    }
}

#[test]
fn every_seed_repairs_the_cluster_from_one_intact_store() {
    let Some(batch) = run_batch(REPAIR, REPAIR_SEEDS) else {
        return;
    };
    let repairs = batch.figures.repairs;
    tell(&format!("{repairs:?}; the harms are {HARMS:?}"));
    if batch.seeds >= REPAIR_SEEDS {
        let cases = [
            repairs.rejected_snapshots,
            repairs.stores_replaced,
            repairs.waited,
        ];
        let mut counts = cases.into_iter().chain(repairs.harms);
        assert!(counts.all(|count| count > 0), "{repairs:?}");
        assert!(repairs.waited < batch.seeds / 4, "{repairs:?}");
    }
}

#[test]
fn a_repair_finishes_although_the_log_of_the_master_is_too_short() {
    let violation = (REPAIR.simulate)(2_546_568_443, false).violation;
    assert!(violation.is_none(), "{violation:?}");
}

#[test]
fn every_seed_of_a_network_consumes_each_message_once() {
    let Some(batch) = run_batch(NETWORK, NETWORK_SEEDS) else {
        return;
    };
    let bridges = batch.figures.bridges;
    let faults: Vec<_> = LINK_FAULTS.iter().zip(bridges.link_faults).collect();
    tell(&format!(
        "{} links; {} messages forwarded, {} of them replayed; {} transfers repeated after they \
         had arrived, {} refused; link faults by kind: {faults:?}",
        bridges.links, bridges.forwarded, bridges.replayed, bridges.repeated, bridges.refused
    ));
    // A batch that never reaches one of these cases would pass without testing it.
    if batch.seeds >= NETWORK_SEEDS {
        let cases = [bridges.replayed, bridges.repeated, bridges.refused];
        let mut counts = cases.into_iter().chain(bridges.link_faults);
        assert!(counts.all(|count| count > 0), "{bridges:?}");
        let jms = batch.figures.jms;
        assert!(jms.stale_ranges > 0, "{jms:?}");
    }
}

#[test]
fn every_seed_of_two_sites_keeps_the_invariants() {
    let Some(batch) = run_batch(SITES, SITES_SEEDS) else {
        return;
    };
    let sites = batch.figures.sites;
    tell(&format!("{sites:?}; the steps are {STEPS:?}"));
    if batch.seeds >= SITES_SEEDS {
        let faults = sites.crashes.into_iter().chain(sites.partitions);
        let mut counts = faults.chain([sites.rollbacks, sites.blocked]);
        assert!(counts.all(|count| count > 0), "{sites:?}");
    }
}

#[test]
fn every_seed_removes_only_what_java_clients_finished() {
    let Some(mut batch) = run_batch(JMS, JMS_SEEDS) else {
        return;
    };
    // Few seeds make a client suppress a duplicate, so a full batch continues until one has.
    let next = number("FROM").unwrap_or(0) + batch.seeds;
    for seed in next..next + 10 * JMS_SEEDS {
        if batch.seeds < JMS_SEEDS || batch.figures.jms.suppressed > 0 {
            break;
        }
        batch.add(JMS, &(JMS.simulate)(seed, false));
        assert!(batch.failed.is_empty(), "{}", JMS.report(seed, LINES));
    }
    let jms = batch.figures.jms;
    tell(&format!("{jms:?}"));
    if batch.seeds >= JMS_SEEDS {
        let cases = [
            jms.reordered_ranges,
            jms.stale_ranges,
            jms.suppressed,
            jms.failed_commits,
        ];
        assert!(cases.into_iter().all(|count| count > 0), "{jms:?}");
    }
}

#[test]
fn every_seed_lets_busy_java_applications_recover() {
    let Some(batch) = run_batch(PROGRESS, PROGRESS_SEEDS) else {
        return;
    };
    let jms = batch.figures.jms;
    tell(&format!("{jms:?}"));
    if batch.seeds >= PROGRESS_SEEDS {
        let cases = [
            jms.stale_ranges,
            jms.dropped_copies,
            jms.closes,
            jms.committed_branches,
            jms.branches_taken_for_replays,
        ];
        assert!(cases.into_iter().all(|count| count > 0), "{jms:?}");
    }
}

#[test]
fn every_seed_keeps_each_finished_copy_in_history() {
    if let Some(batch) = run_batch(HISTORY, HISTORY_SEEDS).filter(|it| it.seeds >= HISTORY_SEEDS) {
        assert!(batch.figures.history_checked > 1_000);
    }
}

#[test]
fn every_seed_delivers_each_group_in_order() {
    let Some(batch) = run_batch(ORDERED, ORDERED_SEEDS) else {
        return;
    };
    let groups = batch.figures.groups;
    tell(&format!("{groups:?}"));
    if batch.seeds >= ORDERED_SEEDS {
        let cases = [
            groups.waited,
            groups.inherited_delays,
            groups.recovered_branches,
            groups.blocking_branches,
        ];
        assert!(cases.into_iter().all(|count| count > 0), "{groups:?}");
    }
}

/// Runs the seeds that the environment asks for, or so many. Returns nothing if it asks for the
/// history of one.
fn run_batch(suite: Suite, seeds: u64) -> Option<Batch> {
    let simulate = suite.simulate;
    if let Some(seed) = number("SEED") {
        let lines = number("LINES").unwrap_or(usize::MAX);
        tell(&suite.report(seed, lines));
        assert!(
            simulate(seed, false).violation.is_none(),
            "seed {seed} fails"
        );
        return None;
    }
    let first = number("FROM").unwrap_or(0);
    let seeds = number("SEEDS").unwrap_or(seeds);
    assert!(seeds > 0, "SEEDS is at least 1");
    let failures_max = number("FAILURES").unwrap_or(FAILURES_MAX);
    let mut batch = Batch::new();
    let mut told = Since::now();
    for seed in first..first + seeds {
        batch.add(suite, &simulate(seed, false));
        if batch.failed.len() as u64 >= failures_max {
            break;
        }
        if told.elapsed() >= PROGRESS_EVERY {
            told = Since::now();
            tell(&format!("of {seeds} seeds from {first} on, {batch}"));
        }
    }
    tell(&batch.to_string());
    tell(&batch.faults_by_kind());
    if let Some(&seed) = batch.failed.first() {
        panic!(
            "{}\nall that failed: {:?}",
            suite.report(seed, LINES),
            batch.failed
        );
    }
    Some(batch)
}

/// What a batch of seeds came to.
#[derive(Debug)]
struct Batch {
    since: Since,
    seeds: u64,
    failed: Vec<u64>,
    figures: Figures,
    parted: u64,
    simulated_us: u64,
}

impl Batch {
    fn new() -> Self {
        Self {
            since: Since::now(),
            seeds: 0,
            failed: Vec::new(),
            figures: Figures::default(),
            parted: 0,
            simulated_us: 0,
        }
    }

    fn add(&mut self, suite: Suite, outcome: &Outcome) {
        self.seeds += 1;
        self.figures.add(&outcome.figures);
        self.parted += u64::from(outcome.figures.parted);
        self.simulated_us += outcome.simulated_us;
        if let Some(violation) = &outcome.violation {
            self.failed.push(outcome.seed);
            tell(&format!(
                "seed {} broke \"{}\": {}\n{}",
                outcome.seed,
                violation.checker,
                violation.text,
                suite.replay(outcome.seed)
            ));
        }
    }
}

impl Batch {
    /// What was done, and how often.
    fn faults_by_kind(&self) -> String {
        let kinds = FAULTS.iter().zip(self.figures.faults);
        let kinds: Vec<String> = kinds
            .map(|(kind, count)| format!("{kind:?} {count}"))
            .collect();
        format!(
            "faults by kind: {}; in local_* modes {} runs lost what no quorum had",
            kinds.join(", "),
            self.parted
        )
    }
}

impl std::fmt::Display for Batch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let millis = u64::try_from(self.since.elapsed().as_millis()).unwrap_or(u64::MAX);
        write!(
            f,
            "{} seeds, {} failed: {} steps, {} acknowledged sends and {} consumes ({} a minute), {} faults, {} masters, {} checkpoints, \
             {} simulated minutes; after the faults served again within {} ms, all level within {} ms",
            self.seeds,
            self.failed.len(),
            self.figures.steps,
            self.figures.sends,
            self.figures.consumes,
            (self.figures.sends + self.figures.consumes) * 60_000 / millis.max(1),
            self.figures.faults.iter().sum::<u64>(),
            self.figures.masters,
            self.figures.installs,
            self.simulated_us / 60_000_000,
            self.figures.served_us / 1_000,
            self.figures.recovered_us / 1_000
        )
    }
}
