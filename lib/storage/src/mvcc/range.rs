//! Answers range requests: revision, filters, order, limit and count.
//!
//! The store and its views call [`range`]. In a divided keyspace, each *part* of a range is read
//! separately, and [`RangeRequest::answer_from`] joins the results.
//!
//! The rules are etcd's, quirks included, because clients rely on them:
//! - `count` is the number of keys in the range at that revision, whatever the limit and the
//!   filters leave out; `more` says that the limit left out some.
//! - With filters or an explicit order, the keys are filtered, sorted and then cut. Otherwise they
//!   come in key order, and reading stops at the limit.
//! - A sort target other than the key *without* an order takes the first `limit + 1` keys in key
//!   order, sorts these, and then cuts.
//! - `count_only` returns the count and nothing else.
//! - A limit or a filter's bound of 0 means none. A range with an empty end is a single key, and
//!   one whose end is the byte 0 has no upper bound.
//!
//! # Cost
//! A page in key order, forward or backward, decodes `limit + 1` records; the keys after them are
//! counted without reading them (`range_counts.rs`). A sorted answer with a limit holds at most
//! about twice the limit. A page at an old revision follows pointers to older versions where needed
//! (`versions.rs`).

use std::cmp::Ordering;

use bytes::Bytes;

use super::state::Window;
use super::{
    KeyRange, KeyValue, RangeRequest, RangeResponse, SortOrder, SortTarget, StoreError,
    range_counts::count_at,
    range_tombstones::LiveReader,
    record::{Version, damaged},
    versions::{newest_version, version_at, versions_at},
};
use crate::kv::{Direction, Reader, Space, Span, successor};

impl KeyRange {
    /// A single key.
    pub fn key(key: impl Into<Bytes>) -> Self {
        Self { key: key.into(), end: Bytes::new() }
    }

    /// Every key that begins with `prefix`.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let Span { start, end } = Span::prefix(prefix.into());
        let key = if start.is_empty() { UNBOUNDED } else { start };
        Self { key, end: end.unwrap_or(UNBOUNDED) }
    }

    /// Every key.
    pub fn all() -> Self {
        Self { key: UNBOUNDED, end: UNBOUNDED }
    }

    /// Whether `key` is in it.
    pub fn contains(&self, key: &[u8]) -> bool {
        match &self.end[..] {
            [] => key == &self.key[..],
            [0] => key >= &self.key[..],
            end => key >= &self.key[..] && key < end,
        }
    }

    /// Whether some key may be in both ranges.
    pub fn meets(&self, other: &Self) -> bool {
        self.span().overlaps(&other.span())
    }

    /// Whether no key can be in it.
    pub fn is_empty(&self) -> bool {
        let has_end = !self.is_single() && self.end != UNBOUNDED;
        has_end && self.end <= self.key
    }

    /// Whether it is a single key.
    pub fn is_single(&self) -> bool {
        self.end.is_empty()
    }

    /// Its keys as a half-open span, in which no end has a special meaning.
    pub fn span(&self) -> Span {
        let end = match &self.end[..] {
            [] => Some(successor(&self.key)),
            [0] => None,
            _ => Some(self.end.clone()),
        };
        Span { start: self.key.clone(), end }
    }

    /// The keys that are also in `span`.
    pub fn within(&self, span: &Span) -> KeyRange {
        if self.is_single() && span.contains(&self.key) {
            self.clone()
        } else {
            self.span().intersection(span).into()
        }
    }
}

impl From<Span> for KeyRange {
    fn from(span: Span) -> KeyRange {
        // No key is empty, and the two lowest ends have special meanings in a range.
        let key = if span.start.is_empty() { UNBOUNDED } else { span.start };
        match span.end {
            None => KeyRange { key, end: UNBOUNDED },
            Some(end) if end <= key => NO_KEYS,
            // The span ends with the successor of its start.
            Some(end) if end.split_last() == Some((&0, &key)) => KeyRange::key(key),
            Some(end) => KeyRange { key, end },
        }
    }
}

impl RangeRequest {
    /// Whether the keys are read from the last to the first.
    pub fn is_backward(&self) -> bool {
        self.sort_order == SortOrder::Descend && self.sort_target == SortTarget::Key
    }

    /// Whether the answer needs only the first `limit + 1` keys, in the direction of reading.
    pub fn stops_at_limit(&self) -> bool {
        !has_filters(self) && (self.sort_order == SortOrder::None || self.sort_target == SortTarget::Key)
    }

