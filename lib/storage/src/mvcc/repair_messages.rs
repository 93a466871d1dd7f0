//! The questions of a damaged store (`repair.rs`), and how another store answers them.
//!
//! The store that answers keeps no state, and may be damaged itself. Then it answers as far as it
//! can read, and the rest is asked of another.
//!
//! A question names data by what is the same in all stores: user keys, revisions, and *positions*,
//! which are a revision with a sub-revision. An answer may cover only the beginning of what was
//! asked, and says where it ends. The asker's own *originals*, its preserved stores, answer with
//! the same code.
//!
//! An answer is read from three spaces of the store. `Current` has the newest version of each key,
//! and `Log` has the changes in the order of their positions. A superseded version is in `Log` or
//! in `Past`, under its position.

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
/// The bounds of a span are shortened to this length. An engine refuses longer keys, and none of
/// them is a user's.
const BOUND_BYTES_MAX: usize = KEY_BYTES_MAX + 16;

// The tags of a `Question`.
const TAG_VERSIONS: u8 = 0;
const TAG_KEYS: u8 = 1;
const TAG_CHANGES: u8 = 2;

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

/// What a store asks for. `known` has the [`fingerprint`] of each entry that it has itself.
#[derive(Clone, Debug)]
pub(super) enum Question {
    /// Single versions, by their positions.
    Versions(Vec<Wanted>),
    /// The version of each key of `span`. Each of the `parts` is a revision and the keys to read at
    /// it, and the first part in which a key exists gives its version. Further parts are for keys
    /// that a range tombstone has deleted, and that the asker still needs for their events.
    Keys { span: Span, parts: Vec<(Revision, Span)>, known: Vec<u64> },
    /// The changes of some `keys` within `changes`, a span of `Log`. Only a store that has their
    /// history from the revision `compacted` on may answer.
    Changes { changes: Span, keys: Span, compacted: Revision, known: Vec<u64> },
}

/// A version that an entry lacks.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    /// The space of the asker's entry. It is not sent, and means nothing in a decoded question.
    pub space: Space,
    /// Empty if the user key is not known.
    pub key: Bytes,
    pub position: Position,
}

/// The answer to any kind of [`Question`].
#[derive(Debug, Default)]
pub(super) struct Answer {
    /// The versions and deletions. For [`Question::Changes`], each comes with the position of the
    /// key's previous version, if it has one.
    pub changes: Vec<(CopiedChange, Option<Position>)>,
    /// The first key of the question's `span` or `changes` that the answer does not cover; `None`
    /// if it covers all.
    pub next: Option<Bytes>,
    /// Where the answered keys of [`Question::Changes`] end; `None` if they have no end.
    pub keys_end: Option<Bytes>,
}

/// Stands for a version or a deletion that the asker has.
pub(super) fn fingerprint(key: &[u8], position: Position) -> u64 {
    xxh3_64(&[&position.key()[..], key].concat())
}

impl Wanted {
    /// The space and the key of the entry that lacks the version.
    pub fn entry(&self) -> (Space, Bytes) {
        (self.space, if self.space == Space::Current { self.key.clone() } else { self.position.key() })
    }
}

