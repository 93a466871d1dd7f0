//! Judges what the replicas hold in the end against what the writers were told.
//!
//! Each value is the number of its write, and each write names the values that its client had read.
//! So the verdicts do not depend on the version vectors that they test.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub struct Write {
    pub key: u64,
    /// None for a deletion.
    pub value: Option<u64>,
    pub seen: Vec<u64>,
    pub node: u64,
    pub began: Duration,
    pub ended: Duration,
    pub outcome: Outcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Outcome {
    Acknowledged,
    Refused,
    Unknown,
}

pub struct Verdict {
    pub promise: &'static str,
    /// The number of cases that could have broken it, and what they are.
    pub cases: (usize, &'static str),
    pub violation: Option<String>,
}

/// `held` has the values of each key.
pub fn judge(writes: &[Write], held: &BTreeMap<u64, Vec<u64>>) -> Vec<Verdict> {
    let has = |key: u64, value: u64| held.get(&key).is_some_and(|values| values.contains(&value));
    let with = |outcome| writes.iter().filter(move |write| write.outcome == outcome);
    let possible = || with(Outcome::Acknowledged).chain(with(Outcome::Unknown));
    let seen: BTreeSet<u64> = possible().flat_map(|write| write.seen.iter().copied()).collect();
    let written: BTreeSet<(u64, u64)> =
        possible().filter_map(|write| Some((write.key, write.value?))).collect();
    let unseen = with(Outcome::Acknowledged)
        .filter_map(|write| Some((write.key, write.value.filter(|value| !seen.contains(value))?)));
    let removed = |by_deletion: bool| {
        let writes = with(Outcome::Acknowledged).filter(move |write| write.value.is_none() == by_deletion);
        writes.flat_map(|write| write.seen.iter().map(|value| (write.key, *value)))
    };
    let all = held.iter().flat_map(|(key, values)| values.iter().map(|value| (*key, *value)));
    vec![
        verdict(
            (
                "No acknowledged write is lost, or replaced by one that did not see it",
                "writes that no writer saw",
            ),
            unseen,
            |key, value| (!has(key, value)).then_some("is missing"),
        ),
        verdict(("A replaced value stays replaced", "values"), removed(false), |key, value| {
            has(key, value).then_some("is back")
        }),
        verdict(("A deleted value stays deleted", "values"), removed(true), |key, value| {
            has(key, value).then_some("is back")
        }),
        verdict(("Every value comes from a write that was not refused", "values"), all, |key, value| {
            (!written.contains(&(key, value))).then_some("does not")
        }),
    ]
}

fn verdict(
    (promise, unit): (&'static str, &'static str),
    cases: impl Iterator<Item = (u64, u64)>,
    fault: impl Fn(u64, u64) -> Option<&'static str>,
) -> Verdict {
    let cases: BTreeSet<_> = cases.collect();
    let describe =
        |(key, value): &(u64, u64)| Some(format!("value {value} of key {key} {}", fault(*key, *value)?));
    Verdict { promise, cases: (cases.len(), unit), violation: cases.iter().find_map(describe) }
}

#[cfg(test)]
mod tests {
    use super::Outcome::{Acknowledged, Refused, Unknown};
    use super::*;

    #[test]
    fn each_wrong_end_breaks_its_promise() {
        let (began, ended) = (Duration::ZERO, Duration::ZERO);
        let writes = [
            (Some(1), vec![], Acknowledged),
            (Some(2), vec![1], Acknowledged),
            (Some(3), vec![2], Refused),
            (Some(4), vec![], Acknowledged),
            (None, vec![4], Acknowledged),
            (Some(5), vec![], Acknowledged),
            (Some(6), vec![5], Unknown),
        ];
        let writes = writes.map(|(value, seen, outcome)| Write {
            key: 0,
            value,
            seen,
            node: 1,
            began,
            ended,
            outcome,
        });
        let broken = |values: &[u64]| {
            let verdicts = judge(&writes, &[(0, values.to_vec())].into());
            (0..).zip(verdicts).filter_map(|(index, it)| it.violation.map(|_| index)).collect::<Vec<u8>>()
        };
        for (values, expected) in [
            (&[2, 5][..], &[][..]),
            (&[2, 6], &[]),
            (&[5], &[0]),
            (&[1, 2, 5], &[1]),
            (&[2, 4, 5], &[2]),
            (&[2, 3, 5], &[3]),
        ] {
            assert_eq!(broken(values), expected, "{values:?}");
        }
    }
}
