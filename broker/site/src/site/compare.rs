//! Compares the two sites, to find out whether the standby site could replace the primary.

use super::Site;
use crate::record::is_printable;
use crate::{Effect, Profile, Request, Role};

const ITEMS_MAX: usize = 64;

/// A disk that is full of other files gains nothing from deleting a small copy.
const OBSOLETE_BYTES_MIN: u64 = 4 << 20;

/// The store first gets this time to free space by compaction.
const OBSOLETE_MS: u64 = 10_000;

pub(crate) fn is_valid(profile: &Profile) -> bool {
    let lists = [
        &profile.identity_sources,
        &profile.connectors,
        &profile.faults,
    ];
    is_printable(&profile.unfinished)
        && lists
            .iter()
            .all(|list| list.len() <= ITEMS_MAX && list.iter().all(|it| is_printable(it)))
}

impl Site {
    /// The profiles of the primary and the standby site, while they are connected.
    #[must_use]
    pub fn profiles(&self) -> Option<(&Profile, &Profile)> {
        let other = self
            .peer()
            .filter(|peer| self.is_partner(peer))?
            .profile
            .as_ref()?;
        let own = self.local.profile.as_ref()?;
        Some(if self.role() == Role::Standby {
            (other, own)
        } else {
            (own, other)
        })
    }

    /// A lower bound. Each site measures only how far the other is ahead, which a slow link cannot feign.
    #[must_use]
    pub fn clock_difference_ms(&self) -> u64 {
        self.peer()
            .map_or(0, |peer| peer.ahead_ms.max(peer.behind_ms))
    }

    /// Phrases that say why the standby site would refuse clients of the primary, or admit others.
    #[must_use]
    pub fn differences(&self) -> Vec<String> {
        let Some((primary, standby)) = self.profiles() else {
            return Vec::new();
        };
        let mut found = standby.faults.clone();
        if !primary.has_definitions {
            if primary.requires_login != standby.requires_login
                || (primary.requires_login && primary.users != standby.users)
            {
                found.push("its users differ".to_owned());
            }
            if (primary.has_rules || standby.has_rules) && primary.rules != standby.rules {
                found.push("its permission rules or roles differ".to_owned());
            }
        }
        for (kind, wanted, present) in [
            (
                "identity source",
                &primary.identity_sources,
                &standby.identity_sources,
            ),
            ("connector", &primary.connectors, &standby.connectors),
        ] {
            let missing = wanted.iter().filter(|it| !present.contains(it));
            found.extend(missing.map(|it| format!("it lacks the {kind} {it}")));
        }
        found
    }

    #[must_use]
    pub fn is_standby_full(&self) -> bool {
        if self.role() == Role::Standby {
            self.local.is_disk_full
        } else {
            self.peer().is_some_and(|peer| peer.is_disk_full)
        }
    }

    /// A full standby site cannot apply the deletions that would free its space. Once the primary site has deleted
    /// most of the copy, a new snapshot fits and is worth more.
    pub(super) fn replace_obsolete_copy(&mut self, out: &mut Vec<Effect>) {
        let sizes = self
            .profiles()
            .and_then(|(primary, standby)| primary.store_bytes.zip(standby.store_bytes));
        let is_obsolete = self.role() == Role::Standby
            && self.local.is_disk_full
            && self.stream.has_copy()
            && !self.is_diverged()
            && sizes.is_some_and(|(current, copy)| {
                current.saturating_add(OBSOLETE_BYTES_MIN) < copy / 2
            });
        if !is_obsolete || !self.requests.is_empty() {
            self.obsolete_since_ms = None;
        } else if self.now.monotonic_ms
            >= *self.obsolete_since_ms.get_or_insert(self.now.monotonic_ms) + OBSOLETE_MS
        {
            let text = "this site is full of messages that the primary site has deleted: replacing its copy with a new snapshot";
            out.push(Effect::Note {
                is_warning: true,
                text: text.to_owned(),
            });
            self.enqueue(0, Request::Rejoin { discard: true }, out);
        }
    }
}
