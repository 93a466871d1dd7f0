//! Which updates an output has seen: the four session guarantees, and proofs for the causal models.
//!
//! Each output is correct after some set of updates, in an order that respects the order of each
//! session. The outputs of these updates do not matter. The guarantees say which updates the set
//! must contain:
//!
//! - **Read your writes**: the session's own earlier updates.
//! - **Monotonic reads**: the updates that the session's earlier outputs had seen.
//! - **Monotonic writes**: for each update that this output or an earlier one of the session has
//!   seen, the earlier updates of the same author.
//! - **Writes follow reads**: for each such update, the updates that its author had seen when it
//!   made it; and these come before it.
//!
//! Causal consistency is all four together. The sets of the guarantees may contain updates that
//! were made later, since these do not restrict when an update is visible. For reads and writes,
//! [`crate::read_write`] defines the guarantees in the same way, except that an older write of the
//! *same* key only counts for monotonic reads.
//!
//! # Witness and proof
//! The outputs are examined one after the other. For a witness, the set that is found for an output
//! is what it has seen. For a proof only what it has *certainly* seen counts: its only possible
//! source, and each update without which no set makes it correct. The set that an output has seen
//! constrains later outputs of its session, and other sessions that see its updates, as the model
//! says. Nothing counts as certain that another choice of sets could avoid. So if no set with all
//! certain updates makes an output correct, the model is broken.

use super::indexed_history::{IndexedHistory, Members};
use super::one_order::WITNESS_MAX;
use super::order_search::{Budget, Found, Member, NUMBERS_MAX, too_wide};
use crate::history::OperationId;
use crate::linearizability::{Effort, Limits};
use crate::model::{Breach, Finding, Model, Step};
use crate::specification::Specification;

/// Decides a session guarantee.
pub(super) fn session_guarantee<S: Specification>(
    indexed: &IndexedHistory<'_, S>,
    model: Model,
    effort: Effort<'_>,
) -> Finding {
    let mut chosen = Visibility::new(indexed, model, effort, false);
    let mut undecided = Finding::Unknown {
        reason: "the search found neither consistent sets of updates nor a proof that there are none"
            .to_owned(),
    };
    // What an update follows depends on the earlier sets of its session, which may contain later
    // updates. So the choice is repeated until it is consistent with itself.
    for _ in 0..ROUNDS_MAX {
        match chosen.look_at_all() {
            Ok(false) => return Finding::Kept,
            Ok(true) => {}
            Err(finding) => {
                undecided = finding;
                break;
            }
        }
    }
    certain_causes(indexed, model, effort).err().unwrap_or(undecided)
}

/// The most rounds.
const ROUNDS_MAX: usize = 8;

/// By update, the updates that certainly precede it wherever it is seen, besides those of its
/// session.
///
/// # Errors
/// An output is impossible with what was certainly seen, or a limit was reached.
pub(super) fn certain_causes<S: Specification>(
    indexed: &IndexedHistory<'_, S>,
    model: Model,
    effort: Effort<'_>,
) -> Result<Vec<Vec<usize>>, Finding> {
    let mut certain = Visibility::new(indexed, model, effort, true);
    if certain.has_causes() {
        for &update in indexed.in_turn.iter().filter(|&&index| indexed.is_update[index]) {
            if let Some(reason) = certain.budget.lateness() {
                return Err(Finding::Unknown { reason });
            }
            let own = (!certain.may_skip()).then_some(update);
            let answers = indexed.session_before(update).iter().copied().chain(own);
            certain.causes[update] = answers.filter_map(|each| indexed.source[each]).collect();
        }
    }
    certain.look_at_all()?;
    Ok(certain.causes)
}

/// The updates that outputs have seen.
struct Visibility<'a, 'b, S: Specification> {
    indexed: &'a IndexedHistory<'a, S>,
    model: Model,
    effort: Effort<'b>,
    budget: Budget<'b>,
    /// Whether only what is certain counts.
    is_proof: bool,
    /// By session: the updates that its outputs so far have seen.
    seen: Vec<Vec<usize>>,
    /// By update: the updates that precede it wherever it is seen, besides those of its session.
    causes: Vec<Vec<usize>>,
}

