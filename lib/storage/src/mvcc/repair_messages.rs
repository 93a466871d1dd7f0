//! The questions of a damaged store (`repair.rs`), and how another store answers them.
//!
//! The store that answers keeps no state, and may be damaged itself. Then it answers as far as it
//! can read, and the rest is asked of another.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    KEY_BYTES_MAX, Revision, StoreError, View,
    copy::{CopiedChange, put_change, take_version},
    encoding::{
        DecodeError, Decoder, put_bytes, put_signed, put_span, put_varint, with_checksum, without_checksum,
    },
    gaps::{revision_of, revisions},
    record::{LoggedChange, Position, Version, VersionPointer, damaged},
    versions::{keys_with_versions_at, newest_version, superseded_version, written_version},
};
use crate::kv::{Direction, HeadReader, Reader, Space, Span, successor};

const WHAT: &str = "a message of a repair";
/// An answer ends after this many bytes.
const ANSWER_BYTES: usize = 1 << 20;
/// What an entry that is read counts beside its key and value.
const ENTRY_BYTES: usize = 64;

/// The reply of a store to a question.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RepairAnswer {
    /// For [`Store::take_repair`](super::Store::take_repair).
    Found(Bytes),
    /// The store has not come that far yet.
    Later,
    /// The store does not have it, has compacted it, or cannot read it.
    Lacking,
}

#[derive(Clone, Debug)]
pub(super) enum Question {
    /// Versions by their positions, as of the asker's revision.
    Versions(Vec<Wanted>),
    /// The version of each key of `span`, from the first of the `parts` that has one.
    Keys { span: Span, parts: Vec<(Revision, Span)>, known: Vec<u64> },
    /// The changes of some `keys` in a span of `Log`.
    Changes { changes: Span, keys: Span, compacted: Revision, known: Vec<u64> },
}

/// A version that an entry lacks.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    pub space: Space,
    /// Empty if the user key is not known.
    pub key: Bytes,
    pub position: Position,
}

#[derive(Debug, Default)]
pub(super) struct Answer {
    /// Each with the position of the version before it, if that was asked for.
    pub changes: Vec<(CopiedChange, Option<Position>)>,
    /// Where the answer ends, if that is before the end of the question's span.
    pub next: Option<Bytes>,
    /// The same for the keys of [`Question::Changes`].
    pub keys_end: Option<Bytes>,
}

/// Stands for a version or a deletion that the asker has.
pub(super) fn fingerprint(key: &[u8], position: Position) -> u64 {
    xxh3_64(&[&position.key()[..], key].concat())
}

impl Wanted {
    pub fn entry(&self) -> (Space, Bytes) {
        (self.space, if self.space == Space::Current { self.key.clone() } else { self.position.key() })
    }
}

impl Question {
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        let known: &[u64] = match self {
            Question::Versions(wanted) => {
                out.push(0);
                for Wanted { key, position, .. } in wanted {
                    put_bytes(&mut out, key);
                    position.put(&mut out);
                }
                &[]
            }
            Question::Keys { span, parts, known } => {
                out.push(1);
                put_span(&mut out, span);
                put_varint(&mut out, parts.len() as u64);
                for (revision, span) in parts {
                    put_signed(&mut out, *revision);
                    put_span(&mut out, span);
                }
                known
            }
            Question::Changes { changes, keys, compacted, known } => {
                out.push(2);
                put_span(&mut out, changes);
                put_span(&mut out, keys);
                put_signed(&mut out, *compacted);
                known
            }
        };
        out.extend(known.iter().flat_map(|fingerprint| fingerprint.to_le_bytes()));
        with_checksum(out)
    }

    fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(without_checksum(bytes, WHAT)?);
        let known =
            |rest: Decoder| rest.rest().as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
        // An engine refuses longer keys, and none of them is a user's.
        let span = |decoder: &mut Decoder| Ok(decoder.span(WHAT)?.shortened(KEY_BYTES_MAX + 16));
        Ok(match decoder.byte(WHAT)? {
            0 => {
                let mut wanted = Vec::new();
                while !decoder.is_empty() {
                    let (key, position) = (decoder.bytes(WHAT)?, Position::take(&mut decoder, WHAT)?);
                    wanted.extend((key.len() <= KEY_BYTES_MAX).then_some(Wanted {
                        space: Space::Log,
                        key,
                        position,
                    }));
                }
                Question::Versions(wanted)
            }
            1 => {
                let (whole, count) = (span(&mut decoder)?, decoder.varint(WHAT)?);
                let parts = (0..count).map(|_| Ok((decoder.signed(WHAT)?, span(&mut decoder)?)));
                Question::Keys { span: whole, parts: parts.collect::<Result<_, _>>()?, known: known(decoder) }
            }
            2 => {
                let (changes, keys) = (span(&mut decoder)?, span(&mut decoder)?);
                Question::Changes { changes, keys, compacted: decoder.signed(WHAT)?, known: known(decoder) }
            }
            tag => return Err(DecodeError::UnknownTag { what: WHAT, tag }),
        })
    }
}