    /// Whether the answer depends on values.
    pub(super) fn needs_values(&self) -> bool {
        !self.count_only && (!self.keys_only || self.sort_target == SortTarget::Value)
    }

    /// The request whose answers for the parts of the range suffice for [`Self::answer_from`].
    ///
    /// It asks for one key beyond the limit, which shows whether there are more, and for the values
    /// if the answer is sorted by them.
    pub fn for_part(&self) -> RangeRequest {
        RangeRequest {
            limit: if self.limit > 0 { self.limit.saturating_add(1) } else { 0 },
            keys_only: self.keys_only && self.sort_target != SortTarget::Value,
            sort_target: if self.stops_at_limit() { SortTarget::Key } else { self.sort_target },
            ..self.clone()
        }
    }

    /// The answer, from the keys that the parts of the range have given and their total `count`.
    pub fn answer_from(&self, mut kvs: Vec<KeyValue>, count: i64) -> RangeResponse {
        let backward = self.is_backward();
        kvs.sort_by(|a, b| if backward { b.key.cmp(&a.key) } else { a.key.cmp(&b.key) });
        let candidates = kvs.into_iter().map(|kv| Ok(Candidate::Found(kv)));
        let response = collect(candidates, self, backward, |_| Ok(0)).expect("these keys are decoded");
        RangeResponse { count, ..response }
    }
}

/// The lowest key, which as the end of a range means that it has no end.
const UNBOUNDED: Bytes = Bytes::from_static(&[0]);
/// A range that ends where it begins.
const NO_KEYS: KeyRange = KeyRange { key: Bytes::from_static(&[1]), end: Bytes::from_static(&[1]) };

/// Answers a range request.
pub(super) fn range<R: Reader>(
    reader: &LiveReader<'_, R>,
    window: Window,
    request: &RangeRequest,
) -> Result<RangeResponse, StoreError> {
    let response = if request.needs_values() {
        answer(reader, window, request)
    } else {
        reader.without_values(|reader| answer(reader, window, request))
    }?;
    // A newer key would mean that the engine's snapshot has changed. It must not reach a client.
    match response.kvs.iter().find(|kv| kv.mod_revision > window.newest) {
        None => Ok(response),
        Some(newer) => Err(StoreError::Engine(format!(
            "expected nothing newer than revision {} in a view of it, found a key of revision {}",
            window.newest, newer.mod_revision
        ))),
    }
}

/// Answers with this reader, which gives values only if the request needs them.
fn answer<R: Reader>(
    reader: &LiveReader<'_, R>,
    window: Window,
    request: &RangeRequest,
) -> Result<RangeResponse, StoreError> {
    let revision = window.resolve(request.revision)?;
    let span = request.range.span();
    if span.is_empty() {
        return Ok(RangeResponse::default());
    }

    if request.range.is_single() {
        let key = &request.range.key;
        let version = if revision < window.newest {
            version_at(reader, key, revision)?
        } else {
            newest_version(reader, key)?
        };
        let found = version.map(|version| Ok(Candidate::Decoded((key.clone(), version))));
        if request.count_only {
            return Ok(RangeResponse { count: i64::from(found.is_some()), ..RangeResponse::default() });
        }
        let backward = false;
        return collect(found.into_iter(), request, backward, |_| Ok(0));
    }

    if request.count_only {
        let count = count_at(reader, window, &span, revision)? as i64;
        return Ok(RangeResponse { count, ..RangeResponse::default() });
    }

    let backward = request.is_backward();
    let direction = if backward { Direction::Backward } else { Direction::Forward };
    // Counts the keys of the range that follow `key` in the direction of reading.
    let count_beyond = |key: &[u8]| {
        let rest = match direction {
            Direction::Forward => Span { start: successor(key), end: span.end.clone() },
            Direction::Backward => Span { start: span.start.clone(), end: Some(Bytes::copy_from_slice(key)) },
        };
        count_at(reader, window, &rest, revision)
    };

    if revision < window.newest {
        let entries = versions_at(reader, &span, revision, direction);
        return collect(entries.map(|found| found.map(Candidate::Decoded)), request, backward, count_beyond);
    }
    let entries = reader.scan(Space::Current, span.clone(), direction).map(|entry| {
        let (key, value) = entry?;
        Ok(Candidate::Encoded(key, value))
    });
    collect(entries, request, backward, count_beyond)
}

/// A key that may belong to the answer, in the form in which it was read. [`collect`] decodes it
/// only when it gets that far.
enum Candidate {
    /// A key, and its entry in `Current`, the engine's space of newest versions.
    Encoded(Bytes, Bytes),
    Decoded((Bytes, Version)),
    /// A key that a part of the range has given.
    Found(KeyValue),
}

