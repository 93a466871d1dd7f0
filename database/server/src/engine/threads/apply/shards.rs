//! Follows the replica's shards on the apply thread: publishes them, logs their changes, and
//! updates their metrics.
//!
//! An *examination* compares each shard with what the last one has found. It also renews the
//! *outlook*, the replica's view of the other replicas, of the zones and of the planner, which
//! `synod status` and `synod shard` show.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_database::raft;
use synod_database::replica::Replica;
use synod_database::shard_map::{Intents, Shard, ShardMap, SpanSet};
use synod_datadir::Engine;
use synod_machine::NodeId;
use synod_storage::kv::Span;

use super::outlook::outlook_of;
use crate::engine::state::Shared;
use crate::engine::state::shards::{LACKS_ROOM, ShardsOutlook, ShardsState};
use crate::health::CUT_OFF;
use crate::metrics::signed;
use crate::proto::summary::{Obstacle, Outlook};
use crate::text::shorten;

/// How often the shards are examined while the map stays the same.
const EXAMINE_EVERY: Duration = Duration::from_millis(90);
/// How often the outlook is renewed. That takes longer with many shards.
const OUTLOOK_EVERY: Duration = Duration::from_millis(500);
/// The characters of a key that a log line shows.
const KEY_CHARACTERS_MAX: usize = 64;

/// The state of the shards as it was reported last, so that only changes are logged.
pub struct Reporter {
    /// Whether this member's copies wait for room.
    lacks_room: bool,
    map: Arc<ShardMap>,
    examined_at: Instant,
    /// When the replica was last told about the disk.
    disk_seen_at: Instant,
    outlook: LastOutlook,
    /// The keys that this member holds.
    held: SpanSet,
    /// The keys that this member shall hold, and lacks.
    lacked: SpanSet,
    /// The keys whose shards take no changes.
    unavailable: SpanSet,
    /// The unavailable keys whose absent replicas are being replaced.
    under_repair: SpanSet,
}

struct LastOutlook {
    outlook: Arc<ShardsOutlook>,
    taken_at: Instant,
    /// The log index of the plan to which it belongs.
    planned: raft::Index,
}

/// Whether a shard takes changes, judged by the members that are in touch with this one.
struct Availability {
    replicas: usize,
    /// The number of those that are in touch.
    answering: usize,
    is_unavailable: bool,
    /// Whether it is unavailable, and its absent replicas are being replaced.
    is_under_repair: bool,
}

impl Availability {
    fn of(map: &ShardMap, shard: &Shard, in_touch: &BTreeSet<NodeId>) -> Availability {
        let replicas = shard.replicas.len();
        let answering = shard.replicas.intersection(in_touch).count();
        let is_unavailable = map.is_divided() && answering <= replicas / 2;
        let is_under_repair = is_unavailable && answering > 0 && shard.target.is_subset(in_touch);
        Availability { replicas, answering, is_unavailable, is_under_repair }
    }
}

impl Reporter {
    /// Publishes the state of a replica that was just opened.
    pub fn new(replica: &Replica<Engine>, shared: &Shared) -> Reporter {
        let mut reporter = Reporter {
            lacks_room: false,
            map: Arc::new(replica.shard_map().clone()),
            examined_at: Instant::now(),
            disk_seen_at: Instant::now(),
            outlook: LastOutlook {
                outlook: Arc::default(),
                taken_at: Instant::now(),
                planned: raft::Index(0),
            },
            held: replica.held_keys().clone(),
            lacked: SpanSet::default(),
            unavailable: SpanSet::default(),
            under_repair: SpanSet::default(),
        };
        shared.shards.set_may_be_divided(replica.is_divided());
        reporter.examine(replica, shared);
        reporter
    }

