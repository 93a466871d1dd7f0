//! Sequential consistency and PRAM: one order for all, and one for each session.

use super::indexed_history::{IndexedHistory, Members};
use super::order_search::{Budget, Found};
use crate::history::OperationId;
use crate::linearizability::Effort;
use crate::model::{Breach, Finding, Step};
use crate::specification::Specification;
use crate::verdict::OperationSummary;

/// Decides sequential consistency: one order in which all outputs are correct.
pub(super) fn sequential<S: Specification>(indexed: &IndexedHistory<'_, S>, effort: Effort<'_>) -> Finding {
    let problem = indexed.problem(|index| Some(indexed.is_answered(index))).problem;
    let initial = indexed.spec.initial();
    match problem.search(indexed.spec, indexed.history, initial, &mut Budget::new(effort)) {
        Found::Order(..) => Finding::Kept,
        Found::Limit(reason) => Finding::Unknown { reason },
        Found::Nothing { placed, stuck, state } => {
            let answered = indexed.sessions.iter().map(Vec::len).sum();
            let objection = |index| (indexed.describe(index), indexed.objection(index, &state));
            sequential_breach(placed, answered, stuck.into_iter().map(objection)).into()
        }
    }
}

/// The breach of sequential consistency that an order ends early, and why it cannot continue with
/// the next operation of any session.
pub(crate) fn sequential_breach(
    explained: usize,
    all: usize,
    objections: impl Iterator<Item = (OperationSummary, Step)>,
) -> Breach {
    let sentence = format!(
        "no order of all operations respects every session; the longest that works explains {explained} of {all} and \
         then no session can go on"
    );
    let (witness, steps) = objections.unzip();
    Breach { anomaly: None, sentence, witness, steps }
}

/// Decides whether each session has an order of its operations, with correct outputs, and all
/// updates. `causes` says which updates precede which, besides those of one session; `what` names
/// what the order keeps. PRAM needs no more.
pub(super) fn each_session<S: Specification>(
    indexed: &IndexedHistory<'_, S>,
    effort: Effort<'_>,
    causes: &[Vec<usize>],
    what: &str,
) -> Finding {
    let mut budget = Budget::new(effort);
    let mut finding = Finding::Kept;
    for own in indexed.sessions.iter().filter(|session| !session.is_empty()) {
        let problem = view(indexed, own, |_| true, causes).problem;
        match problem.search(indexed.spec, indexed.history, indexed.spec.initial(), &mut budget) {
            Found::Order(..) => {}
            Found::Limit(reason) if budget.lateness().is_some() => return Finding::Unknown { reason },
            Found::Limit(reason) => finding = Finding::Unknown { reason },
            Found::Nothing { stuck, state, .. } => {
                let client = indexed.history.operations()[own[0]].client;
                let first = stuck.into_iter().find(|index| own.contains(index)).unwrap_or(own[0]);
                let until = indexed.position[first] + 1;
                let sentence = format!(
                    "no order of the operations of {client} and the others' updates keeps {what} and explains its \
                     answers up to {}",
                    OperationId(first as u64)
                );
                let witness = own[until.saturating_sub(WITNESS_MAX)..until].iter().copied();
                let steps = vec![indexed.objection(first, &state)];
                return Breach { steps, ..indexed.breach(sentence, witness) }.into();
            }
        }
    }
    finding
}

/// The most operations that a witness names.
pub(super) const WITNESS_MAX: usize = 12;

/// The order problem of a session: the first of its operations, `own`, with correct outputs, and
/// any updates of others.
pub(super) fn view<S: Specification>(
    indexed: &IndexedHistory<'_, S>,
    own: &[usize],
    is_taken_in: impl Fn(usize) -> bool,
    causes: &[Vec<usize>],
) -> Members {
    let session = indexed.session_of[own[0]];
    let mut members = indexed.problem(|index| {
        if indexed.session_of[index] == session && indexed.is_answered(index) {
            return (indexed.position[index] < own.len()).then_some(true);
        }
        (indexed.is_update[index] && is_taken_in(index)).then_some(false)
    });
    members.set_before(causes);
    // The only possible source of an output must precede it.
    for &index in own {
        let source = indexed.source[index].and_then(|source| members.member_of.get(&source).copied());
        let member = members.member_of[&index];
        members.problem.members[member].before.extend(source);
    }
    members
}
