//! Judges counters and sets with the checker of linearizability, in simulated and in real runs.
//!
//! Reads may be old, so the history of a key has only its updates, and a last read after the
//! replicas have converged. Additions commute, and each element is added once and removed at most
//! once, by a client that has read it. So every such history must be linearizable.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_check::history::{Client, History, Operation};
use synod_check::linearizability::check;
use synod_check::specification::{
    Counter, CounterInput, CounterOutput, Set, SetInput, SetOutput, Specification,
};

/// The updates of counters and sets, which have numbers for names and elements.
#[derive(Debug, Default)]
pub struct Ledger {
    /// In the order in which they began, each with whether it was acknowledged or refused.
    updates: Vec<(u64, Act, Option<bool>)>,
    removed: BTreeSet<u64>,
}

/// An update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Act {
    /// Adds to a counter.
    Count(i64),
    /// Adds an element to a set.
    Add(u64),
    /// Removes an element.
    Remove(u64),
}

impl Ledger {
    /// Notes an addition to a counter, and returns its number.
    pub fn count(&mut self, name: u64, amount: i64) -> usize {
        self.updates.push((name, Act::Count(amount), None));
        self.updates.len() - 1
    }

    /// Chooses the next update of a set: it removes one of these elements, or adds a new one.
    pub fn change_set(&mut self, name: u64, read: impl IntoIterator<Item = u64>) -> (usize, Act) {
        let number = self.updates.len();
        let removed = read.into_iter().find(|element| self.removed.insert(*element));
        let act = removed.map_or(Act::Add(number as u64), Act::Remove);
        self.updates.push((name, act, None));
        (number, act)
    }

    /// Notes that an update was acknowledged, or else refused.
    pub fn end(&mut self, number: usize, is_acknowledged: bool) {
        self.updates[number].2 = Some(is_acknowledged);
    }

    /// The numbers of acknowledged additions to counters, additions to sets, and removals.
    pub fn acknowledged(&self) -> [usize; 3] {
        let count = |is_counted: fn(&Act) -> bool| {
            self.updates.iter().filter(|(_, act, end)| *end == Some(true) && is_counted(act)).count()
        };
        [
            count(|act| matches!(act, Act::Count(_))),
            count(|act| matches!(act, Act::Add(_))),
            count(|act| matches!(act, Act::Remove(_))),
        ]
    }

    /// The names that were used.
    pub fn names(&self) -> BTreeSet<u64> {
        self.updates.iter().map(|(name, ..)| *name).collect()
    }

    /// Judges the last values of the counter and the set of each name.
    ///
    /// # Errors
    /// The first that the updates do not explain.
    pub fn check(&self, last: &BTreeMap<u64, (i64, BTreeSet<u64>)>) -> Result<(), String> {
        for (name, (total, elements)) in last {
            let (mut counted, mut changed, mut asked) = (Vec::new(), Vec::new(), elements.clone());
            for (_, act, end) in self.updates.iter().filter(|(of, _, end)| of == name && *end != Some(false))
            {
                let done = end.map(|_| SetOutput::Changed(true));
                match *act {
                    Act::Count(amount) => {
                        counted.push((CounterInput::Add(amount), end.map(|_| CounterOutput::Added)))
                    }
                    Act::Remove(element) => changed.push((SetInput::Remove(element), done)),
                    Act::Add(element) => {
                        asked.insert(element);
                        changed.push((SetInput::Add(element), done));
                    }
                }
            }
            counted.push((CounterInput::Read, Some(CounterOutput::Value(*total))));
            let found = |element| Some(SetOutput::Contained(elements.contains(&element)));
            changed.extend(asked.into_iter().map(|element| (SetInput::Contains(element), found(element))));
            explain(&Counter::default(), counted).map_err(|why| format!("counter {name}: {why}"))?;
            explain(&Set::default(), changed).map_err(|why| format!("set {name}: {why}"))?;
        }
        Ok(())
    }
}

/// An operation without an output may take effect at any later time, or never.
fn explain<S: Specification>(spec: &S, steps: Vec<(S::Input, Option<S::Output>)>) -> Result<(), String> {
    let operation = |(index, (input, output)): (u64, _)| {
        let (client, began) = (Client(index), Duration::from_secs(2 * index));
        match output {
            Some(output) => Operation::returned(client, began, began + Duration::from_secs(1), input, output),
            None => Operation::open(client, began, input),
        }
    };
    let history = History::from_operations((0..).zip(steps).map(operation).collect());
    let verdict = check(spec, &history.expect("each operation has its own client"));
    if verdict.is_linearizable() { Ok(()) } else { Err(verdict.to_string()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_updates_explain_passes() {
        let mut ledger = Ledger::default();
        let (sure, refused, _unknown) = (ledger.count(0, 1), ledger.count(0, 10), ledger.count(0, 100));
        let (kept, gone) = (ledger.change_set(0, []).0, ledger.change_set(0, []).0);
        let removal = ledger.change_set(0, [4]).0;
        [sure, refused, kept, gone, removal].into_iter().for_each(|it| ledger.end(it, it != refused));
        let passes = |total, elements: &[u64]| {
            ledger.check(&[(0, (total, elements.iter().copied().collect()))].into()).is_ok()
        };
        assert!(passes(1, &[3]) && passes(101, &[3]));
        assert!([0, 2, 11, 100].iter().all(|total| !passes(*total, &[3])));
        assert!([&[][..], &[3, 4], &[3, 9]].iter().all(|elements| !passes(1, elements)));
    }
}
