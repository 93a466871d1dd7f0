//! The history that a store still has below its compacted revision.
//!
//! Clients see a compaction at once. Other members of a divided keyspace may be a little behind, or
//! in the middle of a long copy, so they can read a span for as long as the sweep has left it
//! alone. [`Store::hold_sweep`] makes the sweep wait for them, and for backups and standbys. Such a
//! request is a *hold*.
//!
//! A span that was copied to this store has no history below the *base* of its copy, the revision
//! at which that began. If the store's own history is older than that, the span and its base are
//! recorded in `Meta`. A repair records a base too, where it leaves a hole in the older history.
//!
//! For example, a store is compacted at revision 100, and has a hold at 60. The sweep then stops
//! before 60. Clients can read from 100 on, and other members from 60 on, but a span with the base
//! 80 only from 80 on.

use bytes::Bytes;

use super::{
    Revision, Store, StoreError, View,
    encoding::{Decoder, put_signed, put_span},
    record::damaged,
    versions::{as_damage, count_by_walk, is_missing},
};
use crate::kv::{Kv, Reader, Space, Span};

/// The `Meta` key of the bases of copied spans.
pub(super) const BASES_KEY: Bytes = Bytes::from_static(&[3]);

impl<K: Kv> Store<K> {
    /// Keeps the history as if it were compacted at `revision`, as far as it is still there: the
    /// changes from that revision on, and the previous versions of the later ones. `None` releases
    /// the hold of `holder`. The lowest hold counts. Holds do not survive a restart.
    pub fn hold_sweep(&mut self, holder: &'static str, revision: Option<Revision>) {
        match revision {
            Some(revision) => self.sweep_holds.insert(holder, revision),
            None => self.sweep_holds.remove(holder),
        };
        self.overlay.keeps_compacted = !self.sweep_holds.is_empty();
    }

    /// Whether a hold keeps compacted versions. [`Store::compact_step`] is then done early, and has
    /// more to do once the hold is raised or released.
    pub fn is_sweep_held(&self) -> bool {
        // Unless a hold stops it, the sweep ends one revision after the compacted one.
        self.sweep_end() <= self.state.compacted
    }

    /// Whether [`Store::compact_step`] has compacted changes to visit.
    #[doc(hidden)]
    pub fn is_sweep_due(&self) -> bool {
        self.state.swept.main < self.sweep_end()
    }

    /// The oldest revision from which the store is to keep the history of all its keys. It is the
    /// compacted one, unless there is a hold.
    pub(super) fn kept_from(&self) -> Result<Revision, StoreError> {
        let kept = self.sweep_end().min(self.state.compacted);
        Ok(bases(&self.overlay)?.into_iter().map(|(_, base)| base).fold(kept, Revision::max))
    }

    /// The revision below which no key has a history, as far as that was recorded; otherwise 0.
    pub(super) fn base_of_all(&self) -> Result<Revision, StoreError> {
        let found = bases(&self.overlay)?.into_iter().find(|(span, _)| *span == Span::ALL);
        Ok(found.map_or(0, |(_, base)| base))
    }

    /// The first revision that the sweep must not visit. It is the one after the compacted
    /// revision, unless a hold stops the sweep earlier. The sweep visits the changes at the
    /// compacted revision too, to remove the versions that they have superseded.
    pub(super) fn sweep_end(&self) -> Revision {
        // A hold keeps nothing below `oldest_usable`. A revision that is swept in part is of no use
        // to anybody, and neither is history that a repair has given up as lost.
        let oldest_usable = self.state.oldest().max(self.repair.given_up_below);
        let hold = self.sweep_holds.values().min().map(|hold| oldest_usable.max(*hold));
        match hold {
            Some(hold) if hold < self.state.compacted => hold,
            _ => self.state.compacted + 1,
        }
    }

    /// Records that `span` has no history below `base`.
    pub(super) fn record_base(&mut self, span: &Span, base: Revision) -> Result<(), StoreError> {
        let mut bases = bases(&self.overlay)?;
        bases.retain(|(known, _)| !span.covers(known));
        bases.push((span.clone(), base));

        // A base that the sweep has reached says nothing more, and is dropped.
        let mut out = Vec::new();
        for (span, base) in bases.iter().filter(|(_, base)| *base > self.state.oldest()) {
            put_span(&mut out, span);
            put_signed(&mut out, *base);
        }
        if out.is_empty() {
            self.overlay.remove(Space::Meta, BASES_KEY);
        } else {
            self.overlay.put(Space::Meta, BASES_KEY, out.into());
        }
        Ok(())
    }
}

impl<S: Reader> View<S> {
    /// The oldest revision from which `span` can be copied and its history read. It is the
    /// compacted revision, or a lower one while the sweep is behind.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn oldest_revision(&self, span: &Span) -> Result<Revision, StoreError> {
        self.oldest_revision_of(std::slice::from_ref(span))
    }

    /// The number of keys that `span` had at a revision, which may be compacted but retained. It
    /// visits each of them.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if that history is gone, and others if it cannot be read.
    #[doc(hidden)]
    pub fn count_retained(&self, span: &Span, revision: Revision) -> Result<u64, StoreError> {
        self.read_retained(std::slice::from_ref(span), revision, |_| {
            count_by_walk(&self.live(), span, revision)
        })
    }

    /// As [`View::oldest_revision`], for all of `spans` together.
    fn oldest_revision_of(&self, spans: &[Span]) -> Result<Revision, StoreError> {
        let oldest = self.state.oldest();
        if oldest == self.state.compacted {
            return Ok(oldest);
        }
        let is_concerned = |(copied, _): &(Span, Revision)| spans.iter().any(|span| copied.overlaps(span));
        let bases = bases(&self.snapshot)?.into_iter().filter(is_concerned);
        Ok(bases.map(|(_, base)| base).fold(oldest, Revision::max))
    }

    /// Runs `read`, which needs the history of `spans` from `from` on, and passes it their oldest
    /// revision. Fails with [`StoreError::Compacted`] if that history is gone.
    pub(super) fn read_retained<T>(
        &self,
        spans: &[Span],
        from: Revision,
        read: impl FnOnce(Revision) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let oldest = self.oldest_revision_of(spans)?;
        let compacted = self.state.compacted;
        let gone = StoreError::Compacted { requested: from, compacted };
        if from < oldest {
            return Err(gone);
        }
        // Without a hold, the expansion of a range tombstone drops compacted versions ahead of the
        // sweep. So a version that is missing there counts as compacted, and not as damage.
        let result = match read(oldest) {
            Err(error) if from < compacted && is_missing(&error) => Err(gone),
            result => result,
        };
        result.map_err(|error| as_damage(error, &self.snapshot.gaps))
    }
}

/// The spans that have no history below a revision, each with that revision.
fn bases(reader: &impl Reader) -> Result<Vec<(Span, Revision)>, StoreError> {
    let mut decoder = Decoder::new(reader.get(Space::Meta, &BASES_KEY)?.unwrap_or_default());
    let mut bases = Vec::new();
    while !decoder.is_empty() {
        let span = decoder.span("copied span").map_err(damaged(Space::Meta))?;
        bases.push((span, decoder.signed("base of a copy").map_err(damaged(Space::Meta))?));
    }
    Ok(bases)
}