/// The most updates per output that are tested, and the most nodes that each test may visit.
const TRIED_MAX: usize = 16;
const TRIAL_NODES_MAX: usize = 2_000;

impl<'a, 'b, S: Specification> Visibility<'a, 'b, S> {
    fn new(indexed: &'a IndexedHistory<'a, S>, model: Model, effort: Effort<'b>, is_proof: bool) -> Self {
        Self {
            indexed,
            model,
            effort,
            budget: Budget::new(effort),
            is_proof,
            seen: vec![Vec::new(); indexed.sessions.len()],
            causes: vec![Vec::new(); indexed.history.len()],
        }
    }

    /// Examines all outputs, and returns whether that changed the predecessors of any update.
    fn look_at_all(&mut self) -> Result<bool, Finding> {
        let indexed = self.indexed;
        let mut is_changed = false;
        self.seen.iter_mut().for_each(Vec::clear);
        // The updates in all sets. Each takes two numbers, and as many again in a search.
        let mut held = 0;
        for &index in &indexed.in_turn {
            let session = indexed.session_of[index];
            if held > NUMBERS_MAX / 4 {
                return Err(Finding::Unknown { reason: too_wide(indexed.sessions.len()) });
            }
            held -= self.seen[session].len();
            let is_cause = indexed.is_update[index] && self.has_causes();
            let mut causes =
                if is_cause && self.may_skip() { self.seen[session].clone() } else { Vec::new() };
            if indexed.is_answered(index) {
                self.look_at(index)?;
                self.seen[session].sort_unstable();
                self.seen[session].dedup();
            }
            if is_cause {
                if !self.may_skip() {
                    causes.extend(self.seen[session].iter().filter(|&&other| other != index));
                }
                if self.is_proof {
                    causes.extend(&self.causes[index]);
                }
                causes.sort_unstable();
                causes.dedup();
                is_changed |= causes != self.causes[index];
                held += causes.len();
                self.causes[index] = causes;
            }
            held += self.seen[session].len();
        }
        Ok(is_changed)
    }

    /// Whether it counts what the author of an update had seen.
    fn has_causes(&self) -> bool {
        matches!(self.model, Model::WritesFollowReads | Model::Causal | Model::CausalMemory)
    }

    /// Whether a set may contain an update without earlier ones of its session.
    fn may_skip(&self) -> bool {
        matches!(self.model, Model::ReadYourWrites | Model::MonotonicReads | Model::WritesFollowReads)
    }

    /// The updates that the set of an output contains, before the output itself is examined.
    fn bound(&self, index: usize) -> Vec<usize> {
        let indexed = self.indexed;
        let seen = self.seen[indexed.session_of[index]].iter().copied().chain(indexed.source[index]);
        match self.model {
            Model::ReadYourWrites => indexed.own_before(index).collect(),
            Model::MonotonicReads => seen.collect(),
            Model::MonotonicWrites => {
                let mut latest = vec![None; indexed.sessions.len()];
                for update in seen {
                    let latest = &mut latest[indexed.session_of[update]];
                    *latest = (*latest).max(Some((indexed.position[update], update)));
                }
                latest.into_iter().flatten().flat_map(|(_, update)| indexed.own_before(update)).collect()
            }
            Model::WritesFollowReads => seen.flat_map(|update| &self.causes[update]).copied().collect(),
            _ => seen.chain(indexed.own_before(index)).collect(),
        }
    }

