//! Feeds continuous backups, and keeps their records.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use synod_database::backup::{Frame, Record, RecordChange, Wanted};
use synod_database::change::Change;
use synod_database::maintenance::history::retain_expected;
use synod_database::node::Command;
use synod_database::times::{self, Mark, Setback};
use synod_datadir::StoreView;
use synod_storage::mvcc::StoreError;

use super::MemberHandle;
use super::pages::Pages;
use crate::engine::state::backups::unix_millis;
use crate::member_api::{BackupApi, Consistency, RequestError};
use crate::proto::backup::{self as pb, TimeRequest, TimeResponse};

/// A frame with this many bytes ends with the revision that is under way.
const FRAME_BYTES: usize = 8 << 20;

impl BackupApi for MemberHandle {
    fn time(&self, asked: TimeRequest) -> BoxFuture<'_, Result<TimeResponse, RequestError>> {
        async move {
            let view = self.view(Consistency::Linearizable).await?;
            // A client asks for the revision of a time, or for the time of a revision. It sets the
            // other field to its maximum, so only one of these two comparisons counts. The answer
            // has the two marks around what it asks for.
            let is_early = |mark: &Mark| mark.millis <= asked.millis && mark.revision < asked.revision;
            let (mut early, late) = times::split(&*view, is_early, 1)?;
            let now = Mark { millis: unix_millis(), revision: view.revision() };
            if asked.millis == u64::MAX {
                // A step back of the clock (`Setback`) may have dropped the revision's mark.
                // Without an early mark, the client takes the revision's time for unknown.
                if Setback::all(&*view)?.iter().any(|setback| setback.hides(asked.revision)) {
                    early = None;
                }
            } else if let Some(setback) = times::doubt(&*view, asked.millis, now.millis)? {
                return Err(RequestError::Refused(setback.to_string()));
            }
            let to_proto = |Mark { millis, revision }| pb::Mark { millis, revision };
            Ok(TimeResponse {
                early: early.map(to_proto),
                late: late.first().copied().map(to_proto),
                now: Some(to_proto(now)),
            })
        }
        .boxed()
    }

    fn frame(&self, wanted: Wanted) -> BoxFuture<'_, Result<Frame, RequestError>> {
        async move {
            self.shared.alarms.check_read()?;
            let permit = self.shared.backups.take_permit().ok_or(RequestError::TooManyRequests)?;
            let view = self.view(Consistency::Linearizable).await?;
            self.check_copy(&view)?;
            let millis = unix_millis();

            // The first wanted change is that of the revision `after + 1`, and the changes of the
            // compacted revision itself can still be read. Older history is given only if the
            // record of a backup retains it. Otherwise, with shards, each read of that history
            // would keep it for longer.
            if let Some(after) = wanted.after
                && after.saturating_add(1) < view.compacted()
                && !Record::all(&*view)?.iter().any(|record| record.holds_history && record.saved <= after)
            {
                return Err(StoreError::Compacted { requested: after, compacted: view.compacted() }.into());
            }

            let handle = self.clone();
            let read = move || {
                let _permit = permit;
                read_frame(handle, &view, &wanted, millis)
            };
            // A thread of a lower priority would fall behind on a busy machine.
            let read = tokio::task::spawn_blocking(read).await;
            read.map_err(|error| RequestError::Internal(error.to_string()))?
        }
        .boxed()
    }

    fn records(
        &self,
        mut change: Option<RecordChange>,
    ) -> BoxFuture<'_, Result<Vec<(Record, Duration)>, RequestError>> {
        async move {
            if let Some(RecordChange::Begin(record) | RecordChange::Report(record, _)) = &mut change {
                // Retained history counts towards the quota, so a backup that is stuck loses it.
                record.holds_history = self.shared.may_hold_history(record);
            }
            match change {
                Some(change) => {
                    self.command(Command::Propose(Change::Backup(change.into()))).await?;
                }
                None => self.wait_for(Consistency::Linearizable).await?,
            }
            Ok(self.shared.review_backups()?)
        }
        .boxed()
    }

    fn oldest_age(&self) -> Option<Duration> {
        let mut backups = self.shared.review_backups().unwrap_or_default();
        retain_expected(&mut backups);
        backups.into_iter().map(|(_, age)| age).max()
    }

    fn writers(&self) -> Vec<pb::Writer> {
        self.shared.review_writers()
    }
}

/// Reads the changes that a backup wants, up to the view's revision or to about [`FRAME_BYTES`].
/// It blocks.
fn read_frame(
    handle: MemberHandle,
    view: &StoreView,
    wanted: &Wanted,
    millis: u64,
) -> Result<Frame, RequestError> {
    let mut frame = Frame::begin(view, wanted, millis)?;
    let shared = Arc::clone(&handle.shared);
    let compacted = StoreError::Compacted { requested: frame.after, compacted: view.revision() };
    // Changes that no member has any more would stop the backup for good. So they are reported as
    // compacted: the backup gets a gap, and continues with a new snapshot.
    let as_gap = |error| {
        let report = shared.damage.report();
        let is_lost = report.is_unrepaired && report.is_last_copy;
        match error {
            RequestError::Store(error) if error.is_damage() && is_lost => compacted.clone().into(),
            error => error,
        }
    };

    let mut pages = Pages::of_changes(handle, view, frame.after)?;
    let mut bytes = 0;
    while let Some((encoded, page)) = pages.fetch().map_err(as_gap)? {
        bytes += encoded.len();
        frame.add(view, encoded, &page)?;
        if bytes >= FRAME_BYTES {
            // The frame is full, so only the pages that complete its last revision follow.
            frame.until = pages.end_soon(&page);
        }
    }
    Ok(frame)
}
