//! The record of a key: its siblings and their version vector.
//!
//! A record has one encoding, which the log, the engine and the messages share. Equal records have
//! equal bytes, and no bytes stand for a key that was never written.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_protocols::clocks::{Dot, Siblings, VersionVector};
use synod_protocols::merkle::{Digest, digest_of};

use crate::api::Refusal;
use crate::config::{CONTEXT_BYTES_MAX, SIBLINGS_BYTES_MAX, SIBLINGS_MAX};

/// The name under which a node counts its writes of a key. As an array it is encoded in 8 bytes.
pub type Actor = [u8; 8];

/// No actor writes a key this often, and counting on from here cannot overflow.
const COUNTER_MAX: u64 = 1 << 48;
/// A vector with more entries is not given to clients whole.
const WHOLE_CONTEXT_MAX: usize = 3;

type Values = BTreeMap<Dot<Actor>, Option<Bytes>>;

/// A write as a client asks for it.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub struct Change {
    pub key: Bytes,
    /// None for a deletion.
    pub value: Option<Bytes>,
    pub context: Bytes,
}

impl Change {
    pub fn bytes(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len) + self.context.len()
    }
}

/// The siblings of a key. `None` is a tombstone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record(Siblings<Option<Bytes>, Actor>);

impl Record {
    pub fn decode(bytes: &[u8]) -> Option<Record> {
        if bytes.is_empty() {
            return Some(Record::default());
        }
        let record = Record(postcard::from_bytes(bytes).ok()?);
        is_credible(record.vector()).then_some(record)
    }

    pub fn encode(&self) -> Bytes {
        if self.is_unwritten() {
            return Bytes::new();
        }
        // A sibling and an entry of the vector each need at most 24 bytes beside the value.
        let room = self.value_bytes() + 24 * (self.0.len() + self.0.context().len());
        encode(&self.0, room)
    }

    pub fn is_unwritten(&self) -> bool {
        self.0.context().is_empty()
    }

    /// The siblings that are not tombstones.
    pub fn values(&self) -> impl Iterator<Item = (&Dot<Actor>, &Bytes)> {
        self.0.iter().filter_map(|(dot, value)| Some((dot, value.as_ref()?)))
    }

    pub fn vector(&self) -> &VersionVector<Actor> {
        self.0.context()
    }

    /// The actors of the siblings, with those of tombstones.
    pub fn actors(&self) -> impl Iterator<Item = Actor> {
        self.0.iter().map(|(dot, _)| dot.replica)
    }

    pub fn context(&self) -> Bytes {
        self.context_with(&BTreeSet::new())
    }

    /// The vector as clients get it. A long one is cut down to the actors of the siblings, which is
    /// all that a write needs to replace them, and to these `others`. A coordinator that is behind
    /// may keep an older value as a sibling, until it merges with a replica that has the whole
    /// vector.
    pub fn context_with(&self, others: &BTreeSet<Actor>) -> Bytes {
        let vector = self.vector();
        if self.is_unwritten() {
            return Bytes::new();
        }
        if vector.len() <= WHOLE_CONTEXT_MAX || self.0.is_empty() {
            return encode(vector, 20 * vector.len());
        }
        let short: VersionVector<Actor> =
            self.actors().chain(others.iter().copied()).map(|actor| (actor, vector.get(&actor))).collect();
        encode(&short, 20 * short.len())
    }

    pub fn to_parts(&self) -> (VersionVector<Actor>, Values) {
        (self.vector().clone(), self.0.iter().map(|(dot, value)| (*dot, value.clone())).collect())
    }

    /// `Siblings` drops no single value, but it is encoded as these two parts.
    pub fn from_parts(vector: &VersionVector<Actor>, values: &Values) -> Record {
        let siblings = postcard::from_bytes(&encode(&(vector, values), 0));
        Record(siblings.expect("expected a vector that includes the dots of all values"))
    }

    /// The record with empty values. It merges like the whole one, and shows if the key exists.
    pub fn outline(&self) -> Record {
        let (vector, mut values) = self.to_parts();
        values.values_mut().flatten().for_each(Bytes::clear);
        Record::from_parts(&vector, &values)
    }

    /// A dot stands for one value, so the values need not be hashed.
    pub fn digest(&self, key: &[u8]) -> Digest {
        if self.is_unwritten() {
            return 0;
        }
        let clock = digest_of(&(key, self.vector()));
        self.0.iter().fold(clock, |digest, (dot, _)| digest_of(&(digest, dot)))
    }

    /// Returns whether this record changed.
    pub fn merge(&mut self, other: Record) -> bool {
        if self.is_unwritten() {
            *self = other;
            return !self.is_unwritten();
        }
        self.0.merge(&other.0)
    }

