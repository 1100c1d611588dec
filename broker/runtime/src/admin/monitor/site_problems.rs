//! Derives the problems of replication between two sites.

use bytesize::ByteSize;
use replicamq_proto::admin::v1::{Problem, SiteStatus};
use replicamq_proto::reported::{ReportedSiteRole, SiteState};

use super::problems::{CRITICAL, INFO, WARNING, sentence};

/// A standby site that is behind for longer is reported as lagging.
const LAG_MS_MAX: u64 = 10_000;

pub(super) fn site_problems(site: &SiteStatus) -> Vec<Problem> {
    if !site.is_known() {
        return Vec::new();
    }
    let problems = [of_role(site), of_link(site),
(!site.differences.is_empty()).then(|| problem(WARNING, "sites_differ", &format!("The standby site cannot replace the primary: {}.", site.differences.join("; ")), "Give both sites the same users, rules, identity sources and connectors, and correct any fault.")),
site.is_standby_too_small.then(|| problem(WARNING, "site_too_small", "The primary's store limit exceeds the size of the standby site's volume.", "Enlarge that volume, or lower store_bytes_max at the primary site.")),];
    problems.into_iter().flatten().collect()
}

fn problem(severity: &str, code: &str, summary: &str, remedy: &str) -> Problem {
    Problem {
        code: code.to_owned(),
        severity: severity.to_owned(),
        summary: summary.to_owned(),
        remedy: remedy.to_owned(),
    }
}

fn of_role(site: &SiteStatus) -> Option<Problem> {
    Some(match (site.role(), site.state()) {
        (ReportedSiteRole::Demoted, SiteState::SwitchingOver) => problem(
            CRITICAL,
            "site_demoted",
            "This site has stopped serving clients for a switchover that is not finished.",
            "It finishes when the sites are connected. To cancel it, run `replicamq site switchover --undo`. If the other site is lost, run `replicamq site promote`.",
        ),
        (_, SiteState::WaitingForPeer) if site.problem.is_empty() => problem(
            CRITICAL,
            "site_waiting",
            "This site does not serve clients until it has heard from the other site.",
            "Restore the link. If you are sure that the other site was not promoted, run `replicamq site resume`.",
        ),
        _ if !site.problem.is_empty() => problem(
            CRITICAL,
            "site_blocked",
            "Replication between the sites waits for an operator.",
            &sentence(&site.problem),
        ),
        _ if site.is_unconfirmed => problem(
            WARNING,
            "site_unconfirmed",
            "This site has restarted, and serves clients without an answer from the other site.",
            "Make sure that the other site was not promoted. If it was, run `replicamq site yield` here.",
        ),
        (ReportedSiteRole::Standby, _) if !site.is_promotable => problem(
            WARNING,
            "site_not_promotable",
            "This standby site has no complete copy yet, so it cannot be promoted.",
            "Keep both sites connected until the first snapshot is complete.",
        ),
        _ => return None,
    })
}

fn of_link(site: &SiteStatus) -> Option<Problem> {
    let is_configured = !site.name.is_empty();
    if is_configured && !site.is_connected {
        let (severity, code, summary) = if site.is_unpaired() {
            (INFO, "site_unpaired", "no standby site is attached")
        } else {
            (
                WARNING,
                "site_disconnected",
                "there is no connection to the other site",
            )
        };
        let summary = match site.link_error.as_str() {
            "" => sentence(summary),
            error => sentence(&format!("{summary}: {error}")),
        };
        let remedy = "Check that the other site has a master, and compare site_peers, site_token and the certificates at both sites.";
        return Some(problem(severity, code, &summary, remedy));
    }
    match site.state() {
        SiteState::Snapshot => {
            let copied = ByteSize(site.snapshot_bytes());
            let summary = format!("The standby site is copying a snapshot: {copied} so far.");
            let remedy = "A switchover is possible when the snapshot is complete.";
            Some(problem(INFO, "site_snapshot", &summary, remedy))
        }
        SiteState::Streaming if site.lag_ms() >= LAG_MS_MAX => {
            let (seconds, bytes) = (site.lag_ms() / 1_000, ByteSize(site.lag_bytes()));
            let summary = format!("The standby site is {seconds} s and {bytes} behind.");
            let remedy =
                "Check the bandwidth between the sites, and the disks of the standby site.";
            Some(problem(WARNING, "site_lagging", &summary, remedy))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The problems of a healthy standby site after a change.
    fn codes(change: fn(&mut SiteStatus)) -> String {
        let mut site = SiteStatus {
            name: "west".to_owned(),
            role: ReportedSiteRole::Standby.to_string(),
            state: SiteState::Streaming.to_string(),
            is_connected: true,
            is_promotable: true,
            ..Default::default()
        };
        change(&mut site);
        let codes = site_problems(&site).into_iter().map(|one| one.code);
        codes.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn lag_is_a_problem_from_the_limit() {
        assert_eq!(codes(|site| site.lag_ms = Some(LAG_MS_MAX - 1)), "");
        assert_eq!(codes(|site| site.lag_ms = Some(LAG_MS_MAX)), "site_lagging");
    }

    #[test]
    fn only_the_master_reports_a_missing_link() {
        assert_eq!(codes(|site| site.is_connected = false), "site_disconnected");
        let on_replica = codes(|site| {
            site.is_connected = false;
            site.state = SiteState::Unreported.to_string();
        });
        assert_eq!(on_replica, "");
    }
}
