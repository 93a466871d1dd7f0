//! Requests and responses of an etcd-like store, as far as they matter for consistency.
//!
//! Options that only shape the response (sorting, keys only, filters by revision) are left out: a
//! history records what the response says about the store. Leases appear as a number on a key and
//! as [`Request::Revoke`].

use std::fmt;
use std::sync::Arc;

use crate::words::joined;

/// A key or a value. A recorder of large values may record their digests instead: only equality
/// matters.
pub type Blob = Arc<[u8]>;

/// A number that names a lease; 0 is no lease.
pub type LeaseId = i64;

/// The keys to compare.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Span {
    /// The first key.
    pub from: Blob,
    /// The end of the range.
    pub end: SpanEnd,
}

/// The end of a [`Span`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SpanEnd {
    /// The span is one key.
    Single,
    /// The span ends before this key.
    Before(Blob),
    /// The span has no end.
    Unbounded,
}

impl Span {
    /// One key.
    pub fn key(key: impl AsRef<[u8]>) -> Self {
        Self { from: key.as_ref().into(), end: SpanEnd::Single }
    }

    /// The keys from the first up to, and without, the second.
    pub fn between(from: impl AsRef<[u8]>, before: impl AsRef<[u8]>) -> Self {
        Self { from: from.as_ref().into(), end: SpanEnd::Before(before.as_ref().into()) }
    }

    /// The keys that begin with `prefix`.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        let prefix = prefix.as_ref();
        // The smallest key above them all: the prefix with its last byte raised; 0xff cannot be
        // raised and is dropped.
        let kept = prefix.iter().rposition(|byte| *byte != u8::MAX);
        let end = kept.map_or(SpanEnd::Unbounded, |last| {
            let mut before = prefix[..=last].to_vec();
            before[last] += 1;
            SpanEnd::Before(before.into())
        });
        Self { from: prefix.into(), end }
    }

    /// All keys.
    pub fn everything() -> Self {
        Self { from: Arc::from([]), end: SpanEnd::Unbounded }
    }

    /// Whether `key` is among them.
    pub fn contains(&self, key: &[u8]) -> bool {
        match &self.end {
            SpanEnd::Single => *key == *self.from,
            SpanEnd::Before(before) => *key >= *self.from && *key < **before,
            SpanEnd::Unbounded => *key >= *self.from,
        }
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.end {
            SpanEnd::Single => write!(f, "{}", Text(&self.from)),
            SpanEnd::Before(before) => write!(f, "[{}, {})", Text(&self.from), Text(before)),
            SpanEnd::Unbounded => write!(f, "[{}, …)", Text(&self.from)),
        }
    }
}

/// Shows bytes as text, with escapes for bytes that are not text.
#[derive(Clone, Copy)]
pub(crate) struct Text<'a>(pub &'a [u8]);

impl fmt::Display for Text<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() { f.write_str("\"\"") } else { self.0.escape_ascii().fmt(f) }
    }
}

/// A client's request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Request {
    /// Return the pairs in a span, linearizably. (Serializable reads and reads at an old revision
    /// are not about the present state; [`crate::etcd::old_reads`] judges the latter.)
    Range {
        /// The keys to compare.
        span: Span,
        /// The maximum number of pairs; 0 means all.
        limit: u64,
        /// Return only the number of keys.
        count_only: bool,
    },
    /// Put a value at a key.
    Put {
        /// The key.
        key: Blob,
        /// The value.
        value: Blob,
        /// The lease that the key is attached to.
        lease: LeaseId,
        /// Return the previous pair.
        return_previous: bool,
    },
    /// Delete the keys in a span.
    Delete {
        /// The keys to compare.
        span: Span,
        /// Return the deleted pairs.
        return_previous: bool,
    },
    /// Execute one of two lists of requests, at one revision.
    Txn {
        /// All must hold for the first list.
        compares: Vec<Compare>,
        /// The requests to execute if they all hold.
        success: Vec<Request>,
        /// The requests to execute otherwise.
        failure: Vec<Request>,
    },
    /// Delete all keys that are attached to a lease. The expiry of a lease is a revocation without
    /// a client: record it as an open operation from the moment at which the lease was granted.
    Revoke {
        /// The lease's id.
        lease: LeaseId,
    },
}

impl Request {
    /// Return the pair at one key.
    pub fn get(key: impl AsRef<[u8]>) -> Self {
        Self::range(Span::key(key))
    }

