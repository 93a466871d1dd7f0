//! Version orders that follow from transactions that read a version and replaced it. The time is
//! linear, apart from sorting.
//!
//! Most transactions of real systems read what they write. A transaction that replaces the version
//! it read comes after that version's writer and after all other readers of the version. If two
//! transactions read one version and both replaced it, the second one overwrote an update that it
//! had not seen. That is a lost update in either order, which neither snapshot isolation nor
//! serializability allows. The transaction that replaced the last version of the chain comes before
//! all unordered writers. None of this needs reachability, so it works for any number of
//! transactions.

use super::facts::{Facts, Read, Source, distinct};
use super::question::Precedence;

/// The reads of keys that the reader also wrote, as an unordered writer.
fn replaced_reads(facts: &Facts) -> impl Iterator<Item = &Read> {
    facts.reads.items().iter().filter(|read| facts.is_unordered(read.key, read.transaction))
}

/// The orders between a writer and the transactions that read its version of a key and replaced it.
pub(super) fn replacements(facts: &Facts) -> Vec<Precedence> {
    let (mut known, mut after_chains) = (Vec::new(), Vec::new());
    let mut has_next = vec![false; facts.chains.len() as usize];
    for read @ &Read { transaction, key, source } in replaced_reads(facts) {
        if let Source::Unordered(before) = source {
            known.extend((before != transaction).then_some(Precedence { before, after: transaction, key }));
        } else if facts.chain_after(read).into_iter().flatten().next().is_none()
            && !std::mem::replace(&mut has_next[key as usize], true)
        {
            let others = facts.unordered.get(key).iter().filter(|&&writer| writer != transaction);
            after_chains.extend(others.map(|&after| Precedence { before: transaction, after, key }));
        }
    }
    [known, after_chains].concat()
}

/// Two writers that both replaced the one version that they had read, in either order.
pub(super) fn lost_update(facts: &Facts) -> Option<Precedence> {
    let all = distinct(replaced_reads(facts).map(|read| ((read.key, read.source), read.transaction)));
    let pair = all.windows(2).find(|pair| pair[0].0 == pair[1].0)?;
    Some(Precedence { before: pair[0].1, after: pair[1].1, key: pair[0].0.0 })
}