impl Question {
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        let known: &[u64] = match self {
            Question::Versions(wanted) => {
                out.push(TAG_VERSIONS);
                for Wanted { key, position, .. } in wanted {
                    put_bytes(&mut out, key);
                    position.put(&mut out);
                }
                &[]
            }
            Question::Keys { span, parts, known } => {
                out.push(TAG_KEYS);
                put_span(&mut out, span);
                put_varint(&mut out, parts.len() as u64);
                for (revision, span) in parts {
                    put_signed(&mut out, *revision);
                    put_span(&mut out, span);
                }
                known
            }
            Question::Changes { changes, keys, compacted, known } => {
                out.push(TAG_CHANGES);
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
        match decoder.byte(WHAT)? {
            TAG_VERSIONS => {
                let mut wanted = Vec::new();
                while !decoder.is_empty() {
                    let key = decoder.bytes(WHAT)?;
                    let position = Position::take(&mut decoder, WHAT)?;
                    if key.len() <= KEY_BYTES_MAX {
                        wanted.push(Wanted { space: Space::Log, key, position });
                    }
                }
                Ok(Question::Versions(wanted))
            }
            TAG_KEYS => {
                let span = take_span(&mut decoder)?;
                let count = decoder.varint(WHAT)?;
                let mut parts = Vec::new();
                for _ in 0..count {
                    let revision = decoder.signed(WHAT)?;
                    parts.push((revision, take_span(&mut decoder)?));
                }
                Ok(Question::Keys { span, parts, known: take_fingerprints(decoder) })
            }
            TAG_CHANGES => {
                let changes = take_span(&mut decoder)?;
                let keys = take_span(&mut decoder)?;
                let compacted = decoder.signed(WHAT)?;
                Ok(Question::Changes { changes, keys, compacted, known: take_fingerprints(decoder) })
            }
            tag => Err(DecodeError::UnknownTag { what: WHAT, tag }),
        }
    }
}

fn take_span(decoder: &mut Decoder) -> Result<Span, DecodeError> {
    Ok(decoder.span(WHAT)?.shortened(BOUND_BYTES_MAX))
}

/// Reads the rest of a question.
fn take_fingerprints(decoder: Decoder) -> Vec<u64> {
    let rest = decoder.rest();
    let (fingerprints, _) = rest.as_chunks();
    fingerprints.iter().copied().map(u64::from_le_bytes).collect()
}

/// The part of a span before `end`; `None` if that is empty.
fn part_before(span: &Span, end: Option<Bytes>) -> Option<Span> {
    let part = span.intersection(&Span { start: Bytes::new(), end });
    if part.is_empty() { None } else { Some(part) }
}

impl Answer {
    /// The beginning of a span that the answer is for; `None` if that is empty.
    pub fn covered(&self, span: &Span) -> Option<Span> {
        part_before(span, self.next.clone())
    }

    /// As [`Answer::covered`], for the keys of [`Question::Changes`].
    pub fn covered_keys(&self, keys: &Span) -> Option<Span> {
        part_before(keys, self.keys_end.clone())
    }

    /// The reply to a question about `span`, which is `Lacking` if the answer covers none of it.
    fn into_reply(self, span: &Span) -> RepairAnswer {
        if self.covered(span).is_some() { RepairAnswer::Found(self.encode()) } else { RepairAnswer::Lacking }
    }

    fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        // An optional end is encoded as a span without a start.
        for end in [&self.next, &self.keys_end] {
            put_span(&mut out, &Span { start: Bytes::new(), end: end.clone() });
        }
        for (CopiedChange { key, position, version }, previous) in &self.changes {
            out.extend([u8::from(version.is_some()), u8::from(previous.is_some())]);
            put_change(&mut out, key, *position, version.as_ref());
            if let Some(previous) = previous {
                previous.put(&mut out);
            }
        }
        with_checksum(out)
    }

    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(without_checksum(bytes, WHAT)?);
        let next = decoder.span(WHAT)?.end;
        let keys_end = decoder.span(WHAT)?.end;
        let mut changes = Vec::new();
        while !decoder.is_empty() {
            let has_version = decoder.flag(WHAT)?;
            let has_previous = decoder.flag(WHAT)?;
            let key = decoder.bytes(WHAT)?;
            let position = Position::take(&mut decoder, WHAT)?;
            let version = if has_version { Some(take_version(&mut decoder, position)?) } else { None };
            let previous = if has_previous { Some(Position::take(&mut decoder, WHAT)?) } else { None };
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
    /// the keys of `held`. The answer ends with the version that reaches about a megabyte.
    #[doc(hidden)]
    pub fn answer_repair(&self, question: &Bytes, held: &[Span]) -> RepairAnswer {
        let Ok(question) = Question::decode(question) else { return RepairAnswer::Lacking };
        match question {
            Question::Versions(wanted) => self.answer_about_versions(&wanted),
            Question::Keys { span, parts, known } => self.answer_about_keys(&span, &parts, known, held),
            Question::Changes { changes, keys, compacted, known } => {
                self.answer_about_changes(&changes, &keys, compacted, known, held)
            }
        }
    }

    fn answer_about_versions(&self, wanted: &[Wanted]) -> RepairAnswer {
        let is_in_future = |wanted: &Wanted| wanted.position.main > self.state.revision;
        match self.find_versions(wanted) {
            Some(answer) => RepairAnswer::Found(answer.encode()),
            None if wanted.iter().any(is_in_future) => RepairAnswer::Later,
            None => RepairAnswer::Lacking,
        }
    }

    fn answer_about_keys(
        &self,
        span: &Span,
        parts: &[(Revision, Span)],
        known: Vec<u64>,
        held: &[Span],
    ) -> RepairAnswer {
        if parts.iter().any(|(at, _)| *at > self.state.revision) {
            return RepairAnswer::Later;
        }
        let Some(own) = held_beginning(span, held) else { return RepairAnswer::Lacking };
        self.find_keys(own, parts, &known.into_iter().collect()).into_reply(span)
    }

    fn answer_about_changes(
        &self,
        changes: &Span,
        keys: &Span,
        compacted: Revision,
        known: Vec<u64>,
        held: &[Span],
    ) -> RepairAnswer {
        let incomplete_from = Position { main: self.first_incomplete_revision(changes, keys), sub: 0 };
        if changes.end.as_ref().is_none_or(|end| *end > incomplete_from.key()) {
            return RepairAnswer::Later;
        }
        let Some(own) = held_beginning(keys, held) else { return RepairAnswer::Lacking };
        let has_history = self.oldest_revision(&own).is_ok_and(|oldest| oldest <= compacted);
        if !has_history {
            return RepairAnswer::Lacking;
        }
        self.find_changes(changes.clone(), own, &known.into_iter().collect()).into_reply(changes)
    }

    /// The first revision, from the start of `changes` on, whose changes of `keys` are not all in
    /// `Log` yet. It is that of a large deletion which is still being written out, or else the
    /// store's next revision.
    fn first_incomplete_revision(&self, changes: &Span, keys: &Span) -> Revision {
        let from = revision_of(&changes.start);
        self.tombstones.first_overlapping(keys, from).unwrap_or(self.state.revision + 1)
    }

    /// As [`View::answer_repair`], for an original of the store that asks, which will never have
    /// later revisions. It answers no question about keys (`repair_originals.rs`).
    pub(super) fn answer_as_original(&self, question: &Question) -> Option<Answer> {
        match question {
            Question::Versions(wanted) => self.find_versions(wanted),
            Question::Keys { .. } => None,
            Question::Changes { changes, keys, compacted, known } => {
                let complete = revisions(0, self.first_incomplete_revision(changes, keys));
                let within = changes.intersection(&complete);
                if within.is_empty() || self.oldest_revision(keys).ok()? > *compacted {
                    return None;
                }
                let mut answer =
                    self.find_changes(within.clone(), keys.clone(), &known.iter().copied().collect());
                // `next` is `None` if all of `within` was read, and the asker would take that for
                // all of `changes`. But the original may end earlier, so the answer names that end.
                answer.next = answer.next.or(within.end);
                answer.covered(changes).is_some().then_some(answer)
            }
        }
    }

    /// Those of the wanted versions that can be read and fit into an answer; `None` if none can.
    fn find_versions(&self, wanted: &[Wanted]) -> Option<Answer> {
        let mut answer = Answer::default();
        let mut bytes = 0;
        let mut seen = BTreeSet::new();
        for Wanted { key, position, .. } in wanted {
            if bytes < ANSWER_BYTES
                && !seen.contains(position)
                && let Some(version) = self.version_by_position(key, *position)
            {
                seen.insert(*position);
                bytes += version.value.len();
                let change = CopiedChange { key: Bytes::new(), position: *position, version: Some(version) };
                answer.changes.push((change, None));
            }
        }
        if answer.changes.is_empty() { None } else { Some(answer) }
    }

    /// A version from any entry that has it and can be read. `key` may be empty.
    fn version_by_position(&self, key: &[u8], position: Position) -> Option<Version> {
        let reader = &self.snapshot;
        // It is looked for in `Past`, then in `Log`, and last in `Current`.
        let [in_past, in_log] = VersionPointer::candidates(position);
        let superseded = |pointer| superseded_version(reader, pointer).ok();
        if let Some(version) = superseded(in_past).or_else(|| superseded(in_log)) {
            return Some(version);
        }
        if key.is_empty() {
            return None;
        }
        newest_version(reader, key).ok()?.filter(|version| version.position == position)
    }

    /// Answers [`Question::Keys`]. A part that is not read to its end shortens the whole answer.
    fn find_keys(&self, mut span: Span, parts: &[(Revision, Span)], known: &BTreeSet<u64>) -> Answer {
        let mut found = BTreeMap::new();
        for (revision, part) in parts {
            let part = part.intersection(&span);
            // Whatever fails, the keys before this one are complete.
            let mut next = part.start.clone();
            let read = self.read_retained(std::slice::from_ref(&part), *revision, |_| {
                self.read_keys(&part, *revision, known, &mut found, &mut next)
            });
            let has_read_all = read == Ok(true);
            if !part.is_empty() && !has_read_all {
                span.end = Some(next);
            }
        }

        let mut changes = Vec::new();
        for (key, version) in found {
            if let Some(version) = version
                && span.contains(&key)
            {
                changes
                    .push((CopiedChange { key, position: version.position, version: Some(version) }, None));
            }
        }
        Answer { changes, next: span.end, keys_end: None }
    }

    /// Adds the versions that the keys of `part` had at a revision to `found`, where `None` stands
    /// for one that the asker has. Moves `next` behind each key. Returns whether it has read all.
    fn read_keys(
        &self,
        part: &Span,
        revision: Revision,
        known: &BTreeSet<u64>,
        found: &mut BTreeMap<Bytes, Option<Version>>,
        next: &mut Bytes,
    ) -> Result<bool, StoreError> {
        self.live().without_values(|reader| {
            let mut bytes = 0;
            for entry in keys_with_versions_at(reader, part, revision) {
                let (key, head) = entry?;
                if let Some(Version { position, .. }) = head
                    && !found.contains_key(&key)
                {
                    if known.contains(&fingerprint(&key, position)) {
                        found.insert(key.clone(), None);
                    } else if let Some(version) = self.version_by_position(&key, position) {
                        bytes += version.value.len();
                        found.insert(key.clone(), Some(version));
                    } else {
                        return Ok(false);
                    }
                }

                *next = successor(&key);
                bytes += ENTRY_BYTES + key.len();
                if bytes >= ANSWER_BYTES {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }

    /// Answers [`Question::Changes`], as far as the changes can be read.
    fn find_changes(&self, changes: Span, keys: Span, known: &BTreeSet<u64>) -> Answer {
        let mut answer = Answer { next: Some(changes.start.clone()), ..Answer::default() };
        // After a failure, the changes before `next` are complete.
        let _ = self.read_changes(changes, &keys, known, &mut answer);
        Answer { keys_end: keys.end, ..answer }
    }

    /// Adds the changes that the asker lacks to `answer`, and moves its end behind each one.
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
                    // This put has created its key, and `Log` keeps no version for such a put. The
                    // asker rebuilds only its `Log` from this answer, so it needs no value. A
                    // `HeadReader` leaves large values unread.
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

    /// Whether a read error that may pass hides some of the history that a question is about.
    pub(super) fn may_answer_later(&self, question: &Question) -> bool {
        match question {
            Question::Versions(wanted) => wanted.iter().any(|wanted| {
                let reader = &self.snapshot;
                let [in_past, in_log] = VersionPointer::candidates(wanted.position);
                let errors = [
                    superseded_version(reader, in_past).err(),
                    superseded_version(reader, in_log).err(),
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

/// The beginning of a span, as far as one of the spans of `held` has it.
fn held_beginning(span: &Span, held: &[Span]) -> Option<Span> {
    let own = held.iter().find(|own| own.contains(&span.start))?;
    Some(own.intersection(span))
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
