//! The shipped histories, each corrupted at every byte in one of nine ways. Each result is either
//! read as a history, or rejected with a position and what was expected there.
//!
//! A different verdict is correct then, since another response makes another history.

use std::collections::BTreeSet;
use std::fs;

use synod_check::format::read;
use synod_check::judge::{Models, judge};
use synod_check::model::Model;

use crate::examples::{EXAMPLES, folder};
use crate::support::question;

/// Replacements for a byte. A byte may also be deleted, or the file may end there.
const INSTEAD: &[u8] = b"}]\" x7\n\xff";

/// Corrupts the byte at a position. Neighbouring positions are corrupted in different ways.
fn broken_at(whole: &[u8], position: usize) -> Vec<u8> {
    let way = position % (INSTEAD.len() + 2);
    match INSTEAD.get(way) {
        Some(&byte) => [&whole[..position], &[byte], &whole[position + 1..]].concat(),
        None if way == INSTEAD.len() => [&whole[..position], &whole[position + 1..]].concat(),
        None => whole[..position].to_vec(),
    }
}

/// An error must give the line, and say what was expected or what to do.
fn is_helpful(refusal: &str) -> bool {
    refusal.contains("line ") && (refusal.contains("expected") || refusal.contains("with --spec"))
}

#[test]
fn a_history_corrupted_anywhere_is_read_or_rejected_with_its_line() {
    let question = question(Models::These(vec![Model::Linearizable]));
    let (mut unhelpful, mut seen) = (Vec::new(), BTreeSet::new());
    for (name, ..) in EXAMPLES {
        let whole = fs::read(folder().join(name)).expect("the example is readable");
        let mut rejected = 0;
        for position in 0..whole.len() {
            let bytes = broken_at(&whole, position);
            let error = match read(&bytes[..], |_| {}) {
                Ok(log) => judge(&log, &question).err().map(|error| error.to_string()),
                Err(error) => Some(error.to_string()),
            };
            let Some(error) = error else { continue };
            rejected += 1;
            if !is_helpful(&error) && seen.insert(error.clone()) {
                unhelpful
                    .push(format!("{name}, byte {position}: {error}\n{}", String::from_utf8_lossy(&bytes)));
            }
        }
        assert!(rejected >= 20, "{name}: only {rejected} corruptions were noticed");
    }
    assert!(unhelpful.is_empty(), "{}", unhelpful.join("\n"));
}
