//! Compares the two sites, to find out whether the standby site could replace the primary.

use super::Site;
use crate::record::is_printable;
use crate::{Profile, Role};

const ITEMS_MAX: usize = 64;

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
}