    /// The record after a write by a client that has `seen` these versions.
    pub fn written(
        mut self,
        actor: Actor,
        seen: &VersionVector<Actor>,
        value: Option<Bytes>,
    ) -> Result<Record, Refusal> {
        if seen.get(&actor) > self.vector().get(&actor) {
            return Err(Refusal::BadContext);
        }
        // A repeated deletion must not pile up tombstones.
        if value.is_none() && seen <= self.vector() && !self.values().any(|(dot, _)| seen.contains(dot)) {
            return Ok(self);
        }
        let (siblings, bytes) = (self.0.len(), self.value_bytes());
        self.0.put(actor, seen, value);
        // A record that merging has taken beyond the limits may still shrink.
        if self.0.len() > SIBLINGS_MAX.max(siblings) || self.value_bytes() > SIBLINGS_BYTES_MAX.max(bytes) {
            return Err(Refusal::TooManySiblings);
        }
        Ok(self)
    }

    fn value_bytes(&self) -> usize {
        self.values().map(|(_, value)| value.len()).sum()
    }
}

/// The vector of a client's context, which may be any bytes.
pub fn decode_context(context: &[u8]) -> Result<VersionVector<Actor>, Refusal> {
    if context.is_empty() {
        return Ok(VersionVector::new());
    }
    let decoded = (context.len() <= CONTEXT_BYTES_MAX).then(|| postcard::take_from_bytes(context));
    match decoded {
        Some(Ok((vector, []))) if is_credible(&vector) => Ok(vector),
        _ => Err(Refusal::BadContext),
    }
}

fn is_credible(vector: &VersionVector<Actor>) -> bool {
    !vector.is_empty() && vector.iter().all(|(_, counter)| counter < COUNTER_MAX)
}

fn encode(value: &impl Serialize, room_bytes: usize) -> Bytes {
    let mut bytes = Vec::with_capacity(room_bytes);
    postcard::to_extend(value, &mut bytes).expect("maps and bytes can always be encoded");
    bytes.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACTOR: Actor = [1; 8];

    fn blind(record: Record, actor: Actor, bytes: usize) -> Result<Record, Refusal> {
        record.written(actor, &VersionVector::new(), Some(vec![7; bytes].into()))
    }

    #[test]
    fn the_encoding_is_stable() {
        let record = blind(Record::default(), ACTOR, 2).unwrap();
        let expected = [&[1][..], &ACTOR, &[1, 1], &ACTOR, &[1, 1, 2, 7, 7]].concat();
        assert_eq!(record.encode(), expected);
        assert_eq!(Record::decode(&expected), Some(record));
    }

    // Guarantee (available store): Siblings are bounded in number and size, and a write that has
    // seen them all is still taken.
    #[test]
    fn siblings_are_bounded() {
        for (count, bytes) in [(SIBLINGS_MAX, 1), (2, SIBLINGS_BYTES_MAX / 2)] {
            let full = (0..count).fold(Record::default(), |record, _| blind(record, ACTOR, bytes).unwrap());
            assert_eq!(blind(full.clone(), ACTOR, 1), Err(Refusal::TooManySiblings));
            let seen = full.vector().clone();
            assert_eq!(full.written(ACTOR, &seen, Some("one".into())).unwrap().values().count(), 1);
        }
    }

    // Guarantee (available store): A key takes writes after any number of restarts, its context
    // stays short, and a copy that has missed them all brings no old value back.
    #[test]
    fn a_key_does_not_wear_out() {
        let first = blind(Record::default(), ACTOR, 1).unwrap();
        let mut record = first.clone();
        for start in 0..2_000_u64 {
            let context = record.context();
            assert!(context.len() < 32, "{} bytes after {start} starts", context.len());
            let seen = decode_context(&context).unwrap();
            record = record.written(start.to_le_bytes(), &seen, Some("v".into())).unwrap();
        }
        let seen = decode_context(&record.context()).unwrap();
        let mut behind = first.written([9; 8], &seen, Some("last".into())).unwrap();
        behind.merge(record);
        assert_eq!(behind.values().map(|(_, value)| value).collect::<Vec<_>>(), ["last"]);
    }

    #[test]
    fn a_repeated_deletion_changes_nothing() {
        let record = blind(Record::default(), ACTOR, 1).unwrap();
        let seen = record.vector().clone();
        let deleted = record.written(ACTOR, &seen, None).unwrap();
        assert_eq!(deleted.clone().written([2; 8], &seen, None), Ok(deleted));
    }

    #[test]
    fn impossible_contexts_are_refused() {
        let of = |counter: u64| encode(&vec![(ACTOR, counter)], 0);
        let trailing = [&of(1)[..], &[0]].concat();
        for context in [&[0][..], &[0xff; 12], &of(1)[..5], &of(u64::MAX), &trailing] {
            assert_eq!(decode_context(context), Err(Refusal::BadContext), "{context:?}");
        }
        let ahead = decode_context(&of(5)).unwrap();
        assert_eq!(Record::default().written(ACTOR, &ahead, None), Err(Refusal::BadContext));
    }
}
