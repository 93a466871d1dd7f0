//! Merges a scan of changes with a scan of the older content beneath them, so that a reader sees
//! one ordered map.

use std::{cmp::Ordering, iter::Peekable};

use bytes::Bytes;

use super::{Direction, KvError};

/// The entries of `base` with `changes` applied: a change replaces the entry of its key, and `None`
/// removes it. Both must be in the order of `direction`. The caller must ignore whatever follows an
/// error of `base`.
pub fn merged<B, C, V>(
    base: B,
    changes: C,
    direction: Direction,
) -> impl Iterator<Item = Result<(Bytes, V), KvError>> + use<B, C, V>
where
    B: Iterator<Item = Result<(Bytes, V), KvError>>,
    C: Iterator<Item = (Bytes, Option<V>)>,
{
    Merged { base: base.peekable(), changes: changes.peekable(), direction }
}

struct Merged<B: Iterator, C: Iterator> {
    base: Peekable<B>,
    changes: Peekable<C>,
    direction: Direction,
}

impl<B, C, V> Iterator for Merged<B, C>
where
    B: Iterator<Item = Result<(Bytes, V), KvError>>,
    C: Iterator<Item = (Bytes, Option<V>)>,
{
    type Item = Result<(Bytes, V), KvError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            // `Less` means that the entry of the base comes first.
            let order = match (self.base.peek(), self.changes.peek()) {
                (_, None) | (Some(Err(_)), Some(_)) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(Ok((have, _))), Some((changed, _))) => match self.direction {
                    Direction::Forward => have.cmp(changed),
                    Direction::Backward => changed.cmp(have),
                },
            };

            if order == Ordering::Less {
                return self.base.next();
            }
            if order == Ordering::Equal {
                self.base.next();
            }
            // A removal yields nothing, and the loop goes on to the next key.
            if let Some((key, Some(value))) = self.changes.next() {
                return Some(Ok((key, value)));
            }
        }
    }
}
