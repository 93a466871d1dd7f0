//! Adds up what causes the load of all members, for `synod top` and the Load page.
//!
//! Each member counts the requests of its own clients, so all are asked. The sizes of keys are the
//! same at each member that holds them, so only as many are asked as it takes to cover all keys.
//!
//! Members answer with *rows*. A row of traffic counts one kind of access, such as puts, and comes
//! in two lists: by key and client, and by client alone. The rows of the kind `Requests` count
//! whole calls, and have no key. `Top` turns rows into `Figures`, and sums these by key and by
//! client. A member's sizes come with the *spans* of keys that they cover.

mod figures;
mod prefixes;

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::{Value, json};
use synod_api::load::sizes_response::Span;
use synod_api::load::{Kind, Row, SizesResponse, TrafficResponse};

pub use self::figures::{Column, Figures};
pub use self::prefixes::Prefix;
use crate::escape::escape;

/// The longest period that members remember.
pub const SECONDS_MAX: u32 = 600;
/// The longest prefix that members can tell from others.
pub const PREFIX_BYTES_MAX: usize = 128;

/// The columns of the table of prefixes, without those of sizes.
const KEY_COLUMNS: [Column; 6] =
    [Column::Reads, Column::Puts, Column::Deleted, Column::Events, Column::BytesIn, Column::BytesOut];

/// The answers of the members so far.
#[derive(Debug, Default)]
pub struct Top {
    /// Only keys with this prefix count.
    pub prefix: Bytes,
    /// The longest period that any member has reported.
    pub seconds: f64,
    /// The names of the members that have not answered, each with the reason.
    pub missing: Vec<(String, String)>,
    /// The age of the oldest count of sizes, in seconds.
    pub sizes_age: f64,
    /// Whether a member is counting sizes that are needed.
    pub is_counting: bool,
    /// The sums of the members' rows by their key, which may be only the beginning of a real one.
    keys: BTreeMap<Bytes, Figures>,
    /// By address and user.
    clients: BTreeMap<(String, String), Usage>,
    /// The requests per second in steps of ten seconds, the newest first.
    rates: Vec<f32>,
    /// The ranges of keys whose sizes are known.
    sized: Vec<Span>,
}

/// What one client has done at all members.
#[derive(Debug, Default)]
struct Usage {
    figures: Figures,
    slowest_seconds: f32,
}

/// A row of the table of clients.
#[derive(Debug)]
pub struct Client<'t> {
    /// Its IP address.
    pub address: &'t str,
    /// Its user; empty if it has none.
    pub user: &'t str,
    /// Its sums.
    pub figures: Figures,
    /// The time of its slowest request.
    pub slowest_seconds: f32,
}

impl Top {
    /// For the keys with a prefix.
    pub fn of(prefix: Bytes) -> Top {
        Top { prefix, ..Top::default() }
    }

    /// Adds the requests of one member's clients.
    pub fn add_traffic(&mut self, traffic: TrafficResponse) {
        let TrafficResponse { seconds, keys, clients, rates } = traffic;
        self.seconds = self.seconds.max(seconds);
        self.rates.resize(self.rates.len().max(rates.len()), 0.0);
        for (sum, rate) in self.rates.iter_mut().zip(rates) {
            *sum += rate;
        }
        for row in &keys {
            self.add_key(row, seconds);
        }

        // The rows by client alone are more exact, but only those with keys are limited to the
        // prefix.
        if self.prefix.is_empty() {
            for row in clients {
                // The bytes of a call include those of its reads and changes. They must not be
                // counted twice.
                let counts_bytes = matches!(row.kind(), Kind::Requests | Kind::Events);
                self.add_client(row, seconds, counts_bytes);
            }
        } else {
            for row in keys {
                let counts_bytes = true;
                self.add_client(row, seconds, counts_bytes);
            }
        }
    }

    /// Adds the sizes of those keys of a member that no earlier one has.
    pub fn add_sizes(&mut self, sizes: SizesResponse) {
        for row in &sizes.rows {
            if !self.sized.iter().any(|span| contains(span, &row.key)) {
                // Sizes are no rates, so the period has no effect.
                self.add_key(row, 1.0);
            }
        }
        self.is_counting |= sizes.is_counting;
        self.sizes_age = self.sizes_age.max(sizes.age_seconds);
        self.sized.extend(sizes.spans);
    }

    fn add_key(&mut self, row: &Row, seconds: f64) {
        let counts_bytes = true;
        self.keys.entry(row.key.clone()).or_default().add(&Figures::of_row(row, seconds, counts_bytes));
    }

    fn add_client(&mut self, row: Row, seconds: f64, counts_bytes: bool) {
        let figures = Figures::of_row(&row, seconds, counts_bytes);
        let usage = self.clients.entry((row.address, row.user)).or_default();
        usage.figures.add(&figures);
        usage.slowest_seconds = usage.slowest_seconds.max(row.slowest_seconds);
    }

