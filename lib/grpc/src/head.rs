//! The header fields of requests and responses that gRPC needs.

use std::time::Duration;

use bytes::Bytes;

use crate::hpack::{FIELD_OVERHEAD_BYTES, Text};
use crate::status::End;

/// Fields that gRPC clients send and that have no effect here.
const IGNORED: &[&[u8]] =
    &[b"te", b"content-length", b"grpc-accept-encoding", b"accept-encoding", b"date", b"server"];
/// Connection-specific fields, which HTTP/2 forbids (RFC 9113, section 8.2.2).
const CONNECTION_SPECIFIC: &[&[u8]] =
    &[b"connection", b"proxy-connection", b"keep-alive", b"transfer-encoding", b"upgrade"];

/// The header of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// `POST` for gRPC.
    pub method: Bytes,
    /// `/package.Service/Method` for gRPC.
    pub path: Bytes,
    /// Whether its content type is gRPC's.
    pub is_grpc: bool,
    /// All other fields that have an effect. A request without gRPC has its `:authority` as `host`.
    pub fields: Vec<(Bytes, Bytes)>,
}

impl Request {
    /// The value of a field.
    pub fn field(&self, name: &str) -> Option<&[u8]> {
        self.fields.iter().find(|(found, _)| found == name.as_bytes()).map(|(_, value)| &value[..])
    }
}

/// Reads the value of `grpc-timeout`: up to eight digits and a unit. `None` if it is malformed.
/// A negative time, which some clients send when they are late, is zero.
pub fn parse_timeout(value: &[u8]) -> Option<Duration> {
    let (unit, digits) = value.split_last().filter(|(_, digits)| digits.len() <= 8)?;
    let count = std::str::from_utf8(digits).ok()?.parse::<i64>().ok()?.max(0).unsigned_abs();
    match unit {
        b'H' => Some(Duration::from_secs(count * 3_600)),
        b'M' => Some(Duration::from_secs(count * 60)),
        b'S' => Some(Duration::from_secs(count)),
        b'm' => Some(Duration::from_millis(count)),
        b'u' => Some(Duration::from_micros(count)),
        b'n' => Some(Duration::from_nanos(count)),
        _ => None,
    }
}

/// The header or trailer of a response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Response {
    /// The HTTP status; 0 in a trailer.
    pub status: u16,
    /// Whether its content type is gRPC's.
    pub is_grpc: bool,
    /// The end of the call, if it is in these fields.
    pub end: Option<End>,
}

/// Why header fields are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeadError {
    /// They violate RFC 9113, section 8, which ends the stream.
    Malformed,
    /// They exceed the limit.
    TooLarge,
}

/// Collects header fields.
#[derive(Debug)]
pub struct Fields {
    list_bytes: usize,
    list_bytes_max: usize,
    is_malformed: bool,
    has_scheme: bool,
    has_regular: bool,
    is_trailer: bool,
    authority: Bytes,
    request: Request,
    response: Response,
    grpc_status: Option<u32>,
    grpc_message: Bytes,
}

impl Fields {
    /// A trailer must not have pseudo-header fields.
    pub fn new(list_bytes_max: usize, is_trailer: bool) -> Self {
        Fields {
            list_bytes: 0,
            list_bytes_max,
            is_malformed: false,
            has_scheme: false,
            has_regular: false,
            is_trailer,
            authority: Bytes::new(),
            request: Request::default(),
            response: Response::default(),
            grpc_status: None,
            grpc_message: Bytes::new(),
        }
    }

    /// Adds a field.
    pub fn push(&mut self, name: Text<'_>, value: Text<'_>) {
        self.list_bytes += name.bytes().len() + value.bytes().len() + FIELD_OVERHEAD_BYTES;
        if self.list_bytes > self.list_bytes_max {
            return;
        }
        match name.bytes() {
            [b':', ..] => self.pseudo(name.bytes(), value),
            text => {
                self.has_regular = true;
                self.regular(text, name, value);
            }
        }
    }

    /// The header of a request.
    pub fn into_request(mut self) -> Result<Request, HeadError> {
        if !self.request.is_grpc && !self.authority.is_empty() {
            // It takes precedence over a field `host` (RFC 9113, section 8.3.1).
            self.request.fields.insert(0, (Bytes::from_static(b"host"), std::mem::take(&mut self.authority)));
        }
        let Request { method, path, .. } = &self.request;
        let is_whole = !method.is_empty() && self.has_scheme && path.starts_with(b"/");
        self.verdict(is_whole).map(|fields| fields.request)
    }

    /// The header or trailer of a response.
    pub fn into_response(self) -> Result<Response, HeadError> {
        let is_whole = self.is_trailer || self.response.status != 0;
        self.verdict(is_whole).map(|fields| {
            let message = fields.grpc_message;
            Response { end: fields.grpc_status.map(|code| End { code, message }), ..fields.response }
        })
    }

    fn verdict(self, is_whole: bool) -> Result<Self, HeadError> {
        if self.list_bytes > self.list_bytes_max {
            Err(HeadError::TooLarge)
        } else if self.is_malformed || !is_whole {
            Err(HeadError::Malformed)
        } else {
            Ok(self)
        }
    }

