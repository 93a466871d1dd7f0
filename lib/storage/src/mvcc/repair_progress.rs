//! How far the repair of a store has come (`repair.rs`).
//!
//! A repair goes in small steps, and this state connects them. It deals with *damaged values*, and
//! with *gaps*, the spans in which entries may be missing. Where it needs data, it tries the
//! *originals*, the store's own preserved states, and then puts a *question* to the peers. What
//! nobody can answer is *postponed* until the next retry.
//!
//! The engine's space `Current` has the newest versions, and `Log` the changes, each with a pointer
//! to the previous version of its key. That version is in `Log` or in `Past`. `Milestone` has
//! copies of some pointers.
//!
//! Each kind of work has its own position. The *round* over the damaged values has `last_value`. A
//! gap in `Log` has a `Fill`, and the gaps in `Past` and `Milestone` share a `Walk`. The fields
//! named `next…` are the keys at which such passes go on.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{Revision, gaps::Gap, repair_messages::Question};
use crate::kv::{Space, Span};

/// The progress of the repair. A restart loses it, and the repair begins again.
#[derive(Clone, Debug, Default)]
pub(super) struct Repair {
    /// The spans of keys that the store held at the last step. They have nothing to do with holds
    /// on the sweep.
    pub held: Vec<Span>,
    /// The open question. No other step is taken until it is answered or postponed.
    pub asked: Option<Question>,
    /// The space and key of the last damaged value that was tried in vain. The round over the
    /// values goes on after it, or from the start for `None`.
    pub last_value: Option<(Space, Bytes)>,
    /// Whether damaged values have been found since the last question about values was made.
    pub has_new_values: bool,
    /// The damaged values of the question that was last postponed, until a step has reviewed them.
    pub unanswered: Vec<(Space, Bytes)>,
    /// The gaps for which no answer was to be had. They are left alone until a retry.
    pub postponed: Vec<Gap>,
    /// The compacted revision when they were last tried. A compaction may end their damage.
    pub retried_at: Revision,
    /// While `Log` has a gap, the revision below which the store has given up its history, and so
    /// offers it to nobody; otherwise 0. No hold keeps the sweep from passing the part of the gap
    /// that lies below it.
    pub given_up_below: Revision,
    /// The work on a gap in `Log`, if it has begun (`repair_changes.rs`).
    pub fill: Option<Fill>,
    /// The next key of the pass over `Current` that attaches keys to their leases again.
    pub next_attached: Bytes,
    /// The work on the gaps in `Past` and `Milestone`, if it has begun (`repair_walk.rs`).
    pub walk: Option<Walk>,
    /// The next key to look for in the originals.
    pub next_original: Bytes,
    /// Whether the originals have been tried for all gaps in `Current`.
    pub has_read_originals: bool,
    /// The search that is under way, if any (`repair_values.rs`).
    pub search: Option<PointerSearch>,
    /// Whether other gaps have kept the last walk from looking for *orphans*: compacted versions
    /// that the sweep has left, because the changes that pointed to them were lost.
    pub has_orphans: bool,
}

/// A pass over `Log` for the pointers to compacted versions whose values cannot be read. A version
/// without any pointer is not needed, and is removed.
#[derive(Clone, Debug, Default)]
pub(super) struct PointerSearch {
    /// The entries to which no pointer has been found yet.
    pub unused: BTreeSet<(Space, Bytes)>,
    /// The key of `Log` at which the next step begins.
    pub next: Bytes,
}

/// A gap of `Log` that is being filled, for one span of keys after the other. It outlasts a
/// postponement, so that no part is fetched twice.
#[derive(Clone, Debug)]
pub(super) struct Fill {
    pub gap: Gap,
    /// The revision from which the history was kept when the last question was asked.
    pub from: Revision,
    /// The part of the gap from that revision on, as a span of `Log`.
    pub changes: Span,
    /// The key of `Log` within `changes` at which the next question about the first of `keys`
    /// begins.
    pub next: Bytes,
    /// The spans of keys whose changes are still to be fetched.
    pub keys: Vec<Span>,
}

/// A walk over `Log` that follows each pointer, to close gaps of `Past` and `Milestone`.
#[derive(Clone, Debug, Default)]
pub(super) struct Walk {
    /// The gaps that it is for. If they change, it begins anew.
    pub gaps: Vec<Gap>,
    /// It restores the history from this revision on. The revision never falls.
    pub restores_from: Revision,
    /// The key of `Log` at which the next step begins.
    pub next: Bytes,
    /// Its question about its present step. While a question about versions is open, this is set if
    /// the walk has asked it, and `None` if it is about damaged values.
    pub question: Option<WalkQuestion>,
    /// Whether `Log` had no gap when it began, and it has postponed no question.
    pub has_missed_nothing: bool,
    /// At its end, it looks for orphans among the swept changes. This is the key of the next one.
    pub next_swept: Bytes,
}

/// What can be done if nobody answers the question of a walk.
#[derive(Clone, Debug)]
pub(super) struct WalkQuestion {
    /// The key of `Log` at which the walk continues if the question is postponed.
    pub skip_to: Bytes,
    /// If only compacted history needs some of the versions, the first revision whose history is
    /// whole without them. The history before it can be given up.
    pub whole_without_answer_from: Option<Revision>,
}

impl Repair {
    /// Notes the spans that the store holds. If they have changed, the open question and the fill
    /// are dropped, and all gaps are tried again. That closes the gaps among keys that the store no
    /// longer holds. If such a gap stayed, an operation might change keys in it as if none were
    /// missing. The store would then record their history as broken, although other stores have it
    /// whole.
    pub fn hold(&mut self, held: &[Span]) {
        if self.held == held {
            return;
        }
        self.held = held.to_vec();
        self.asked = None;
        self.fill = None;
        self.postponed.clear();
    }

    /// Begins the round over the damaged values again.
    pub fn recheck_values(&mut self) {
        self.last_value = None;
    }

    /// Begins the round over the damaged values again, whatever becomes of the open question.
    pub fn note_new_values(&mut self) {
        self.has_new_values = true;
        self.recheck_values();
    }

    /// Lets the round go on after a value that was tried in vain. It does nothing if new values
    /// have been found since the question: they may sort before this one, and would be skipped.
    pub fn pass_value(&mut self, value: Option<(Space, Bytes)>) {
        if !self.has_new_values {
            // The round never goes back. `None` is its start, and sorts before every value.
            self.last_value = self.last_value.take().max(value);
        }
    }

    /// Tries the originals again, unless that is under way.
    pub fn reread_originals(&mut self) {
        if self.has_read_originals {
            self.has_read_originals = false;
            self.next_original = Bytes::new();
        }
    }

    /// The walk's question. It has a meaning only while a question about versions is open.
    pub fn walk_question(&self) -> Option<&WalkQuestion> {
        self.walk.as_ref()?.question.as_ref()
    }

    /// Whether a gap is to be worked on, because it is not postponed.
    pub fn is_due(&self, gap: &Gap) -> bool {
        !self.postponed.contains(gap)
    }
}
