//! Warnings that repeat are written once in a while.
//!
//! A peer that knocks ten times a second with a wrong token must not fill the log.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use crate::limits::WARN_EVERY;

/// Texts remembered at once.
const TEXTS_MAX: usize = 64;

/// Part of the refusal of a node that is not a member, in every release.
pub(crate) const NOT_A_MEMBER: &str = "is not a member of this cluster";

/// A node that has just joined is refused until the others have read that from ZooKeeper.
const JOIN_GRACE: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) struct Quiet {
    said: Mutex<BTreeMap<String, Instant>>,
    /// When each refusal of an unknown member was first and last seen.
    unknown: Mutex<BTreeMap<String, (Instant, Instant)>>,
}

impl Quiet {
    /// Like [`Quiet::allows`] for a refusal between nodes. The refusal of an unknown member is reported
    /// only if it persists.
    pub(crate) fn allows_refusal(&self, text: &str) -> bool {
        (!text.contains(NOT_A_MEMBER) || self.persists(text)) && self.allows(text)
    }

    fn persists(&self, text: &str) -> bool {
        let now = Instant::now();
        let mut unknown = self.unknown.lock().expect("no panic while it is held");
        unknown.retain(|_, (_, last)| now.duration_since(*last) < WARN_EVERY);
        if unknown.len() >= TEXTS_MAX && !unknown.contains_key(text) {
            return true;
        }
        let (first, last) = unknown.entry(text.to_owned()).or_insert((now, now));
        *last = now;
        now.duration_since(*first) >= JOIN_GRACE
    }

    /// Whether `text` was not said lately; saying it now is assumed.
    pub(crate) fn allows(&self, text: &str) -> bool {
        let now = Instant::now();
        let mut said = self.said.lock().expect("no panic while it is held");
        if said
            .get(text)
            .is_some_and(|at| now.duration_since(*at) < WARN_EVERY)
        {
            return false;
        }
        if said.len() >= TEXTS_MAX {
            said.retain(|_, at| now.duration_since(*at) < WARN_EVERY);
        }
        if said.len() >= TEXTS_MAX {
            return false;
        }
        said.insert(text.to_owned(), now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_unknown_member_is_reported_only_if_it_stays_unknown() {
        let quiet = Quiet::default();
        let text = format!("node b {NOT_A_MEMBER}");
        assert!(quiet.allows_refusal("wrong token"));
        assert!(!quiet.allows_refusal(&text));
        tokio::time::advance(WARN_EVERY).await;
        assert!(!quiet.allows_refusal(&text), "a new occurrence");
        tokio::time::advance(JOIN_GRACE).await;
        assert!(quiet.allows_refusal(&text));
    }

    #[tokio::test(start_paused = true)]
    async fn a_text_is_said_again_only_after_a_while() {
        let quiet = Quiet::default();
        assert!(quiet.allows("a"));
        assert!(!quiet.allows("a"));
        assert!(quiet.allows("b"));
        tokio::time::advance(WARN_EVERY).await;
        assert!(quiet.allows("a"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_of_different_texts_is_silenced() {
        let quiet = Quiet::default();
        let said = (0..1000).filter(|n| quiet.allows(&n.to_string())).count();
        assert_eq!(said, TEXTS_MAX);
        tokio::time::advance(WARN_EVERY).await;
        assert!(quiet.allows("again"));
    }
}