    fn pseudo(&mut self, name: &[u8], value: Text<'_>) {
        let once = |place: &mut Bytes| {
            let is_first = place.is_empty();
            *place = value.to_bytes();
            is_first && !place.is_empty()
        };
        let is_fine = match name {
            b":method" => once(&mut self.request.method),
            b":path" => once(&mut self.request.path),
            b":scheme" => !std::mem::replace(&mut self.has_scheme, true),
            // It is not checked, since some clients send a whole URL.
            b":authority" => {
                self.authority = value.to_bytes();
                true
            }
            b":status" => {
                let status = std::str::from_utf8(value.bytes()).ok().and_then(|text| text.parse().ok());
                let is_first = self.response.status == 0;
                self.response.status = status.unwrap_or(0);
                is_first
            }
            _ => false,
        };
        self.is_malformed |= !is_fine || self.has_regular || self.is_trailer;
    }

    fn regular(&mut self, text: &[u8], name: Text<'_>, value: Text<'_>) {
        match text {
            b"content-type" => {
                // gRPC-Web is another protocol: its clients cannot read trailers.
                let subtype = value.bytes().strip_prefix(b"application/grpc");
                let is_grpc = matches!(subtype, Some([] | [b'+' | b';', ..]));
                self.request.is_grpc = is_grpc;
                self.response.is_grpc = is_grpc;
            }
            b"grpc-status" => {
                // An invalid code counts as 2, "unknown".
                let code = std::str::from_utf8(value.bytes()).ok().and_then(|text| text.parse().ok());
                self.grpc_status = Some(code.unwrap_or(2));
            }
            b"grpc-message" => self.grpc_message = value.to_bytes(),
            text if IGNORED.contains(&text) => {}
            text => {
                let is_wrong = text.is_empty()
                    || CONNECTION_SPECIFIC.contains(&text)
                    || text.iter().any(|byte| matches!(byte, 0..=b' ' | b'A'..=b'Z' | b':' | 0x7f..))
                    || value.bytes().iter().any(|byte| matches!(byte, 0 | b'\n' | b'\r'));
                self.is_malformed |= is_wrong;
                if !is_wrong {
                    self.request.fields.push((name.to_bytes(), value.to_bytes()));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALL: &[(&str, &str)] = &[
        (":method", "POST"),
        (":scheme", "http"),
        (":path", "/a/b"),
        (":authority", "http://x:1"),
        ("content-type", "application/grpc+proto"),
        ("te", "trailers"),
        ("hasleader", "true"),
    ];

    fn fields(list: &[(&str, &str)], list_bytes_max: usize) -> Fields {
        let mut fields = Fields::new(list_bytes_max, false);
        for (name, value) in list {
            fields.push(Text::Plain(name.as_bytes()), Text::Plain(value.as_bytes()));
        }
        fields
    }

    #[test]
    fn a_calls_head_is_what_matters_of_it() {
        let request = fields(CALL, 1_000).into_request().unwrap();
        assert_eq!(
            (&request.method[..], &request.path[..], request.is_grpc),
            (&b"POST"[..], &b"/a/b"[..], true)
        );
        assert_eq!(request.fields.len(), 1);
        assert_eq!(request.field("hasleader"), Some(&b"true"[..]));
        assert_eq!(fields(CALL, 200).into_request(), Err(HeadError::TooLarge));
    }

    #[test]
    fn a_request_without_grpc_has_its_authority_as_host() {
        let list = [&CALL[..4], &[("content-type", "application/grpc-web"), ("host", "other")]].concat();
        let request = fields(&list, 1_000).into_request().unwrap();
        assert_eq!((request.is_grpc, request.field("host")), (false, Some(&b"http://x:1"[..])));
    }

    #[test]
    fn timeouts_have_eight_digits_and_a_unit() {
        for (text, nanos) in [("7n", 7), ("7u", 7_000), ("99999999m", 99_999_999_000_000), ("-3S", 0)] {
            assert_eq!(parse_timeout(text.as_bytes()), Some(Duration::from_nanos(nanos)), "{text}");
        }
        assert_eq!(parse_timeout(b"2H"), parse_timeout(b"120M"));
        for text in ["", "S", "5", "5s", "1.5S", "100000000n"] {
            assert_eq!(parse_timeout(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn malformed_heads_are_refused() {
        for left_out in 0..3 {
            let mut list = CALL.to_vec();
            list.remove(left_out);
            assert_eq!(fields(&list, 1_000).into_request(), Err(HeadError::Malformed), "without {left_out}");
        }
        for more in [
            (":path", "/again"),
            (":method", "POST"),
            ("Upper", "case"),
            ("connection", "close"),
            (":new", ""),
            ("token", "a\nb"),
        ] {
            let list = [CALL, &[more]].concat();
            assert_eq!(fields(&list, 1_000).into_request(), Err(HeadError::Malformed), "with {more:?}");
        }
    }

    #[test]
    fn an_answers_end_is_read() {
        let list = [(":status", "200"), ("grpc-status", "3"), ("grpc-message", "no%20key")];
        let response = fields(&list, 1_000).into_response().unwrap();
        assert_eq!(response.status, 200);
        let end = response.end.unwrap();
        assert_eq!((end.code, end.text().as_str()), (3, "no key"));
        assert_eq!(fields(&[("grpc-status", "0")], 1_000).into_response(), Err(HeadError::Malformed));
        let odd = fields(&[(":status", "200"), ("grpc-status", "x")], 1_000).into_response().unwrap();
        assert_eq!(odd.end.unwrap().code, 2);
    }
}
