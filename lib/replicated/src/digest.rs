//! A digest of any value with serde's derives. It is the same for equal hash maps and hash sets,
//! whatever their order, and on every platform.
//!
//! The replicas compare such digests of their states (`member/comparison.rs`). [`Digest`] is a
//! serializer that turns a value into a sequence of 64-bit *words*, and mixes each into a sum. The
//! items of a map or a set are hashed one by one and added up, so that their order does not count.

use std::fmt::{self, Display};

use serde::ser::{self, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The digest of a value. `None` if the value refuses to be serialized.
pub(crate) fn digest(value: &(impl Serialize + ?Sized)) -> Option<u64> {
    let mut digest = Digest::default();
    value.serialize(&mut digest).ok()?;
    Some(digest.sum)
}

#[derive(Default)]
struct Digest {
    sum: u64,
}

type Done = Result<(), fmt::Error>;

/// It is odd, so a multiplication by it loses no bit.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

impl Digest {
    /// Each step is a bijection of the sum, so one changed word always changes the digest.
    fn word(&mut self, word: u64) -> Done {
        self.sum = (self.sum.rotate_left(23) ^ word).wrapping_mul(MULTIPLIER).wrapping_add(1);
        Ok(())
    }

    /// Mixes in the word that begins a compound value, and returns the serializer for its parts.
    fn begin(&mut self, word: u64) -> Result<&mut Self, fmt::Error> {
        self.word(word)?;
        Ok(self)
    }

    /// Mixes in one word for all items, which does not depend on their order.
    fn unordered(&mut self, items: impl IntoIterator<Item: Serialize>) -> Done {
        let mut total = Unordered { outer: self, total: 0, key: 0 };
        for item in items {
            total.add(0, &item)?;
        }
        ser::SerializeMap::end(total)
    }
}

/// Defines the serializer's methods for the values that become a single word.
macro_rules! words {
    ($($method:ident($value:ident: $type:ty) => $word:expr;)+) => {
        $(fn $method(self, $value: $type) -> Done { self.word($word) })+
    };
}

impl<'a> ser::Serializer for &'a mut Digest {
    type Ok = ();
    type Error = fmt::Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Unordered<'a>;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    words! {
        serialize_bool(it: bool) => it.into();
        serialize_char(it: char) => it.into();
        serialize_u8(it: u8) => it.into();
        serialize_u16(it: u16) => it.into();
        serialize_u32(it: u32) => it.into();
        serialize_u64(it: u64) => it;
        serialize_u128(it: u128) => xxh3_64_with_seed(&it.to_le_bytes(), 0);
        serialize_i8(it: i8) => it as u64;
        serialize_i16(it: i16) => it as u64;
        serialize_i32(it: i32) => it as u64;
        serialize_i64(it: i64) => it as u64;
        serialize_i128(it: i128) => xxh3_64_with_seed(&it.to_le_bytes(), 0);
        serialize_f32(it: f32) => it.to_bits().into();
        serialize_f64(it: f64) => it.to_bits();
        serialize_str(it: &str) => xxh3_64_with_seed(it.as_bytes(), 0);
        serialize_bytes(it: &[u8]) => xxh3_64_with_seed(it, 0);
        serialize_unit_struct(_name: &'static str) => 0;
    }

    fn serialize_none(self) -> Done {
        self.word(0)
    }

    fn serialize_unit(self) -> Done {
        self.word(0)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Done {
        value.serialize(self.begin(1)?)
    }

    fn serialize_unit_variant(self, _: &str, index: u32, _: &str) -> Done {
        self.word(index.into())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Done {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(self, _: &str, index: u32, _: &str, it: &T) -> Done {
        it.serialize(self.begin(index.into())?)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Self, fmt::Error> {
        self.begin(length.unwrap_or(0) as u64)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, fmt::Error> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: &str, _: usize) -> Result<Self, fmt::Error> {
        Ok(self)
    }

    fn serialize_struct(self, _: &str, _: usize) -> Result<Self, fmt::Error> {
        Ok(self)
    }

    fn serialize_tuple_variant(self, _: &str, index: u32, _: &str, _: usize) -> Result<Self, fmt::Error> {
        self.begin(index.into())
    }

    fn serialize_struct_variant(self, _: &str, index: u32, _: &str, _: usize) -> Result<Self, fmt::Error> {
        self.begin(index.into())
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Unordered<'a>, fmt::Error> {
        Ok(Unordered { outer: self, total: 0, key: 0 })
    }

    /// Serde has no kind for sets, so only the name of the type tells one from a list.
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Done {
        let name = std::any::type_name::<I>().split('<').next().unwrap_or_default();
        if name.ends_with("HashSet") || name.ends_with("BinaryHeap") {
            return self.unordered(items);
        }
        let mut count = 0;
        for item in items {
            item.serialize(&mut *self)?;
            count += 1;
        }
        self.word(count)
    }

    fn collect_str<T: Display + ?Sized>(self, value: &T) -> Done {
        self.serialize_str(&value.to_string())
    }
}

/// Implements the serializers of compound values whose parts count in their order.
macro_rules! in_order {
    ($($trait:ident::$method:ident($($name:ty)?);)+) => {$(
        impl ser::$trait for &mut Digest {
            type Ok = ();
            type Error = fmt::Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $(_: $name,)? value: &T) -> Done {
                value.serialize(&mut **self)
            }

            fn end(self) -> Done {
                Ok(())
            }
        }
    )+};
}

in_order! {
    SerializeSeq::serialize_element();
    SerializeTuple::serialize_element();
    SerializeTupleStruct::serialize_field();
    SerializeTupleVariant::serialize_field();
    SerializeStruct::serialize_field(&'static str);
    SerializeStructVariant::serialize_field(&'static str);
}

/// Adds up the digests of the items of a map or a set.
struct Unordered<'a> {
    outer: &'a mut Digest,
    total: u64,
    /// The digest of the key whose value comes next.
    key: u64,
}

impl Unordered<'_> {
    fn add(&mut self, key: u64, value: &(impl Serialize + ?Sized)) -> Done {
        let value = digest(value).ok_or(fmt::Error)?;
        let item = xxh3_64_with_seed(&value.to_le_bytes(), key);
        self.total = self.total.wrapping_add(item);
        Ok(())
    }
}

impl ser::SerializeMap for Unordered<'_> {
    type Ok = ();
    type Error = fmt::Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Done {
        self.key = digest(key).ok_or(fmt::Error)?;
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Done {
        self.add(self.key, value)
    }

    fn end(self) -> Done {
        self.outer.word(self.total)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{HashMap, HashSet};

    use super::digest;

    #[test]
    fn the_order_counts_in_lists_but_not_in_maps_and_sets() {
        let of = |numbers: Vec<u32>| {
            let map: HashMap<u32, HashSet<u32>> =
                numbers.iter().map(|it| (*it, (0..*it).collect())).collect();
            (digest(&map), digest(&numbers))
        };
        let [rising, falling, other] =
            [(0..50).collect(), (0..50).rev().collect(), (1..51).collect()].map(of);
        assert_eq!(rising.0, falling.0);
        assert_ne!(rising.1, falling.1);
        assert_ne!(rising.0, other.0);
        assert_ne!(digest(&HashMap::from([(1, 2), (3, 4)])), digest(&HashMap::from([(1, 4), (3, 2)])));
        assert_ne!(digest(&[vec![1], vec![]]), digest(&[vec![], vec![1]]));
    }
}
