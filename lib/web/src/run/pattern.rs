//! The patterns of pictures and sentences (`docs/teach/pictures.md`). `pages/picture/pattern.js`
//! has the same rules.

use std::borrow::Cow;

/// The most bytes that values bring a filled text to.
const FILLED_BYTES_MAX: usize = 600;

/// The names in a pattern with their texts, the latest last.
pub(super) type Names = Vec<(String, String)>;

/// A pattern, or a text with gaps: literal pieces, with one gap between each two.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Pattern {
    pieces: Vec<String>,
    /// The name of each gap; empty for `*`.
    gaps: Vec<String>,
}

impl Pattern {
    pub(super) fn parse(mut text: &str) -> Pattern {
        let (mut pieces, mut gaps, mut piece) = (Vec::new(), Vec::new(), String::new());
        while let Some(first) = text.chars().next() {
            let name = text.strip_prefix('{').and_then(|rest| rest.split_once('}')).map(|(name, _)| name);
            let (gap, length) = match first {
                _ if text.starts_with("{{") || text.starts_with("}}") => (None, 2),
                '*' => (Some(""), 1),
                _ => (name, name.map_or(first.len_utf8(), |name| name.len() + 2)),
            };
            match gap {
                Some(name) => {
                    pieces.push(std::mem::take(&mut piece));
                    gaps.push(name.to_owned());
                }
                None => piece.push(first),
            }
            text = &text[length..];
        }
        pieces.push(piece);
        Pattern { pieces, gaps }
    }

    /// Whether the whole text matches. Each gap takes as little as it can, so there is no search.
    /// A name that is in `names` must have the same text here, and new ones are added.
    pub(super) fn matches(&self, text: &str, names: &mut Names) -> bool {
        let known = names.len();
        let mut take = || {
            let mut rest = text.strip_prefix(self.pieces[0].as_str())?;
            for (index, (name, piece)) in self.gaps.iter().zip(&self.pieces[1..]).enumerate() {
                let is_last = index + 1 == self.gaps.len();
                let (gap, after) = match is_last {
                    true => (rest.strip_suffix(piece.as_str())?, ""),
                    false => rest.split_once(piece.as_str())?,
                };
                match names.iter().find(|(other, _)| other == name) {
                    _ if name.is_empty() => {}
                    Some((_, earlier)) => (earlier == gap).then_some(())?,
                    None => names.push((name.clone(), gap.to_owned())),
                }
                rest = after;
            }
            rest.is_empty().then_some(())
        };
        let matches = take().is_some();
        names.truncate(if matches { names.len() } else { known });
        matches
    }

    /// The text with its gaps filled, unless a name has no value. A long result is cut.
    pub(super) fn fill<'v>(&self, value: impl Fn(&str) -> Option<Cow<'v, str>>) -> Option<String> {
        let mut text = self.pieces[0].clone();
        for (name, piece) in self.gaps.iter().zip(&self.pieces[1..]) {
            let value = if name.is_empty() { "*".into() } else { value(name)? };
            let room = value.floor_char_boundary(FILLED_BYTES_MAX.saturating_sub(text.len()));
            text += &value[..room];
            if room < value.len() {
                return Some(text + "…");
            }
            text += piece;
        }
        Some(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filled_text_is_short() {
        let long = "é".repeat(1 << 20);
        let text = Pattern::parse(&"{a}".repeat(100)).fill(|_| Some(long.as_str().into())).unwrap();
        assert_eq!(text, "é".repeat(FILLED_BYTES_MAX / 2) + "…");
    }

    #[test]
    fn patterns_match_as_the_table_for_both_languages_says() {
        let table: Vec<(String, String, Option<Names>)> =
            serde_json::from_str(include_str!("../../tests/patterns.json")).unwrap();
        for (pattern, text, expected) in table {
            let mut names = Names::new();
            let found = Pattern::parse(&pattern).matches(&text, &mut names).then_some(names);
            assert_eq!(found, expected, "{pattern} on {text}");
        }
    }
}
