//! The values of histories, of any type.
//!
//! A checker only compares values. So a number that is not an integer of 64 bits is kept as it was
//! written, and nothing is rounded.

use std::fmt;
use std::sync::Arc;

use crate::words::joined;

/// A value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Datum {
    /// Nothing: `nil`, `null`.
    #[default]
    Nil,
    /// True or false.
    Bool(bool),
    /// A whole number.
    Integer(i64),
    /// A text.
    Text(Arc<str>),
    /// A keyword with its colon, a symbol, or a number that is not an [`Datum::Integer`], as
    /// written.
    Word(Arc<str>),
    /// Values in order. Sets are in the order in which they were written.
    List(Arc<[Datum]>),
    /// Keys and values, in the order in which they were written.
    Map(Arc<[(Datum, Datum)]>),
}

impl Datum {
    /// A text.
    pub fn text(text: impl AsRef<str>) -> Self {
        Self::Text(text.as_ref().into())
    }

    /// A keyword, a symbol or an unusual number.
    pub fn word(word: impl AsRef<str>) -> Self {
        Self::Word(word.as_ref().into())
    }

    /// Values in order.
    pub fn list(values: impl Into<Vec<Datum>>) -> Self {
        Self::List(values.into().into())
    }

    /// A map with names for keys.
    pub fn map<'a>(members: impl IntoIterator<Item = (&'a str, Datum)>) -> Self {
        Self::Map(members.into_iter().map(|(name, value)| (Self::text(name), value)).collect())
    }

    /// Whether it is nothing.
    pub fn is_nil(&self) -> bool {
        *self == Self::Nil
    }

    /// The values of a list.
    pub fn as_list(&self) -> Option<&[Datum]> {
        if let Self::List(values) = self { Some(values) } else { None }
    }

    /// Both values of a list of two.
    pub fn as_pair(&self) -> Option<(&Datum, &Datum)> {
        match self.as_list()? {
            [first, second] => Some((first, second)),
            _ => None,
        }
    }

    /// The whole number.
    pub fn as_integer(&self) -> Option<i64> {
        if let Self::Integer(number) = *self { Some(number) } else { None }
    }

    /// The name in a text, a keyword (without its colon) or a symbol.
    pub fn as_name(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            Self::Word(word) => Some(word.strip_prefix(':').unwrap_or(word)),
            _ => None,
        }
    }

    /// The value at a key of a map, given by its name.
    pub fn get(&self, name: &str) -> Option<&Datum> {
        self.as_map()?.iter().find(|(key, _)| key.as_name() == Some(name)).map(|(_, value)| value)
    }

    /// The keys and values of a map.
    pub fn as_map(&self) -> Option<&[(Datum, Datum)]> {
        if let Self::Map(entries) = self { Some(entries) } else { None }
    }

    /// The whole number, if it is not negative.
    pub fn as_unsigned(&self) -> Option<u64> {
        self.as_integer()?.try_into().ok()
    }
}

/// The form for reports: `nil`, `3`, `"text"`, `[1 2]`.
impl fmt::Display for Datum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nil => f.write_str("nil"),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Integer(number) => write!(f, "{number}"),
            Self::Text(text) => write!(f, "{text:?}"),
            Self::Word(word) => f.write_str(word),
            Self::List(values) => write!(f, "[{}]", joined(&**values, " ")),
            Self::Map(entries) => {
                write!(f, "{{{}}}", joined(entries.iter().map(|(key, value)| format!("{key} {value}")), ", "))
            }
        }
    }
}

/// The checkers describe values by their `Debug` form, which is meant for people here.
impl fmt::Debug for Datum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
