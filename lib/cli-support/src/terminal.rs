//! Makes text fit for a terminal. Messages repeat parts of files and of responses, which may come
//! from other people.

use std::fmt::Write as _;

/// The longest line of a message, in characters.
const LINE_CHARACTERS_MAX: usize = 4_096;

/// Escapes control characters other than line feeds and tabs, and the characters that change the
/// direction of writing. The escapes are those of JSON, so a document of JSON keeps its meaning.
pub fn printable(text: &str) -> String {
    let mut printable = String::with_capacity(text.len());
    for character in text.chars() {
        let changes_direction = matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if character.is_control() && !matches!(character, '\n' | '\t') || changes_direction {
            let _ = write!(printable, "\\u{:04x}", u32::from(character));
        } else {
            printable.push(character);
        }
    }
    printable
}

/// A [`printable`] message. Of a very long line only both ends are kept, since they say what is
/// wrong and what to do.
pub(crate) fn message(text: &str) -> String {
    let shortened = |line: &str| {
        if line.chars().nth(LINE_CHARACTERS_MAX).is_none() {
            return printable(line);
        }
        let mut starts = line.char_indices().map(|(at, _)| at);
        let head = starts.nth(LINE_CHARACTERS_MAX / 4).unwrap_or_default();
        let tail = starts.nth_back(LINE_CHARACTERS_MAX / 4).unwrap_or_default();
        printable(&format!("{}…{}", &line[..head], &line[tail..]))
    };
    Vec::from_iter(text.split('\n').map(shortened)).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_cannot_command_the_terminal() {
        assert_eq!(message("k\x1b]0;é\x07\n\tv\u{9b}\u{202e}"), "k\\u001b]0;é\\u0007\n\tv\\u009b\\u202e");
    }

    #[test]
    fn a_long_line_keeps_its_ends() {
        let short = message(&format!("found {}: remove it\nnext", "é".repeat(1 << 20)));
        assert!(short.starts_with("found éé") && short.ends_with("éé: remove it\nnext"), "{short}");
        assert!(short.chars().count() < LINE_CHARACTERS_MAX);
    }
}
