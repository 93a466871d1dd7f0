//! Go's syntax for durations, string literals, integers and booleans, as far as etcd's users see
//! it.
//!
//! etcd's flags contain `2s` and `-client-cert-auth=T`, `etcdctl -w fields` prints keys as Go
//! string literals, and transaction scripts quote keys in the same way. Only these forms are
//! supported.

pub mod duration;
pub mod string_literal;

/// Parses a boolean as Go's `strconv.ParseBool`.
pub fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Parses an integer as Go's flags do: with a sign, `_` between digits, and `0x`, `0o`, `0b` or a
/// leading `0` for other bases. `None` too if it does not fit into `T`.
pub fn parse_integer<T: TryFrom<i128>>(text: &str) -> Option<T> {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text).to_ascii_lowercase();
    if !digits.starts_with(|c: char| c.is_ascii_digit()) || digits.contains(['-', '+']) {
        return None;
    }
    let digits = digits.replace('_', "");
    let prefixed = |(prefix, radix)| Some((digits.strip_prefix(prefix)?, radix));
    let other_base = [("0x", 16), ("0o", 8), ("0b", 2), ("0", 8)].into_iter().find_map(prefixed);
    let number = other_base.and_then(|(digits, radix)| i128::from_str_radix(digits, radix).ok());
    let number = number.or_else(|| digits.parse().ok())?;
    T::try_from(if text.starts_with('-') { -number } else { number }).ok()
}

/// Removes spaces, Windows line ends and quotes around a value. A shell removes quotes in
/// environment files, `docker --env-file` does not.
pub fn trim_quotes(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || c == '"' || c == '\'' || c == '\u{feff}')
}

/// The items of a list with commas. Empty items are skipped, since scripts often write a trailing
/// comma.
pub fn split_list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(trim_quotes).filter(|item| !item.is_empty())
}

#[cfg(test)]
mod tests {
    use super::{parse_bool, parse_integer, split_list};

    #[test]
    fn integers_are_those_of_go() {
        for (text, number) in
            [("0", 0), ("-1", -1), ("+10_000", 10_000), ("0x1F", 31), ("010", 8), ("0b11", 3)]
        {
            assert_eq!(parse_integer::<i16>(text), Some(number), "{text}");
        }
        for other in ["", "_1", "--1", "0x-1", "0x", "1e3", "1k", "40000"] {
            assert_eq!(parse_integer::<i16>(other), None, "{other:?}");
        }
    }

    #[test]
    fn lists_are_read_as_scripts_and_files_leave_them() {
        for text in ["a,b", "a,b,", " a , b ", "\"a,b\"", "'a','b'", ",,a,\r\n b,\r\n", "\u{feff}a,b\r"] {
            assert_eq!(split_list(text).collect::<Vec<_>>(), ["a", "b"], "{text:?}");
        }
        assert_eq!(split_list(" , \"\"").count(), 0);
    }

    #[test]
    fn switches_are_those_of_go() {
        assert_eq!(parse_bool("T"), Some(true));
        assert_eq!(parse_bool("False"), Some(false));
        for other in ["", "yes", "on", "tRUE", " true"] {
            assert_eq!(parse_bool(other), None, "{other:?}");
        }
    }
}
