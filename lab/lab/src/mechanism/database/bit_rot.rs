//! [`BitRot`]: damages the stores of running members, such that every item keeps a sound copy.
//!
//! In half of these worlds all members have damaged values at once, each in other keys. In the
//! others, one member after the other loses values and whole blocks of any space, or all members
//! but one lose the same keys. A scrubber finds the damage after some time, unless a read, an entry
//! or a snapshot has met it before. A quarter of the worlds have hiccups instead: the same blocks
//! or values cannot be read at any member for a while, so that only the originals can bring them
//! back.
//!
//! Two checks are relaxed for these worlds. A read may fail at a member that has had damage, and a
//! write may lack its answer there. And a shard may be left with only a damaged holder, because
//! another one was removed or replaced. Or a damaged member waits at an entry for what the others
//! have compacted, while it has yet to apply what they have lost, and the only sound member needs a
//! snapshot. The same holds if all others have lost keys that were changed after that member fell
//! behind. Then an item has no sound copy: no repair is required, and a watch may end with an
//! error. The check of quotas allows for lost blocks in every world: they take no room, and the
//! compacted versions that only they point to stay until the repair.
//!
//! A change at the only holder of a shard gives up its lost keys, or is refused if it depends on
//! them. The oracle cannot know which keys these were, so the run ends there. The judge of the last
//! copy tests that case in every world. If only a value is lost, the run goes on, and the event of
//! its change may lack the previous value.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_database::node::{Node, Reply};
use synod_database::raft::{Mode, Role};
use synod_database::replica::{DamageReport, Replica};
use synod_database::watch::{WatchEnd, WatchOutput};
use synod_machine::NodeId;
use synod_sim::{Clients, Plan, Stream};
use synod_storage::kv::{MemoryKv, Span};
use synod_storage::mvcc::{KeyRange, RangeRequest};

use super::driver::{Driver, Start};
use super::nodes::Nodes;
use super::operator::changes_members;
use super::rot_orders::{Order, Orders, is_sound};
use super::scenario::{Scenario, has_shards};

/// Whether all members of a plan with bit rot are damaged at once.
pub fn is_everywhere(plan: &Plan) -> bool {
    Stream::named(plan.workload, "rot everywhere").below(2) == 0
}

/// Whether all members but one lose the same keys in a plan with bit rot. The spared one must keep
/// all keys, so it is neither removed nor without some shard.
pub fn is_shared(plan: &Plan) -> bool {
    let is_drawn = Stream::named(plan.workload, "shared rot").below(2) == 0;
    is_drawn && !is_everywhere(plan) && !has_shards(plan) && !changes_members(plan)
}

/// Whether a plan with bit rot has read errors that pass, in place of damage that stays.
pub fn has_hiccups(plan: &Plan) -> bool {
    Stream::named(plan.workload, "hiccups").below(4) == 0
}

/// The damage of a run.
pub struct BitRot {
    pub orders: Orders,
    is_everywhere: bool,
    is_shared: bool,
    has_hiccups: bool,
    /// Whether the present hiccup hits values.
    hides_values: bool,
    /// When the present hiccup ends.
    hiccup_ends: Option<Duration>,
    /// One tick in this many brings damage, and one in this many a scrub.
    ticks_between: (u64, u64),
    /// The member that was damaged last.
    victim: Option<NodeId>,
    /// All that were.
    damaged: BTreeSet<NodeId>,
    /// How often the store of each has been replaced in its present life.
    replaced: BTreeMap<NodeId, u64>,
    /// The result of [`lacks_sound_copy`] at the last tick.
    lacks_copy: bool,
    draw: Stream,
}

impl BitRot {
    /// The damage of a plan, if it has any.
    pub fn of(plan: &Plan) -> Option<BitRot> {
        let mut draw = Stream::named(plan.workload, "bit rot");
        (Scenario::of(plan) == Scenario::BitRot).then(|| BitRot {
            orders: Orders::default(),
            is_everywhere: is_everywhere(plan),
            is_shared: is_shared(plan),
            has_hiccups: has_hiccups(plan),
            hides_values: false,
            hiccup_ends: None,
            ticks_between: (*draw.pick(&[1, 2, 6]), *draw.pick(&[2, 8, 40])),
            victim: None,
            damaged: BTreeSet::new(),
            replaced: BTreeMap::new(),
            lacks_copy: false,
            draw,
        })
    }

