//! Drives the member's [`HistoryKeeper`], which decides about the times of revisions, and about the
//! history that waits for backups and standbys. This task gives it the store and the clocks, passes
//! its changes to the core, and logs its notices.

use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use synod_database::maintenance::history::{
    HistoryKeeper, Kept, Notice, Proposal, Recording, Round, Situation, Survey,
};
use synod_database::node::{Command, Reply};
use synod_database::times::MARK_EVERY;
use synod_machine::Mono;
use tokio::time::{Instant, sleep_until};

use super::store_format::CONVERT_AFTER;
use crate::engine::handle::MemberHandle;
use crate::engine::options::RevisionTimes;
use crate::engine::state::backups::unix_millis;

/// The member's task. `is_founding` says that the cluster is new.
pub async fn run(handle: MemberHandle, mode: RevisionTimes, is_founding: bool) {
    // `way_back` is the time for which an upgrade can be taken back. The conversion of the
    // store's format waits just as long.
    let recording = match mode {
        RevisionTimes::Automatic => Recording::Automatic { is_founding, way_back: CONVERT_AFTER },
        RevisionTimes::On => Recording::On,
        RevisionTimes::Off => Recording::Off,
    };
    let began = Instant::now();
    let mut keeper = HistoryKeeper::new(recording, MARK_EVERY, Mono::ZERO);
    loop {
        let deadline = keeper.deadline().expect("all proposals of the last round have ended");
        sleep_until(began + deadline.since_start()).await;
        // The silence of a backup's writer counts from when this member first saw its report. This
        // call notes new reports, also if no client asks about the writers.
        handle.shared.review_writers();

        let round = review(&handle, &mut keeper, Mono::from_start(began.elapsed()));
        round.notices.into_iter().for_each(log);
        let proposals = round.proposals.into_iter().map(|proposal| propose(&handle, proposal));
        let mut under_way = FuturesUnordered::from_iter(proposals);
        while under_way.next().await.is_some() {
            keeper.answered();
        }
    }
}

fn review(handle: &MemberHandle, keeper: &mut HistoryKeeper, now: Mono) -> Round {
    let shared = &handle.shared;
    let survey = shared.view().map(|view| Survey::of(&*view, handle.leads())).unwrap_or_default();
    let moving = Arc::clone(&shared.moving.progress.borrow().state);
    let situation = Situation {
        now,
        wall_millis: unix_millis(),
        facts: &shared.alarms.facts(),
        usage: shared.store.usage(),
        moving: &moving,
        has_older_peer: shared.raft_status().has_older_peer,
    };
    keeper.review(survey, situation, &mut shared.backups.ages())
}

async fn propose(handle: &MemberHandle, proposal: Proposal) {
    let reply = handle.command(Command::Propose(proposal.change)).await;
    if let (Ok(Reply::Completed), Some(notice)) = (reply, proposal.notice) {
        log(notice);
    }
}

fn log(notice: Notice) {
    match notice {
        Notice::BackupIsOld { record, age } => tracing::warn!(
            backup = ?record.target,
            revision = record.saved,
            "the backup is {} s old. Start `synod backup run` or look at its log, or end it with \
             `synod backup forget`",
            age.as_secs()
        ),
        Notice::BackupIsCurrent(target) => tracing::info!(backup = ?target, "the backup is current again"),
        Notice::HistoryIsKept(Kept { revision, purpose }) => {
            tracing::info!(revision, "compacted history is kept for {purpose}");
        }
        Notice::HistoryIsGone(Kept { revision, purpose }) => {
            let cause = "it has run short of room, has lost it to damage, or has got its store from \
                         another member";
            tracing::info!(revision, "this member lacks the compacted history for {purpose}: {cause}");
        }
        Notice::HistoryIsReleased(Kept { revision, purpose }, reason) => {
            tracing::info!(revision, "compacted history is no longer kept for {purpose}: {reason}");
        }
    }
}
