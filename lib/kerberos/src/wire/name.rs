//! [`Name`]: the name of a principal, such as `HTTP/db.example.com@EXAMPLE.COM`.

use alloc::borrow::ToOwned as _;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Write as _};

const COMPONENTS_MAX: usize = 8;
const BYTES_MAX: usize = 512;
const GRANTING: &str = "krbtgt";

/// The name of a principal. Its text has `\` before a `/`, `@` or `\` inside a component, and
/// escapes control characters, so it is safe in a log.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name {
    realm: String,
    components: Vec<String>,
}

impl Name {
    /// `None` unless there are one to eight components, with at most 512 bytes in all.
    pub fn new(components: Vec<String>, realm: &str) -> Option<Name> {
        let bytes = realm.len() + components.iter().map(String::len).sum::<usize>();
        let fits = (1..=COMPONENTS_MAX).contains(&components.len()) && bytes <= BYTES_MAX;
        fits.then(|| Name { realm: realm.to_owned(), components })
    }

    /// Parses a name as people type it. One without `@` is in `realm`.
    ///
    /// # Errors
    /// A sentence that says what was expected.
    pub fn parse(text: &str, realm: &str) -> Result<Name, String> {
        let (mut parts, mut has_realm, mut letters) = (Vec::from([String::new()]), false, text.chars());
        let wrong = |expected| format!("expected {expected}, found {text:?}");
        let usual = || wrong("a name such as ann or HTTP/db.example.com");
        while let Some(letter) = letters.next() {
            let letter = match letter {
                '/' | '@' if !has_realm => {
                    has_realm = letter == '@';
                    parts.push(String::new());
                    continue;
                }
                '@' => return Err(usual()),
                '\\' => letters.next().ok_or_else(usual)?,
                letter => letter,
            };
            parts.last_mut().expect("there is a first").push(letter);
        }
        if parts.iter().any(|part| part.is_empty() || part.trim() != part || part.contains(char::is_control))
        {
            return Err(usual());
        }
        let own = parts.pop_if(|_| has_realm);
        Name::new(parts, own.as_deref().unwrap_or(realm))
            .ok_or_else(|| wrong("at most 8 components and 512 bytes"))
    }

    /// The ticket-granting service of a realm; `None` if the realm is too long.
    pub fn granting(realm: &str) -> Option<Name> {
        Name::new([GRANTING, realm].map(str::to_owned).into(), realm)
    }

    /// The realm.
    pub fn realm(&self) -> &str {
        &self.realm
    }

    /// The parts between the slashes.
    pub fn components(&self) -> &[String] {
        &self.components
    }

    /// The salt of its password (RFC 4120, section 4).
    pub fn salt(&self) -> String {
        self.realm.clone() + &self.components.concat()
    }

    /// Its type on the wire, which is only a hint (RFC 4120, section 6.2).
    pub(super) fn kind(&self) -> u8 {
        if self.components[0] == GRANTING { 2 } else { 1 }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, part) in self.components.iter().chain([&self.realm]).enumerate() {
            if index > 0 {
                f.write_char(if index == self.components.len() { '@' } else { '/' })?;
            }
            for letter in part.chars() {
                match letter {
                    '/' | '@' | '\\' => write!(f, "\\{letter}"),
                    _ if letter.is_control() => write!(f, "{}", letter.escape_default()),
                    _ => f.write_char(letter),
                }?;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_read_as_it_is_written() {
        for text in ["ann@R", "HTTP/db@OTHER", r"ann\@mail\/x\\@R", "zoë@R"] {
            assert_eq!(Name::parse(text, "R").unwrap().to_string(), text);
        }
        assert_eq!(Name::parse("a/b", "R").unwrap().salt(), "Rab");
        for text in ["", "a/", "@R", "a@", "a@b@c", "a\\", "a\n", " a", &"a/".repeat(9), &"a".repeat(600)] {
            assert!(Name::parse(text, "R").is_err(), "{text:?}");
        }
        assert_eq!(Name::new(vec!["a\n\x1b".into()], "R").unwrap().to_string(), r"a\n\u{1b}@R");
    }
}
