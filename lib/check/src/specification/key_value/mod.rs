//! An etcd-like key-value store: ranges, puts, deletes, transactions and revocations, with one
//! revision for the whole store.
//!
//! Every response carries the store's revision. So the revision is part of the state, and keys
//! cannot be checked separately: the model is stronger than a register for each key. But it is
//! cheap to check. The revision in the response to a change *is* the position of that change in the
//! total order, so completed requests leave nothing to search. It remains to find the requests
//! without a response that fill the gaps.
//!
//! [`Evidence`] closes most of these gaps. Responses reveal old changes (this key was last changed
//! at revision 7 and has that value), and if the history of the store is known, it gives the change
//! of each revision. A step that contradicts the evidence is illegal. No explanation is lost, since
//! any explanation must produce the responses that the evidence came from. If responses contradict
//! each other there is no explanation, and none is found. (As in etcd, a transaction must not
//! change a key twice, since its reads would then show something other than its result.)
//!
//! A keyspace that is divided into shards skips revisions: see [`KeyValue::with_skips_after`].

mod contradiction;
mod evidence;
mod request;
mod skips;
mod store;

use std::convert::Infallible;

pub use evidence::Evidence;
pub(crate) use request::Text;
pub use request::{Answer, Blob, Compare, LeaseId, Operand, Pair, Relation, Reply, Request, Span, SpanEnd};
pub use store::Store;

use super::{Contradiction, Effect, Specification};
use crate::history::{History, OperationId};
use crate::words::joined;

/// The specification of an etcd-like store.
#[derive(Clone, Debug, Default)]
pub struct KeyValue {
    /// The store before the first operation.
    pub initial: Store,
    /// Facts about revisions from other sources. It must be true of every explanation: taken from
    /// answers of the history that is checked, or from the store itself.
    pub evidence: Evidence,
}

/// A history of an etcd-like store.
pub type KeyValueHistory = History<Request, Answer>;

impl KeyValue {
    /// An empty store, with the evidence that the answers of `history` give.
    pub fn for_history(history: &KeyValueHistory) -> Self {
        let mut evidence = Evidence::default();
        for (index, operation) in history.operations().iter().enumerate() {
            if let Some(answer) = operation.output() {
                evidence.add_answer(OperationId(index as u64), &operation.input, answer);
            }
        }
        Self { initial: Store::default(), evidence }
    }
}

impl Specification for KeyValue {
    type Input = Request;
    type Output = Answer;
    type State = Store;
    type Partition = Infallible;

    fn initial(&self) -> Store {
        self.initial.clone()
    }

    fn step(&self, state: &Store, input: &Request, output: Option<&Answer>) -> Option<Store> {
        if self.skips_after(state.revision) {
            return self.step_with_skips(state, input, output);
        }
        // The cheap test first: most candidates are at the wrong revision.
        if let Some(answer) = output
            && answer.revision != state.revision
            && answer.revision != state.revision + 1
        {
            return None;
        }
        if input.may_change() && output.is_none() && self.evidence.is_taken(state.revision + 1) {
            return None;
        }
        let (after, reply) = state.execute(input);
        if let Some(answer) = output
            && (answer.revision != after.revision || !answer.reply.agrees_with(&reply))
        {
            return None;
        }
        (after.revision == state.revision || self.evidence.allows(&after)).then_some(after)
    }

    fn effect(&self, input: &Request, output: Option<&Answer>) -> Effect {
        let read_only = match output {
            None => !input.may_change(),
            Some(answer) => !may_have_changed(input, &answer.reply) && !self.may_be_skipped(answer.revision),
        };
        if read_only { Effect::ReadOnly } else { Effect::General }
    }

    /// Revisions never fall, and a change is made at the next one.
    fn is_past(&self, state: &Store, input: &Request, output: &Answer) -> bool {
        let least = state.revision + u64::from(evidence::certainly_changed(input, &output.reply));
        output.revision < least
    }

    fn contradiction(&self, history: &KeyValueHistory, last: usize) -> Option<Contradiction> {
        self.reason(history, last)
    }

    fn objection(&self, state: &Store, input: &Request, output: &Answer) -> String {
        let (after, reply) = self.execute(state, input, output.revision);
        let right = Answer { revision: after.revision, reply };
        let is_same_reply = right.reply.agrees_with(&output.reply);
        if is_same_reply && right.revision == output.revision {
            let passed = self.evidence.next_change(state.revision).filter(|next| *next < after.revision);
            let revision = passed.unwrap_or(after.revision);
            return format!(
                "other answers, or the store's own history, show another change at revision {revision}"
            );
        }
        if is_same_reply {
            return format!("its answer would have had revision {}", right.revision);
        }
        format!("it would have been answered {right}")
    }

    fn describe_operation(&self, input: &Request, output: Option<&Answer>) -> String {
        format!("{input} → {}", output.map_or_else(|| "?".to_owned(), Answer::to_string))
    }

    fn describe_state(&self, state: &Store) -> String {
        let mut text = format!("revision {}", state.revision);
        if let Reply::Range { mut pairs, count: count @ 1.. } =
            state.execute(&Request::range(Span::everything())).1
        {
            // Show the latest changes, which are the most likely cause of a wrong response.
            pairs.sort_by_key(|pair| std::cmp::Reverse(pair.mod_revision));
            pairs.truncate(PAIRS_SHOWN_MAX);
            text += &format!(" with {}", joined(&pairs, ", "));
            text.extend(
                (count > pairs.len() as u64)
                    .then(|| format!(" and {} more keys", count - pairs.len() as u64)),
            );
        }
        text
    }
}

/// How many pairs of a store a description shows.
const PAIRS_SHOWN_MAX: usize = 4;

/// Whether an answered request may have changed the store, as far as the reply shows.
fn may_have_changed(request: &Request, reply: &Reply) -> bool {
    match (request, reply) {
        (Request::Range { .. }, _) => false,
        (Request::Delete { .. }, Reply::Delete { deleted, .. }) => *deleted > 0,
        (Request::Txn { success, failure, .. }, Reply::Txn { succeeded, replies }) => {
            let branch = if *succeeded { success } else { failure };
            // A reply that does not fit the request is never legal; calling it a change is always
            // right.
            branch.len() != replies.len()
                || branch.iter().zip(replies).any(|(request, reply)| may_have_changed(request, reply))
        }
        _ => true,
    }
}