    /// Return the pairs in a span.
    pub fn range(span: Span) -> Self {
        Self::Range { span, limit: 0, count_only: false }
    }

    /// Put a value at a key, without lease.
    pub fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self::Put { key: key.as_ref().into(), value: value.as_ref().into(), lease: 0, return_previous: false }
    }

    /// Delete one key.
    pub fn delete(key: impl AsRef<[u8]>) -> Self {
        Self::Delete { span: Span::key(key), return_previous: false }
    }

    /// Put `value` at `key` if it was last changed at `mod_revision` (0: if it is not there), else
    /// read it.
    pub fn put_if_unchanged(key: impl AsRef<[u8]>, mod_revision: u64, value: impl AsRef<[u8]>) -> Self {
        Self::Txn {
            compares: vec![Compare {
                span: Span::key(&key),
                operand: Operand::ModRevision(mod_revision),
                relation: Relation::Equal,
            }],
            success: vec![Self::put(&key, value)],
            failure: vec![Self::get(&key)],
        }
    }

    /// Whether it could change the store.
    pub fn may_change(&self) -> bool {
        match self {
            Self::Range { .. } => false,
            Self::Put { .. } | Self::Delete { .. } | Self::Revoke { .. } => true,
            Self::Txn { success, failure, .. } => success.iter().chain(failure).any(Self::may_change),
        }
    }
}

/// A condition of a transaction. It must hold for every key of the span; where the span is empty,
/// it must hold for a key whose numbers are all 0, and a comparison of values fails.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Compare {
    /// The keys to compare.
    pub span: Span,
    /// The field that is compared, and the value to compare it with.
    pub operand: Operand,
    /// The relation that must hold.
    pub relation: Relation,
}

/// The right-hand side of a [`Compare`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Operand {
    /// The number of changes since the key was created.
    Version(u64),
    /// The revision at which the key was created.
    CreateRevision(u64),
    /// The revision at which the key was last changed.
    ModRevision(u64),
    /// The value.
    Value(Blob),
    /// The lease.
    Lease(LeaseId),
}

/// How the store's side compares to the request's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Relation {
    /// =
    Equal,
    /// ≠
    NotEqual,
    /// The store's is greater.
    Greater,
    /// The store's is less.
    Less,
}

/// A key with its value and metadata.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Pair {
    /// The key.
    pub key: Blob,
    /// The value.
    pub value: Blob,
    /// The revision at which the key was created.
    pub create_revision: u64,
    /// The revision at which it was last changed.
    pub mod_revision: u64,
    /// The number of changes since it was created, which counts.
    pub version: u64,
    /// The lease that it is attached to.
    pub lease: LeaseId,
}

impl Pair {
    /// Stands for a creation revision or a version that a history did not record. The lease of a
    /// pair without a creation revision counts as not recorded either.
    pub const UNRECORDED: u64 = u64::MAX;

    /// Whether both can be the same pair, as far as their numbers were recorded.
    pub(super) fn agrees_with(&self, other: &Self) -> bool {
        let agree = |one, other| one == other || one == Self::UNRECORDED || other == Self::UNRECORDED;
        let is_partial =
            self.create_revision == Self::UNRECORDED || other.create_revision == Self::UNRECORDED;
        (&self.key, &self.value, self.mod_revision) == (&other.key, &other.value, other.mod_revision)
            && (self.lease == other.lease || is_partial)
            && agree(self.create_revision, other.create_revision)
            && agree(self.version, other.version)
    }
}

impl Reply {
    /// Whether both can be the same reply, as far as their pairs were recorded.
    pub(super) fn agrees_with(&self, other: &Self) -> bool {
        let all_agree = |one: &[Pair], other: &[Pair]| {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| one.agrees_with(other))
        };
        match (self, other) {
            (Self::Range { pairs: one, count }, Self::Range { pairs: other, count: same })
            | (
                Self::Delete { previous: one, deleted: count },
                Self::Delete { previous: other, deleted: same },
            ) => count == same && all_agree(one, other),
            (Self::Put { previous: one }, Self::Put { previous: other }) => {
                all_agree(one.as_slice(), other.as_slice())
            }
            (Self::Txn { succeeded, replies: one }, Self::Txn { succeeded: same, replies: other }) => {
                succeeded == same
                    && one.len() == other.len()
                    && one.iter().zip(other).all(|(one, other)| one.agrees_with(other))
            }
            _ => self == other,
        }
    }
}