    /// Logs and publishes what a job has changed, and from time to time tells the replica of a
    /// divided keyspace how full the disk is. Call this after each job, which began at `now`.
    pub fn follow(&mut self, replica: &mut Replica<Engine>, shared: &Shared, now: Instant) {
        if let Some(reason) = replica.take_last_step() {
            let name = |id| match replica.attributes().get(&id) {
                Some(attributes) => attributes.name.clone(),
                None => format!("{:x}", id.0),
            };
            tracing::info!("the planner has taken a step: {}", reason.text(&name));
        }
        if replica.is_divided() && now >= self.disk_seen_at + EXAMINE_EVERY {
            self.disk_seen_at = now;
            replica.set_disk(*shared.store.space.disk.borrow());
        }

        let map = replica.shard_map();
        // Readers assume that this member holds all keys while this flag is unset. So it is set
        // before each job whose entries may divide the keyspace, and is unset here if they have
        // not. But in a damaged store such an entry may still wait. The job that repairs the store
        // then applies it without setting the flag, so the flag stays set while there is damage.
        shared.shards.set_may_be_divided(map.is_divided() || replica.is_damaged());
        let has_changed = map.version != self.map.version;
        if has_changed {
            let was_moving = is_moving(&self.map);
            self.map = Arc::new(map.clone());
            if was_moving && !is_moving(map) && shared.raft_status().leader == Some(replica.node()) {
                tracing::info!("all shards are where the plan wants them");
            }
        }
        if has_changed || (map.is_divided() && now >= self.examined_at + EXAMINE_EVERY) {
            self.examined_at = now;
            self.examine(replica, shared);
        }
        self.report_room(replica);
    }

    fn report_room(&mut self, replica: &Replica<Engine>) {
        let is_copying = !self.lacked.spans().is_empty();
        let me = replica.node();
        // Some shards are copied however full the member is, and so never wait for room.
        let waits = |shard: &Shard| shard.names(me) && !shard.needs_copy_at(me, |id| replica.is_in_touch(id));
        let lacks_room = is_copying && replica.lacks_room_for_copies() && self.map.shards.iter().any(waits);
        if self.lacks_room != lacks_room {
            self.lacks_room = lacks_room;
            if lacks_room {
                tracing::warn!("this member stops copying shards: {LACKS_ROOM}");
            } else if is_copying {
                tracing::info!("this member has room again, and goes on copying shards");
            }
        }
    }

    /// Logs what has changed for each shard, updates the metrics, and publishes the state.
    fn examine(&mut self, replica: &Replica<Engine>, shared: &Shared) {
        let map = Arc::clone(&self.map);
        let held = replica.held_keys();
        let me = replica.node();
        let members = map.shards.iter().flat_map(|shard| shard.replicas.union(&shard.target));
        let mut in_touch: BTreeSet<_> = members.copied().collect();
        in_touch.retain(|member| replica.is_in_touch(*member));

        let mut lacked = Vec::new();
        let mut unavailable = Vec::new();
        let mut under_repair = Vec::new();
        let mut held_count = 0;
        for (span, shard) in map.iter() {
            let is_held = held.covers(&span);
            let lacks = shard.names(me) && !is_held;
            self.log_holding(&span, shard.names(me), is_held);
            let availability = Availability::of(&map, shard, &in_touch);
            self.log_availability(&span, &availability);

            held_count += u64::from(is_held);
            if availability.is_under_repair {
                under_repair.push(span.clone());
            }
            if lacks {
                lacked.push(span.clone());
            }
            if availability.is_unavailable {
                unavailable.push(span);
            }
        }

        let replicas = |state| shared.metrics.shard_replicas.get_or_create(&[("state", state)]).clone();
        replicas("held").set(signed(held_count));
        replicas("copying").set(signed(lacked.len() as u64));
        shared.metrics.health.set_restoring_shards(map.is_divided() && replica.is_restoring_shards());
        shared.metrics.shards_unavailable.set(signed(unavailable.len() as u64));

        self.lacked = lacked.into_iter().collect();
        self.unavailable = unavailable.into_iter().collect();
        self.under_repair = under_repair.into_iter().collect();
        if self.held != *held {
            self.held.clone_from(held);
            // The shared view includes the held keys, so readers need a new one.
            shared.store.publish(replica.revision(), replica.compacted());
        }

        let copies = replica.copy_progress();
        self.review_outlook(replica, shared);
        shared.shards.state.send_replace(Arc::new(ShardsState {
            map,
            in_touch,
            copies,
            lacks_room: self.lacks_room,
            auto: replica.auto_mode(),
            bytes: replica.shard_bytes(),
            outlook: Arc::clone(&self.outlook.outlook),
        }));
    }

