//! The state that the link's tasks share: the mastership, the selected stream and recent failures.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, MutexGuard};

use replicamq_proto::site_link::v1::Hello;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Status};

use super::limits::{PROBLEM_AGE_MAX, PROBLEM_CHARS_MAX};
use super::session::Established;
use super::{SiteLinkConfig, SitePeer};
use crate::quiet::Quiet;

/// The header of the site token.
pub(super) const TOKEN: &str = "replicamq-site-token";

/// The source of all failures on the listener, so that their number is bounded.
pub(super) const INCOMING: &str = "incoming connection";

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) config: SiteLinkConfig,
    pub(super) token: AsciiMetadataValue,
    pub(super) established: mpsc::Sender<Established>,
    /// The epoch in which this node is master. It changes only while `state` is locked.
    pub(super) epoch: watch::Sender<Option<u64>>,
    state: Mutex<State>,
    quiet: Quiet,
}

#[derive(Debug, Default)]
struct State {
    selected: Option<Selected>,
    /// By dialed address, or [`INCOMING`].
    problems: BTreeMap<String, Problem>,
}

#[derive(Debug)]
struct Selected {
    peer: SitePeer,
    closed: CancellationToken,
}

#[derive(Debug)]
struct Problem {
    at: Instant,
    text: String,
    is_misconfiguration: bool,
}

impl State {
    fn link(&self) -> Option<&Selected> {
        self.selected
            .as_ref()
            .filter(|link| !link.closed.is_cancelled())
    }

    /// Only a later master of the same site displaces a working link.
    fn check(&self, peer: &SitePeer) -> Result<(), Status> {
        match self.link().map(|link| &link.peer) {
            Some(linked) if linked.site != peer.site => Err(Status::failed_precondition(format!(
                "site {} cannot connect while site {} is linked: a pair has two sites, and all nodes of a site need the same site_name",
                peer.site, linked.site
            ))),
            Some(linked) if linked.epoch >= peer.epoch => Err(Status::unavailable(format!(
                "already linked to node {}",
                linked.node
            ))),
            _ => Ok(()),
        }
    }
}

/// Whether only an operator can resolve this failure.
pub(super) fn is_misconfiguration(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::PermissionDenied | Code::FailedPrecondition | Code::InvalidArgument
    )
}

/// The root cause of a failure, in a form that is safe to print.
pub(super) fn describe(status: &Status) -> String {
    let causes = std::iter::successors(std::error::Error::source(status), |error| error.source());
    let text = match causes.last() {
        Some(cause) => format!("the connection ended ({cause})"),
        None => status.message().to_owned(),
    };
    let printable = |c: char| if c.is_ascii_graphic() { c } else { ' ' };
    text.chars()
        .take(PROBLEM_CHARS_MAX)
        .map(printable)
        .collect()
}

impl Shared {
    pub(super) fn new(
        config: SiteLinkConfig,
        established: mpsc::Sender<Established>,
    ) -> io::Result<Self> {
        let mut token = AsciiMetadataValue::try_from(&config.token).map_err(|_| {
            io::Error::other("site_token must contain only visible ASCII characters")
        })?;
        token.set_sensitive(true);
        Ok(Self {
            config,
            token,
            established,
            epoch: watch::Sender::new(None),
            state: Mutex::default(),
            quiet: Quiet::default(),
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic while it is held")
    }

    pub(super) fn set_master(&self, epoch: Option<u64>) {
        let mut state = self.state();
        self.epoch.send_replace(epoch);
        if let Some(link) = state.selected.take() {
            link.closed.cancel();
        }
    }

    /// Fails unless this node is master.
    pub(super) fn hello(&self) -> Result<Hello, Status> {
        let SiteLinkConfig { site, node, .. } = &self.config;
        let epoch = *self.epoch.borrow();
        let epoch = epoch.ok_or_else(|| {
            Status::unavailable(format!("node {node} is not the master of site {site}"))
        })?;
        Ok(Hello {
            site: site.clone(),
            node: node.clone(),
            epoch,
        })
    }

    /// The token that is cancelled when the current link ends.
    pub(super) fn link(&self) -> Option<CancellationToken> {
        self.state().link().map(|link| link.closed.clone())
    }

    /// Fails if a stream to `peer` could not become the link now.
    pub(super) fn check(&self, peer: &SitePeer) -> Result<(), Status> {
        self.state().check(peer)
    }

    /// Makes a stream that this node opened or accepted in `epoch` the link.
    pub(super) fn select(
        &self,
        epoch: u64,
        peer: &SitePeer,
        closed: &CancellationToken,
    ) -> Result<(), Status> {
        let mut state = self.state();
        if *self.epoch.borrow() != Some(epoch) {
            return Err(Status::unavailable("the master changed"));
        }
        state.check(peer)?;
        let selected = Selected {
            peer: peer.clone(),
            closed: closed.clone(),
        };
        if let Some(old) = state.selected.replace(selected) {
            old.closed.cancel();
        }
        state.problems.clear();
        Ok(())
    }

    /// Records a failure, and logs it if it needs an operator.
    pub(super) fn report(&self, source: &str, status: &Status) {
        let text = format!("{source}: {}", describe(status));
        let is_misconfiguration = is_misconfiguration(status);
        if is_misconfiguration && self.quiet.allows(source) {
            tracing::warn!("cannot link the sites: {text}");
        } else {
            tracing::debug!("cannot link the sites: {text}");
        }
        let mut state = self.state();
        // Behind a load balancer, the answers of replicas must not hide the master's.
        let outranks = |old: &Problem| {
            old.is_misconfiguration && !is_misconfiguration && old.at.elapsed() < PROBLEM_AGE_MAX
        };
        if state.link().is_none() && !state.problems.get(source).is_some_and(outranks) {
            let problem = Problem {
                at: Instant::now(),
                text,
                is_misconfiguration,
            };
            state.problems.insert(source.to_owned(), problem);
        }
    }

    pub(super) fn problem(&self) -> Option<String> {
        let state = self.state();
        let recent = state
            .problems
            .values()
            .filter(|it| it.at.elapsed() < PROBLEM_AGE_MAX);
        if let Some(problem) = recent.clone().find(|it| it.is_misconfiguration) {
            return Some(problem.text.clone());
        }
        let texts: Vec<&str> = recent.map(|it| it.text.as_str()).collect();
        (!texts.is_empty()).then(|| texts.join("; "))
    }
}
