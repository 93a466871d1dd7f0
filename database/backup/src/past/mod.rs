//! What `synod history`, `synod diff` and `synod undo` share: they read earlier keys, from the
//! cluster or from a backup.

pub mod cluster;
pub mod listing;
pub mod stored;

use std::path::{Path, PathBuf};

use synod_cli_support::Failure;
use synod_client::moment::Moment;
use synod_ctl::RangeArguments;
use synod_storage::mvcc::{KeyRange, Revision};

use crate::restore::selection::Selection;

/// Where the past is read.
#[derive(Debug, clap::Args)]
pub struct Source {
    /// Read the past from this continuous backup, instead of the cluster's history
    #[arg(long, value_name = "TARGET")]
    pub from_backup: Option<PathBuf>,
    /// Where to unpack the backup, if that is needed. Nothing stays there
    #[arg(long, value_name = "DIR", default_value = ".", requires = "from_backup")]
    pub directory: PathBuf,
    #[command(flatten)]
    pub selection: Selection,
}

impl Source {
    /// The target of the backup; `None` for the cluster's history. Fails if flags for a backup are
    /// given without one, since the cluster would silently answer in its place.
    pub fn backup(&self) -> Result<Option<&Path>, Failure> {
        let selects = self.selection.line.is_some() || !self.selection.identity.is_empty();
        if selects && self.from_backup.is_none() {
            return Err(Failure::usage("--line and --identity need --from-backup"));
        }
        Ok(self.from_backup.as_deref())
    }
}

/// The keys that a command line selects.
pub fn selected(arguments: &RangeArguments) -> Result<KeyRange, Failure> {
    let range = arguments.range()?;
    if range.start.is_empty() {
        return Err(Failure::usage("expected a key; for all keys, give '' and --prefix"));
    }
    let range = KeyRange { key: range.start, end: range.end };
    if !range.contains(&range.key) {
        return Err(Failure::usage("expected an end of the range that comes after its first key"));
    }
    Ok(range)
}

/// Refuses revisions below 1. Elsewhere a revision of 0 stands for the present, which would hide a
/// mistake here. `flags` names the two flags for the error.
pub fn check_moments(moments: [Option<Moment>; 2], flags: &str) -> Result<(), Failure> {
    if moments.iter().any(|moment| matches!(moment, Some(Moment::Revision(..=0)))) {
        return Err(Failure::usage(format!("expected a time or a revision above 0 in {flags}")));
    }
    Ok(())
}

/// Checks the revisions of `--from` and `--to`.
pub fn check_order(from: Revision, to: Revision) -> Result<(), Failure> {
    if from > to {
        return Err(Failure::usage(format!(
            "expected a moment in --to that is not before the one in --from, found the revisions {to} and {from}"
        )));
    }
    Ok(())
}
