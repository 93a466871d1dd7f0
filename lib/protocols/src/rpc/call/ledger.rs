//! An example service whose state shows every execution: a ledger in which each posting has a
//! number chosen by the caller.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{Service, Value, marshal, unmarshal};

/// Counts the postings of each number. A repeated execution shows as a count above one.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Ledger {
    postings: BTreeMap<i64, u64>,
}

synod_machine::words! {
    Ledger {
        Self { postings } if postings.is_empty() => "no postings";
        Self { postings } => "{}", postings_text(postings);
    }
}

fn postings_text(postings: &BTreeMap<i64, u64>) -> alloc::string::String {
    let texts: Vec<_> = postings.iter().map(|(number, count)| alloc::format!("{number}×{count}")).collect();
    texts.join(" ")
}

/// Procedure: posts the number in its argument, and returns the number of postings.
pub const POST: u32 = 1;
/// Procedure: returns the number of postings.
pub const COUNT: u32 = 2;

/// The highest count of different numbers, so that the state fits into one marshaled list. Postings
/// of further numbers are ignored.
const POSTINGS_MAX: usize = 500;

impl Ledger {
    /// How often a number was posted.
    pub fn posted(&self, number: i64) -> u64 {
        self.postings.get(&number).copied().unwrap_or(0)
    }

    /// All numbers and their counts.
    pub fn postings(&self) -> impl Iterator<Item = (i64, u64)> + '_ {
        self.postings.iter().map(|(number, count)| (*number, *count))
    }

    fn total(&self) -> Vec<Value> {
        let total: u64 = self.postings.values().sum();
        Vec::from([Value::Integer(i64::try_from(total).unwrap_or(i64::MAX))])
    }
}

impl Service for Ledger {
    fn call(&mut self, procedure: u32, arguments: &[Value]) -> Option<Vec<Value>> {
        match (procedure, arguments) {
            (POST, [Value::Integer(number)]) => {
                if self.postings.len() < POSTINGS_MAX || self.postings.contains_key(number) {
                    *self.postings.entry(*number).or_default() += 1;
                }
                Some(self.total())
            }
            (COUNT, []) => Some(self.total()),
            _ => None,
        }
    }

    fn save(&self) -> Bytes {
        let mut values = Vec::new();
        for (number, count) in &self.postings {
            values.push(Value::Integer(*number));
            values.push(Value::Integer(i64::try_from(*count).unwrap_or(i64::MAX)));
        }
        marshal(&values).expect("the size of a ledger is limited")
    }

    fn restore(&mut self, saved: &Bytes) {
        let values = unmarshal(saved).expect("a ledger restores only its own output");
        let (pairs, _) = values.as_chunks::<2>();
        self.postings.clear();
        for pair in pairs {
            if let [Value::Integer(number), Value::Integer(count)] = pair {
                self.postings.insert(*number, count.unsigned_abs());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_saved_comes_back() {
        let mut ledger = Ledger::default();
        for number in [7, -3, 7] {
            assert!(ledger.call(POST, &[Value::Integer(number)]).is_some());
        }
        let mut other = Ledger::default();
        other.restore(&ledger.save());
        assert_eq!((other.posted(7), other.posted(-3), other), (2, 1, ledger));
    }
}
