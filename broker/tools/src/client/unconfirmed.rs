//! Deliveries that were printed and are not known to be acknowledged.
//!
//! Pure: told what was acknowledged under which receipt, and which receipts came.

use std::collections::BTreeMap;

/// See the head of this file.
#[derive(Debug, Default)]
pub(super) struct Unconfirmed {
    /// What each receipt will say is acknowledged, by its message's id. An id may be there twice: copies have it, too.
    ids: BTreeMap<u64, Vec<String>>,
    /// Acknowledged in a transaction whose COMMIT was not sent yet.
    open: Vec<String>,
    /// Acknowledged on connections that are gone, and how many of each id: the broker may not have heard of it.
    earlier: BTreeMap<String, usize>,
    len: usize,
}

impl Unconfirmed {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Whether it was printed before its connection was lost: then it is to be acknowledged again, and not printed.
    pub(super) fn comes_again(&mut self, id: &str) -> bool {
        let Some(count) = self.earlier.get_mut(id) else {
            return false;
        };
        *count -= 1;
        if *count == 0 {
            self.earlier.remove(id);
        }
        self.len -= 1;
        true
    }

    /// Its acknowledgement was sent, and this receipt will confirm it.
    pub(super) fn expect(&mut self, id: &str, receipt: u64) {
        self.ids.entry(receipt).or_default().push(id.to_owned());
        self.len += 1;
    }

    /// Its acknowledgement was sent, and counts once its transaction is committed.
    pub(super) fn hold(&mut self, id: &str) {
        self.open.push(id.to_owned());
        self.len += 1;
    }

    /// The transaction's COMMIT was sent, and this receipt will confirm all that it holds.
    pub(super) fn commit(&mut self, receipt: u64) {
        self.ids.insert(receipt, std::mem::take(&mut self.open));
    }

    pub(super) fn confirm(&mut self, receipt: u64) {
        self.len -= self.ids.remove(&receipt).map_or(0, |ids| ids.len());
    }

    /// The connection is gone, and with it every receipt that has not come. What was
    /// acknowledged stays unconfirmed until it comes again.
    pub(super) fn disconnected(&mut self) {
        let asked = std::mem::take(&mut self.ids).into_values().flatten();
        for id in asked.chain(std::mem::take(&mut self.open)) {
            *self.earlier.entry(id).or_default() += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_confirms_what_it_was_asked_for() {
        let mut unconfirmed = Unconfirmed::default();
        unconfirmed.expect("a", 1);
        unconfirmed.expect("b", 2);
        unconfirmed.confirm(1);
        unconfirmed.confirm(7);
        assert_eq!(unconfirmed.len(), 1);
        unconfirmed.confirm(2);
        assert!(unconfirmed.is_empty());
    }

    #[test]
    fn a_commit_confirms_its_transaction() {
        let mut unconfirmed = Unconfirmed::default();
        unconfirmed.hold("a");
        unconfirmed.hold("b");
        unconfirmed.commit(5);
        unconfirmed.hold("c");
        unconfirmed.confirm(5);
        assert_eq!(unconfirmed.len(), 1);
        unconfirmed.commit(6);
        unconfirmed.confirm(6);
        assert!(unconfirmed.is_empty());
    }

    #[test]
    fn only_what_an_earlier_connection_brought_comes_again_and_each_copy_once() {
        let mut unconfirmed = Unconfirmed::default();
        unconfirmed.expect("a", 1);
        assert!(!unconfirmed.comes_again("a"), "another message of this id");
        unconfirmed.expect("a", 2);
        unconfirmed.hold("b");
        unconfirmed.disconnected();
        unconfirmed.confirm(1);
        assert_eq!(unconfirmed.len(), 3);
        let again = ["a", "b", "a", "a"].map(|id| unconfirmed.comes_again(id));
        assert_eq!((again, unconfirmed.len()), ([true, true, true, false], 0));
    }
}
