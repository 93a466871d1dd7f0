//! The fields of messages, so that a test can replace each number, name and list in them. The test
//! with extreme messages uses this to check that machines survive absurd values. A *name* is a
//! [`NodeId`].
//!
//! [`visit`] finds the fields through serde. A message with its own encoding, or with encrypted
//! parts, lists them with `fields!` instead. Its patterns have no `..`, so a field that is added
//! later and not listed does not compile.

mod tree;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::RangeFrom;
use core::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_machine::{Mono, NodeId, RequestId};

use tree::Tree;

/// The ids of the nodes that are appended to make a list of names longer.
const FRESH_NAMES: RangeFrom<u64> = 1_000..;

/// Replaces each integer of up to 64 bits, each name and each length in a value, in order, with
/// what the visitor returns for it. An empty list can grow only if it is a list of names. The value
/// stays as it is if the result cannot be decoded, because no peer could send that.
pub fn visit<T: Serialize + DeserializeOwned>(value: &mut T, to: &mut dyn Visitor) {
    let Ok(mut tree) = Tree::of(value) else { return };
    // The tree does not know the item type of an empty list, and fills it with names. After such a
    // guess, the result counts only if it decodes to the very tree that was encoded.
    let mut guessed = false;
    tree.visit(to, &mut guessed);
    if let Ok(bytes) = tree.encode()
        && let Ok(altered) = postcard::from_bytes::<T>(&bytes)
        && (!guessed || Tree::of(&altered) == Ok(tree))
    {
        *value = altered;
    }
}

/// Gets each field of a value in turn, and returns its replacement.
pub trait Visitor {
    /// Replaces a number. `most` has all bits of the number's type set.
    fn number(&mut self, number: u64, most: u64) -> u64;
    /// Replaces the name of a node.
    fn name(&mut self, name: NodeId) -> NodeId;
    /// Replaces the length of a list. The list is then cut or extended to that length.
    fn length(&mut self, length: usize) -> usize;
}

/// A value that is made of numbers and lists.
pub trait Fields {
    /// Replaces each field, in order, with the value that the visitor returns for it.
    fn visit(&mut self, to: &mut dyn Visitor);
}

/// Implements [`Fields`] from the names of the fields of a struct, or of each variant of an enum.
#[macro_export]
macro_rules! fields {
    (@each $to:ident, { $($field:ident),* $(,)? }) => {{ let _ = &$to; $($crate::fields::Fields::visit($field, $to);)* }};
    (@each $to:ident, ( $($field:ident),* $(,)? )) => { $crate::fields!(@each $to, { $($field),* }) };
    // A struct: `EntryId { term, index }`, or `Term(number)`.
    ($type:ty: $bound:tt) => {
        impl $crate::fields::Fields for $type {
            // With `inline`, only a program that calls the method compiles it.
            #[inline]
            fn visit(&mut self, to: &mut dyn $crate::fields::Visitor) {
                let Self $bound = self;
                $crate::fields!(@each to, $bound);
            }
        }
    };
    // An enum, by its variants.
    ($type:ty { $($variant:ident $bound:tt)* }) => {
        impl $crate::fields::Fields for $type {
            // With `inline`, only a program that calls the method compiles it.
            #[inline]
            fn visit(&mut self, to: &mut dyn $crate::fields::Visitor) {
                match self {
                    $(Self::$variant $bound => $crate::fields!(@each to, $bound),)*
                }
            }
        }
    };
}

macro_rules! numbers {
    ($($type:ty)*) => {
        $(impl Fields for $type {
            fn visit(&mut self, to: &mut dyn Visitor) {
                // A negative number is passed as its bits.
                let most = u64::MAX >> (u64::BITS - <$type>::BITS);
                *self = to.number(*self as u64 & most, most) as $type;
            }
        })*
    };
}

numbers!(u8 u16 u32 u64 usize i8 i16 i32 i64);

impl Fields for bool {
    // Both values are plausible, so a receiver cannot detect a wrong one.
    fn visit(&mut self, _: &mut dyn Visitor) {}
}

impl Fields for () {
    fn visit(&mut self, _: &mut dyn Visitor) {}
}

impl Fields for char {
    fn visit(&mut self, _: &mut dyn Visitor) {}
}

impl Fields for NodeId {
    fn visit(&mut self, to: &mut dyn Visitor) {
        *self = to.name(*self);
    }
}

impl Fields for Duration {
    fn visit(&mut self, to: &mut dyn Visitor) {
        let seconds = to.number(self.as_secs(), u64::MAX);
        // The highest number of seconds gives `Duration::MAX`.
        let nanos = if seconds == u64::MAX { 999_999_999 } else { self.subsec_nanos() };
        *self = Duration::new(seconds, nanos);
    }
}

impl Fields for Mono {
    fn visit(&mut self, to: &mut dyn Visitor) {
        let mut time = self.since_start();
        time.visit(to);
        *self = Mono::from_start(time);
    }
}

impl Fields for RequestId {
    fn visit(&mut self, to: &mut dyn Visitor) {
        self.0.visit(to);
    }
}

impl Fields for Bytes {
    fn visit(&mut self, to: &mut dyn Visitor) {
        let length = to.length(self.len());
        if length != self.len() {
            *self = self.iter().copied().chain(core::iter::repeat(b'x')).take(length).collect();
        }
    }
}

impl<T: Fields> Fields for Option<T> {
    fn visit(&mut self, to: &mut dyn Visitor) {
        self.iter_mut().for_each(|value| value.visit(to));
    }
}

impl<A: Fields, B: Fields> Fields for (A, B) {
    fn visit(&mut self, to: &mut dyn Visitor) {
        self.0.visit(to);
        self.1.visit(to);
    }
}

impl<T: Fields + Clone> Fields for Vec<T> {
    fn visit(&mut self, to: &mut dyn Visitor) {
        let length = to.length(self.len());
        // A longer list repeats its items, so an empty one stays empty.
        *self = self.iter().cycle().take(length).cloned().collect();
        self.iter_mut().for_each(|value| value.visit(to));
    }
}

impl Fields for BTreeSet<NodeId> {
    fn visit(&mut self, to: &mut dyn Visitor) {
        let length = to.length(self.len());
        let more = FRESH_NAMES.map(NodeId);
        let members: Self = self.iter().copied().chain(more).take(length).collect();
        *self = members.into_iter().map(|node| to.name(node)).collect();
    }
}

impl<K: Fields + Ord + Clone, V: Fields + Clone> Fields for BTreeMap<K, V> {
    fn visit(&mut self, to: &mut dyn Visitor) {
        let mut entries: Vec<(K, V)> = core::mem::take(self).into_iter().collect();
        entries.visit(to);
        *self = entries.into_iter().collect();
    }
}
