//! Bytes as text that people can read and type: `\xNN` is a byte, and `\\` a backslash.

use std::fmt::Write as _;

/// Whether a character would be invisible, or would change how its neighbours are shown.
fn is_hidden(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}')
        || matches!(character, '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// The text for any bytes. Different bytes have different texts.
pub fn escape(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\\' => text.push_str("\\\\"),
                _ if is_hidden(character) => {
                    push_hexadecimal(&mut text, character.encode_utf8(&mut [0; 4]).as_bytes());
                }
                _ => text.push(character),
            }
        }
        push_hexadecimal(&mut text, chunk.invalid());
    }
    text
}

fn push_hexadecimal(text: &mut String, bytes: &[u8]) {
    for byte in bytes {
        write!(text, "\\x{byte:02x}").expect("a string takes all text");
    }
}

/// The inverse of [`escape`]. The error says what was expected.
pub fn unescape(text: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let mut rest = text;
    while let Some((plain, after)) = rest.split_once('\\') {
        bytes.extend(plain.as_bytes());
        let digits = after.strip_prefix('x').and_then(|after| after.get(..2));
        let digits = digits.filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
        // `length` is that of the escape after its backslash.
        let (byte, length) = match digits.and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(byte) => (byte, 3),
            None if after.starts_with('\\') => (b'\\', 1),
            None => {
                let found: String = after.chars().take(3).collect();
                return Err(format!(
                    "expected \\\\ for a backslash or two hexadecimal digits such as \\x0a, found \\{found}"
                ));
            }
        };
        bytes.push(byte);
        rest = &after[length..];
    }
    bytes.extend(rest.as_bytes());
    Ok(bytes)
}

/// The bytes as text, if a text field keeps them as they are. A browser changes carriage returns.
pub fn as_text(bytes: &[u8]) -> Option<&str> {
    let is_kept = |character: char| !character.is_control() || matches!(character, '\n' | '\t');
    std::str::from_utf8(bytes).ok().filter(|text| text.chars().all(is_kept))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_backslashes_and_unreadable_bytes_are_escaped() {
        assert_eq!(escape(b"/caf\xc3\xa9 a\\b\n\xff\xe2\x80\xae"), r"/café a\\b\x0a\xff\xe2\x80\xae");
        for text in [r"a\", r"\x", r"\x+1", r"\n", r"\xé"] {
            assert!(unescape(text).expect_err(text).contains("hexadecimal digits"));
        }
        assert_eq!((as_text(b"a\n\tb"), as_text(b"a\r\n")), (Some("a\n\tb"), None));
    }

    proptest! {
        #[test]
        fn all_bytes_come_back(bytes: Vec<u8>) {
            prop_assert_eq!(unescape(&escape(&bytes)), Ok(bytes));
        }
    }
}
