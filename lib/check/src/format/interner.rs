//! Shares the short texts that a history repeats on every line, such as `:invoke` and `read`.

use std::sync::Arc;

/// The number of texts that are remembered. A new text replaces the one in its slot.
const SLOTS: usize = 256;
/// Longer texts seldom repeat.
const BYTES_MAX: usize = 24;

/// A cache of texts, by their bytes.
#[derive(Debug)]
pub(super) struct Interner {
    slots: Box<[Option<Arc<str>>; SLOTS]>,
}

impl Default for Interner {
    fn default() -> Self {
        Self { slots: Box::new([const { None }; SLOTS]) }
    }
}

impl Interner {
    /// The text with these bytes; `None` if they are not UTF-8.
    #[inline]
    pub fn get(&mut self, bytes: &[u8]) -> Option<Arc<str>> {
        if bytes.len() > BYTES_MAX {
            return str::from_utf8(bytes).ok().map(Arc::from);
        }
        let byte = |index: usize| bytes.get(index).map_or(0, |&byte| usize::from(byte));
        let hash = bytes.len() + 7 * byte(1) + 31 * byte(bytes.len().wrapping_sub(1));
        let slot = &mut self.slots[hash % SLOTS];
        if slot.as_ref().is_none_or(|known| known.as_bytes() != bytes) {
            *slot = Some(Arc::from(str::from_utf8(bytes).ok()?));
        }
        slot.clone()
    }

    /// A shared copy of a text.
    pub fn text(&mut self, text: &str) -> Arc<str> {
        self.get(text.as_bytes()).expect("a text is UTF-8")
    }
}
