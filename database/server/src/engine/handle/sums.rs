//! The hash of all keys of a divided keyspace.
//!
//! The hash of all keys comes from the sum of the hashes of their versions. So a member adds up its
//! own shards, and asks a replica of each other shard for its sum at the same revisions. That takes
//! as long as reading the shard, so threads of their own do it, not the replica. The questions and
//! answers are frames of the transport that bypass the node. A member that works on a question says
//! so once a second. Its last answer is the sum, or a refusal.
//!
//! A `Point` names the state that is hashed: the asking member's last applied entry, its compacted
//! revision, and the revision of the hash.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use synod_database::codec::Codec;
use synod_database::shard_map::{ShardError, ShardMap, SpanSet};
use synod_machine::NodeId;
use synod_storage::kv::Span;
use synod_storage::mvcc::{Revision, RevisionHash, StoreError};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, interval, sleep, timeout};

use super::MemberHandle;
use crate::engine::background;
use crate::engine::state::questions::{ANSWER_FRAME, Answer, Point, QUESTIONS_MAX, Question};
use crate::engine::state::shards::HeldView;
use crate::member_api::{Read, RequestError};

/// How often a member says that it still works on a question.
const WORKING_EVERY: Duration = Duration::from_secs(1);
/// The next replica is asked after this time without an answer. A replica waits as long to apply
/// the asking member's last entry.
const PATIENCE: Duration = Duration::from_secs(3);
/// How often a replica checks whether it has applied that entry.
const CHECK_APPLIED_EVERY: Duration = Duration::from_millis(5);
/// The attempts at a hash. A compaction or a change of the shard map during one may make it fail.
const ATTEMPTS_MAX: usize = 3;

/// Answers the questions of other members, until this one stops.
pub async fn answer_questions(handle: MemberHandle) {
    let Some(mut waiting) = handle.shared.shards.questions.take_arrivals() else { return };
    let permits = Arc::new(Semaphore::new(QUESTIONS_MAX));
    while let Some((peer, Question { id, point, keys })) = waiting.recv().await {
        let handle = handle.clone();
        let permit = Arc::clone(&permits).try_acquire_owned();
        tokio::spawn(async move {
            let send = |answer: Answer| handle.send_frame(peer, (ANSWER_FRAME, (id, answer)).to_bytes());
            let Ok(_permit) = permit else { return send(Answer::Refused) };
            let mut sum = std::pin::pin!(handle.sum_for_peer(point, keys));
            let mut ticks = interval(WORKING_EVERY);
            loop {
                tokio::select! {
                    sum = &mut sum => return send(sum.map_or(Answer::Refused, Answer::Sum)),
                    _ = ticks.tick() => send(Answer::StillWorking),
                }
            }
        });
    }
}

impl MemberHandle {
    /// The hash that a store of all keys would have at a revision; 0 or less for the newest.
    pub(crate) async fn hash_all_shards(
        &self,
        requested: Revision,
    ) -> Result<Read<RevisionHash>, RequestError> {
        for _ in 0..ATTEMPTS_MAX {
            let held = self.shared.held_view()?;
            let current = held.view.revision();
            let compacted = held.view.compacted();
            let revision = if requested > 0 { requested } else { current };
            if revision > current {
                return Err(StoreError::FutureRevision { requested, current }.into());
            } else if revision < compacted {
                return Err(StoreError::Compacted { requested, compacted }.into());
            }

            let point = Point { applied: held.view.applied_index(), compacted, revision };
            let map = ShardMap::of(&*held.view)?;
            let own_keys = held.held.as_deref().cloned().unwrap_or_default();
            let lacked = SpanSet::all().without(&own_keys);
            let (own_sum, others_sum) =
                tokio::join!(sum(held, point, own_keys), self.sum_of_others(&map, point, lacked));
            let own_sum = own_sum?;
            if let Some(others_sum) = others_sum {
                let response = RevisionHash::of_sum(own_sum.wrapping_add(others_sum), compacted, revision);
                return Ok(Read { revision: current, response });
            }

            // Another attempt is made only after a change that may have caused the failure.
            let has_changed =
                self.shared.store.compacted() != compacted || *self.shared.shards.state().map != map;
            if !has_changed {
                break;
            }
        }
        Err(ShardError::Unreachable.into())
    }

