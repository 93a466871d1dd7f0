//! What each member says after a window: its history, its keys, hash and alarms, and large answers.

use std::time::Duration;

use anyhow::Context as _;
use synod_check::etcd::Change;
use synod_check::specification::key_value::Span;

use super::{CATCH_UP_MAX, Campaign};
use crate::cluster::Member;
use crate::cluster::api::etcdserverpb as wire;
use crate::torture::background::longest_pause;
use crate::torture::convert::{ends, pair, signed};
use crate::torture::replay::{Replay, list};
use crate::torture::users::{self, login};
use crate::torture::watcher::history_of;
use wire::alarm_request::AlarmAction;

/// How long a healthy member may take for an answer with all keys, and how long it may pause in it.
const ANSWER_MAX: Duration = Duration::from_secs(20);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// A busy machine causes such a pause now and then, so it counts only if most answers have one.
const USUAL_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Such answers per member after a window.
const LARGE_ANSWERS: usize = 4;

impl Campaign {
    /// The members that the cluster has.
    fn present(&self) -> impl Iterator<Item = &Member> {
        self.cluster.members.iter().filter(|member| member.is_member)
    }

    /// The changes of the window as each member reports them.
    pub(super) async fn histories(&self, until: u64) -> anyhow::Result<Vec<(String, Vec<Change>)>> {
        let mut histories = Vec::new();
        for member in self.present() {
            let (name, endpoint) = (&member.name, member.endpoint());
            let connecting = self.shared.connect_with_retries(&endpoint);
            let history = history_of(connecting, self.base.revision, until, CATCH_UP_MAX).await;
            let history =
                history.with_context(|| format!("the window's history is not to be had from {name}"))?;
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
            let (key, range_end) = ends(&Span::everything());
            let revision = signed(state.revision);
            let request =
                wire::RangeRequest { key, range_end, revision, serializable: true, ..Default::default() };
            let found = connection.kv.range(request).await?.into_inner();
            let found: Vec<_> = found.kvs.into_iter().map(pair).collect();
            if !state.pairs().eq(&found) {
                messages.push(format!(
                    "{} holds {} at revision {revision}, but its history leads to {}.",
                    member.name,
                    list(&found),
                    list(state.pairs())
                ));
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
    pub(super) async fn large_answers(&mut self) -> Option<String> {
        let login = login(&self.plan.kinds, users::APPLICATION);
        for member in self.cluster.members.iter().filter(|member| member.is_member) {
            let mut pauses = 0;
            for _ in 0..LARGE_ANSWERS {
                let (pause, bytes) = match longest_pause(member.place.client, login, ANSWER_MAX).await {
                    Ok(read) => read,
                    Err(error) => {
                        return Some(format!(
                            "{} gave no whole answer with all keys: {error:#}.",
                            member.name
                        ));
                    }
                };
                self.largest = self.largest.max(bytes);
                pauses += usize::from(pause > USUAL_PAUSE_MAX);
                if pause > PAUSE_MAX || pauses * 2 > LARGE_ANSWERS {
                    return Some(format!(
                        "{} paused for {pause:.1?} in an answer of {bytes} bytes, though nothing troubled it.",
                        member.name
                    ));
                }
            }
        }
        None
    }
}
