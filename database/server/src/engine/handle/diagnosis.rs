//! Scrubs and repairs on request, and what a member's summary says about its troubles.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use synod_database::Level;
use synod_database::guard::Condition;
use synod_database::node::{Job, Reply};
use synod_database::outside_copy::{Offer, Receipt};
use synod_datadir::free_space::bytes_on_disk;
use tonic::Code;

use super::{MemberHandle, unexpected_reply};
use crate::engine::state::retries::Work;
use crate::engine::state::scrubs::Scope;
use crate::member_api::{DiagnosisApi, RequestError};
use crate::metrics::{Metrics, signed};
use crate::proto::scrub::{PassRequest, PassResponse};
use crate::proto::summary::{FullSummaryResponse, SCRUBBING};

/// How long a request for a report waits for the end of its pass.
const REPORT_PATIENCE: Duration = Duration::from_secs(1);
/// How long a request to add a second voter waits for the scrub. etcdctl gives up after five
/// seconds.
const VOTER_PATIENCE: Duration = Duration::from_secs(3);
/// How long the result of that scrub still counts for a further attempt.
const VOTER_SCRUB_AGE_MAX: Duration = Duration::from_secs(300);

impl MemberHandle {
    /// Fails unless this member, the only voter, has just read its whole store and knows of no
    /// damage. A damaged member sends no snapshot, so a second voter would never catch up. But
    /// every commit would need that voter, even that of a change that gets rid of the damage.
    pub(super) async fn scrub_for_second_voter(&self) -> Result<(), RequestError> {
        let scrubs = &self.shared.scrubs;
        let number = scrubs.request_for_voter(VOTER_SCRUB_AGE_MAX);
        let report = scrubs.report_within(number, VOTER_PATIENCE).await.unwrap_or_default();
        if report.ended_at.is_none() {
            let text = format!(
                "{SCRUBBING}, because a second voter could not copy a damaged one. It has read {} of about {} MiB, \
                 and has changed nothing: try again",
                report.read_bytes >> 20,
                self.shared.store.views.live_bytes().max(report.read_bytes) >> 20
            );
            return Err(RequestError::Status(Code::Unavailable.into(), text));
        }
        let Some(problem) = self.shared.known_damage().or(report.problems.into_iter().next()) else {
            return Ok(());
        };
        // Once the damage is gone, this result must not refuse the next attempt.
        scrubs.forget_for_voter();
        Err(RequestError::Refused(format!(
            "synod: the only voter has damaged data, and cannot give a copy to a second one: {problem}. Compact \
             the history afterwards, and try again when `synod scrub` finds nothing"
        )))
    }

    /// Updates the metrics of what [`DiagnosisApi::diagnose`] reports.
    pub(super) fn measure_troubles(&self, metrics: &Metrics) {
        metrics.cluster_format_level.set(self.cluster_format_level().into());
        metrics.format_level_max.set(Level::NEWEST.0.into());
        metrics.is_disk_full.set(self.is_disk_full().into());
        metrics.lag_seconds.set(self.shared.lag().notable().map_or(0, |lag| signed(lag.as_secs())));
        for work in Work::ALL {
            let seconds = self.shared.retries.failing_for(work).as_secs();
            metrics.failing_seconds.get_or_create(&[("work", work.label())]).set(signed(seconds));
        }
    }

    fn cluster_format_level(&self) -> u32 {
        self.shared.alarms.facts().cluster().level.0.into()
    }

    /// Reports on the pass `request.number` of the scrubber. The number 0 requests a new pass.
    async fn report_on_pass(&self, request: PassRequest) -> Result<PassResponse, RequestError> {
        let scrubs = &self.shared.scrubs;
        let number = if request.number == 0 { scrubs.request(Scope::AllFiles) } else { request.number };
        let Some(report) = scrubs.report_within(number, REPORT_PATIENCE).await else {
            let text = "synod: this member does not know that scrub, perhaps because it has restarted: begin another";
            return Err(RequestError::Status(Code::NotFound.into(), text.to_owned()));
        };
        let log = self.config.data_dir.join("member/wal");
        let log_bytes = tokio::task::spawn_blocking(move || bytes_on_disk(&log)).await.unwrap_or(0);
        Ok(PassResponse {
            number,
            is_finished: report.ended_at.is_some(),
            read_bytes: report.read_bytes,
            expected_bytes: self.shared.store.views.live_bytes() + log_bytes,
            findings: report.findings,
            problems: report.problems,
            store_damage: report.store_damage.unwrap_or_default(),
        })
    }
}

impl DiagnosisApi for MemberHandle {
    fn scrub(&self, request: PassRequest) -> BoxFuture<'_, Result<PassResponse, RequestError>> {
        self.report_on_pass(request).boxed()
    }

    fn take_offer(&self, offer: Offer) -> BoxFuture<'_, Result<Receipt, RequestError>> {
        Box::pin(async move {
            match self.ask_replica(|id| Job::Offer { id, offer: Box::new(offer) }).await? {
                Reply::Receipt(Ok(receipt)) => Ok(*receipt),
                Reply::Receipt(Err(reason)) => Err(RequestError::Refused(format!("synod: {reason}"))),
                _ => Err(unexpected_reply()),
            }
        })
    }

    fn is_disk_full(&self) -> bool {
        self.shared.store.space.is_full()
    }

    fn diagnose(&self, summary: &mut FullSummaryResponse) {
        let shared = &self.shared;
        summary.name = self.config.name_of(self.config.member_id);
        summary.cluster_format_level = Some(self.cluster_format_level());
        let last = shared.raft_status().last;
        let log_end = summary.log_end.get_or_insert_default();
        log_end.term = last.term.0;
        log_end.index = last.index.0;
        log_end.is_diverged = shared.lives.record().guard.condition == Condition::Diverged;
        summary.member_to_force = self.member_to_force().map(|id| id.0);
        summary.lag_seconds = shared.lag().notable().map(|lag| lag.as_secs());
        summary.is_disk_full = self.is_disk_full();
        summary.warnings.extend(shared.store.space.shortage());
        summary.warnings.extend(shared.retries.warnings());
    }
}
