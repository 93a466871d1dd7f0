//! The words and the JSON of a history.

use std::ops::RangeInclusive;

use serde_json::{Value, json};
use synod_cli_support::{Exit, Failure, note, printable};
use synod_client::escape::escape;
use synod_client::moment::{Moment, exact_time, format_time};
use synod_client::words::{self, counted};
use synod_storage::mvcc::{KeyValue, Revision};

use crate::past::listing::{Entry, Kind, Listing, version_json};

/// The width of a time for people.
const TIME_WIDTH: usize = "2027-01-10 10:41:07 UTC".len();

/// The moments of the command line.
#[derive(Clone, Copy)]
pub struct Period {
    pub from: Option<Moment>,
    pub to: Option<Moment>,
}

impl Period {
    /// The first revision to show, given the revision that `--from` stands for. A time stands for
    /// the newest revision before it, whose change is not part of the period.
    pub fn first(self, from: Revision) -> Revision {
        if matches!(self.from, Some(Moment::Time(_))) { from + 1 } else { from }
    }
}

pub struct Change {
    /// A deletion has only the key and the revision.
    pub version: KeyValue,
    pub is_deletion: bool,
    /// A time shortly after the change, if one is known.
    pub millis: Option<u64>,
}

/// What was searched.
pub struct Scope {
    pub revisions: RangeInclusive<Revision>,
    /// The number of the backup's line; `None` for the cluster's history.
    pub line: Option<u64>,
    /// Sentences for the end of the summary, about limits of the search that may surprise the user.
    pub remark: Option<String>,
}

pub struct Report {
    listing: Listing,
    has_values: bool,
    /// The revision of the first change in the list.
    first_revision: Option<Revision>,
    /// The revision of the first change that the limit has left out.
    next_revision: Option<Revision>,
    /// The JSON for each stretch of revisions that the backup lacks.
    gaps: Vec<Value>,
}

impl Report {
    pub fn new(listing: Listing, has_values: bool) -> Report {
        Report { listing, has_values, first_revision: None, next_revision: None, gaps: Vec::new() }
    }

    /// Whether the limit has left out a change, so that the search can end.
    pub fn is_cut(&self) -> bool {
        self.listing.is_cut()
    }

    pub fn add(&mut self, change: &Change) -> Result<(), Failure> {
        self.listing.add(&Row { change, has_value: self.has_values })?;
        self.first_revision.get_or_insert(change.version.mod_revision);
        if self.is_cut() {
            self.next_revision.get_or_insert(change.version.mod_revision);
        }
        Ok(())
    }

    /// Warns that the changes of some revisions are unknown, at their place in the list.
    pub fn add_gap(&mut self, revisions: RangeInclusive<Revision>, cause: &str) -> Result<(), Failure> {
        self.flush()?;
        note!("Warning: the backup lacks {}: {}.", revision_words(&revisions), printable(cause));
        self.gaps.push(
            json!({ "first_revision": revisions.start(), "last_revision": revisions.end(), "cause": cause }),
        );
        Ok(())
    }

    pub fn flush(&mut self) -> Result<(), Failure> {
        self.listing.flush()
    }

    pub fn finish(mut self, Scope { revisions, line, remark }: Scope) -> Result<Exit, Failure> {
        self.listing.finish(&json!({
            "first_revision": revisions.start(),
            "last_revision": revisions.end(),
            "next_revision": self.next_revision,
            "line": line,
            "gaps": self.gaps,
        }))?;

        let changes = counted(self.listing.count(), "change");
        let place = line.map_or("the cluster".to_owned(), |number| format!("line {number} of the backup"));
        let mut text = match self.next_revision {
            Some(next) if Some(next) == self.first_revision => {
                format!("Revision {next} alone has more than {changes}. Raise --limit.")
            }
            Some(next) => format!("More than {changes}. Raise --limit, or go on with --from {next}."),
            None if revisions.is_empty() => format!("No revision of {place} is in this period."),
            None => format!("{changes} in {} of {place}.", revision_words(&revisions)),
        };
        if !self.gaps.is_empty() {
            text += &format!(" The list has {}.", counted(self.gaps.len(), "gap"));
        }
        if let Some(remark) = remark {
            text += &format!(" {remark}");
        }
        note!("{text}");
        Ok(if self.gaps.is_empty() { Exit::Fine } else { Exit::Partial })
    }
}

fn revision_words(revisions: &RangeInclusive<Revision>) -> String {
    if revisions.start() == revisions.end() {
        format!("revision {}", revisions.start())
    } else {
        format!("revisions {} to {}", revisions.start(), revisions.end())
    }
}

struct Row<'a> {
    change: &'a Change,
    has_value: bool,
}

impl Row<'_> {
    fn kind(&self) -> Kind {
        match self.change {
            Change { is_deletion: true, .. } => Kind::Deleted,
            Change { version: KeyValue { version: 1, .. }, .. } => Kind::Created,
            _ => Kind::Changed,
        }
    }
}

impl Entry for Row<'_> {
    fn text(&self) -> String {
        let Change { version, millis, .. } = self.change;
        let time = millis.map_or("-".to_owned(), format_time);
        let key = words::key(&version.key);
        let mut text =
            format!("{}  {time:<TIME_WIDTH$}  {}  {key}", version.mod_revision, self.kind().word());
        if self.has_value && !version.value.is_empty() {
            text += "  ";
            text += &escape(&version.value);
        }
        text
    }

    fn json(&self) -> Value {
        let Change { version, is_deletion, millis } = self.change;
        json!({
            "revision": version.mod_revision,
            "time": millis.map(exact_time),
            "kind": self.kind().word(),
            "key": escape(&version.key),
            "after": (!is_deletion).then(|| version_json(version, self.has_value)),
        })
    }
}
