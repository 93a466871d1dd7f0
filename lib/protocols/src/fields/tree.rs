//! A value as the tree of its fields: serde builds it, a visitor alters it, and postcard writes it.
//!
//! A test uses this to give machines messages with absurd values. Its `Visitor` may replace each
//! number, each length of a list, and each *name*, which is a `NodeId`.
//!
//! Postcard's format has no field names or types, only the values in order. So the tree, once
//! encoded, can be decoded as the type of the original value. `visit` in `mod.rs` does that.

use alloc::vec::Vec;
use core::convert::Infallible;
use core::time::Duration;

use bytes::Bytes;
use serde::ser::{self, Serialize, SerializeTuple, Serializer};
use synod_machine::NodeId;

use super::{FRESH_NAMES, Fields, Visitor};

type Error = postcard::SerializerError<Infallible, Infallible>;
type Result<T> = core::result::Result<T, Error>;

/// Declares the enum `Tree`. Each `Variant(Type)` in the call below becomes a leaf, which is
/// visited through the [`Fields`] of its type.
macro_rules! tree {
    ($($leaf:ident($type:ty))*) => {
        #[derive(Clone, PartialEq)]
        pub(super) enum Tree {
            /// The encoding of what no visitor sees, such as the variant of an enum.
            Fixed(Vec<u8>),
            /// A sequence or a map. Its length is encoded, and a visitor may change it.
            List(Vec<Tree>),
            /// A fixed number of parts, such as the fields of a struct. No length is encoded.
            Group(Vec<Tree>),
            $($leaf($type),)*
        }

        impl Tree {
            /// Passes each field to the visitor. Sets `guessed` if it has filled an empty list with
            /// names, although it cannot know the type of the items.
            pub fn visit(&mut self, to: &mut dyn Visitor, guessed: &mut bool) {
                match self {
                    Tree::Fixed(_) => {}
                    Tree::List(items) => visit_list(items, to, guessed),
                    Tree::Group(parts) => parts.iter_mut().for_each(|part| part.visit(to, guessed)),
                    $(Tree::$leaf(leaf) => leaf.visit(to),)*
                }
            }
        }

        impl Serialize for Tree {
            fn serialize<S: Serializer>(&self, to: S) -> core::result::Result<S::Ok, S::Error> {
                match self {
                    Tree::Fixed(bytes) => without_length(bytes, to),
                    Tree::List(items) => items.serialize(to),
                    Tree::Group(parts) => without_length(parts, to),
                    $(Tree::$leaf(leaf) => leaf.serialize(to),)*
                }
            }
        }
    };
}

tree! {
    U8(u8) U16(u16) U32(u32) U64(u64) I8(i8) I16(i16) I32(i32) I64(i64)
    Name(NodeId) Time(Duration) Bytes(Bytes)
}

impl Tree {
    pub fn of(value: &(impl Serialize + ?Sized)) -> Result<Tree> {
        value.serialize(Builder)
    }

    pub fn encode(&self) -> Result<Vec<u8>> {
        postcard::to_vec(self)
    }
}

/// Gives a list the length that the visitor wants, and then visits its items.
fn visit_list(items: &mut Vec<Tree>, to: &mut dyn Visitor, guessed: &mut bool) {
    let length = to.length(items.len());
    if items.is_empty() && length > 0 {
        *guessed = true;
    }
    *items = match items.first() {
        // A list of names grows by new names, because a set would drop repeated ones. An empty list
        // is taken for such a list.
        Some(Tree::Name(_)) | None => {
            items.drain(..).chain(FRESH_NAMES.map(NodeId).map(Tree::Name)).take(length).collect()
        }
        // Any other list grows by repeating its items.
        Some(_) => items.iter().cycle().take(length).cloned().collect(),
    };
    items.iter_mut().for_each(|item| item.visit(to, guessed));
}

/// Writes the parts as a tuple, for which postcard writes no length.
fn without_length<S: Serializer>(parts: &[impl Serialize], to: S) -> core::result::Result<S::Ok, S::Error> {
    let mut tuple = to.serialize_tuple(parts.len())?;
    parts.iter().try_for_each(|part| tuple.serialize_element(part))?;
    tuple.end()
}

/// A value as a part that visitors cannot alter.
fn fixed(value: impl Serialize) -> Result<Tree> {
    postcard::to_vec(&value).map(Tree::Fixed)
}

/// The serializer whose output is a [`Tree`].
struct Builder;

/// The parts of a compound value so far, and the function that joins them into one tree at its end.
struct Parts {
    trees: Vec<Tree>,
    join: fn(Vec<Tree>) -> Tree,
}

impl Parts {
    fn new(join: fn(Vec<Tree>) -> Tree) -> Self {
        Parts { trees: Vec::new(), join }
    }
}

