//! The answers that a session owes: which receipt of the core stands for what.

use std::collections::{BTreeMap, VecDeque};

use replicamq_core::Receipt;

/// So many gaps are left in the queue.
const GAPS_MAX: usize = 1_024;

/// Answers mostly come in the order in which they were asked for, so a queue
/// with gaps is nearly all that is needed, and it costs no allocation.
#[derive(Debug)]
pub(crate) struct Owed<A> {
    /// The number of the first in `answers`.
    first: u64,
    /// Invariant: the first one is still owed, unless there is none.
    answers: VecDeque<Option<A>>,
    /// Owed for so long that too many others came and went meanwhile.
    late: BTreeMap<u64, A>,
    /// How many are owed.
    count: usize,
}

impl<A> Default for Owed<A> {
    fn default() -> Self {
        Self {
            first: 0,
            answers: VecDeque::new(),
            late: BTreeMap::new(),
            count: 0,
        }
    }
}

impl<A> Owed<A> {
    /// Remembers an answer under a new number.
    pub(crate) fn push(&mut self, answer: A) -> Receipt {
        let gaps = self.answers.len() + self.late.len() - self.count;
        if gaps >= GAPS_MAX
            && let Some(first) = self.answers.pop_front().flatten()
        {
            self.late.insert(self.first, first);
            self.first += 1;
            self.close_gap();
        }
        self.count += 1;
        self.answers.push_back(Some(answer));
        Receipt(self.first + self.answers.len() as u64 - 1)
    }

    /// The answer that has fallen due; `None` if that number is not owed.
    pub(crate) fn take(&mut self, receipt: Receipt) -> Option<A> {
        let answer = match receipt.0.checked_sub(self.first) {
            None => self.late.remove(&receipt.0),
            Some(at) => self.answers.get_mut(usize::try_from(at).ok()?)?.take(),
        };
        self.count -= usize::from(answer.is_some());
        self.close_gap();
        answer
    }

    /// Forgets the numbers before the first that is owed.
    fn close_gap(&mut self) {
        while let Some(None) = self.answers.front() {
            self.answers.pop_front();
            self.first += 1;
        }
    }

    /// The answers that are owed, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Receipt, &A)> {
        let late = self.late.iter().map(|(number, answer)| (*number, answer));
        let recent = (self.first..).zip(&self.answers);
        let recent = recent.filter_map(|(number, answer)| Some((number, answer.as_ref()?)));
        late.chain(recent)
            .map(|(number, answer)| (Receipt(number), answer))
    }

    /// How many answers are owed.
    pub(crate) fn len(&self) -> usize {
        self.count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_fall_due_in_any_order_and_once() {
        let mut owed = Owed::default();
        let numbers = ["a", "b", "c"].map(|answer| owed.push(answer));
        assert_eq!(owed.len(), 3);
        for (at, answer, left) in [(1, "b", 2), (0, "a", 1), (2, "c", 0)] {
            let number = *numbers.get(at).unwrap();
            assert_eq!(owed.take(number), Some(answer));
            assert_eq!(owed.take(number), None, "owed twice");
            assert_eq!(owed.len(), left);
        }
        assert_eq!(owed.take(Receipt(99)), None);
        let next = owed.push("d");
        assert!(!numbers.contains(&next), "numbers are never used twice");
    }

    #[test]
    fn what_is_owed_for_long_leaves_no_endless_gap() {
        let mut owed = Owed::default();
        let late = [0, 1].map(|answer| owed.push(answer));
        for answer in 2..100_000 {
            let number = owed.push(answer);
            assert_eq!(owed.take(number), Some(answer));
            assert_eq!(owed.len(), 2);
        }
        assert!(owed.answers.len() <= GAPS_MAX + 2, "{}", owed.answers.len());
        assert_eq!(late.map(|number| owed.take(number)), [Some(0), Some(1)]);
        assert_eq!(late.map(|number| owed.take(number)), [None, None]);
        assert_eq!(owed.len(), 0);
    }
}