    /// Damages and scrubs at each tick. While the world `heals`, it only scrubs.
    pub fn tick(
        &mut self,
        view: &dyn Nodes,
        members: &[NodeId],
        heals: bool,
        driver: &mut Driver,
        clients: &mut Clients<Node>,
    ) {
        self.lacks_copy = lacks_sound_copy(view, members);
        let nodes = view.ids();
        if self.hiccup_ends.take_if(|end| heals || *end <= view.time()).is_some() {
            nodes.iter().for_each(|node| self.order(*node, Order::EndOfHiccup));
            self.hides_values = false;
        }
        self.count_replacements(view, driver);
        for (node, replica) in nodes.iter().filter_map(|node| Some((*node, view.replica(*node)?))) {
            if replica.is_damaged() && replica.damage().must_recover {
                driver.count("damage.directories given up");
                return driver.restart(node, Start::Rejoined);
            }
            if !is_sound(replica) && (heals || self.draw.below(self.ticks_between.1) == 0) {
                self.order(node, Order::Scrub);
                // The worker needs a job.
                driver.read(node, clients);
            }
        }
        let has_lost_data = members.iter().any(|node| driver.has_lost_data(*node));
        if heals || has_lost_data || view.time() < Duration::from_secs(1) {
            return;
        }
        let is_over = |node: NodeId| view.replica(node).is_some_and(is_sound) && !self.orders.waits_for(node);
        if self.has_hiccups {
            if self.hiccup_ends.is_none() && members.iter().all(|node| is_over(*node)) {
                self.begin_hiccup(view.time(), members, driver);
            }
            return;
        }
        if self.is_shared {
            if members.iter().all(|node| is_over(*node)) && self.draw.below(self.ticks_between.0 * 2) == 0 {
                self.strike_all_but_one(members, driver);
            }
            return;
        }
        let victim = self.victim.filter(|victim| !self.is_everywhere && !is_over(*victim));
        let node = victim.unwrap_or_else(|| *self.draw.pick(members));
        // A member that is damaged again and again would never be the only one.
        if self.draw.below(self.ticks_between.0) > 0 || (victim.is_some() && self.draw.below(3) > 0) {
            return;
        }
        for _ in 0..self.draw.between(1, 4) {
            let (order, name) = match self.draw.below(2) {
                _ if self.is_everywhere => (Order::Value(node.0 - 1, nodes.len() as u64), "damage.values"),
                0 => (Order::Value(0, 1), "damage.values"),
                _ => (Order::Block, "damage.blocks"),
            };
            self.order(node, order);
            driver.count(name);
        }
        self.victim = Some(node);
        self.damaged.insert(node);
    }

    fn count_replacements(&mut self, view: &dyn Nodes, driver: &mut Driver) {
        for node in &self.damaged {
            let replaced = view.replica(*node).map_or(0, |replica| replica.damage().replaced);
            if self.replaced.insert(*node, replaced).unwrap_or(0) < replaced {
                driver.count("damage.stores replaced");
            }
        }
    }

    fn strike_all_but_one(&mut self, members: &[NodeId], driver: &mut Driver) {
        let spared = *self.draw.pick(members);
        let seed = self.draw.bits();
        for node in members.iter().filter(|node| **node != spared) {
            self.orders.add(*node, Order::Keys, seed);
            self.damaged.insert(*node);
        }
        driver.count("damage.blocks at all members but one");
    }

    fn begin_hiccup(&mut self, now: Duration, members: &[NodeId], driver: &mut Driver) {
        for _ in 0..self.draw.between(1, 3) {
            let seed = self.draw.bits();
            let order = if seed.is_multiple_of(3) { Order::ValueHiccup } else { Order::Hiccup };
            self.hides_values |= matches!(order, Order::ValueHiccup);
            members.iter().for_each(|node| self.orders.add(*node, order, seed));
        }
        self.damaged.extend(members);
        self.hiccup_ends = Some(now + Duration::from_millis(*self.draw.pick(&[200, 1_000, 4_000])));
        driver.count("damage.hiccups at all members");
    }

    fn order(&mut self, node: NodeId, order: Order) {
        self.orders.add(node, order, self.draw.below(u64::MAX));
    }

    /// Whether a damaged member has given up lost keys of a shard that no other member has, running
    /// or down, or has refused a change and cannot read such a shard. The rest is left to the checks.
    pub fn has_lost_last_copy(&self, view: &dyn Nodes, members: &[NodeId]) -> bool {
        self.damaged.iter().any(|node| {
            let Some(replica) = view.replica(*node).filter(|it| it.is_divided() && it.is_damaged()) else {
                return false;
            };
            let report = replica.damage();
            let is_concerned = |span: &Span| {
                let may_have_refused = report.refused > 0 && has_unreadable_keys(replica, span);
                may_have_refused || report.last_given_up.as_ref().is_some_and(|it| it.overlaps(span))
            };
            last_copies(*node, replica, view, members).any(|span| is_concerned(&span))
        })
    }

