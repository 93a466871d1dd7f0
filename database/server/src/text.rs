//! Keys and names as parts of lines and pages.

/// The beginning of a byte string as text. Bytes that cannot be printed are escaped.
pub fn shorten(bytes: &[u8], characters_max: usize) -> String {
    let mut text = String::new();
    // A character has at most four bytes.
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
