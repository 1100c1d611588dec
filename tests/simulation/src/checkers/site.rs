//! The checkers' part in a run with two sites, and the ledger of a site that becomes the primary.

use prost::Message as _;
use replicamq_proto::store::v1::Message;
use replicamq_quorum::{Epoch, Sequence};

use super::Checkers;
use super::ledger::{Ends, Ledger, Place, is_in_queue, is_letter, is_message, number};
use crate::clients::is_open;
use crate::node::Node;
use crate::sites::history::History;
use crate::store::Pairs;

/// Stands for an entry from before the site's promotion.
const EARLIER: Sequence = Sequence(0);

impl Checkers {
    /// Only for a cluster that is a site.
    pub(crate) fn site_history(&self) -> &History {
        self.site.as_ref().expect("the cluster is a site")
    }

    /// Records a committed entry. Returns whether it is a broker's work, which the ledger must check.
    pub(super) fn record_site_entry(&mut self, machine: &Node, sequence: Sequence) -> bool {
        let (Some(history), Some(process)) = (&mut self.site, &machine.process) else {
            return true;
        };
        // A site that was rolled back commits its old entries again.
        if sequence <= history.end() {
            return false;
        }
        let served = history.last().may_serve();
        history.push(
            process
                .given
                .get(sequence)
                .expect("a node has what it commits"),
        );
        served && history.last().may_serve()
    }

    /// A node has open ports only while the last role that it knows to be committed is primary.
    pub(super) fn check_site_ports(&mut self, node: usize, machine: &Node) {
        let known = self.committed_once.known(node);
        let state = self.site.as_ref().and_then(|history| history.at(known));
        if state.is_some_and(|state| !state.may_serve()) && is_open(machine) {
            let text = format!(
                "{} serves, but its site is not the primary at {known}",
                machine.name
            );
            self.fail("one primary", &text);
        }
    }
}

impl Ledger {
    /// The same obligations, for a site with other sequences and epochs.
    pub(crate) fn handed_over(&self) -> Self {
        let mut ledger = self.clone();
        ledger.epoch = Epoch(0);
        for sent in &mut ledger.sent {
            for sequence in sent.stored.iter_mut().chain(&mut sent.gone).flatten() {
                *sequence = EARLIER;
            }
        }
        ledger
    }

    /// Owes exactly the stored messages, whose earlier deliveries are unknown. New messages are numbered from `sent`.
    pub(crate) fn of_store(pairs: &Pairs, durables: usize, sent: u64) -> Self {
        let mut ledger = Self::new(durables);
        let unit = ledger.unit(0, Place::Queue(0), Ends::Single, sent);
        ledger.sends(unit);
        let unknown_acknowledgement = ledger.settles(None, std::iter::empty(), false);
        for (key, value) in pairs.iter().filter(|(key, _)| is_message(key)) {
            let message = Message::decode(value.clone()).expect("a stored message");
            let (number, slot) = (number(&message), usize::from(is_letter(&message)));
            let sent = &mut ledger.sent[number];
            // A producer of its own exempts it from the check of the order.
            sent.producer = usize::MAX - number;
            sent.is_mortal = message.expires_ms != 0;
            sent.stored[..=slot].fill(Some(EARLIER));
            sent.gone[..slot].fill(Some(EARLIER));
            sent.copies[0].is_rejected = true;
            if !is_in_queue(key) {
                sent.place = Place::Topic;
                for copy in &mut sent.copies {
                    copy.settles.push(unknown_acknowledgement);
                }
            }
            ledger.contents.kept.insert(key.clone(), (number, slot));
        }
        ledger
    }
}
