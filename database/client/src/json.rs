//! JSON as Go's encoder writes it: fields in the order of declaration, bytes in base64, and `<`,
//! `>` and `&` escaped.
//!
//! The plain methods of [`Object`] omit zero values, as Go does with `omitempty`. Methods named
//! `…_always` keep them.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use synod_api::etcdserverpb::ResponseHeader;

/// A JSON object that is built field by field.
#[derive(Debug, Default)]
pub struct Object(String);

impl Object {
    /// An object without fields.
    pub fn new() -> Self {
        Self::default()
    }

    /// An object with the fields of a header.
    pub fn from_header(header: Option<ResponseHeader>) -> Self {
        let ResponseHeader { cluster_id, member_id, revision, raft_term } = header.unwrap_or_default();
        let ids = Self::new().number("cluster_id", cluster_id).number("member_id", member_id);
        ids.number("revision", revision).number("raft_term", raft_term)
    }

    /// An object whose first field is the header, if there is one.
    pub fn with_header(header: Option<ResponseHeader>) -> Self {
        Self::new().object("header", header.map(|_| Self::from_header(header).finish()))
    }

    /// Adds a list of strings unless it is empty.
    pub fn texts(self, name: &str, texts: &[String]) -> Self {
        self.list(name, texts.iter().map(|text| string(text)))
    }

    /// Adds a value that is already JSON.
    pub fn raw(mut self, name: &str, json: &str) -> Self {
        self.0.push(if self.0.is_empty() { '{' } else { ',' });
        push_string(&mut self.0, name);
        self.0.push(':');
        self.0.push_str(json);
        self
    }

    /// Adds a value that is already JSON, unless it is `None`.
    pub fn object(self, name: &str, json: Option<String>) -> Self {
        match json {
            Some(json) => self.raw(name, &json),
            None => self,
        }
    }

    /// Adds a number unless it is zero.
    pub fn number(self, name: &str, number: impl Into<i128>) -> Self {
        match number.into() {
            0 => self,
            number => self.number_always(name, number),
        }
    }

    /// Adds a number, even zero.
    pub fn number_always(self, name: &str, number: impl Into<i128>) -> Self {
        self.raw(name, &number.into().to_string())
    }

    /// Adds `true`, or nothing for `false`.
    pub fn switch(self, name: &str, value: bool) -> Self {
        if value { self.raw(name, "true") } else { self }
    }

    /// Adds a string unless it is empty.
    pub fn text(self, name: &str, text: &str) -> Self {
        if text.is_empty() { self } else { self.raw(name, &string(text)) }
    }

    /// Adds a list unless it is empty.
    pub fn list(self, name: &str, items: impl IntoIterator<Item = String>) -> Self {
        match list(items) {
            empty if empty == "[]" => self,
            items => self.raw(name, &items),
        }
    }

    /// Adds bytes in base64 unless there are none.
    pub fn bytes(self, name: &str, value: &Bytes) -> Self {
        if value.is_empty() { self } else { self.raw(name, &bytes(value)) }
    }

    /// Closes the object, and returns its text.
    pub fn finish(mut self) -> String {
        self.0.push_str(if self.0.is_empty() { "{}" } else { "}" });
        self.0
    }
}

/// A list of values that are already JSON.
pub fn list(items: impl IntoIterator<Item = String>) -> String {
    format!("[{}]", items.into_iter().collect::<Vec<_>>().join(","))
}

/// Bytes in base64, with quotes.
pub fn bytes(bytes: &Bytes) -> String {
    format!("\"{}\"", STANDARD.encode(bytes))
}

/// A string with quotes.
pub fn string(text: &str) -> String {
    let mut json = String::with_capacity(text.len() + 2);
    push_string(&mut json, text);
    json
}

fn push_string(json: &mut String, text: &str) {
    json.push('"');
    for character in text.chars() {
        match character {
            '"' => json.push_str("\\\""),
            '\\' => json.push_str("\\\\"),
            '\n' => json.push_str("\\n"),
            '\r' => json.push_str("\\r"),
            '\t' => json.push_str("\\t"),
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' | '\0'..='\x1f' => {
                write!(json, "\\u{:04x}", character as u32).expect("writing to a string does not fail");
            }
            other => json.push(other),
        }
    }
    json.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_as_go_does() {
        assert_eq!(string("a\"\\\n<&>\u{2028}\x01é"), r#""a\"\\\n\u003c\u0026\u003e\u2028\u0001é""#);
    }

    #[test]
    fn objects_omit_what_is_zero_unless_told() {
        let object =
            Object::new().number("a", 0).number_always("b", 0).switch("c", false).text("d", "").list("e", []);
        assert_eq!(object.finish(), r#"{"b":0}"#);
        assert_eq!(Object::new().finish(), "{}");
        let object = Object::new().number("a", u64::MAX).number("b", -1);
        assert_eq!(object.finish(), r#"{"a":18446744073709551615,"b":-1}"#);
    }
}
