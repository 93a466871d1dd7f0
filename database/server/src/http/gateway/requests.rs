//! Splits the body of a request into JSON objects, and encodes them as protocol messages.

use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use futures_util::StreamExt as _;
use prost_reflect::MessageDescriptor;
use serde_json::Value;
use tonic::Status;

use super::json;
use crate::api::errors;
use crate::http::plain::Input;

/// The request messages of a call.
pub struct Requests {
    input: Input,
    /// The type of the request messages.
    message: MessageDescriptor,
    /// The bytes that were read and not parsed yet. They begin with the next object.
    read: BytesMut,
    scan: Scan,
    /// The size limit of one object.
    bytes_max: usize,
    /// Whether `input` has ended.
    has_ended: bool,
}

impl Requests {
    pub fn new(message: MessageDescriptor, bytes_max: usize, input: Input) -> Requests {
        Requests { input, message, read: BytesMut::new(), scan: Scan::default(), bytes_max, has_ended: false }
    }

    /// The next message; `None` after the last.
    ///
    /// # Errors
    /// `InvalidArgument` for an object that is invalid or too large.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Vec<u8>>, Status>> {
        loop {
            if let Some(value) = self.take()? {
                return Poll::Ready(json::encode(self.message.clone(), value).map(Some));
            }
            if self.has_ended {
                return Poll::Ready(Ok(None));
            }
            match ready!(self.input.poll_next_unpin(cx)) {
                Some(data) => self.read.extend_from_slice(&data),
                None => self.has_ended = true,
            }
            if self.read.len() > self.bytes_max {
                return Poll::Ready(Err(errors::REQUEST_TOO_LARGE.status()));
            }
        }
    }

    /// Reads and drops the rest of the body.
    pub fn poll_discard(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while !self.has_ended {
            self.has_ended = ready!(self.input.poll_next_unpin(cx)).is_none();
        }
        Poll::Ready(())
    }

    /// Takes an object out of what was read, if it has one. Each byte is scanned once here, and
    /// parsed once, in however many pieces it comes.
    fn take(&mut self) -> Result<Option<Value>, Status> {
        let end = match self.scan.end(&self.read) {
            Some(end) => end,
            None if self.has_ended => self.read.len(),
            None => return Ok(None),
        };
        self.scan = Scan::default();
        let object = self.read.split_to(end);
        if object.trim_ascii().is_empty() {
            return Ok(None);
        }
        serde_json::from_slice(&object).map(Some).map_err(|error| {
            Status::invalid_argument(if error.is_eof() {
                "unexpected EOF".to_owned()
            } else {
                format!("invalid JSON: {error}")
            })
        })
    }
}

/// Looks for the end of an object that arrives in pieces.
#[derive(Default)]
struct Scan {
    /// The number of bytes that were looked at already.
    scanned: usize,
    /// The number of open braces and brackets.
    depth: usize,
    in_string: bool,
    /// Whether the last byte was a backslash that escapes the next one.
    is_escaped: bool,
}

impl Scan {
    /// The length of the first object in `read`, once it is whole.
    fn end(&mut self, read: &[u8]) -> Option<usize> {
        while let Some(byte) = read.get(self.scanned) {
            self.scanned += 1;
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.in_string => self.is_escaped = true,
                b'"' => self.in_string = !self.in_string,
                _ if self.in_string => {}
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' if self.depth > 1 => self.depth -= 1,
                b'}' | b']' => return Some(self.scanned),
                // This is not an object, and the parser will refuse it.
                byte if self.depth == 0 && !byte.is_ascii_whitespace() => return Some(self.scanned),
                _ => {}
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_ends_where_it_does_in_however_many_pieces_it_comes() {
        let sent = br#" {"a":"}\"{","b":[{}]} {"c":1}"#;
        let first = sent.len() - br#" {"c":1}"#.len();
        for piece in 1..sent.len() {
            let mut scan = Scan::default();
            let found =
                (1..).map(|pieces| (pieces * piece).min(sent.len())).find_map(|read| scan.end(&sent[..read]));
            assert_eq!(found, Some(first), "in pieces of {piece}");
        }
        assert_eq!(Scan::default().end(b" nonsense"), Some(2));
    }
}
