//! Splits a line into words: plain, in single quotes without escapes, or in double quotes with Go's
//! escapes.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;

use synod_cli_support::go_syntax::string_literal::unquote_prefix;

/// Splits a line. A plain word ends at the next space, and quotes within it are part of it.
pub fn split(line: &str) -> Result<Vec<OsString>, String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let (word, after) = match first {
            '"' => {
                let (bytes, after) = unquote_prefix(rest)?;
                (OsString::from_vec(bytes), after)
            }
            '\'' => {
                let (word, after) = rest[1..].split_once('\'').ok_or("the closing ' is missing")?;
                (word.into(), after)
            }
            _ => {
                let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
                (rest[..end].into(), &rest[end..])
            }
        };
        words.push(word);
        rest = after.trim_start();
    }
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::split;
    use proptest::prelude::*;

    #[test]
    fn splits_as_etcdctl_does() {
        let table: [(&str, &[&str]); 6] = [
            ("  put  a b ", &["put", "a", "b"]),
            (r#"put "a b" 'c "d"'"#, &["put", "a b", r#"c "d""#]),
            (r#"put a "x\ty""#, &["put", "a", "x\ty"]),
            (r#"--lease="a""#, &[r#"--lease="a""#]),
            (r#"put a """#, &["put", "a", ""]),
            ("", &[]),
        ];
        for (line, words) in table {
            assert_eq!(split(line).expect(line), words, "{line}");
        }
        assert!(split("'a").is_err() && split("\"a").is_err());
        assert_eq!(split(r#""\xff""#).expect("bytes")[0].as_encoded_bytes(), [0xff]);
    }

    proptest! {
        #[test]
        fn never_panics(line in "\\PC{0,32}") {
            let _ = split(&line);
        }
    }
}
