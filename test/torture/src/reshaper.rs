//! An operator who splits, merges and moves shards all the time, whatever faults there are.
//!
//! The boundaries lie among the keys of all clients, so that their ranges, transactions, watches
//! and leases span several shards. A change does not wait for the copies of the one before. With
//! `--planner` the operator rests for most of the time, and the cluster's own planner acts.

use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_load::Rng;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::journal::Shared;
use crate::shards::{ShardList, Shards};
use crate::stop_flag::StopFlag;
use crate::{lease_holder, workload};

/// The number of shards stays around these.
const SHARDS_MIN: usize = 4;
const SHARDS_MAX: usize = 10;
/// The longest pause between two changes, in milliseconds.
const PAUSE_MAX_MS: u64 = 800;
/// Beside the planner, the operator acts in the first seconds of each period.
const ACTS_FOR: Duration = Duration::from_secs(10);
const PERIOD: Duration = Duration::from_secs(300);
/// How often a pause tries to turn the planner off.
const ATTEMPTS_MAX: usize = 6;
/// Spreads the present shards over the present members.
pub const REBALANCE: &str = "rebalance --keep-boundaries";

#[derive(Clone, Debug)]
pub struct Reshaper {
    pub shards: Shards,
    shared: Shared,
    /// Locked during a change. It says whether the cluster has the mode of this run.
    turn: Arc<Mutex<bool>>,
    /// When the run began, if the planner is on.
    planner_since: Option<Instant>,
}

impl Reshaper {
    pub fn new(shards: Shards, shared: Shared, has_planner: bool) -> Self {
        Self { shards, shared, turn: Arc::default(), planner_since: has_planner.then(Instant::now) }
    }

    /// Changes the shards until `stop` is set.
    pub async fn run(self, mut rng: Rng, stop: StopFlag) {
        let mut before: Option<ShardList> = None;
        let mut has_unpinned = false;
        // A restored cluster may have another mode.
        *self.turn.lock().await = false;
        while !stop.is_set() {
            tokio::time::sleep(rng.milliseconds(0, PAUSE_MAX_MS)).await;
            let mut has_mode = self.turn.lock().await;
            let Ok(list) = self.shards.list().await else { continue };
            if !*has_mode && list.is_divided {
                *has_mode = self.shards.set_auto(self.planner_since.map_or("repair", |_| "on")).await.is_ok();
            }
            let is_late = |since: Instant| since.elapsed().as_secs() % PERIOD.as_secs() > ACTS_FOR.as_secs();
            let rests = list.is_planned() && self.planner_since.is_some_and(is_late);
            has_unpinned = rests && (has_unpinned || self.shards.unpin().await.is_ok());
            if let Some(before) = before.replace(list.clone()) {
                self.count_changes(&before, &list);
                let targets =
                    |list: &ShardList| Vec::from_iter(list.shards.iter().map(|shard| shard.target.clone()));
                if rests && targets(&before) != targets(&list) {
                    self.shared.count("plans while the operator rested");
                }
            }
            let Some(change) = choose(&list, &mut rng).filter(|_| !rests) else { continue };
            if self.shards.change(&change).await.is_err() {
                self.shared.count("changes of shards that failed");
            }
        }
    }

    /// Waits for the current change, and turns the planner off. No further change begins until the
    /// result is dropped.
    pub async fn pause(self) -> OwnedMutexGuard<bool> {
        let mut has_mode = self.turn.lock_owned().await;
        *has_mode = false;
        for _ in 0..ATTEMPTS_MAX {
            if self.shards.set_auto("off").await.is_ok() {
                break;
            }
        }
        has_mode
    }

    /// Counts the changes that have taken effect.
    fn count_changes(&self, before: &ShardList, now: &ShardList) {
        let mut journal = self.shared.journal();
        let find = |list: &ShardList, start: &[u8]| list.shards.iter().position(|shard| shard.start == start);
        for shard in &now.shards {
            let Some(former) = find(before, &shard.start) else {
                journal.add("shards split", 1);
                continue;
            };
            let new = shard.replicas.iter().filter(|name| !before.shards[former].replicas.contains(name));
            journal.add("replicas copied", new.count() as u64);
        }
        let gone = before.shards.iter().filter(|shard| find(now, &shard.start).is_none());
        journal.add("shards merged", gone.count() as u64);
    }
}

/// The arguments of the next command, if the choice fits the shards.
fn choose(list: &ShardList, rng: &mut Rng) -> Option<String> {
    let count = list.shards.len();
    if count < SHARDS_MIN {
        let mut keys: Vec<String> = (count..SHARDS_MIN).filter_map(|_| new_boundary(list, rng)).collect();
        keys.sort();
        keys.dedup();
        return (!keys.is_empty()).then(|| format!("split {}", keys.join(" ")));
    }
    if !list.is_planned() || rng.percent(5) {
        return Some(REBALANCE.to_owned());
    }
    let pairs = || list.shards.windows(2).enumerate();
    match rng.below(100) {
        0..25 if count < SHARDS_MAX => Some(format!("split {}", new_boundary(list, rng)?)),
        0..60 => {
            // Only shards at the same members can be merged, so the closest neighbours come
            // together.
            let apart =
                |left: &[String], right: &[String]| left.iter().filter(|name| !right.contains(name)).count();
            let (rank, pair) =
                pairs().min_by_key(|(_, pair)| (apart(&pair[0].target, &pair[1].target), rng.below(100)))?;
            if pair[0].target == pair[1].target {
                return (pair[0].replicas == pair[1].replicas).then(|| format!("merge {}", rank + 1));
            }
            move_to(list, rank + 1, &pair[0].target, rng)
        }
        _ => {
            let (rank, to) = (rng.index(count), &list.members[rng.index(list.members.len())]);
            move_to(list, rank, std::slice::from_ref(to), rng)
        }
    }
}

/// Moves one copy of a shard to one of the wanted members, from a member that is not wanted.
fn move_to(list: &ShardList, rank: usize, wanted: &[String], rng: &mut Rng) -> Option<String> {
    let target = &list.shards[rank].target;
    let to = wanted.iter().find(|name| !name.is_empty() && !target.contains(name))?;
    let from = target.iter().filter(|name| !wanted.contains(name)).min_by_key(|_| rng.below(100))?;
    Some(format!("move {} --from {from} --to {to}", rank + 1))
}

/// A key among those of the clients, unless a shard begins there.
fn new_boundary(list: &ShardList, rng: &mut Rng) -> Option<String> {
    let keys = workload::keys();
    let key = match rng.below(100) {
        0..55 => keys.key(rng.below(keys.count)),
        55..80 => workload::large_key(rng),
        _ => format!("{}{}", lease_holder::PREFIX, rng.below(4)),
    };
    (list.shard_of(&key).start != key.as_bytes()).then_some(key)
}
