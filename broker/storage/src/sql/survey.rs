//! Looks at the other servers in the URL, to find those that accept writes too.

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::connect::Login;
use super::connection::Connection;
use super::contender::within;
use super::error::SqlError;
use super::hosts::{Endpoint, Hosts};
use super::lock::LockRow;

const INTERVAL: Duration = Duration::from_secs(5);

const LOGIN: Login<'static> = Login {
    name: "replicamq-survey",
    idle_max: INTERVAL,
    limit: Duration::from_secs(2),
};

/// A server that accepts writes.
struct Writable {
    endpoint: Endpoint,
    identity: String,
    /// The default if it has no tables.
    row: LockRow,
}

async fn visit(hosts: &Hosts, endpoint: Endpoint) -> Option<Writable> {
    let (mut connection, server) = hosts.connect_to(endpoint, LOGIN).await.ok()?;
    let read = async {
        let row = LockRow::find(&mut connection, &hosts.tables).await?;
        connection.close().await;
        Ok(row.unwrap_or_default())
    };
    Some(Writable {
        endpoint,
        identity: server.identity,
        row: within(LOGIN.limit, read).await.ok()?,
    })
}

async fn visit_all(hosts: &Hosts, endpoints: Vec<Endpoint>) -> Vec<Writable> {
    let mut visits = JoinSet::new();
    for endpoint in endpoints {
        let hosts = hosts.clone();
        visits.spawn(async move { visit(&hosts, endpoint).await });
    }
    let mut found: Vec<_> = visits.join_all().await.into_iter().flatten().collect();
    found.sort_by_key(|writable| writable.endpoint);
    found
}

/// Orders copies of the lock row by their age. Releasing the lease is the last change in an epoch.
fn progress(row: &LockRow) -> (u64, u64, bool, u64) {
    let is_released = row.process.is_none();
    (row.epoch, row.last_entry, is_released, row.ends_ms)
}

/// The writable server with the latest lock row, if that is later than the one on `own`. Servers that have timed out
/// are left out.
pub(super) async fn later_server(
    hosts: &Hosts,
    own: &mut Connection,
) -> Result<Option<Endpoint>, SqlError> {
    let mut others = hosts.others();
    others.retain(|endpoint| !hosts.is_demoted(*endpoint));
    let others = visit_all(hosts, others).await;
    let Some(latest) = others.iter().max_by_key(|other| progress(&other.row)) else {
        return Ok(None);
    };
    // Read last, so that a writable replica of this server cannot seem to be ahead of it.
    let row = within(LOGIN.limit, LockRow::find(own, &hosts.tables)).await?;
    let row = row.unwrap_or_default();
    Ok((progress(&latest.row) > progress(&row)).then_some(latest.endpoint))
}

/// Keeps `report` up to date.
pub(super) async fn watch_primaries(hosts: Hosts, report: watch::Sender<Option<String>>) {
    loop {
        let found = primaries(&hosts).await;
        if let Some(text) = &found
            && *report.borrow() != found
        {
            tracing::warn!("{text}: stop all but the primary, or make them read-only");
        }
        report.send_replace(found);
        sleep(INTERVAL).await;
    }
}

/// Describes the other servers that accept writes, if there are any.
async fn primaries(hosts: &Hosts) -> Option<String> {
    let current = hosts.current()?;
    let mut rivals = visit_all(hosts, hosts.others()).await;
    if rivals.is_empty() {
        return None;
    }
    let own = visit(hosts, current).await?;
    // Several proxies may lead to one server.
    rivals.retain(|rival| rival.identity != own.identity);
    for rival in &rivals {
        hosts.note_rival(current, rival.endpoint);
    }
    let mut names: Vec<String> = rivals.iter().map(|it| hosts.name(it.endpoint)).collect();
    names.dedup();
    let has_other_master = |rival: &Writable| {
        rival.row.is_held() && own.row.is_held() && rival.row.process != own.row.process
    };
    let second_master = if rivals.iter().any(has_other_master) {
        ", and another broker holds the lease there"
    } else {
        ""
    };
    (!rivals.is_empty()).then(|| {
        let (own, others) = (hosts.name(current), names.join(" and "));
        format!("this broker uses the database server {own}, but {others} also accepts writes{second_master}")
    })
}
