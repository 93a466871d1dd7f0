//! Records the [times of revisions](synod_database::times), and watches the continuous backups
//! and the history that is kept for standbys.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_api::summary::BACKUP_AGE_MAX;
use synod_database::backup::{Record, RecordChange};
use synod_database::change::Change;
use synod_database::node::Command;
use synod_database::times::{self, MARK_EVERY, Mark};
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::holds::Holds;
use super::store_format::CONVERT_AFTER;
use crate::engine::handle::MemberHandle;
use crate::engine::options::RevisionTimes;
use crate::engine::state::backups::{retain_expected, unix_millis};

/// A clock before 2025 was never set. Its time would drop all marks.
const PLAUSIBLE_MILLIS_MIN: u64 = 1_735_689_600_000;
const WARN_EVERY: Duration = Duration::from_secs(600);

/// The member's task. `is_founding` says that the cluster is new, so that nobody needs a way back
/// to an older version, which could not read the marks.
pub async fn run(handle: MemberHandle, mode: RevisionTimes, is_founding: bool) {
    let shared = &handle.shared;
    let mut ticks = interval(MARK_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut upgraded_at = Instant::now();
    let mut warned = BTreeMap::new();
    let mut holds = Holds::default();
    // A refused entry is proposed again at the next tick.
    let propose = async |change| {
        let _ = handle.command(Command::Propose(change)).await;
    };
    loop {
        ticks.tick().await;
        if shared.raft_status().has_older_peer {
            upgraded_at = Instant::now();
        }
        let mut backups = shared.review_backups().unwrap_or_default();
        retain_expected(&mut backups);
        // A silence counts from when the member has seen the report, also if nobody asks for it.
        shared.review_writers();
        if !handle.leads() {
            warned.clear();
            continue;
        }

        for (record, age) in &backups {
            log(record, *age, &mut warned);
            if record.holds_history && !shared.may_hold_history(record) {
                propose(Change::Backup(RecordChange::Lapse(record.line, record.saved).into())).await;
            }
        }
        holds.review(&handle).await;

        let Ok((last, _)) = shared.view().and_then(|view| times::split(&*view, |_| true, 0)) else {
            continue;
        };
        let is_in_use = last.is_some() || backups.iter().any(|(record, _)| !record.is_inherited());
        let is_on = match mode {
            RevisionTimes::Automatic => is_in_use || is_founding || upgraded_at.elapsed() > CONVERT_AFTER,
            mode => mode == RevisionTimes::On,
        };
        let revision = shared.store.revision();
        let millis = unix_millis();
        let lacks_mark = last.is_none_or(|mark| mark.revision < revision);
        if is_on && lacks_mark && millis > PLAUSIBLE_MILLIS_MIN {
            propose(Change::Time(Some(Mark { millis, revision }))).await;
        } else if !is_on && last.is_some() {
            propose(Change::Time(None)).await;
        }
    }
}

/// `warned` has the time of the last warning about each line.
fn log(Record { line, target, saved, .. }: &Record, age: Duration, warned: &mut BTreeMap<u64, Instant>) {
    if age <= BACKUP_AGE_MAX {
        if warned.remove(line).is_some() {
            tracing::info!(backup = ?target, "the backup is current again");
        }
    } else if warned.get(line).is_none_or(|at| at.elapsed() > WARN_EVERY) {
        warned.insert(*line, Instant::now());
        tracing::warn!(
            backup = ?target,
            revision = saved,
            "the backup is {} s old. Start `synod backup run` or look at its log, or end it with \
             `synod backup forget`",
            age.as_secs()
        );
    }
}
