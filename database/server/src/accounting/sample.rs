//! Sums by key and by client, in bounded memory.
//!
//! A sample is exact while it has few different rows. Beyond that it is *reduced*: it keeps each
//! row with a chance in proportion to the row's weight, and divides the sums of a kept row by that
//! chance. So every sum of rows stays unbiased.
//!
//! The choice is systematic: it adds up the chances in the order of the keys, and keeps a row
//! whenever the sum passes a whole number. Any prefix is a run of neighbours there, so one
//! reduction changes its weight by less than that of one kept row. That holds for every way to
//! group the keys, which can therefore be chosen later (Cohen, Cormode and Duffield,
//! "Structure-aware sampling", VLDB 2011).
//!
//! For example, four rows have the chance 0.5 each, and the sum begins at 0.2. It reaches 0.7, 1.2,
//! 1.7 and 2.2, so the second and the fourth row are kept, with their amounts doubled.

use std::cmp::Ordering;

use super::client::Client;
use crate::proto::load::{self as pb, Kind};

/// The most bytes of a key that a row keeps, from its beginning.
pub const KEY_BYTES_MAX: usize = 128;
/// The number of kinds, of which `History` is the last.
const KINDS: usize = Kind::History as usize + 1;
/// Steps of this size spread evenly between 0 and 1.
const GOLDEN_RATIO: f64 = 0.618_033_988_749_895;

/// What a row has counted.
#[derive(Clone, Copy, Debug, Default)]
pub struct Amount {
    pub count: f64,
    pub bytes_in: f64,
    pub bytes_out: f64,
    /// The duration of the slowest call. It is a maximum, whereas the other fields are sums.
    pub slowest_seconds: f32,
}

impl Amount {
    pub fn new(count: u64, bytes_in: usize, bytes_out: usize) -> Amount {
        Amount {
            count: count as f64,
            bytes_in: bytes_in as f64,
            bytes_out: bytes_out as f64,
            slowest_seconds: 0.0,
        }
    }

    pub fn add(&mut self, other: &Amount) {
        self.count += other.count;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.slowest_seconds = self.slowest_seconds.max(other.slowest_seconds);
    }

    fn bytes(&self) -> f64 {
        self.bytes_in + self.bytes_out
    }
}

/// The amount for one kind, key and client.
#[derive(Clone, Debug)]
pub struct Row {
    pub kind: Kind,
    pub key: Box<[u8]>,
    pub client: Option<Client>,
    pub amount: Amount,
}

impl Row {
    fn compare(&self, kind: Kind, key: &[u8], client: Option<&Client>) -> Ordering {
        (self.kind, &self.key[..], self.client.as_ref()).cmp(&(kind, key, client))
    }
}

#[derive(Clone, Debug)]
pub struct Sample {
    rows: Vec<Row>,
    /// The number of rows at the beginning that are sorted and distinct. Those after them were
    /// added since the last reduction, and may repeat each other.
    sorted: usize,
    /// The number of rows to which the sample is reduced when it has twice as many.
    size: usize,
    /// The value at which the last reduction began its sum of chances, between 0 and 1.
    offset: f64,
}

impl Sample {
    /// Samples that are added up later need different seeds, or their errors add up too.
    pub fn new(size: usize, seed: u64) -> Sample {
        Sample { rows: Vec::new(), sorted: 0, size, offset: (seed as f64 * GOLDEN_RATIO).fract() }
    }

    pub fn add(&mut self, kind: Kind, key: &[u8], client: Option<&Client>, amount: Amount) {
        let key = &key[..key.len().min(KEY_BYTES_MAX)];
        match self.rows[..self.sorted].binary_search_by(|row| row.compare(kind, key, client)) {
            Ok(index) => self.rows[index].amount.add(&amount),
            Err(_) => self.rows.push(Row { kind, key: key.into(), client: client.cloned(), amount }),
        }
        if self.rows.len() >= 2 * self.size {
            self.reduce();
        }
    }

    /// The rows whose keys begin with `prefix`, in no particular order.
    pub fn rows<'s>(&'s self, prefix: &'s [u8]) -> impl Iterator<Item = &'s Row> {
        self.rows.iter().filter(move |row| row.key.starts_with(prefix))
    }

    /// Reduces a sample that gets no more rows, and frees its spare memory.
    pub fn close(&mut self) {
        self.reduce();
        self.rows.shrink_to_fit();
    }

