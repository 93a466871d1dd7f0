//! Helpers for the English sentences in reports and errors.

use std::fmt::{self, Display};

/// Displays items with a separator between them.
pub(crate) fn joined(items: impl IntoIterator<Item: Display> + Clone, separator: &str) -> impl Display {
    fmt::from_fn(move |f| {
        for (index, item) in items.clone().into_iter().enumerate() {
            f.write_str(if index == 0 { "" } else { separator })?;
            item.fmt(f)?;
        }
        Ok(())
    })
}

/// As much of a text as fits, with an ellipsis if that is not all.
pub(crate) fn cut(text: &str, characters_max: usize) -> String {
    if text.chars().count() <= characters_max {
        return text.to_owned();
    }
    text.chars().take(characters_max.saturating_sub(1)).chain(['…']).collect()
}

/// A line that a terminal shows as it is. Control characters, and those that change the direction
/// of writing, are escaped.
pub(crate) fn printable(line: &str) -> impl Display {
    fmt::from_fn(move |f| {
        line.chars().try_for_each(|character| {
            let changes_direction = matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
            if character.is_control() || changes_direction {
                character.escape_default().fmt(f)
            } else {
                character.fmt(f)
            }
        })
    })
}