    /// The sum for the keys that this member lacks; `None` if no replica of some shard gives its
    /// part. Each round asks one member for each missing shard, and a member that fails is not
    /// asked again.
    async fn sum_of_others(&self, map: &ShardMap, point: Point, mut lacked: SpanSet) -> Option<u64> {
        let mut total = 0_u64;
        // This member lacks the keys, so it is never asked.
        let mut failed = BTreeSet::from([NodeId(self.config.member_id)]);
        while !lacked.spans().is_empty() {
            let in_touch = &self.shared.shards.state().in_touch;
            let assigned = assign_shards(map, &lacked, in_touch, &failed)?;
            if assigned.is_empty() {
                return None;
            }

            let ask = |(member, spans): (NodeId, Vec<_>)| async move {
                let keys = SpanSet::from_iter(spans);
                (member, self.ask_for_sum(member, point, keys.clone()).await, keys)
            };
            for (member, sum, keys) in join_all(assigned.into_iter().map(ask)).await {
                match sum {
                    Some(sum) => {
                        total = total.wrapping_add(sum);
                        lacked = lacked.without(&keys);
                    }
                    None => {
                        failed.insert(member);
                    }
                }
            }
        }
        Some(total)
    }

    /// Asks one member for the sum of some keys; `None` if it refuses or falls silent.
    async fn ask_for_sum(&self, member: NodeId, point: Point, keys: SpanSet) -> Option<u64> {
        let id = synod_transport::random();
        let (caller, mut answers) = mpsc::channel(QUESTIONS_MAX);
        {
            let mut open = self.shared.shards.questions.open();
            // A question stays in the table after its end, until the next one removes it here.
            open.retain(|_, caller| !caller.is_closed());
            open.insert(id, caller);
        }
        let question = Question { id, point, keys }.into_frame();
        self.transport.upgrade()?.send(member.0, question).ok()?;
        loop {
            let Ok(Some(answer)) = timeout(PATIENCE, answers.recv()).await else { return None };
            match answer {
                Answer::StillWorking => {}
                Answer::Refused => return None,
                Answer::Sum(sum) => return Some(sum),
            }
        }
    }

    /// The sum that a peer has asked for; `None` if this member cannot give it, as when it lacks
    /// some of the keys or stays behind the peer.
    async fn sum_for_peer(&self, point: Point, keys: SpanSet) -> Option<u64> {
        self.shared.alarms.check_read().ok()?;
        let deadline = Instant::now() + PATIENCE;
        while self.shared.view().ok()?.applied_index() < point.applied {
            if Instant::now() > deadline {
                return None;
            }
            sleep(CHECK_APPLIED_EVERY).await;
        }
        let held = self.shared.held_view().ok()?;
        if !keys.spans().iter().all(|span| held.holds_span(span)) {
            return None;
        }
        sum(held, point, keys).await.ok()
    }

    fn send_frame(&self, peer: u64, frame: Bytes) {
        if let Some(transport) = self.transport.upgrade() {
            // The peer notices a lost frame by its timeout.
            let _ = transport.send(peer, frame);
        }
    }
}

/// Chooses a member to ask for each shard within `lacked`, and returns the shards by member. `None`
/// if all members that hold some shard, or are to hold it, have `failed`.
fn assign_shards(
    map: &ShardMap,
    lacked: &SpanSet,
    in_touch: &BTreeSet<NodeId>,
    failed: &BTreeSet<NodeId>,
) -> Option<BTreeMap<NodeId, Vec<Span>>> {
    let mut assigned: BTreeMap<NodeId, Vec<Span>> = BTreeMap::new();
    for (span, shard) in map.iter().filter(|(span, _)| lacked.covers(span)) {
        let candidates =
            shard.replicas.iter().chain(&shard.target).copied().filter(|id| !failed.contains(id));
        // The lowest cost wins. Its parts count in this order, and `false` is less than `true`.
        let cost = |id: &NodeId| {
            let is_out_of_touch = !in_touch.contains(id);
            let is_only_target = !shard.replicas.contains(id);
            let assigned_shards = assigned.get(id).map_or(0, Vec::len);
            (is_out_of_touch, is_only_target, assigned_shards)
        };
        let member = candidates.min_by_key(cost)?;
        assigned.entry(member).or_default().push(span);
    }
    Some(assigned)
}

/// Adds up the hashes of the versions of some keys, on a thread of its own.
async fn sum(held: HeldView, point: Point, keys: SpanSet) -> Result<u64, RequestError> {
    let add_up = move || {
        let sums = held.view.span_sums(keys.spans(), point.compacted, point.revision);
        sums.map(|sums| sums.into_iter().fold(0, u64::wrapping_add))
    };
    match background::run("synod-hash", add_up).await? {
        Some(sum) => Ok(sum?),
        None => Err(RequestError::Internal("hashing failed".to_owned())),
    }
}