    /// Reduces the rows of other samples to about `size`, and converts them for the API.
    pub fn merge<'r>(size: usize, rows: impl Iterator<Item = &'r Row>) -> Vec<pb::Row> {
        let mut merged = Sample { rows: rows.cloned().collect(), ..Sample::new(size, 0) };
        merged.reduce();
        let encode = |Row { kind, key, client, amount }| pb::Row {
            kind: kind.into(),
            key: Vec::from(key).into(),
            user: client.as_ref().and_then(|client| client.user.as_deref()).unwrap_or_default().to_owned(),
            address: client.map(|client| client.address.to_string()).unwrap_or_default(),
            count: amount.count,
            bytes_in: amount.bytes_in,
            bytes_out: amount.bytes_out,
            slowest_seconds: amount.slowest_seconds,
        };
        merged.rows.into_iter().map(encode).collect()
    }

    /// Sorts the rows, adds up equal ones, and samples them if more than `size` are left.
    fn reduce(&mut self) {
        self.rows.sort_by(|row, other| row.compare(other.kind, &other.key, other.client.as_ref()));
        self.rows.dedup_by(|row, kept| {
            let is_same = row.compare(kept.kind, &kept.key, kept.client.as_ref()).is_eq();
            if is_same {
                kept.amount.add(&row.amount);
            }
            is_same
        });

        if self.rows.len() > self.size {
            let mut chances = self.chances().into_iter();
            self.offset = (self.offset + GOLDEN_RATIO).fract();
            // The fractional part of the sum of the chances so far.
            let mut reached = self.offset;
            self.rows.retain_mut(|Row { amount, .. }| {
                let chance = chances.next().expect("there is one for each row");
                reached += chance;
                let is_kept = reached >= 1.0;
                reached = reached.fract();
                amount.count /= chance;
                amount.bytes_in /= chance;
                amount.bytes_out /= chance;
                is_kept
            });
        }
        self.sorted = self.rows.len();
    }

    /// The chance of each row to stay. Their sum is at most the size. A weight is a share within
    /// the row's own kind, so that a few deletions are not lost among many reads.
    fn chances(&self) -> Vec<f64> {
        let mut totals = [Amount::default(); KINDS];
        for row in &self.rows {
            totals[row.kind as usize].add(&row.amount);
        }
        let weight = |Row { kind, amount, .. }: &Row| {
            let total = &totals[*kind as usize];
            amount.count / total.count.max(1.0) + amount.bytes() / total.bytes().max(1.0)
        };
        let weights = Vec::from_iter(self.rows.iter().map(weight));

        // A row's chance is its weight divided by `certain_from`, and at most 1. The heaviest rows
        // thus stay for certain, which leaves fewer places and less weight for the others. So the
        // threshold is computed again for those, until it falls no further.
        let mut certain_from = f64::INFINITY;
        loop {
            let mut light_rows = 0;
            let mut light_weight = 0.0;
            for weight in weights.iter().filter(|weight| **weight < certain_from) {
                light_rows += 1;
                light_weight += weight;
            }
            let places_left = self.size.saturating_sub(weights.len() - light_rows);
            let next = light_weight / places_left as f64;
            // The range also excludes 0, infinity and NaN, which result if no weight or no place is
            // left.
            let has_fallen = (f64::MIN_POSITIVE..certain_from).contains(&next);
            if !has_fallen {
                return weights.iter().map(|weight| (weight / certain_from).min(1.0)).collect();
            }
            certain_from = next;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(sample: &Sample, kind: Kind, prefix: &str) -> f64 {
        sample.rows(prefix.as_bytes()).filter(|row| row.kind == kind).map(|row| row.amount.count).sum()
    }

    #[test]
    fn few_rows_are_exact() {
        let mut sample = Sample::new(16, 0);
        for n in 0..16_000 {
            sample.add(Kind::Puts, format!("{:x}", n % 16).as_bytes(), None, Amount::new(1, 10, 0));
        }
        sample.close();
        assert!(sample.rows(b"").all(|row| (row.amount.count, row.amount.bytes_in) == (1_000.0, 10_000.0)));
    }

    // Guarantee (api): Among 100,000 prefixes, `synod top` finds one that has a twentieth of
    // the load, and a single deletion, in bounded memory.
    #[test]
    fn a_heavy_prefix_and_a_rare_kind_are_found_among_many_keys() {
        let mut sample = Sample::new(512, 7);
        sample.add(Kind::Deletions, b"/gone/", None, Amount::new(212, 9, 0));
        for n in 0..200_000_u64 {
            let prefix = if n % 20 == 0 { 55_555 } else { n * 7_919 % 100_000 };
            let kind = if n % 3 == 0 { Kind::Puts } else { Kind::Reads };
            sample.add(kind, format!("/{prefix}/{n}").as_bytes(), None, Amount::new(1, 30, 0));
            assert!(sample.rows.len() < 1_024);
        }
        sample.close();
        let found = count(&sample, Kind::Puts, "/55555/") + count(&sample, Kind::Reads, "/55555/");
        assert!((8_000.0..12_000.0).contains(&found), "expected about 10,000, found {found}");
        assert_eq!(count(&sample, Kind::Deletions, "/gone/"), 212.0);
    }

    #[test]
    fn rows_without_weight_take_no_room() {
        let mut sample = Sample::new(4, 0);
        for n in 0..100_u8 {
            sample.add(Kind::Deletions, &[n], None, Amount::new(u64::from(n == 50), 0, 0));
            assert!(sample.rows.len() < 8);
        }
        assert_eq!(count(&sample, Kind::Deletions, ""), 1.0);
    }
}
