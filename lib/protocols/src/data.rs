//! Keys and values of arbitrary bytes, for the mechanisms that store data.
//!
//! Their lengths are limited, so that a batch of them fits into a message. The limit is checked
//! wherever one is made: from bytes, from typed text, or from the network.
//!
//! ```
//! use synod_protocols::data::{Key, Value};
//!
//! assert_eq!(&Key::new("colour")?[..], b"colour");
//! let error = Value::new(vec![0xff; 20_000]).unwrap_err();
//! assert_eq!(error.to_string(), "expected at most 16384 bytes, found 20000");
//! # Ok::<(), synod_protocols::data::TooLong>(())
//! ```

use alloc::string::String;
use core::fmt::{self, Debug, Display};
use core::ops::Deref;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::{Arguments, TextError};

/// A key of at most 1 KiB.
pub type Key = Bounded<1024>;
/// A value of at most 16 KiB.
pub type Value = Bounded<16_384>;

/// Up to `BYTES_MAX` arbitrary bytes.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Bytes", into = "Bytes")]
pub struct Bounded<const BYTES_MAX: usize>(Bytes);

/// The error for a key or a value that is too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooLong {
    bytes_max: usize,
    found: usize,
}

impl<const BYTES_MAX: usize> Bounded<BYTES_MAX> {
    /// The greatest length, in bytes.
    pub const BYTES_MAX: usize = BYTES_MAX;

    /// Wraps these bytes.
    ///
    /// # Errors
    /// If there are too many.
    pub fn new(bytes: impl Into<Bytes>) -> Result<Self, TooLong> {
        let bytes = bytes.into();
        if bytes.len() > BYTES_MAX {
            return Err(TooLong { bytes_max: BYTES_MAX, found: bytes.len() });
        }
        Ok(Bounded(bytes))
    }

    /// Parses the argument at this index of a command that a person has typed.
    pub(crate) fn argument(arguments: &Arguments<'_>, index: usize) -> Result<Self, TextError> {
        let invalid = |error| TextError::Invalid(alloc::format!("argument {}: {error}", index + 1));
        Self::new(arguments.at::<String>(index)?).map_err(invalid)
    }
}

impl<const BYTES_MAX: usize> TryFrom<Bytes> for Bounded<BYTES_MAX> {
    type Error = TooLong;

    fn try_from(bytes: Bytes) -> Result<Self, TooLong> {
        Self::new(bytes)
    }
}

impl<const BYTES_MAX: usize> From<Bounded<BYTES_MAX>> for Bytes {
    fn from(bounded: Bounded<BYTES_MAX>) -> Bytes {
        bounded.0
    }
}

impl<const BYTES_MAX: usize> Deref for Bounded<BYTES_MAX> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl<const BYTES_MAX: usize> AsRef<[u8]> for Bounded<BYTES_MAX> {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl<const BYTES_MAX: usize> Debug for Bounded<BYTES_MAX> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Display::fmt(&in_full(&self.0), f)
    }
}

impl Display for TooLong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "expected at most {} bytes, found {}", self.bytes_max, self.found)
    }
}

impl core::error::Error for TooLong {}

/// Shows bytes without shortening them: a line of text as it is, and anything else in quotes, with
/// escapes.
pub(crate) fn in_full(bytes: &[u8]) -> impl Display {
    fmt::from_fn(move |f| match str::from_utf8(bytes) {
        Ok(text) if !text.is_empty() && !text.contains(char::is_control) => f.write_str(text),
        _ => write!(f, "\"{}\"", bytes.escape_ascii()),
    })
}
