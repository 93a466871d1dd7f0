//! How far the repair of a store has come (`repair.rs`).

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{Revision, gaps::Gap, repair_messages::Question};
use crate::kv::{Space, Span};

/// The progress of the repair. A restart loses it, and the repair begins again.
#[derive(Clone, Debug, Default)]
pub(super) struct Repair {
    /// The keys that the store had at the last step.
    pub held: Vec<Span>,
    /// The open question. No other step is taken until it is answered or postponed.
    pub asked: Option<Question>,
    /// The last damaged value that was tried.
    pub last_value: Option<(Space, Bytes)>,
    /// Whether damaged values have been found since the last question about values was made.
    pub has_new_values: bool,
    /// The damaged values for which no answer was to be had just now.
    pub unanswered: Vec<(Space, Bytes)>,
    /// The gaps for which no answer was to be had.
    pub postponed: Vec<Gap>,
    /// The compacted revision when they were last tried. A compaction may end their damage.
    pub retried_at: Revision,
    /// While `Log` has a gap, the revision below which the store gives no history to anybody. No
    /// hold keeps the sweep from passing that part of the gap.
    pub given_up_below: Revision,
    pub fill: Option<Fill>,
    /// The next key of the walk over `Current` for the attachments.
    pub next_attached: Bytes,
    pub walk: Option<Walk>,
    /// The next key to look for in the originals.
    pub next_original: Bytes,
    /// Whether they have been tried for all gaps.
    pub has_read_originals: bool,
    pub search: Option<PointerSearch>,
    /// Whether the last walk could not look for orphans.
    pub has_orphans: bool,
}

/// A walk over `Log` for the pointers to compacted versions whose values cannot be read.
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
    /// The part of the gap from there on.
    pub changes: Span,
    /// The next key of `changes` for the first of `keys`.
    pub next: Bytes,
    /// The spans of keys whose changes are still to be fetched.
    pub keys: Vec<Span>,
}

/// A walk over `Log` for these gaps of `Past` and `Milestone`.
#[derive(Clone, Debug, Default)]
pub(super) struct Walk {
    pub gaps: Vec<Gap>,
    /// The revision from which the history will be whole. It never falls.
    pub from: Revision,
    /// The key of `Log` at which the next step begins.
    pub next: Bytes,
    /// Where it continues if the question about its present step is postponed.
    pub after_step: Option<Bytes>,
    /// If only compacted history needs some versions of that question, the first revision whose
    /// history is whole without them.
    pub whole_from: Option<Revision>,
    /// Whether `Log` had no gap when it began, and it has postponed no question.
    pub is_complete: bool,
    /// The next of the swept changes, among which it looks for orphans at its end.
    pub next_swept: Bytes,
}

impl Repair {
    /// Tries the gaps again if the store has other keys now. An operation must not pass a postponed
    /// gap of keys that were dropped: that would break a history which other stores have whole.
    pub fn hold(&mut self, held: &[Span]) {
        if self.held == held {
            return;
        }
        self.held = held.to_vec();
        self.asked = None;
        self.fill = None;
        self.postponed.clear();
    }

    pub fn recheck_values(&mut self) {
        self.last_value = None;
    }

    /// Begins the round over the damaged values again, whatever becomes of the open question.
    pub fn note_new_values(&mut self) {
        self.has_new_values = true;
        self.recheck_values();
    }

    /// Goes on after a value that was tried in vain, unless that could skip one that is new.
    pub fn pass_value(&mut self, value: Option<(Space, Bytes)>) {
        if !self.has_new_values {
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

    pub fn is_due(&self, gap: &Gap) -> bool {
        !self.postponed.contains(gap)
    }
}
