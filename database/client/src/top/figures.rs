//! The numbers in a row of `synod top`.

use std::ops::Index;

use serde_json::{Map, Value};
use synod_api::load::{Kind, Row};

/// What a number counts. All but the last three are rates per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the manual describes the columns")]
pub enum Column {
    Requests,
    Reads,
    Puts,
    Events,
    BytesIn,
    BytesOut,
    Deleted,
    Present,
    History,
}

/// The names of the columns in JSON, in the order of `Column`.
const NAMES: [&str; 9] = [
    "requests_per_second",
    "reads_per_second",
    "puts_per_second",
    "events_per_second",
    "bytes_in_per_second",
    "bytes_out_per_second",
    "deleted_keys",
    "present_bytes",
    "history_bytes",
];

/// A number for each [`Column`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Figures([f64; NAMES.len()]);

impl Figures {
    pub(super) fn of(column: Column, amount: f64) -> Figures {
        let mut figures = Figures::default();
        figures.0[column as usize] = amount;
        figures
    }

    /// The numbers of a member's row that covers `seconds`. The rates of bytes stay 0 without
    /// `counts_bytes`.
    pub(super) fn of_row(row: &Row, seconds: f64, counts_bytes: bool) -> Figures {
        let mut figures = match Kind::try_from(row.kind) {
            Ok(Kind::Requests) => Figures::of(Column::Requests, row.count / seconds),
            Ok(Kind::Reads) => Figures::of(Column::Reads, row.count / seconds),
            Ok(Kind::Puts) => Figures::of(Column::Puts, row.count / seconds),
            Ok(Kind::Events) => Figures::of(Column::Events, row.count / seconds),
            Ok(Kind::Deletions) => Figures::of(Column::Deleted, row.count),
            // A row of sizes has its size in `bytes_in`, and has no traffic.
            Ok(Kind::Present) => return Figures::of(Column::Present, row.bytes_in),
            Ok(Kind::History) => return Figures::of(Column::History, row.bytes_in),
            // A later version may count more.
            Err(_) => return Figures::default(),
        };
        if counts_bytes {
            figures.0[Column::BytesIn as usize] = row.bytes_in / seconds;
            figures.0[Column::BytesOut as usize] = row.bytes_out / seconds;
        }
        figures
    }

    pub(super) fn add(&mut self, other: &Figures) {
        for (own, other) in self.0.iter_mut().zip(other.0) {
            *own += other;
        }
    }

    pub(super) fn without(&self, part: &Figures) -> Figures {
        Figures(std::array::from_fn(|column| self.0[column] - part.0[column]))
    }

    /// Its largest share of any column of the whole.
    pub(super) fn share_of(&self, whole: &Figures) -> f64 {
        // A column in which the whole has nothing gives NaN, which `max` ignores.
        self.0.iter().zip(whole.0).map(|(own, whole)| own / whole).fold(0.0, f64::max)
    }

    pub(super) fn to_json(self, columns: &[Column]) -> Map<String, Value> {
        let field = |column: &Column| {
            let is_rate = !matches!(column, Column::Deleted | Column::Present | Column::History);
            // A rate keeps three decimals, and a count or a size keeps none.
            let scale = if is_rate { 1e3 } else { 1.0 };
            let rounded = (self[*column] * scale).round() / scale;
            (NAMES[*column as usize].to_owned(), rounded.into())
        };
        columns.iter().map(field).collect()
    }
}

impl Index<Column> for Figures {
    type Output = f64;

    fn index(&self, column: Column) -> &f64 {
        &self.0[column as usize]
    }
}
