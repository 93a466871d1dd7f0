//! `synod diff`: the keys that differ between two moments.
//!
//! It reads the keys of both moments in their order, and not the changes between them. So it is
//! exact even if a backup has a gap there.

mod comparison;
mod spool;

use std::path::Path;

use serde_json::{Value, json};
use synod_cli_support::{Exit, Failure, note};
use synod_client::escape::escape;
use synod_client::moment::Moment;
use synod_client::words::{self, counted, grouped};
use synod_ctl::{Context, RangeArguments, block_on};
use synod_storage::mvcc::{KeyRange, KeyValue, Revision};

use self::comparison::{Comparison, Difference};
use self::spool::Spool;
use crate::past::cluster::Past;
use crate::past::listing::{Entry, Kind, Listing, version_json};
use crate::past::{self, Source, stored};
use crate::restore::Restore;
use crate::restore::selection::Selection;

const EXAMPLES: &str = "\
Examples:
  synod diff --prefix /app/ --from '5 min ago'
  synod diff /app/config --from 10:41 --to 10:42 --values
  synod diff --prefix /app/ --from 9179870 --from-backup s3://backups/prod

Times are in UTC unless they have an offset. A key that has the same value and
lease at both moments is not listed. The exit code is 0 also if keys differ.
";

/// The keys, and the two moments.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    #[command(flatten)]
    keys: RangeArguments,
    /// The earlier revision or time
    #[arg(long, value_name = "MOMENT")]
    from: Moment,
    /// The later revision or time [default: now, or the last moment of the backup]
    #[arg(long, value_name = "MOMENT")]
    to: Option<Moment>,
    /// Also show the values of both moments
    #[arg(long)]
    values: bool,
    /// Show no values, as by default
    #[arg(long, conflicts_with = "values")]
    keys_only: bool,
    /// The most keys to show. 0 means all
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    limit: usize,
    #[command(flatten)]
    source: Source,
}

/// The two moments, as they were found.
struct Span {
    from: Revision,
    to: Revision,
    /// The number of the backup's line; `None` for the cluster's history.
    line: Option<u64>,
    /// The later moment in words.
    end: String,
}

/// Lists the keys that were created, changed and deleted.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let listing = Listing::new(context.wants_json()?, arguments.limit);
    let range = past::selected(&arguments.keys)?;
    past::check_moments([Some(arguments.from), arguments.to], "--from and --to")?;
    match arguments.source.backup()? {
        Some(target) => compare_in_backup(target, &range, arguments, listing)?,
        None => compare_in_cluster(Past { client: &context.client()?, range: &range }, arguments, listing)?,
    }
    Ok(Exit::Fine)
}

fn compare_in_cluster(past: Past<'_>, arguments: &Arguments, listing: Listing) -> Result<(), Failure> {
    let from = block_on(past.revision(Some(arguments.from)))?;
    let to = block_on(past.revision(arguments.to))?;
    past::check_order(from, to)?;
    let span = Span { from, to, line: None, end: format!("revision {to}") };
    let keys_only = false;
    let comparison = Comparison::new(past.pages(from, keys_only), past.pages(to, keys_only));
    show(comparison, &span, arguments, listing)
}

fn compare_in_backup(
    target: &Path,
    range: &KeyRange,
    arguments: &Arguments,
    listing: Listing,
) -> Result<(), Failure> {
    let Source { directory, selection, .. } = &arguments.source;
    let mut earlier = Restore::plan(target, selection, Some(arguments.from))?;
    // Both moments must be from one line, since another has other keys at the same revisions.
    let selection = Selection { line: Some(earlier.line()), ..selection.clone() };
    let mut later = Restore::plan(target, &selection, arguments.to)?;
    past::check_order(earlier.revision(), later.revision())?;

    // The keys of each moment go into a file, so that only one snapshot is unpacked at a time.
    let read = |restore: &mut Restore| {
        let keys_only = false;
        restore.rehearse(directory, |store| Spool::write(directory, stored::pages(store, range, keys_only)))
    };
    let comparison = Comparison::new(read(&mut earlier)?, read(&mut later)?);
    let span =
        Span { from: earlier.revision(), to: later.revision(), line: selection.line, end: later.moment() };
    show(comparison, &span, arguments, listing)
}

fn show(
    differences: impl Iterator<Item = Result<Difference, Failure>>,
    span: &Span,
    arguments: &Arguments,
    mut listing: Listing,
) -> Result<(), Failure> {
    let mut created = 0;
    let mut changed = 0;
    let mut deleted = 0;
    for difference in differences {
        let difference = difference?;
        listing.add(&Row { difference: &difference, has_values: arguments.values })?;
        if listing.is_cut() {
            break;
        }
        match difference.kind() {
            Kind::Created => created += 1,
            Kind::Changed => changed += 1,
            Kind::Deleted => deleted += 1,
        }
    }

    listing.finish(&json!({ "from_revision": span.from, "to_revision": span.to, "line": span.line }))?;
    let found = if listing.is_cut() {
        format!("more than {}. Raise --limit to see all that differ", counted(listing.count(), "key"))
    } else {
        format!(
            "{} created, {} changed and {} deleted",
            counted(created, "key"),
            grouped(changed),
            grouped(deleted)
        )
    };
    note!("From revision {} to {}: {found}.", span.from, span.end);
    Ok(())
}

struct Row<'a> {
    difference: &'a Difference,
    has_values: bool,
}

impl Entry for Row<'_> {
    fn text(&self) -> String {
        let Difference { before, after } = self.difference;
        let mut text = format!("{}  {}", self.difference.kind().word(), words::key(self.difference.key()));
        if self.has_values {
            if let Some(version) = before {
                text += &version_line('-', version);
            }
            if let Some(version) = after {
                text += &version_line('+', version);
            }
        }
        text
    }

    fn json(&self) -> Value {
        let Difference { before, after } = self.difference;
        json!({
            "kind": self.difference.kind().word(),
            "key": escape(self.difference.key()),
            "before": before.as_ref().map(|version| version_json(version, self.has_values)),
            "after": after.as_ref().map(|version| version_json(version, self.has_values)),
        })
    }
}

/// The lease has a line of its own, where no value can imitate it.
fn version_line(sign: char, version: &KeyValue) -> String {
    let mut text = format!("\n  {sign} {}", escape(&version.value));
    if version.lease != 0 {
        text += &format!("\n    with the lease {:x}", version.lease);
    }
    text
}