/// Begins a variant of an enum. Its index is the first part, and its fields follow.
fn variant(index: u32) -> Result<Parts> {
    Ok(Parts { trees: [fixed(index)?].into(), join: Tree::Group })
}

/// Joins keys and values, which alternate, into a list of pairs.
fn map(parts: Vec<Tree>) -> Tree {
    Tree::List(parts.chunks(2).map(|entry| Tree::Group(entry.into())).collect())
}

/// Joins the fields of a `Duration` into one leaf. Another struct of that name stays a group.
fn duration(parts: Vec<Tree>) -> Tree {
    match parts[..] {
        [Tree::U64(seconds), Tree::U32(nanos @ ..1_000_000_000)] => Tree::Time(Duration::new(seconds, nanos)),
        _ => Tree::Group(parts),
    }
}

/// Declares methods of `Serializer` that each return one expression.
macro_rules! methods {
    ($output:ty: $($method:ident($($name:tt: $type:ty),*) => $result:expr;)*) => {
        $(fn $method(self, $($name: $type),*) -> Result<$output> { $result })*
    };
}

impl Serializer for Builder {
    type Ok = Tree;
    type Error = Error;
    type SerializeSeq = Parts;
    type SerializeTuple = Parts;
    type SerializeTupleStruct = Parts;
    type SerializeTupleVariant = Parts;
    type SerializeMap = Parts;
    type SerializeStruct = Parts;
    type SerializeStructVariant = Parts;

    methods! { Tree:
        serialize_u8(number: u8) => Ok(Tree::U8(number));
        serialize_u16(number: u16) => Ok(Tree::U16(number));
        serialize_u32(number: u32) => Ok(Tree::U32(number));
        serialize_u64(number: u64) => Ok(Tree::U64(number));
        serialize_i8(number: i8) => Ok(Tree::I8(number));
        serialize_i16(number: i16) => Ok(Tree::I16(number));
        serialize_i32(number: i32) => Ok(Tree::I32(number));
        serialize_i64(number: i64) => Ok(Tree::I64(number));
        serialize_bytes(bytes: &[u8]) => Ok(Tree::Bytes(Bytes::copy_from_slice(bytes)));
        serialize_str(text: &str) => Builder.serialize_bytes(text.as_bytes());
        serialize_u128(number: u128) => fixed(number);
        serialize_i128(number: i128) => fixed(number);
        serialize_f32(number: f32) => fixed(number);
        serialize_f64(number: f64) => fixed(number);
        serialize_bool(value: bool) => fixed(value);
        serialize_char(letter: char) => fixed(letter);
        serialize_none() => fixed(None::<()>);
        serialize_unit() => fixed(());
        serialize_unit_struct(_: &str) => fixed(());
        serialize_unit_variant(_: &str, index: u32, _: &str) => fixed(index);
    }

    methods! { Parts:
        serialize_seq(_: Option<usize>) => Ok(Parts::new(Tree::List));
        serialize_map(_: Option<usize>) => Ok(Parts::new(map));
        serialize_tuple(_: usize) => Ok(Parts::new(Tree::Group));
        serialize_tuple_struct(_: &str, _: usize) => Ok(Parts::new(Tree::Group));
        serialize_struct(name: &str, _: usize) =>
            Ok(Parts::new(if name == "Duration" { duration } else { Tree::Group }));
        serialize_tuple_variant(_: &str, index: u32, _: &str, _: usize) => variant(index);
        serialize_struct_variant(_: &str, index: u32, _: &str, _: usize) => variant(index);
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Tree> {
        // `Some(())` encodes as the tag of `Some` alone.
        Ok(Tree::Group([fixed(Some(()))?, Tree::of(value)?].into()))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: &str, value: &T) -> Result<Tree> {
        Ok(match Tree::of(value)? {
            Tree::U64(number) if name == "NodeId" => Tree::Name(NodeId(number)),
            other => other,
        })
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        index: u32,
        _: &str,
        value: &T,
    ) -> Result<Tree> {
        Ok(Tree::Group([fixed(index)?, Tree::of(value)?].into()))
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements serde's traits for compound values. Each method adds one part, and ignores the name
/// of a field.
macro_rules! parts {
    ($($trait:ident: $($method:ident($($name:ty)?))+;)*) => {$(
        impl ser::$trait for Parts {
            type Ok = Tree;
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $name,)? value: &T) -> Result<()> {
                self.trees.push(Tree::of(value)?);
                Ok(())
            })+

            fn end(self) -> Result<Tree> {
                Ok((self.join)(self.trees))
            }
        }
    )*};
}

parts! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key() serialize_value();
    SerializeStruct: serialize_field(&str);
    SerializeStructVariant: serialize_field(&str);
}
