//! A set of keys, as spans.

use bytes::{BufMut, Bytes};
use synod_storage::kv::Span;

use crate::codec::Codec;

/// A span without keys.
pub(crate) const NO_KEYS: Span = Span { start: Bytes::new(), end: Some(Bytes::new()) };

/// A set of keys. Its spans ascend, and no two of them touch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SpanSet(Vec<Span>);

impl SpanSet {
    /// All keys.
    pub fn all() -> SpanSet {
        SpanSet(vec![Span::ALL])
    }

    /// The spans, in order.
    pub fn spans(&self) -> &[Span] {
        &self.0
    }

    /// Whether it has every key of a span.
    pub fn covers(&self, span: &Span) -> bool {
        // Own spans do not touch, so only the last one that does not begin after it can cover it.
        let after = self.0.partition_point(|own| own.start <= span.start);
        span.is_empty() || self.0[..after].last().is_some_and(|own| own.covers(span))
    }

    /// Whether it has this key.
    pub fn contains(&self, key: &[u8]) -> bool {
        let after = self.0.partition_point(|own| own.start[..] <= *key);
        self.0[..after].last().is_some_and(|own| own.contains(key))
    }

    /// Whether it has some key of a span.
    pub fn overlaps(&self, span: &Span) -> bool {
        let before = self.0.partition_point(|own| own.end.as_ref().is_some_and(|end| *end <= span.start));
        !span.is_empty() && self.0.get(before).is_some_and(|own| own.overlaps(span))
    }

    /// Its keys that are in a span.
    pub(crate) fn within(&self, span: &Span) -> SpanSet {
        let before = self.0.partition_point(|own| own.end.as_ref().is_some_and(|end| *end <= span.start));
        self.0[before..]
            .iter()
            .take_while(|own| own.overlaps(span))
            .map(|own| own.intersection(span))
            .collect()
    }

    /// About the bytes that it takes in a message.
    pub(crate) fn encoded_bytes(&self) -> usize {
        let bytes =
            |span: &Span| size_of::<u64>() + span.start.len() + span.end.as_ref().map_or(0, Bytes::len);
        self.0.iter().map(bytes).sum()
    }

    /// The keys of both sets.
    pub fn with(&self, other: &SpanSet) -> SpanSet {
        self.0.iter().chain(&other.0).cloned().collect()
    }

    /// The keys that are not in `other`.
    pub fn without(&self, other: &SpanSet) -> SpanSet {
        self.complement().with(other).complement()
    }

    /// All other keys.
    fn complement(&self) -> SpanSet {
        // Each gap reaches from the end of a span to the start of the next. There is no gap after a
        // span without an end.
        let starts = [Some(Bytes::new())].into_iter().chain(self.0.iter().map(|span| span.end.clone()));
        let ends = self.0.iter().map(|span| Some(span.start.clone())).chain([None]);
        starts.zip(ends).filter_map(|(start, end)| Some(Span { start: start?, end })).collect()
    }
}

impl FromIterator<Span> for SpanSet {
    fn from_iter<I: IntoIterator<Item = Span>>(spans: I) -> SpanSet {
        let mut spans: Vec<Span> = spans.into_iter().filter(|span| !span.is_empty()).collect();
        spans.sort_by(|a, b| a.start.cmp(&b.start));
        // A span that touches the one before it becomes a part of that.
        spans.dedup_by(|next, kept| {
            let touches = kept.end.as_ref().is_none_or(|end| next.start <= *end);
            if touches && !kept.covers(next) {
                kept.end = next.end.take();
            }
            touches
        });
        SpanSet(spans)
    }
}

impl Codec for SpanSet {
    fn encode(&self, out: &mut impl BufMut) {
        self.0.encode(out);
    }

    fn decode(bytes: &mut Bytes) -> Option<SpanSet> {
        Vec::<Span>::decode(bytes).map(SpanSet::from_iter)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn spans() -> impl Strategy<Value = Vec<Span>> {
        let key = |number: u8| Bytes::from(if number == 0 { Vec::new() } else { vec![number] });
        let span = (0..8_u8, prop::option::weighted(0.9, 0..8_u8));
        prop::collection::vec(
            span.prop_map(move |(start, end)| Span { start: key(start), end: end.map(key) }),
            0..4,
        )
    }

    proptest! {
        #[test]
        fn a_difference_has_exactly_the_keys_of_the_first_set_alone(first in spans(), second in spans()) {
            let left = SpanSet::from_iter(first.clone()).without(&SpanSet::from_iter(second.clone()));
            for key in 0..9 {
                let has = |spans: &[Span]| spans.iter().any(|span| span.contains(&[key]));
                let single = Span { start: vec![key].into(), end: Some(vec![key, 0].into()) };
                prop_assert_eq!(left.covers(&single), has(&first) && !has(&second));
                prop_assert_eq!(left.contains(&[key]), left.covers(&single));
                prop_assert_eq!(left.overlaps(&single), left.covers(&single));
            }
            prop_assert!(left.spans().is_sorted_by(|a, b| a.end.as_ref().is_some_and(|end| *end < b.start)));
        }
    }
}
