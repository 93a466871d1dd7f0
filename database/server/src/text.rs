//! Makes keys and names short and printable, for lines of the log and for pages.

/// The beginning of a byte string as text. Bytes that cannot be printed are escaped. A text with
/// more than `characters_max` characters is cut there, and gets an ellipsis.
pub fn shorten(bytes: &[u8], characters_max: usize) -> String {
    let mut text = String::new();
    // A character has at most four bytes. One further character shows whether the text is too long.
    for chunk in bytes[..bytes.len().min(4 * (characters_max + 1))].utf8_chunks() {
        for character in chunk.valid().chars() {
            if character.is_control() { text.extend(character.escape_debug()) } else { text.push(character) }
        }
        text += &chunk.invalid().escape_ascii().to_string();
    }
    if let Some((end, _)) = text.char_indices().nth(characters_max) {
        text.replace_range(end.., "…");
    }
    text
}