    /// Whether the sizes of all keys are known.
    pub fn has_sizes(&self) -> bool {
        // This goes from the smallest key through one span after the other, until a key is in none,
        // or a span has an empty end, which means no upper bound.
        let mut reached: &[u8] = &[];
        while let Some(span) = self.sized.iter().find(|span| contains(span, reached)) {
            if span.end.is_empty() {
                return true;
            }
            reached = &span.end;
        }
        false
    }

    /// Whether another member should be asked for sizes. That is not so while a member is still
    /// counting, because it may have all keys.
    pub fn wants_sizes(&self) -> bool {
        !self.has_sizes() && !self.is_counting
    }

    /// The prefixes with the largest shares. The first row has the sums of all keys.
    pub fn prefixes(&self, rows_max: usize) -> Vec<Prefix> {
        prefixes::choose(&self.prefix, &Vec::from_iter(self.keys.clone()), rows_max)
    }

    /// The sums of all clients.
    pub fn total(&self) -> Figures {
        let mut total = Figures::default();
        for usage in self.clients.values() {
            total.add(&usage.figures);
        }
        total
    }

    /// The clients with the largest shares of any column, sorted by their requests.
    pub fn clients(&self, rows_max: usize) -> Vec<Client<'_>> {
        let mut clients = Vec::from_iter(self.clients.iter().map(|((address, user), usage)| Client {
            address,
            user,
            figures: usage.figures,
            slowest_seconds: usage.slowest_seconds,
        }));
        let total = self.total();
        clients.sort_by(|one, other| other.figures.share_of(&total).total_cmp(&one.figures.share_of(&total)));
        clients.truncate(rows_max);
        clients
            .sort_by(|one, other| other.figures[Column::Requests].total_cmp(&one.figures[Column::Requests]));
        clients
    }

    /// The document `synod.top/1`.
    pub fn to_json(&self, rows_max: usize) -> Value {
        let sizes = if self.has_sizes() { &[Column::Present, Column::History][..] } else { &[] };
        let prefix = |row: Prefix| {
            let mut fields = row.figures.to_json(&[&KEY_COLUMNS, sizes].concat());
            fields.insert("prefix".to_owned(), escape(&row.prefix).into());
            fields.insert("depth".to_owned(), row.depth.into());
            fields
        };
        let client = |row: Client<'_>| {
            let requests = if self.prefix.is_empty() { &[Column::Requests][..] } else { &[] };
            let mut fields = row.figures.to_json(&[&KEY_COLUMNS, requests].concat());
            fields.insert("address".to_owned(), escape(row.address.as_bytes()).into());
            fields.insert("user".to_owned(), escape(row.user.as_bytes()).into());
            if self.prefix.is_empty() {
                let slowest = (f64::from(row.slowest_seconds) * 1e6).round() / 1e6;
                fields.insert("slowest_seconds".to_owned(), slowest.into());
            }
            fields
        };
        let missing =
            self.missing.iter().map(|(member, reason)| json!({ "member": member, "reason": reason }));
        let rates = self.rates.iter().map(|rate| (f64::from(*rate) * 10.0).round() / 10.0);
        json!({
            "schema": "synod.top/1",
            "seconds": self.seconds.round(),
            "prefixes": Vec::from_iter(self.prefixes(rows_max).into_iter().map(prefix)),
            "clients": Vec::from_iter(self.clients(rows_max).into_iter().map(client)),
            "requests_per_second": Vec::from_iter(rates),
            "sizes_age_seconds": self.has_sizes().then_some(self.sizes_age.round()),
            "missing": Vec::from_iter(missing),
        })
    }
}

fn contains(span: &Span, key: &[u8]) -> bool {
    span.start[..] <= *key && (span.end.is_empty() || *key < span.end[..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_a_key_counts_once_however_many_members_hold_it() {
        let sizes = |start: &'static str, end: &'static str, keys: &[&'static str]| {
            let row = |key: &&'static str| Row {
                kind: Kind::Present.into(),
                key: (*key).into(),
                bytes_in: 10.0,
                ..Row::default()
            };
            let spans = vec![Span { start: start.into(), end: end.into() }];
            SizesResponse { spans, rows: keys.iter().map(row).collect(), ..SizesResponse::default() }
        };
        let mut top = Top::default();
        top.add_sizes(sizes("", "c", &["a", "b"]));
        top.add_sizes(sizes("d", "", &["d"]));
        assert!(top.wants_sizes() && top.to_json(9)["prefixes"][0]["present_bytes"].is_null());
        top.add_sizes(sizes("b", "e", &["b", "c", "d"]));
        assert!(!top.wants_sizes());
        assert_eq!(top.to_json(9)["prefixes"][0]["present_bytes"], 40.0);
    }
}
