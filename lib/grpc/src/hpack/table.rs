//! The table of fields (RFC 7541, section 2.3).

use std::collections::VecDeque;

use bytes::Bytes;

use super::{FIELD_OVERHEAD_BYTES, TABLE_BYTES};

/// The static fields; their indices begin with 1 (RFC 7541, appendix A).
#[rustfmt::skip]
pub const STATIC: [(&str, &str); 61] = [
    (":authority", ""), (":method", "GET"), (":method", "POST"), (":path", "/"), (":path", "/index.html"),
    (":scheme", "http"), (":scheme", "https"), (":status", "200"), (":status", "204"), (":status", "206"),
    (":status", "304"), (":status", "400"), (":status", "404"), (":status", "500"), ("accept-charset", ""),
    ("accept-encoding", "gzip, deflate"), ("accept-language", ""), ("accept-ranges", ""), ("accept", ""),
    ("access-control-allow-origin", ""), ("age", ""), ("allow", ""), ("authorization", ""), ("cache-control", ""),
    ("content-disposition", ""), ("content-encoding", ""), ("content-language", ""), ("content-length", ""),
    ("content-location", ""), ("content-range", ""), ("content-type", ""), ("cookie", ""), ("date", ""), ("etag", ""),
    ("expect", ""), ("expires", ""), ("from", ""), ("host", ""), ("if-match", ""), ("if-modified-since", ""),
    ("if-none-match", ""), ("if-range", ""), ("if-unmodified-since", ""), ("last-modified", ""), ("link", ""),
    ("location", ""), ("max-forwards", ""), ("proxy-authenticate", ""), ("proxy-authorization", ""), ("range", ""),
    ("referer", ""), ("refresh", ""), ("retry-after", ""), ("server", ""), ("set-cookie", ""),
    ("strict-transport-security", ""), ("transfer-encoding", ""), ("user-agent", ""), ("vary", ""), ("via", ""),
    ("www-authenticate", ""),
];

/// The fields that the sender added, newest first.
#[derive(Debug)]
pub struct DynamicTable {
    entries: VecDeque<(Bytes, Bytes)>,
    bytes: usize,
    bytes_max: usize,
}

impl Default for DynamicTable {
    fn default() -> Self {
        DynamicTable { entries: VecDeque::new(), bytes: 0, bytes_max: TABLE_BYTES }
    }
}

impl DynamicTable {
    /// The newest field has the age 0.
    pub fn get(&self, age: usize) -> Option<&(Bytes, Bytes)> {
        self.entries.get(age)
    }

    /// All fields, newest first.
    pub fn iter(&self) -> impl Iterator<Item = &(Bytes, Bytes)> {
        self.entries.iter()
    }

    /// The largest size.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Adds a field, and evicts the oldest ones if there is no room. A field that is larger than
    /// the table empties it and is not added (section 4.4).
    pub fn insert(&mut self, name: Bytes, value: Bytes) {
        let bytes = name.len() + value.len() + FIELD_OVERHEAD_BYTES;
        self.shrink(self.bytes_max.saturating_sub(bytes));
        if bytes <= self.bytes_max {
            self.bytes += bytes;
            self.entries.push_front((name, value));
        }
    }

    /// Changes the largest size.
    pub fn resize(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
        self.shrink(bytes_max);
    }

    fn shrink(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max
            && let Some((name, value)) = self.entries.pop_back()
        {
            self.bytes -= name.len() + value.len() + FIELD_OVERHEAD_BYTES;
        }
    }
}