    /// Logs if this member has begun or ended a copy of a shard since the last examination, or has
    /// dropped the shard. `is_named` says whether the map lists it as a replica or in the target.
    fn log_holding(&self, span: &Span, is_named: bool, is_held: bool) {
        let keys = || describe(span);
        let lacked_before = self.lacked.covers(span);
        let lacks_now = is_named && !is_held;
        match (lacked_before, lacks_now) {
            (false, true) => tracing::info!("this member begins to copy the shard {}", keys()),
            (true, false) if is_named => tracing::info!("this member has copied the shard {}", keys()),
            (true, false) => tracing::info!("this member gives up its copy of the shard {}", keys()),
            _ if self.held.covers(span) && !is_held => {
                tracing::info!("this member drops the shard {}, which others hold now", keys());
            }
            _ => {}
        }
    }

    /// Logs how the availability of a shard has changed since the last examination.
    fn log_availability(&self, span: &Span, availability: &Availability) {
        let Availability { replicas, answering, is_unavailable, is_under_repair } = *availability;
        let keys = || describe(span);
        let was_unavailable = self.unavailable.covers(span);
        match (was_unavailable, is_unavailable) {
            (false, true) => tracing::warn!(
                "{answering} of {replicas} replicas of the shard {} are in touch, so it takes no changes; start the others",
                keys()
            ),
            (true, false) => tracing::info!("the shard {} takes changes again", keys()),
            _ => {}
        }
        if is_under_repair && !self.under_repair.covers(span) {
            tracing::info!("other members replace the absent replicas of the shard {}", keys());
        }
    }

    /// Renews the outlook of a divided keyspace if it is out of date, with its metrics.
    fn review_outlook(&mut self, replica: &Replica<Engine>, shared: &Shared) {
        let LastOutlook { outlook: before, taken_at, planned } = &self.outlook;
        let is_current = *planned == self.map.planned
            && self.examined_at < *taken_at + OUTLOOK_EVERY
            && shows_intents(&before.summary, replica.intents());
        if !self.map.is_divided() || is_current {
            return;
        }

        let outlook = outlook_of(replica);
        match (before.summary.is_cut_off, outlook.summary.is_cut_off) {
            (false, true) => tracing::warn!("{CUT_OFF}; check its links to the other members"),
            (true, false) => tracing::info!("this member reaches the same shards as the leader again"),
            _ => {}
        }
        shared.metrics.health.set_cut_off(outlook.summary.is_cut_off);
        if before.summary.obstacles != outlook.summary.obstacles {
            let set_waiting = |obstacle: &Obstacle, count: usize| {
                let labels = [("need", obstacle.need.clone()), ("reason", obstacle.reason.clone())];
                shared.metrics.shards_waiting.get_or_create(&labels).set(signed(count as u64));
            };
            for obstacle in &before.summary.obstacles {
                set_waiting(obstacle, 0);
            }
            for obstacle in &outlook.summary.obstacles {
                set_waiting(obstacle, obstacle.ranks.len());
            }
        }
        self.outlook =
            LastOutlook { outlook: Arc::new(outlook), taken_at: self.examined_at, planned: self.map.planned };
    }
}

/// Whether an outlook names exactly the members that are leaving or away. If not, it must be
/// renewed without delay: an operator who has announced one absence may ask at once whether another
/// member can stop.
fn shows_intents(outlook: &Outlook, intents: &Intents) -> bool {
    outlook.leaving.iter().eq(intents.leaving.iter().map(|id| &id.0))
        && outlook.away_seconds.keys().eq(intents.away.keys().map(|id| &id.0))
}

fn is_moving(map: &ShardMap) -> bool {
    map.shards.iter().any(|Shard { replicas, target, .. }| replicas != target)
}

/// Such as `from "/a/" to "/b/"`.
fn describe(span: &Span) -> String {
    let quoted = |key: &[u8]| format!("\"{}\"", shorten(key, KEY_CHARACTERS_MAX));
    let start = if span.start.is_empty() { "the first key".to_owned() } else { quoted(&span.start) };
    format!("from {start} to {}", span.end.as_deref().map_or("the last key".to_owned(), quoted))
}
