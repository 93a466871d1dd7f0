//! The keys that a command applies to: one key, a range, a prefix, or all from a key on.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};

use bytes::Bytes;
use synod_cli_support::Failure;
use synod_client::{OPEN, prefix_end};

/// The arguments that select keys.
#[derive(Debug, clap::Args)]
pub struct RangeArguments {
    /// The key
    key: OsString,
    /// The end of a range of keys. The end itself is not included
    range_end: Option<OsString>,
    /// Select all keys that begin with KEY
    #[arg(long)]
    prefix: bool,
    /// Select KEY and all keys after it
    #[arg(long)]
    from_key: bool,
    /// Read escapes such as \x00 in the keys, as reports of damage write them
    #[arg(long)]
    escaped: bool,
}

impl RangeArguments {
    /// The selected keys.
    pub fn range(&self) -> Result<KeyRange, Failure> {
        let read = |text: &OsString| if self.escaped { unescape(text) } else { Ok(text.clone()) };
        let end = self.range_end.as_ref().map(read).transpose()?;
        KeyRange::from_arguments(read(&self.key)?, end.as_deref(), self.prefix, self.from_key)
    }

    /// The first key as it was given, for messages.
    pub fn key(&self) -> &[u8] {
        self.key.as_bytes()
    }
}

/// The reverse of the standard library's `escape_ascii`.
fn unescape(text: &OsStr) -> Result<OsString, Failure> {
    let mut rest = text.as_bytes().iter().copied();
    let mut bytes = Vec::new();
    while let Some(byte) = rest.next() {
        let meant = if byte == b'\\' { take_escape(&mut rest) } else { Some(byte) };
        let Some(meant) = meant else {
            return Err(Failure::usage(format!(
                "--escaped: expected x and two hexadecimal digits, t, r, n, a quote or a backslash after each \
                 backslash in {}. Put the key in single quotes",
                text.display()
            )));
        };
        bytes.push(meant);
    }
    Ok(OsString::from_vec(bytes))
}

/// Takes what follows a backslash, and returns the byte that it stands for; `None` if it is no
/// escape.
fn take_escape(rest: &mut impl Iterator<Item = u8>) -> Option<u8> {
    match rest.next()? {
        b'x' => {
            let mut digit = || char::from(rest.next()?).to_digit(16);
            let high = digit()?;
            let low = digit()?;
            u8::try_from(high * 16 + low).ok()
        }
        b't' => Some(b'\t'),
        b'r' => Some(b'\r'),
        b'n' => Some(b'\n'),
        same @ (b'\\' | b'\'' | b'"') => Some(same),
        _ => None,
    }
}

/// The API's range: an empty `end` stands for a single key, and a zero byte for no upper bound.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// The first key, or the only one.
    pub start: Bytes,
    /// The key after the last one.
    pub end: Bytes,
}

impl KeyRange {
    /// The range for a command's arguments.
    pub fn from_arguments(
        key: impl AsRef<OsStr>,
        range_end: Option<&OsStr>,
        prefix: bool,
        from_key: bool,
    ) -> Result<Self, Failure> {
        if prefix && from_key {
            return Err(Failure::usage(
                "`--prefix` and `--from-key` cannot be set at the same time, choose one",
            ));
        }
        if range_end.is_some() && (prefix || from_key) {
            return Err(Failure::usage(
                "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
            ));
        }
        if prefix {
            return Ok(Self::of_prefix(key));
        }
        let key = key.as_ref();
        let start = Bytes::copy_from_slice(key.as_bytes());
        Ok(match range_end {
            Some(end) => Self { start, end: Bytes::copy_from_slice(end.as_bytes()) },
            None if from_key && key.is_empty() => Self::all(),
            None if from_key => Self { start, end: Bytes::from_static(OPEN) },
            None => Self { start, end: Bytes::new() },
        })
    }

    /// The keys that begin with a prefix.
    pub(crate) fn of_prefix(prefix: impl AsRef<OsStr>) -> Self {
        let prefix = prefix.as_ref().as_bytes();
        if prefix.is_empty() {
            return Self::all();
        }
        Self { start: Bytes::copy_from_slice(prefix), end: prefix_end(prefix) }
    }

    /// All keys. `OPEN` is a zero byte: the smallest key as a start, no bound as an end.
    fn all() -> Self {
        Self { start: Bytes::from_static(OPEN), end: Bytes::from_static(OPEN) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_give_back_every_byte() {
        let all = Vec::from_iter(0..=u8::MAX);
        let escaped = all.escape_ascii().to_string();
        assert_eq!(unescape(OsStr::new(&escaped)).expect("valid").as_bytes(), all);
        for bad in ["a\\", "\\x0", "\\xg0", "\\q"] {
            assert!(unescape(OsStr::new(bad)).is_err(), "{bad}");
        }
    }

    fn range(key: &str, end: Option<&str>, prefix: bool, from_key: bool) -> (Vec<u8>, Vec<u8>) {
        let range = KeyRange::from_arguments(key, end.map(OsStr::new), prefix, from_key).expect("valid");
        (range.start.to_vec(), range.end.to_vec())
    }

    #[test]
    fn ranges_are_those_of_etcdctl() {
        let pair = |start: &[u8], end: &[u8]| (start.to_vec(), end.to_vec());
        assert_eq!(range("a", None, false, false), pair(b"a", b""));
        assert_eq!(range("a", Some("c"), false, false), pair(b"a", b"c"));
        assert_eq!(range("a", None, true, false), pair(b"a", b"b"));
        assert_eq!(range("a", None, false, true), pair(b"a", b"\0"));
        assert_eq!(range("", None, true, false), pair(b"\0", b"\0"));
        assert_eq!(range("", None, false, true), pair(b"\0", b"\0"));
        assert_eq!(prefix_end(b"a\xff\xff"), &b"b"[..]);
        assert_eq!(prefix_end(b"\xff"), &b"\0"[..]);
    }

    #[test]
    fn contradictions_are_refused() {
        assert!(KeyRange::from_arguments("a", None, true, true).is_err());
        assert!(KeyRange::from_arguments("a", Some(OsStr::new("b")), true, false).is_err());
        assert!(KeyRange::from_arguments("a", Some(OsStr::new("b")), false, true).is_err());
    }
}