/// The response that a client receives.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Answer {
    /// The revision in the answer's header: the store's, after the request.
    pub revision: u64,
    /// The result of the request.
    pub reply: Reply,
}

/// The answer to one request, or to one within a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The response to a range.
    Range {
        /// The pairs in the order of their keys, up to the limit; none if only their number was
        /// requested.
        pairs: Vec<Pair>,
        /// How many keys are in the span, whatever the limit.
        count: u64,
    },
    /// The response to a put.
    Put {
        /// The previous pair, if requested.
        previous: Option<Pair>,
    },
    /// The response to a delete.
    Delete {
        /// How many keys were deleted.
        deleted: u64,
        /// The deleted pairs, if requested.
        previous: Vec<Pair>,
    },
    /// The response to a transaction.
    Txn {
        /// Whether the compares held.
        succeeded: bool,
        /// The answers of the list that was executed.
        replies: Vec<Reply>,
    },
    /// The response to a revocation.
    Revoke,
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Range { span, limit: 0, count_only: false } => write!(f, "get {span}"),
            Self::Range { span, count_only: true, .. } => write!(f, "count {span}"),
            Self::Range { span, limit, .. } => write!(f, "get {span} limit {limit}"),
            Self::Put { key, value, lease: 0, .. } => write!(f, "put {} {}", Text(key), Text(value)),
            Self::Put { key, value, lease, .. } => {
                write!(f, "put {} {} lease {lease}", Text(key), Text(value))
            }
            Self::Delete { span, .. } => write!(f, "delete {span}"),
            Self::Txn { compares, success, failure } => {
                write!(f, "txn if {} then {} else {}", list(compares), list(success), list(failure))
            }
            Self::Revoke { lease } => write!(f, "revoke lease {lease}"),
        }
    }
}

impl fmt::Display for Compare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let relation = match self.relation {
            Relation::Equal => "=",
            Relation::NotEqual => "≠",
            Relation::Greater => ">",
            Relation::Less => "<",
        };
        match &self.operand {
            Operand::Version(version) => write!(f, "version({}) {relation} {version}", self.span),
            Operand::CreateRevision(revision) => write!(f, "create({}) {relation} {revision}", self.span),
            Operand::ModRevision(revision) => write!(f, "mod({}) {relation} {revision}", self.span),
            Operand::Value(value) => write!(f, "value({}) {relation} {}", self.span, Text(value)),
            Operand::Lease(lease) => write!(f, "lease({}) {relation} {lease}", self.span),
        }
    }
}

impl fmt::Display for Pair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} = {} (mod {})", Text(&self.key), Text(&self.value), self.mod_revision)
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at revision {}", self.reply, self.revision)
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Range { pairs, count } if pairs.is_empty() => write!(f, "{count} keys"),
            Self::Range { pairs, count } if pairs.len() as u64 == *count => f.write_str(&list(pairs)),
            Self::Range { pairs, count } => write!(f, "{} of {count} keys", list(pairs)),
            Self::Put { previous: None } => f.write_str("ok"),
            Self::Put { previous: Some(previous) } => write!(f, "ok, before: {previous}"),
            Self::Delete { deleted, .. } => write!(f, "{deleted} deleted"),
            Self::Txn { succeeded: true, replies } => write!(f, "then {}", list(replies)),
            Self::Txn { succeeded: false, replies } => write!(f, "else {}", list(replies)),
            Self::Revoke => f.write_str("revoked"),
        }
    }
}

fn list<T: fmt::Display>(items: &[T]) -> String {
    format!("{{{}}}", joined(items, "; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_where_its_last_byte_is_raised() {
        assert_eq!(Span::prefix("ab").end, SpanEnd::Before(b"ac"[..].into()));
        assert_eq!(Span::prefix(b"a\xff\xff").end, SpanEnd::Before(b"b"[..].into()));
        assert_eq!(Span::prefix(b"\xff").end, SpanEnd::Unbounded);
        assert_eq!(Span::prefix("").end, SpanEnd::Unbounded);
        assert!(Span::prefix("ab").contains(b"ab\xff\xff") && !Span::prefix("ab").contains(b"ac"));
    }

    #[test]
    fn a_request_reads_as_a_client_would_write_it() {
        let text = Request::put_if_unchanged("k", 7, "new").to_string();
        assert_eq!(text, "txn if {mod(k) = 7} then {put k new} else {get k}");
        assert_eq!(Request::range(Span::prefix(b"\xf0")).to_string(), "get [\\xf0, \\xf1)");
    }
}