impl Answer {
    /// The beginning of a span that the answer is for; `None` if that is empty.
    pub fn covered(&self, span: &Span) -> Option<Span> {
        Some(span.intersection(&Span { start: Bytes::new(), end: self.next.clone() }))
            .filter(|it| !it.is_empty())
    }

    fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        for end in [&self.next, &self.keys_end] {
            put_span(&mut out, &Span { start: Bytes::new(), end: end.clone() });
        }
        for (CopiedChange { key, position, version }, previous) in &self.changes {
            out.extend([u8::from(version.is_some()), u8::from(previous.is_some())]);
            put_change(&mut out, key, *position, version.as_ref());
            previous.iter().for_each(|previous| previous.put(&mut out));
        }
        with_checksum(out)
    }

    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(without_checksum(bytes, WHAT)?);
        let (next, keys_end, mut changes) = (decoder.span(WHAT)?.end, decoder.span(WHAT)?.end, Vec::new());
        while !decoder.is_empty() {
            let (has_version, has_previous) = (decoder.flag(WHAT)?, decoder.flag(WHAT)?);
            let (key, position) = (decoder.bytes(WHAT)?, Position::take(&mut decoder, WHAT)?);
            let version = has_version.then(|| take_version(&mut decoder, position)).transpose()?;
            let previous = has_previous.then(|| Position::take(&mut decoder, WHAT)).transpose()?;
            if key.len() > KEY_BYTES_MAX {
                return Err(DecodeError::OutOfRange { what: WHAT });
            }
            changes.push((CopiedChange { key, position, version }, previous));
        }
        Ok(Self { changes, next, keys_end })
    }
}

impl<S: Reader> View<S> {
    /// Answers the question of a [`RepairStep::Ask`](super::RepairStep::Ask), for a store that has
    /// the keys of `held`. The answer has about a megabyte at most, or one more version.
    #[doc(hidden)]
    pub fn answer_repair(&self, question: &Bytes, held: &[Span]) -> RepairAnswer {
        let own =
            |span: &Span| held.iter().find(|held| held.contains(&span.start)).map(|it| it.intersection(span));
        let revision = self.state.revision;
        let answer = match Question::decode(question) {
            Ok(Question::Versions(wanted)) => match self.find_versions(&wanted) {
                None if wanted.iter().any(|it| it.position.main > revision) => return RepairAnswer::Later,
                answer => answer,
            },
            Ok(Question::Keys { parts, .. }) if parts.iter().any(|(at, _)| *at > revision) => {
                return RepairAnswer::Later;
            }
            Ok(Question::Keys { span, parts, known }) => {
                let find = |own| self.find_keys(own, &parts, &known.into_iter().collect());
                own(&span).map(find).filter(|answer| answer.covered(&span).is_some())
            }
            Ok(Question::Changes { changes, keys, compacted, known }) => {
                let from = revision_of(&changes.start);
                let complete = self.tombstones.first_overlapping(&keys, from).unwrap_or(revision + 1);
                if changes.end.as_ref().is_none_or(|end| *end > Position { main: complete, sub: 0 }.key()) {
                    return RepairAnswer::Later;
                }
                let has_history =
                    |own: &Span| self.oldest_revision(own).is_ok_and(|oldest| oldest <= compacted);
                let find = |own| self.find_changes(changes.clone(), own, &known.into_iter().collect());
                own(&keys).filter(has_history).map(find).filter(|answer| answer.covered(&changes).is_some())
            }
            Err(_) => None,
        };
        answer.map_or(RepairAnswer::Lacking, |answer| RepairAnswer::Found(answer.encode()))
    }

