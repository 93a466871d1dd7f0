//! Checks each member after a window: its history, keys, hash and alarms, and its large answers.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use synod_api::etcdserverpb as wire;
use synod_check::etcd::Change;
use synod_load::convert::signed;
use synod_test_cluster::Member;

use super::{CATCH_UP_MAX, Campaign};
use crate::background::longest_pause;
use crate::replay::{Replay, list};
use crate::users::{self, login};
use crate::watcher::history_of;
use wire::alarm_request::AlarmAction;

/// How long a healthy member may take for an answer with all keys, and how long it may pause in it.
const ANSWER_MAX: Duration = Duration::from_secs(20);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// A busy machine causes such a pause now and then, so it counts only if most answers have one.
const USUAL_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Such answers per member after a window.
const LARGE_ANSWERS: usize = 4;
/// The pause before a member is asked for its history again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

impl Campaign {
    /// The members that the cluster has.
    fn present(&self) -> impl Iterator<Item = &Member> {
        self.nemesis.cluster.members.iter().filter(|member| member.is_member)
    }

    /// The changes of the window as each member reports them.
    pub(super) async fn histories(&self, until: u64) -> anyhow::Result<Vec<(String, Vec<Change>)>> {
        let mut histories = Vec::new();
        for member in self.present() {
            let (name, endpoint) = (&member.name, member.endpoint());
            let began = Instant::now();
            let history = loop {
                let connecting = self.shared.connect_with_retries(&endpoint);
                match history_of(connecting, self.base.revision, until, CATCH_UP_MAX).await {
                    // A member that was stalled sends its clients away until a moment after it is
                    // healthy again.
                    Err(error) if error.is::<tonic::Status>() && began.elapsed() < CATCH_UP_MAX => {
                        self.shared.count("histories read again");
                        tokio::time::sleep(RETRY_PAUSE).await;
                    }
                    history => break history,
                }
            };
            let history = history.with_context(|| format!("cannot read the window's history from {name}"))?;
            histories.push((name.clone(), history));
        }
        Ok(histories)
    }

    /// Compares each member's keys and hash at the window's last revision with the replayed state.
    pub(super) async fn compare_members(&self, state: &Replay) -> anyhow::Result<Vec<String>> {
        let mut messages = Vec::new();
        let mut hashes: Vec<(i64, u32, &str)> = Vec::new();
        for member in self.present() {
            let mut connection = self.shared.connect_with_retries(&member.endpoint()).await?;
            let ((_, found), revision) = (connection.all_keys(state.revision).await?, signed(state.revision));
            if !state.pairs().eq(&found) {
                let (name, found, expected) = (&member.name, list(&found), list(state.pairs()));
                messages.push(format!("{name} has {found} at revision {revision}, expected {expected}."));
            }
            let hash = connection.maintenance.hash_kv(wire::HashKvRequest { revision }).await?.into_inner();
            hashes.push((hash.compact_revision, hash.hash, &member.name));
            let get = wire::AlarmRequest { action: AlarmAction::Get.into(), ..Default::default() };
            let alarms = connection.maintenance.alarm(get).await?.into_inner().alarms;
            if let Some(alarm) = alarms.iter().find(|alarm| alarm.alarm() == wire::AlarmType::Corrupt) {
                messages.push(format!("{} has the alarm CORRUPT for {:x}.", member.name, alarm.member_id));
            }
        }
        // A hash covers what is not compacted, so it can be compared only for equal compactions.
        for (compacted, hash, name) in &hashes[1..] {
            let (expected_compacted, expected, first) = &hashes[0];
            if compacted == expected_compacted && hash != expected {
                let revision = state.revision;
                messages.push(format!(
                    "The hashes at revision {revision} differ: {first} has {expected}, {name} has {hash}."
                ));
            }
        }
        Ok(messages)
    }

    /// Reads all keys from each member, with flow control windows that are opened once. Reports a
    /// pause in an answer.
    pub(super) async fn large_answers(&self) -> anyhow::Result<()> {
        let login = login(&self.plan.kinds, users::APPLICATION);
        for Member { name, place, .. } in self.present() {
            let mut pauses = 0;
            for _ in 0..LARGE_ANSWERS {
                let read = longest_pause(place.client, login, ANSWER_MAX).await;
                let (pause, bytes) = read.with_context(|| format!("{name} did not send all keys"))?;
                self.shared.journal().raise("MB in the largest answer", bytes as u64 >> 20);
                pauses += usize::from(pause > USUAL_PAUSE_MAX);
                anyhow::ensure!(
                    pause <= PAUSE_MAX && pauses * 2 <= LARGE_ANSWERS,
                    "{name} paused for {pause:.1?} in an answer of {bytes} bytes, though it had no fault."
                );
            }
        }
        Ok(())
    }
}
