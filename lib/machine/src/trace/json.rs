//! Writes strings, `Debug` texts and lists as JSON, without allocating.

use core::fmt::{self, Debug, Display, Write};

/// A string as JSON.
pub(super) struct Json<'a>(pub &'a str);

impl Display for Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_char('"')?;
        Escape(f).write_str(self.0)?;
        f.write_char('"')
    }
}

/// A value's `Debug` form as a JSON string.
pub(super) struct DebugJson<'a>(pub &'a dyn Debug);

impl Display for DebugJson<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_char('"')?;
        write!(Escape(f), "{:?}", self.0)?;
        f.write_char('"')
    }
}

/// Items with commas between them.
pub(super) fn commas(items: impl Iterator<Item: Display> + Clone) -> impl Display {
    fmt::from_fn(move |f| {
        for (place, item) in items.clone().enumerate() {
            if place > 0 {
                f.write_char(',')?;
            }
            item.fmt(f)?;
        }
        Ok(())
    })
}

struct Escape<'a, 'b>(&'a mut fmt::Formatter<'b>);

impl Write for Escape<'_, '_> {
    fn write_str(&mut self, mut text: &str) -> fmt::Result {
        while let Some(place) = text.bytes().position(|byte| byte < 0x20 || byte == b'"' || byte == b'\\') {
            self.0.write_str(&text[..place])?;
            match text.as_bytes()[place] {
                b'"' => self.0.write_str("\\\"")?,
                b'\\' => self.0.write_str("\\\\")?,
                b'\n' => self.0.write_str("\\n")?,
                control => write!(self.0, "\\u{control:04x}")?,
            }
            text = &text[place + 1..];
        }
        self.0.write_str(text)
    }
}
