//! Tells the cluster how the writer is doing, for `synod status` and `synod backup status`.

use std::time::Duration;

use synod_database::backup::{RecordChange, WriterState};
use tokio::time::{Instant, sleep};

use super::{End, Writer};
use crate::cluster;

/// The time between two reports without news. It is long, because each report is an entry of the
/// log. A member takes the writer for dead when it has missed three.
const REPORT_EVERY: Duration = Duration::from_secs(synod_api::summary::WRITER_SILENCE_MAX.as_secs() / 3);
/// The longest time between two looks for news.
const LOOK_EVERY_MAX: Duration = Duration::from_secs(5);

/// A report that the cluster has confirmed.
struct Sent {
    state: WriterState,
    at: Instant,
}

impl Writer<'_> {
    /// Runs until it is dropped.
    pub(super) async fn report_regularly(&self) -> End {
        let mut last: Option<Sent> = None;
        loop {
            let state = self.state();
            let is_known = |sent: &Sent| sent.state == state && sent.at.elapsed() < REPORT_EVERY;
            if !last.as_ref().is_some_and(is_known) && self.report_state().await {
                last = Some(Sent { state, at: Instant::now() });
            }
            sleep(self.check_every().min(LOOK_EVERY_MAX)).await;
        }
    }

    /// Sends the present state, and returns whether the cluster has it. A failure is not logged
    /// here, since the follower logs that the cluster is down.
    pub(super) async fn report_state(&self) -> bool {
        self.reports.update(|count| count + 1);
        let state = WriterState { serial: self.reports.get(), ..self.state() };
        let Ok(member) = self.any_member().await else { return false };
        cluster::records(&member.client, Some(RecordChange::of_state(&state))).await.is_ok()
    }

    /// The present state, without a serial number.
    fn state(&self) -> WriterState {
        let record = self.record.borrow();
        let errors = self.job.errors.borrow();
        WriterState {
            line: record.line,
            writer: record.writer,
            serial: 0,
            snapshot_millis: self.connected_base().map_or(0, |base| base.millis),
            verified_millis: self.verified_millis.get(),
            error_millis: errors.last_millis,
            error: errors.last.clone(),
        }
    }
}