    /// The same for an original of the store that asks, which will never have later revisions. It
    /// answers no question about keys (`repair_originals.rs`).
    pub(super) fn answer_as_original(&self, question: &Question) -> Option<Answer> {
        match question {
            Question::Versions(wanted) => self.find_versions(wanted),
            Question::Keys { .. } => None,
            Question::Changes { changes, keys, compacted, known } => {
                let from = revision_of(&changes.start);
                let complete =
                    self.tombstones.first_overlapping(keys, from).unwrap_or(self.state.revision + 1);
                let within = changes.intersection(&revisions(0, complete));
                if within.is_empty() || self.oldest_revision(keys).ok()? > *compacted {
                    return None;
                }
                let mut answer =
                    self.find_changes(within.clone(), keys.clone(), &known.iter().copied().collect());
                answer.next = answer.next.or(within.end);
                answer.covered(changes).map(|_| answer)
            }
        }
    }

    fn find_versions(&self, wanted: &[Wanted]) -> Option<Answer> {
        let (mut answer, mut bytes, mut seen) = (Answer::default(), 0, BTreeSet::new());
        for Wanted { key, position, .. } in wanted {
            if bytes < ANSWER_BYTES
                && !seen.contains(position)
                && let Some(version) = self.version_by_position(key, *position)
            {
                seen.insert(*position);
                bytes += version.value.len();
                answer.changes.push((
                    CopiedChange { key: Bytes::new(), position: *position, version: Some(version) },
                    None,
                ));
            }
        }
        Some(answer).filter(|answer| !answer.changes.is_empty())
    }

    /// A version from any entry that has it and can be read. `key` may be empty.
    fn version_by_position(&self, key: &[u8], position: Position) -> Option<Version> {
        let reader = &self.snapshot;
        let superseded = |in_past| superseded_version(reader, VersionPointer { position, in_past }).ok();
        let newest = || newest_version(reader, key).ok()?.filter(|version| version.position == position);
        superseded(true).or_else(|| superseded(false)).or_else(|| (!key.is_empty()).then(newest)?)
    }

    fn find_keys(&self, mut span: Span, parts: &[(Revision, Span)], known: &BTreeSet<u64>) -> Answer {
        let mut found = BTreeMap::new();
        for (revision, part) in parts {
            let part = part.intersection(&span);
            // Whatever fails, the keys before this one are complete.
            let (mut next, mut bytes) = (part.start.clone(), 0);
            let read = self.read_retained(std::slice::from_ref(&part), *revision, |_| {
                self.live().without_values(|reader| {
                    for entry in keys_with_versions_at(reader, &part, *revision) {
                        let (key, head) = entry?;
                        let position = head.map(|head| head.position).filter(|_| !found.contains_key(&key));
                        if let Some(position) = position {
                            let is_known = known.contains(&fingerprint(&key, position));
                            let version = (!is_known).then(|| self.version_by_position(&key, position));
                            let Some(version) = version.map_or(Some(None), |it| it.map(Some)) else {
                                return Ok(false);
                            };
                            bytes += version.as_ref().map_or(0, |version| version.value.len());
                            found.insert(key.clone(), version);
                        }
                        (next, bytes) = (successor(&key), bytes + ENTRY_BYTES + key.len());
                        if bytes >= ANSWER_BYTES {
                            return Ok(false);
                        }
                    }
                    Ok(true)
                })
            });
            if !part.is_empty() && read != Ok(true) {
                span.end = Some(next);
            }
        }
        let change = |(key, version): (Bytes, Option<Version>)| {
            let version = version.filter(|_| span.contains(&key))?;
            Some((CopiedChange { key, position: version.position, version: Some(version) }, None))
        };
        Answer { changes: found.into_iter().filter_map(change).collect(), next: span.end, keys_end: None }
    }

