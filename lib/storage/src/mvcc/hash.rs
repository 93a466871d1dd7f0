//! Hashes that show whether replicas hold the same data.
//!
//! They cover the data, not its layout in the engine. A version counts the same whether it is a
//! key's newest or a superseded one, and compacted versions do not count, whether or not they are
//! removed yet.
//!
//! Each version and each deletion is hashed on its own, and these hashes are added up. So the order
//! of reading does not matter, and the sums of shards at different members add up to that of the
//! whole keyspace.

use bytes::Bytes;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64};

use super::{
    CopyCursor, Revision, StoreError, View,
    changes::place_in,
    copy::put_change,
    damage_record::VALUES_KEY,
    deletions::DELETIONS_PREFIX,
    gaps::GAPS_KEY,
    quota::SIZE_KEY,
    record::{Position, Version},
    retention::BASES_KEY,
    state::{STATE_KEY, Window},
};
use crate::kv::{Direction, Reader, Space, Span};

/// A hash of the versions up to a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RevisionHash {
    /// Equal at all replicas with the same `compacted` and `revision`.
    pub hash: u64,
    /// The compacted revision of the replica.
    pub compacted: Revision,
    /// The newest revision in the hash.
    pub revision: Revision,
}

impl RevisionHash {
    /// The result of [`View::hash_kv`] for a whole keyspace, from the wrapping sum of
    /// [`View::span_sum`] over its spans.
    pub fn of_sum(sum: u64, compacted: Revision, revision: Revision) -> Self {
        let mut hasher = Hasher::default();
        hasher.number(sum);
        Self { hash: hasher.finish(), compacted, revision }
    }
}

impl<S: Reader> View<S> {
    /// Hashes all versions and deletions up to `revision` (0 or less: the newest), without
    /// compacted ones.
    pub fn hash_kv(&self, revision: Revision) -> Result<RevisionHash, StoreError> {
        let revision = self.window().resolve(revision)?;
        let compacted = self.state.compacted;
        Ok(RevisionHash::of_sum(self.sums(&[Span::ALL], compacted, revision)?[0], compacted, revision))
    }

    /// The sum of the hashes of the versions and deletions of `span` up to `revision`, as if the
    /// store were compacted at `compacted`. It reads the span and the whole log of changes.
    ///
    /// # Errors
    /// When the view does not have these revisions ([`View::oldest_revision`]).
    pub fn span_sum(&self, span: &Span, compacted: Revision, revision: Revision) -> Result<u64, StoreError> {
        Ok(self.span_sums(std::slice::from_ref(span), compacted, revision)?[0])
    }

    /// [`View::span_sum`] for each of `spans`, which ascend and do not overlap. It reads the log of
    /// changes once for all of them.
    ///
    /// # Errors
    /// As [`View::span_sum`].
    pub fn span_sums(
        &self,
        spans: &[Span],
        compacted: Revision,
        revision: Revision,
    ) -> Result<Vec<u64>, StoreError> {
        let revision = Window { compacted, ..self.window() }.resolve(revision)?;
        self.read_retained(spans, compacted, |_| self.sums(spans, compacted, revision))
    }

    /// Computes [`View::span_sum`] in steps, each as large as a page of [`View::copy_page`].
    /// Returns the sum of one page, and the next cursor. The first cursor is [`CopyCursor::new`],
    /// and the last one is complete up to `revision`.
    ///
    /// # Errors
    /// As [`View::copy_page`].
    pub fn span_sum_page(
        &self,
        span: &Span,
        cursor: &CopyCursor,
        revision: Revision,
        bytes_max: usize,
    ) -> Result<(u64, CopyCursor), StoreError> {
        let mut sum = 0_u64;
        let mut buffer = Vec::new();
        let add = |key: &[u8], position, version: Option<&Version>| {
            sum = sum.wrapping_add(hash_of_change(&mut buffer, key, position, version));
        };
        let next = self.visit_page(std::slice::from_ref(span), cursor, revision, bytes_max, add)?;
        Ok((sum, next))
    }

    /// Hashes all data: versions, leases, the attachments of keys to them, the owner's entries of
    /// [`View::meta`], the applied index and the revisions. Equal at all replicas with the same
    /// applied index.
    pub fn hash(&self) -> Result<u64, StoreError> {
        let mut hasher = Hasher::default();
        hasher.number(self.state.applied_index);
        self.hash_with(hasher, &[Space::Lease, Space::LeaseKey, Space::Meta])
    }

    /// Hashes versions, leases, attachments and the revisions. Like etcd's `Hash`, it stays the
    /// same when entries without such changes are applied, as after a restart.
    pub fn hash_content(&self) -> Result<u64, StoreError> {
        self.hash_with(Hasher::default(), &[Space::Lease, Space::LeaseKey])
    }

    /// Adds the revisions, all versions, and the entries of `spaces` to the hasher, and finishes
    /// it.
    fn hash_with(&self, mut hasher: Hasher, spaces: &[Space]) -> Result<u64, StoreError> {
        hasher.number(self.state.revision as u64);
        hasher.number(self.state.compacted as u64);
        hasher.number(self.sums(&[Span::ALL], self.state.compacted, self.state.revision)?[0]);
        for &space in spaces {
            hasher.number(space as u64);
            for entry in self.live().scan(space, Span::ALL, Direction::Forward) {
                let (key, value) = entry?;
                let is_left_out = space == Space::Meta && is_bookkeeping(&key);
                if !is_left_out {
                    hasher.bytes(&key);
                    hasher.bytes(&value);
                }
            }
        }
        Ok(hasher.finish())
    }

    /// One sum for each of `spans`. Each version is hashed once, and the sum does not depend on the
    /// order in which they are read.
    fn sums(&self, spans: &[Span], compacted: Revision, revision: Revision) -> Result<Vec<u64>, StoreError> {
        let mut sums = vec![0_u64; spans.len()];
        let mut buffer = Vec::new();
        self.visit_changes(spans, compacted, revision, |key, position, version| {
            let hash = hash_of_change(&mut buffer, key, position, version);
            let total = &mut sums[place_in(spans, key).expect("only the keys of the spans are visited")];
            *total = total.wrapping_add(hash);
            Ok::<(), StoreError>(())
        })?;
        Ok(sums)
    }
}

/// Whether an entry of `Meta` is the store's record of itself, which may differ between replicas.
fn is_bookkeeping(key: &Bytes) -> bool {
    [STATE_KEY, BASES_KEY, SIZE_KEY, GAPS_KEY, VALUES_KEY].contains(key) || key[0] == DELETIONS_PREFIX
}

#[derive(Default)]
struct Hasher(Xxh3Default);

impl Hasher {
    fn number(&mut self, number: u64) {
        self.0.update(&number.to_le_bytes());
    }

    /// Includes the length, so that different sequences of byte strings have different hashes.
    fn bytes(&mut self, bytes: &Bytes) {
        self.number(bytes.len() as u64);
        self.0.update(bytes);
    }

    fn finish(&self) -> u64 {
        self.0.digest()
    }
}

/// The hash of one version, or of a deletion for `None`. The caller keeps the `buffer` for the
/// encoding, so that one allocation serves all changes.
fn hash_of_change(buffer: &mut Vec<u8>, key: &[u8], position: Position, version: Option<&Version>) -> u64 {
    buffer.clear();
    put_change(buffer, key, position, version);
    xxh3_64(buffer)
}
