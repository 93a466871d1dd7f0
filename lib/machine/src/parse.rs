//! Parses the options and commands that people type: `retry=200ms`, `acceptors=n2..n4`.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use crate::NodeId;

/// The reason why an option or a command was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TextError {
    /// There is no option or command of this name.
    Unknown,
    /// A value is invalid or missing. The text says what was expected and what was found.
    Invalid(String),
}

impl TextError {
    /// The error for a value that is not of the expected form.
    pub fn expected(expected: &str, found: &str) -> Self {
        TextError::Invalid(format!("expected {expected}, found `{found}`"))
    }
}

impl fmt::Display for TextError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TextError::Unknown => f.write_str("there is no option or command of this name"),
            TextError::Invalid(sentence) => f.write_str(sentence),
        }
    }
}

impl core::error::Error for TextError {}

/// A type of values that people type.
pub trait FromText: Sized {
    /// The form of a value, for errors: `a whole number`.
    const EXPECTED: &'static str;

    /// The value, if the text has the expected form.
    fn from_text(text: &str) -> Option<Self>;
}

/// Parses a value.
///
/// # Errors
/// When the text does not have the form of the type.
pub fn parse<T: FromText>(text: &str) -> Result<T, TextError> {
    T::from_text(text).ok_or_else(|| TextError::expected(T::EXPECTED, text))
}

/// The arguments of a command, in order: `X` has no key, and `ttl=5s` has the key `ttl`.
#[derive(Debug)]
pub struct Arguments<'a>(pub Vec<(Option<&'a str>, &'a str)>);

impl Arguments<'_> {
    /// The argument at this index, among those without a key.
    ///
    /// # Errors
    /// When it is missing or invalid.
    pub fn at<T: FromText>(&self, index: usize) -> Result<T, TextError> {
        let found = self.0.iter().filter(|(key, _)| key.is_none()).nth(index);
        let missing = || TextError::Invalid(format!("expected {} as argument {}", T::EXPECTED, index + 1));
        parse(found.ok_or_else(missing)?.1)
    }

    /// The argument with this key, if there is one.
    ///
    /// # Errors
    /// When it is invalid.
    pub fn get<T: FromText>(&self, key: &str) -> Result<Option<T>, TextError> {
        self.0.iter().find(|(other, _)| *other == Some(key)).map(|(_, value)| parse(value)).transpose()
    }
}

macro_rules! from_str {
    ($($expected:literal: $($type:ty),+;)+) => {$($(
        impl FromText for $type {
            const EXPECTED: &'static str = $expected;
            fn from_text(text: &str) -> Option<Self> {
                text.parse().ok()
            }
        }
    )+)+};
}

from_str! {
    "a whole number": u8, u16, u32, u64, usize, i32, i64;
    "a number": f64;
    "true or false": bool;
    "one character": char;
    "a text": String;
}

impl FromText for Duration {
    const EXPECTED: &'static str = "a duration such as 5s or 200ms";

    fn from_text(text: &str) -> Option<Self> {
        let units = [("ms", 6, 1), ("us", 3, 1), ("ns", 0, 1), ("s", 9, 1), ("m", 9, 60), ("h", 9, 3_600)];
        let (number, digits, times) = units
            .iter()
            .find_map(|(unit, digits, times)| Some((text.strip_suffix(unit)?, *digits, *times)))?;
        parse_decimal(number, digits)?.checked_mul(times).map(Duration::from_nanos)
    }
}

impl FromText for NodeId {
    const EXPECTED: &'static str = "a node such as n1";

    fn from_text(text: &str) -> Option<Self> {
        text.strip_prefix('n').unwrap_or(text).parse().ok().map(NodeId)
    }
}

/// The most nodes in a range such as `n1..n3`.
const RANGE_NODES_MAX: u64 = 1 << 20;

impl FromText for Vec<NodeId> {
    const EXPECTED: &'static str = "nodes such as n1..n3 or n1,n4";

    fn from_text(text: &str) -> Option<Self> {
        let Some((first, last)) = text.split_once("..") else {
            return text.split(',').filter(|part| !part.is_empty()).map(NodeId::from_text).collect();
        };
        let (first, last) = (NodeId::from_text(first)?.0, NodeId::from_text(last)?.0);
        (last.checked_sub(first)? < RANGE_NODES_MAX).then(|| (first..=last).map(NodeId).collect())
    }
}

impl FromText for BTreeSet<NodeId> {
    const EXPECTED: &'static str = Vec::<NodeId>::EXPECTED;

    fn from_text(text: &str) -> Option<Self> {
        Vec::from_text(text).map(BTreeSet::from_iter)
    }
}

/// Parses a decimal number with at most `digits` decimal places, in units of the last place.
pub fn parse_decimal(number: &str, digits: usize) -> Option<u64> {
    let (whole, part) = number.split_once('.').unwrap_or((number, ""));
    let plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if whole.is_empty() || part.len() > digits || !plain(whole) || !plain(part) {
        return None;
    }
    format!("{whole}{part:0<digits$}").parse().ok()
}