    fn find_changes(&self, changes: Span, keys: Span, known: &BTreeSet<u64>) -> Answer {
        let mut answer = Answer { next: Some(changes.start.clone()), ..Answer::default() };
        // After a failure, the changes before `next` are complete.
        let _ = self.read_changes(changes, &keys, known, &mut answer);
        Answer { keys_end: keys.end, ..answer }
    }

    fn read_changes(
        &self,
        changes: Span,
        keys: &Span,
        known: &BTreeSet<u64>,
        answer: &mut Answer,
    ) -> Result<(), StoreError> {
        let mut bytes = 0;
        for entry in self.snapshot.scan_heads(Space::Log, changes, Direction::Forward) {
            let change = LoggedChange::decode_head(entry?).map_err(damaged(Space::Log))?;
            let LoggedChange { position, ref key, .. } = change;
            if keys.contains(key) && !known.contains(&fingerprint(key, position)) {
                let version = match (change.deleted, &change.version) {
                    (true, _) => None,
                    // The change of a first version has none of it.
                    (false, None) => Some(written_version(&HeadReader(&self.snapshot), &change)?),
                    (false, Some(_)) => Some(written_version(&self.snapshot, &change)?),
                };
                bytes += version.as_ref().map_or(0, |version| version.value.len());
                let previous = change.previous.map(|pointer| pointer.position);
                answer.changes.push((CopiedChange { key: key.clone(), position, version }, previous));
            }
            answer.next = Some(successor(&change.log_key));
            bytes += ENTRY_BYTES + key.len();
            if bytes >= ANSWER_BYTES {
                return Ok(());
            }
        }
        answer.next = None;
        Ok(())
    }

    /// Whether an error that may pass hides some of the history that a question is about.
    pub(super) fn may_answer_later(&self, question: &Question) -> bool {
        match question {
            Question::Versions(wanted) => wanted.iter().any(|wanted| {
                let reader = &self.snapshot;
                let pointer = |in_past| VersionPointer { position: wanted.position, in_past };
                let errors = [
                    superseded_version(reader, pointer(true)).err(),
                    superseded_version(reader, pointer(false)).err(),
                    newest_version(reader, &wanted.key).err(),
                ];
                errors.iter().flatten().any(StoreError::may_pass)
            }),
            Question::Changes { changes, keys, known, .. } => {
                let known = known.iter().copied().collect();
                let read = self.read_changes(changes.clone(), keys, &known, &mut Answer::default());
                read.is_err_and(|error| error.may_pass())
            }
            Question::Keys { .. } => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{
        kv::MemoryKv,
        mvcc::{Events, Operation, PutRequest, Store},
    };

    proptest! {
        // Guarantee (hostile): Arbitrary bytes in a message of a repair never cause a panic.
        #[test]
        fn arbitrary_bytes_do_no_harm(tag in 0..3_u8, mut bytes in prop::collection::vec(0..4_u8, 0..40)) {
            let mut store = Store::open(MemoryKv::new()).unwrap();
            let put = Operation::Put(PutRequest { key: vec![1].into(), ..PutRequest::default() });
            store.apply(1, &put, Events::Skip).unwrap();
            store.flush().unwrap();
            let _ = Answer::decode(&with_checksum(bytes.clone()));
            bytes.insert(0, tag);
            store.view().answer_repair(&with_checksum(bytes), &[Span::ALL]);
        }
    }
}
