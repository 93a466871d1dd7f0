//! Puts text from other people into HTML and SVG.

/// The text as the content of an element of XML or HTML, or of an attribute in double quotes.
///
/// Tabs and line ends stay. Other control characters, U+FFFE and U+FFFF become U+FFFD: XML forbids
/// most of them, even as references. This is public so that programs which draw their own pictures
/// of a run treat its text as [`html`](super::html()) and [`svg`](super::svg()) do.
///
/// ```
/// use synod_check::page::escaped;
///
/// assert_eq!(escaped("<a> & \"b\""), "&lt;a&gt; &amp; &quot;b&quot;");
/// assert_eq!(escaped("a\u{1b}\u{ffff}\tb\r\n"), "a\u{fffd}\u{fffd}\tb\r\n");
/// ```
pub fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\t' | '\n' | '\r' => escaped.push(character),
            '\u{fffe}' | '\u{ffff}' => escaped.push(char::REPLACEMENT_CHARACTER),
            _ if character.is_control() => escaped.push(char::REPLACEMENT_CHARACTER),
            _ => escaped.push(character),
        }
    }
    escaped
}