    fn look_at(&mut self, index: usize) -> Result<(), Finding> {
        let indexed = self.indexed;
        let mut bound = self.bound(index);
        bound.sort_unstable();
        bound.dedup();
        let question = self.question(index, &bound, None);
        let initial = indexed.spec.initial();
        let order = match question.problem.search(indexed.spec, indexed.history, initial, &mut self.budget) {
            Found::Order(order, _) => order.into_iter().filter(|&other| other != index),
            Found::Limit(reason) => return Err(Finding::Unknown { reason }),
            Found::Nothing { state, .. } if self.is_proof => {
                let is_past = |member: &&Member| member.is_required && member.index != index;
                let past = question.problem.members.iter().filter(is_past).map(|member| member.index);
                return Err(self.unexplained(index, &past.collect::<Vec<_>>(), &state).into());
            }
            Found::Nothing { .. } => return Err(undecided(index)),
        };
        let session = indexed.session_of[index];
        if !self.is_proof {
            self.seen[session].extend(order);
            return Ok(());
        }
        self.seen[session].extend(indexed.source[index]);
        let open: Vec<usize> =
            order.filter(|other| bound.binary_search(other).is_err()).take(TRIED_MAX).collect();
        for other in open {
            let without = self.question(index, &bound, Some(other));
            let limits = Limits { configurations_max: TRIAL_NODES_MAX, ..self.effort.limits };
            let mut little = Budget::new(Effort { limits, ..self.effort });
            let initial = indexed.spec.initial();
            let found = without.problem.search(indexed.spec, indexed.history, initial, &mut little);
            if let Found::Nothing { .. } = found {
                self.seen[session].push(other);
            }
        }
        Ok(())
    }

    /// The problem of a set that contains `bound` and not `without`, after which the output is
    /// correct.
    fn question(&self, index: usize, bound: &[usize], without: Option<usize>) -> Members {
        let indexed = self.indexed;
        let is_later = |other: usize, than: usize| {
            indexed.session_of[other] == indexed.session_of[than]
                && indexed.position[other] > indexed.position[than]
        };
        let is_left_out = |other: usize| {
            without.is_some_and(|without| {
                // An update without a response may not have happened, and later ones may be seen
                // all the same.
                let takes_later_along = !self.may_skip() && indexed.is_answered(without);
                other == without || (takes_later_along && is_later(other, without))
            })
        };
        let is_causal = matches!(self.model, Model::Causal | Model::CausalMemory);
        // Where sets need not be closed, other parts of the object make no difference.
        let is_whole = !matches!(self.model, Model::ReadYourWrites | Model::MonotonicReads);
        let mut updates = indexed.updates(|other| {
            other != index
                && (is_whole || indexed.part[other] == indexed.part[index])
                && !is_left_out(other)
                && !(is_causal && is_later(other, index))
        });
        updates.problem.may_skip = self.may_skip();
        updates.set_before(&self.causes);
        updates.require(bound.iter().copied());
        updates.aim(index);
        updates
    }

    /// A breach: no set of updates with these makes the output correct, in any order.
    fn unexplained(&self, index: usize, past: &[usize], state: &S::State) -> Breach {
        let indexed = self.indexed;
        let id = OperationId(index as u64);
        let among = match self.model {
            _ if past.is_empty() => "",
            Model::ReadYourWrites => " that includes the earlier updates of its session",
            Model::MonotonicReads => " that includes those that its session has certainly seen",
            Model::MonotonicWrites => {
                " that includes the earlier updates of each writer that its session has seen"
            }
            Model::WritesFollowReads => " that includes the causes of those that its session has seen",
            _ => " that includes its causal past",
        };
        let sentence = format!("no sequence of updates{among} explains the answer of {id}");
        let shown = &past[..past.len().min(WITNESS_MAX)];
        let mut breach = indexed.breach(sentence, shown.iter().copied().chain([index]));
        if !past.is_empty() {
            let operations: Vec<OperationId> = shown.iter().map(|&each| OperationId(each as u64)).collect();
            let mut names: Vec<String> = operations.iter().map(ToString::to_string).collect();
            if past.len() > shown.len() {
                names.push(format!("and {} more", past.len() - shown.len()));
            }
            let text = format!("The sequence must include {}.", names.join(", "));
            breach.steps.push(Step { text, operations });
        }
        breach.steps.push(indexed.objection(index, state));
        breach
    }
}

/// Neither a witness nor a proof was found, because of this output.
pub(super) fn undecided(index: usize) -> Finding {
    let reason = format!(
        "the search found neither updates that explain the answer of {} nor a proof that there are none",
        OperationId(index as u64)
    );
    Finding::Unknown { reason }
}