impl Candidate {
    fn decode(self) -> Result<KeyValue, StoreError> {
        match self {
            Self::Found(kv) => Ok(kv),
            Self::Decoded((key, version)) => Ok(version.into_key_value(key)),
            Self::Encoded(key, value) => {
                let version = Version::decode_current(value).map_err(damaged(Space::Current))?;
                Ok(version.into_key_value(key))
            }
        }
    }
}

/// Filters, sorts and cuts. `entries` come in ascending key order, or in descending order if
/// `backward`. When no more entries are needed, `count_beyond` counts those after the last key.
fn collect(
    entries: impl Iterator<Item = Result<Candidate, StoreError>>,
    request: &RangeRequest,
    backward: bool,
    count_beyond: impl Fn(&[u8]) -> Result<u64, StoreError>,
) -> Result<RangeResponse, StoreError> {
    let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    let takes_first_keys = takes_first_keys(request, backward);
    // One key beyond the limit shows that there are more. If the first keys are taken, decoding
    // stops there. Otherwise all keys are read, and from time to time they are sorted and pruned:
    // with a limit of 10, from 86 keys down to 11.
    let kept_max = limit.saturating_add(1);
    let pruned_at = kept_max.saturating_mul(2).saturating_add(SORT_SLACK);

    let mut kvs = Vec::new();
    let mut count = 0;
    for entry in entries {
        let candidate = entry?;
        count += 1;
        let mut found = candidate.decode()?;
        if !matches_filters(request, &found) {
            continue;
        }
        // A value that is needed for sorting is dropped only at the end.
        if request.keys_only && request.sort_target != SortTarget::Value {
            found.value = Bytes::new();
        }
        kvs.push(found);
        if takes_first_keys
            && kvs.len() == kept_max
            && let Some(last) = kvs.last()
        {
            count += count_beyond(&last.key)? as i64;
            break;
        }
        if !takes_first_keys && kvs.len() >= pruned_at {
            sort(&mut kvs, request);
            kvs.truncate(kept_max);
        }
    }

    // This is etcd's quirk: the first keys are taken, and then only these are sorted.
    let has_target_without_order =
        request.sort_target != SortTarget::Key && request.sort_order == SortOrder::None;
    if !takes_first_keys || has_target_without_order {
        sort(&mut kvs, request);
    }
    let more = kvs.len() > limit;
    kvs.truncate(limit);
    if request.keys_only {
        for found in &mut kvs {
            found.value = Bytes::new();
        }
    }
    Ok(RangeResponse { kvs, more, count })
}

/// Whether the keys for the answer are the first ones that are read and pass the filters.
fn takes_first_keys(request: &RangeRequest, backward: bool) -> bool {
    let by_key = request.sort_target == SortTarget::Key;
    match request.sort_order {
        // Without an order and without filters, the first keys are taken whatever the sort target.
        SortOrder::None => !has_filters(request) || by_key,
        SortOrder::Ascend => by_key,
        SortOrder::Descend => by_key && backward,
    }
}

/// A sorted answer is pruned at this number of keys beyond twice the limit.
const SORT_SLACK: usize = 64;

pub(super) fn has_filters(request: &RangeRequest) -> bool {
    let bounds = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    bounds.iter().any(|bound| *bound != 0)
}

fn matches_filters(request: &RangeRequest, found: &KeyValue) -> bool {
    let within = |revision, min, max| (min == 0 || revision >= min) && (max == 0 || revision <= max);
    within(found.mod_revision, request.min_mod_revision, request.max_mod_revision)
        && within(found.create_revision, request.min_create_revision, request.max_create_revision)
}

/// Equal sort targets are ordered by ascending key in both directions, so that all replicas answer
/// alike.
fn sort(kvs: &mut [KeyValue], request: &RangeRequest) {
    kvs.sort_unstable_by(|a, b| {
        let order = by_target(request.sort_target, a, b);
        let order = if request.sort_order == SortOrder::Descend { order.reverse() } else { order };
        order.then_with(|| a.key.cmp(&b.key))
    });
}

fn by_target(target: SortTarget, a: &KeyValue, b: &KeyValue) -> Ordering {
    match target {
        SortTarget::Key => a.key.cmp(&b.key),
        SortTarget::Version => a.version.cmp(&b.version),
        SortTarget::Create => a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
        SortTarget::Value => a.value.cmp(&b.value),
    }
}
