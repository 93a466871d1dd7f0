//! Parts of the short text that messages, commands, timers, replies, events and writes print as
//! their `Debug` form.

use core::fmt::{self, Debug, Display};

/// The first `shown_max` items with spaces between them, and a count of the others: `a b +12`.
pub fn few<I>(items: I, shown_max: usize) -> impl Display + Debug
where
    I: IntoIterator<Item: Debug> + Clone,
{
    fmt::from_fn(move |f| {
        let mut items = items.clone().into_iter();
        for (index, item) in items.by_ref().take(shown_max).enumerate() {
            write!(f, "{}{item:?}", if index == 0 { "" } else { " " })?;
        }
        match items.count() {
            0 => Ok(()),
            more => write!(f, " +{more}"),
        }
    })
}

/// The longest byte string that is shown as text.
const TEXT_BYTES_MAX: usize = 16;

/// A byte string: the text itself if it is short and printable, otherwise its length.
pub fn text(bytes: &[u8]) -> impl Display + Debug {
    fmt::from_fn(move |f| match str::from_utf8(bytes) {
        Ok(text) if (1..=TEXT_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control) => {
            f.write_str(text)
        }
        _ => write!(f, "{} bytes", bytes.len()),
    })
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn long_lists_and_byte_strings_are_shortened() {
        assert_eq!(few([1, 2], 3).to_string(), "1 2");
        assert_eq!(few([1, 2, 3, 4], 2).to_string(), "1 2 +2");
        assert_eq!(text(b"42").to_string(), "42");
        assert_eq!(text(b"\0\x01").to_string(), "2 bytes");
        assert_eq!(text(b"").to_string(), "0 bytes");
    }
}