    /// The keys whose values may be unreadable at every member now: all keys in a hiccup, and else
    /// the shards whose last copy is at a damaged member. It reads no value, since that would find
    /// damage for the member.
    pub fn unreadable_spans(&self, view: &dyn Nodes, members: &[NodeId]) -> Vec<Span> {
        if self.hides_values {
            return vec![KeyRange::all().span()];
        }
        let mut spans = Vec::new();
        for node in &self.damaged {
            if let Some(replica) = view.replica(*node).filter(|it| it.is_divided() && it.is_damaged()) {
                let last = last_copies(*node, replica, view, members);
                spans.extend(last.filter(|span| replica.held_keys().covers(span)));
            }
        }
        spans
    }

    /// Whether a reply only says that damage was met. Its client learns nothing from it.
    pub fn explains(&self, from: NodeId, reply: &Reply, has_shards: bool) -> bool {
        let error = match reply {
            Reply::Read { answer: Err(error), .. } | Reply::Applied { outcome: Err(error), .. } => {
                error.to_string()
            }
            Reply::Watch(WatchOutput::Canceled { reason: WatchEnd::Refused(error), .. })
                if self.lacks_copy =>
            {
                error.clone()
            }
            _ => return false,
        };
        let may_meet = self.damaged.contains(&from) || (has_shards && !self.damaged.is_empty());
        may_meet && error.contains("bad data on disk")
    }
}

/// Whether a member has asked in vain for what it has lost, and is the only one to hold some shard.
/// Or whether the only sound members are behind the leader's log, while one of the others waits at
/// an entry, or all of them lack keys.
pub fn lacks_sound_copy(view: &dyn Nodes, members: &[NodeId]) -> bool {
    let replicas = || members.iter().filter_map(|node| view.replica(*node));
    // What the sweep ends needs no other copy.
    let needs_copy = |report: DamageReport| report.is_unrepaired && !report.damage.awaits_sweep;
    let (damaged, sound): (Vec<NodeId>, _) =
        members.iter().partition(|node| view.replica(**node).is_some_and(|it| needs_copy(it.damage())));
    let log = |node: &NodeId| view.node(*node).map(|it| it.raft().log());
    // Only a leader sends entries, even if the log of a follower reaches further back.
    // It may never commit an entry of its term, since members that wait take no further ones.
    let leads = |node: &NodeId| view.node(*node).is_some_and(|it| it.raft().role() == Role::Leader);
    let leader = damaged.iter().find(|node| leads(node)).and_then(|node| view.node(*node));
    let senders = damaged.iter().filter(|node| leader.is_none() || leads(node));
    let base = senders.filter_map(log).map(|log| log.base().index).min();
    let needs_snapshot = |node: &NodeId| {
        // A log that reaches beyond the base may end in entries of a former leader.
        let progress = leader.and_then(|it| it.raft().progress()?.get(node));
        let is_offered_one = progress.is_some_and(|it| matches!(it.mode, Mode::Snapshot(_)));
        is_offered_one || log(node).is_some_and(|log| Some(log.last().index) < base)
    };
    let waits = replicas().any(|replica| replica.damage().stalled_at.is_some());
    let lacks_keys = |node: &NodeId| view.replica(*node).is_some_and(|it| it.damage().damage.newest > 0);
    let needs_sound_member = waits || damaged.iter().all(lacks_keys);
    if needs_sound_member && damaged.len() > 1 && !sound.is_empty() && sound.iter().all(needs_snapshot) {
        return true;
    }
    let mut divided = replicas().filter(|replica| replica.is_divided() && needs_copy(replica.damage()));
    divided.any(|replica| is_only_holder(replica, view, members))
}

/// The shards in the map of the member `node` that no other member has, running or down.
fn last_copies(
    node: NodeId,
    replica: &Replica<MemoryKv>,
    view: &dyn Nodes,
    members: &[NodeId],
) -> impl Iterator<Item = Span> {
    replica.shard_map().iter().filter_map(move |(span, shard)| {
        let mut others = members.iter().filter(|other| **other != node);
        let is_last = others.all(|other| !shard.replicas.contains(other) && !holds(view, *other, &span));
        is_last.then_some(span)
    })
}

/// Whether a replica holds these keys, and meets damage among them.
fn has_unreadable_keys(replica: &Replica<MemoryKv>, span: &Span) -> bool {
    let range = KeyRange::from(span.clone());
    let read = || replica.view().range(&RangeRequest { range, ..RangeRequest::default() });
    replica.held_keys().covers(span) && read().is_err_and(|error| error.is_damage())
}

/// Whether a member runs, and holds these keys.
fn holds(view: &dyn Nodes, node: NodeId, span: &Span) -> bool {
    view.replica(node).is_some_and(|replica| replica.held_keys().covers(span))
}

/// Whether a replica holds a shard that no other running member holds.
fn is_only_holder(replica: &Replica<MemoryKv>, view: &dyn Nodes, members: &[NodeId]) -> bool {
    let mut own = replica.shard_map().iter().filter(|(span, _)| replica.held_keys().covers(span));
    own.any(|(span, _)| members.iter().filter(|node| holds(view, **node, &span)).count() == 1)
}
