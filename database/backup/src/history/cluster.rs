//! Lists the changes in a cluster's history, through a watch that begins at a past revision.
//!
//! A watch has no end, so the reader must find out when it has all events up to the last revision.
//! It learns that from the server's reports of progress. Where those cannot be trusted, it watches
//! all keys, so that the last revision has an event for certain.
//!
//! After a broken connection, a new watch repeats the revision in which the list has stopped. The
//! reader counts the events within each revision (`Place`), so that it lists none twice.

use synod_api::etcdserverpb::StatusRequest;
use synod_api::mvccpb::Event;
use synod_api::mvccpb::event::EventType;
use synod_cli_support::{Exit, Failure};
use synod_client::{Client, call};
use synod_storage::mvcc::{KeyRange, Revision};

use super::report::{Change, Period, Report, Scope};
use super::times::Times;
use super::watch::{Answer, Watch};
use crate::past::check_order;
use crate::past::cluster::{Past, version_of};

/// An empty store has revision 1.
const FIRST_CHANGE: Revision = 2;

pub async fn list(past: Past<'_>, period: Period, report: Report) -> Result<Exit, Failure> {
    let from = match period.from {
        Some(moment) => Some(past.revision(Some(moment)).await?),
        None => None,
    };
    let last = past.revision(period.to).await?;
    check_order(from.unwrap_or(last), last)?;

    let times = Times::open(past.client).await?;
    // A server without times is probably etcd. Many of its versions lose the deletions of the
    // compacted revision itself, so the list begins one revision later.
    let skipped = if times.is_none() { 1 } else { 0 };
    // The oldest revision that can be listed, and the first one that is wanted.
    let oldest = (past.oldest().await? + skipped).max(FIRST_CHANGE);
    let first = from.map_or(oldest, |from| period.first(from).max(FIRST_CHANGE));
    let is_compacted = oldest > FIRST_CHANGE;
    if first < oldest {
        return Err(past.compacted(first, oldest).await);
    }
    // Without `--from` the list adapts to the history, but `--to` must still lie within that.
    let names_only_end = from.is_none() && period.to.is_some();
    if names_only_end && is_compacted && last < oldest {
        return Err(past.compacted(last, oldest).await);
    }

    let trusts_progress = times.is_some() || reports_progress_in_order(past.client).await;
    let place = Place { revision: first, events: 0 };
    let mut reader = Reader { past, times, trusts_progress, last, place, report };
    if first <= last {
        reader.run().await?;
    }

    let remark = "Earlier revisions are compacted; see --from-backup.";
    let remark = (from.is_none() && is_compacted).then(|| remark.to_owned());
    reader.report.finish(Scope { revisions: first..=last, line: None, remark })
}

/// Whether the server's reports of progress never overtake its events, as they can in old versions
/// of etcd.
async fn reports_progress_in_order(client: &Client) -> bool {
    let status = call!(client, Allowed, maintenance.status(StatusRequest {})).await;
    status.is_ok_and(|status| is_mended(&status.version))
}

/// Whether this version of etcd has the fix for such early reports.
fn is_mended(version: &str) -> bool {
    let numbers = Vec::from_iter(version.split(['.', '-']).map_while(|number| number.parse::<u32>().ok()));
    match numbers[..] {
        [3, 4, patch, ..] => patch >= 31,
        [3, 5, patch, ..] => patch >= 13,
        [major, minor, ..] => major > 3 || major == 3 && minor > 5,
        _ => false,
    }
}

/// A place among the events of a watch. Places are ordered by revision, and then by `events`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    revision: Revision,
    /// The events of that revision that have come.
    events: u64,
}

struct Reader<'a> {
    past: Past<'a>,
    /// The times of the revisions; `None` if the server knows none.
    times: Option<Times<'a>>,
    /// Whether a report of progress proves that all earlier events have come.
    trusts_progress: bool,
    /// The last revision to list.
    last: Revision,
    /// The place up to which the events are listed. It outlasts a broken watch.
    place: Place,
    report: Report,
}

impl Reader<'_> {
    /// Goes on with another endpoint when a connection breaks.
    async fn run(&mut self) -> Result<(), Failure> {
        // The failures in a row. Their number also selects the endpoint to try next.
        let mut failures = 0;
        loop {
            let before = self.place;
            match self.follow(failures).await {
                Err(failure) if failure.exit == Exit::Unreachable => {
                    failures = if self.place > before { 1 } else { failures + 1 };
                    if failures > self.past.client.endpoints() {
                        return Err(
                            failure.within(&format!("the list ends in revision {}", self.place.revision))
                        );
                    }
                }
                Err(failure) if !self.trusts_progress && is_denied(&failure) => {
                    let text = "etcd before 3.4.31 and 3.5.13 needs the permission to read all keys for this";
                    return Err(failure.within(text));
                }
                result => return result,
            }
        }
    }

    /// Lists the events of one watch, until the list is complete or the watch fails.
    async fn follow(&mut self, endpoint: usize) -> Result<(), Failure> {
        let watched = if self.trusts_progress { self.past.range.clone() } else { KeyRange::all() };
        let mut watch = Watch::open(self.past.client, endpoint, &watched, self.place.revision).await?;
        // The place of this watch. It begins with a whole revision, of which a part may be listed
        // already.
        let mut at = Place { events: 0, ..self.place };
        loop {
            match watch.next().await? {
                Answer::Events { events, is_fragment } => {
                    for event in events {
                        self.take(event, &mut at).await?;
                        if at.revision > self.last || self.report.is_cut() {
                            return Ok(());
                        }
                    }
                    if at.revision == self.last && !is_fragment {
                        return Ok(());
                    }
                    self.report.flush()?;
                }
                Answer::Progress(revision) if self.trusts_progress && revision >= self.last => return Ok(()),
                Answer::Progress(_) => {}
                Answer::Compacted(oldest) => return Err(self.past.compacted(at.revision, oldest).await),
            }
        }
    }

    /// Advances `at` past the event, and lists the event if it is new and wanted.
    async fn take(&mut self, event: Event, at: &mut Place) -> Result<(), Failure> {
        let is_deletion = event.r#type() == EventType::Delete;
        let version = version_of(event.kv.unwrap_or_default());
        if version.mod_revision > at.revision {
            *at = Place { revision: version.mod_revision, events: 0 };
        }
        at.events += 1;
        let is_repeated = *at <= self.place;
        if is_repeated || at.revision > self.last {
            return Ok(());
        }
        if self.past.range.contains(&version.key) {
            let millis = match &mut self.times {
                Some(times) => times.of(at.revision).await?,
                None => None,
            };
            self.report.add(&Change { version, is_deletion, millis })?;
        }
        self.place = *at;
        Ok(())
    }
}

fn is_denied(failure: &Failure) -> bool {
    failure.message.as_deref().is_some_and(|text| text.ends_with(synod_client::errors::PERMISSION_DENIED))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_progress_of_mended_versions_counts() {
        for version in ["3.4.31", "3.5.13", "3.6.0-rc.1", "3.10.0", "4.0.0"] {
            assert!(is_mended(version), "{version}");
        }
        for version in ["3.3.27", "3.4.30", "3.5.12", "3.5", ""] {
            assert!(!is_mended(version), "{version}");
        }
    }
}
