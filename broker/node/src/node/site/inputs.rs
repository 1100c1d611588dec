//! Turns the node's events into inputs of the site's state machine.

use replicamq_core::Broker;
use replicamq_quorum::{Effect as QuorumEffect, Entry, Sequence};
use replicamq_site::{Event, Local, Refusal};

use super::{definitions, replica};
use crate::event::{Effect, Now, SiteEffect, SiteEvent};
use crate::node::{Node, Page, Service, TOKEN_BITS};

impl Node {
    /// Follows the entries and commits of this site's own log.
    pub(in crate::node) fn observe_log(&mut self, effect: &QuorumEffect) {
        let Some(term) = self.site.paired_term() else {
            if let QuorumEffect::Append(entries) = effect {
                self.look_for_announcement(entries);
            }
            return;
        };
        match effect {
            QuorumEffect::Append(entries) => {
                let appended = entries.iter().map(|entry| Event::Appended {
                    entry: entry.clone(),
                    is_own: entry.position.sequence == term.proposed,
                });
                term.inputs.extend(appended);
            }
            QuorumEffect::Committed { sequence } => {
                term.inputs.push_back(Event::Committed(*sequence));
            }
            _ => {}
        }
    }

    pub(in crate::node) fn site_event(&mut self, event: SiteEvent, effects: &mut Vec<Effect>) {
        if matches!(event, SiteEvent::LinkUp | SiteEvent::LinkDown) {
            // One turn can see a link end and the next one begin.
            effects.retain(|it| {
                !matches!(it, Effect::Site(SiteEffect::Send(_) | SiteEffect::DropLink))
            });
        }
        let Some(term) = &mut self.site.term else {
            return effects.extend(refuse(&event).map(Effect::Site));
        };
        term.inputs.push_back(match event {
            SiteEvent::LinkUp => Event::LinkUp,
            SiteEvent::LinkDown => Event::LinkDown,
            SiteEvent::Received(message) => Event::Received(*message),
            SiteEvent::Request { token, request } => Event::Request { id: token, request },
        });
    }

    pub(in crate::node) fn tick_site(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Some(term) = self.site.paired_term() else {
            return self.poll_role(now, effects);
        };
        term.inputs.push_back(Event::Tick);
        if matches!(self.service, Service::Closed)
            && term.site.is_consistent()
            && let Some(request) = term.definitions.poll(now.monotonic_ms)
        {
            self.load_for_site(request, effects);
        }
        self.apply_cluster_format();
        self.continue_drain(now, effects);
    }

    pub(in crate::node) fn site_log_read(&mut self, after: Sequence, mut entries: Vec<Entry>) {
        if self.site.stale_log_reads > 0 {
            self.site.stale_log_reads -= 1;
        } else if let Some(term) = &mut self.site.term {
            let (_, _, committed, _) = self.quorum.positions();
            entries.retain(|entry| entry.position.sequence <= committed);
            term.log_reads = term.log_reads.saturating_sub(1);
            term.inputs.push_back(Event::LogRead { after, entries });
        }
    }

    /// Returns the page if it was not read for the site.
    pub(in crate::node) fn site_loaded(
        &mut self,
        page: Page,
        effects: &mut Vec<Effect>,
    ) -> Option<Page> {
        if page.token == replica::TOKEN {
            self.role_loaded(&page.pairs);
            return None;
        }
        let term = self.site.term.as_mut();
        let Some(term) = term.filter(|term| page.token >> TOKEN_BITS == term.number) else {
            return Some(page);
        };
        let Page { token, pairs, more } = page;
        let token = token & ((1 << TOKEN_BITS) - 1);
        if token == definitions::TOKEN {
            let is_usable =
                !more && term.site.is_consistent() && matches!(self.service, Service::Closed);
            let next = term.definitions.loaded(is_usable.then_some(pairs))?;
            self.load_for_site(next, effects);
        } else {
            term.inputs.push_back(Event::Loaded { token, pairs, more });
        }
        None
    }

    /// The site learns the end of the log first, and then the node's capacity, before any input that it acts on.
    pub(super) fn next_site_input(&mut self) -> Option<Event> {
        let is_writable = self.quorum.accepts();
        let term = self.site.term.as_mut()?;
        if matches!(term.inputs.front(), Some(Event::Appended { .. })) {
            return term.inputs.pop_front();
        }
        if std::mem::replace(&mut term.is_writable, is_writable) != is_writable {
            return Some(Event::Writable(is_writable));
        }
        let local = self.changed_local().map(Event::Local);
        local.or_else(|| self.site.term.as_mut()?.inputs.pop_front())
    }

    fn changed_local(&mut self) -> Option<Local> {
        let used_format = self.broker().map_or(0, Broker::stored_format);
        // A member whose format is unknown reads at least that of the store.
        let readable_format = used_format.max(self.cluster_format());
        let term = self.site.term.as_mut()?;
        let is_disk_full = self.disk_shortage.is_some();
        let last = term.local.as_ref();
        let last = last.map(|it| (it.readable_format, it.used_format, it.is_disk_full));
        if last == Some((readable_format, used_format, is_disk_full)) {
            return None;
        }
        term.local = Some(Local {
            readable_format,
            used_format,
            addresses: self.site.addresses.clone(),
            profile: self.site.profile.clone(),
            is_disk_full,
        });
        term.local.clone()
    }
}

/// The response of a node that is not master.
fn refuse(event: &SiteEvent) -> Option<SiteEffect> {
    match event {
        SiteEvent::LinkUp => Some(SiteEffect::DropLink),
        SiteEvent::Request { token, .. } => Some(SiteEffect::Answer {
            token: *token,
            outcome: Err(Refusal {
                is_temporary: true,
                reason: "this node is not the master of its site: try again".to_owned(),
            }),
        }),
        SiteEvent::LinkDown | SiteEvent::Received(_) => None,
    }
}
