//! [`Planner`]: the operator of the shards, who changes the map while clients work and nodes fail.
//!
//! It divides the keyspace at the beginning or in the middle of a run. Then it splits, merges and
//! moves shards and changes their number of copies, without waiting for earlier moves. It takes
//! shards away from members that are known to be gone, also after the faults. Now and then it changes
//! the mode of the cluster's own planner, or announces an intent. In a strained world it only
//! divides the keyspace, and turns that planner on.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use synod_database::auth::{Caller, ROOT};
use synod_database::change::Change;
use synod_database::node::{Command, Node, Reply};
use synod_database::shard_map::{self, AutoMode, IntentChange, ShardChange, ShardMap};
use synod_machine::{NodeId, RequestId};
use synod_sim::{Clients, Plan, Stream};

use super::{COPIES_MAX, Layout};
use crate::mechanism::database::workload::{Keys, LANE};

/// How often the planner looks at the map.
pub const LOOK_EVERY: Duration = Duration::from_millis(100);
/// How long it waits for an answer.
const PATIENCE: Duration = Duration::from_secs(2);
/// After the faults, the operator pauses each time that it has requested this many repairs. The
/// cluster's planner may keep undoing them, if it knows that a member has recovered. The operator
/// learns that only at a tick at which the member has the last plan on disk, and regular plans can
/// fall just before every tick.
const REPAIRS_IN_A_ROW_MAX: u32 = 100;
const PAUSE_AFTER_REPAIRS: Duration = Duration::from_secs(5);
/// The name of the errand that sets the mode.
const MODES: &str = "shards.changes of the mode";

/// Changes the shard map.
pub struct Planner {
    layout: Layout,
    keys: Keys,
    draw: Stream,
    intents: Stream,
    /// The time of the next errand.
    next_at: Duration,
    /// The longest pause between two errands.
    pause_max: Duration,
    /// Whether it leaves the shards to the cluster, and whether it has done so.
    is_leaving: bool,
    has_left: bool,
    /// The repairs that it has requested after the faults, since its last pause, done or not.
    repairs_in_a_row: u32,
    /// The end of that pause.
    paused_until: Duration,
    /// The request in progress, with its time and the name of its errand.
    waiting: Option<(RequestId, Duration, &'static str)>,
}

impl Planner {
    /// The planner of a world with shards.
    pub fn new(plan: &Plan, keys: Keys) -> Option<Planner> {
        let layout = Layout::of(plan)?;
        let mut draw = Stream::named(plan.workload, "planner");
        // The time does not depend on the length of the run, which shrinking changes.
        let next_at = Duration::from_millis(if draw.below(3) == 0 { draw.between(500, 3_000) } else { 0 });
        let pause_max = Duration::from_millis(*draw.pick(&[300, 1_500, 1_500, 6_000]));
        Some(Planner {
            layout,
            keys,
            draw,
            intents: Stream::named(plan.workload, "intents"),
            next_at,
            pause_max,
            is_leaving: false,
            has_left: false,
            repairs_in_a_row: 0,
            paused_until: Duration::ZERO,
            waiting: None,
        })
    }

    /// Makes it divide the keyspace at once, turn the cluster's planner on, and leave.
    pub fn leave_early(&mut self) {
        (self.layout.shards, self.is_leaving) = (2, true);
        (self.next_at, self.pause_max) = (Duration::ZERO, Duration::ZERO);
    }

    /// Requests a plan if one is due. Only the `usable` members get shards. After the faults there
    /// are no errands, only repairs.
    pub fn act(&mut self, map: &ShardMap, usable: &[NodeId], is_healed: bool, clients: &mut Clients<Node>) {
        let now = clients.now().since_start();
        if usable.is_empty()
            || self.has_left
            || now < self.paused_until
            || self.waiting.is_some_and(|(_, since, _)| now < since + PATIENCE)
        {
            return;
        }
        if map.is_divided()
            && !is_healed
            && now >= self.next_at
            && (self.is_leaving || self.draw.below(8) == 0)
        {
            let modes = [AutoMode::On, AutoMode::On, AutoMode::Repair, AutoMode::Off];
            let mode = if self.is_leaving { AutoMode::On } else { *self.draw.pick(&modes) };
            return self.request(ShardChange::Auto(mode), MODES, usable, clients);
        }
        if map.is_divided() && !is_healed && now >= self.next_at && self.intents.below(8) == 0 {
            let (mut change, member) = (IntentChange::default(), *self.intents.pick(usable));
            change.removed.leaving.extend(usable);
            match self.intents.below(3) {
                0 => change.added.leaving.extend([member]),
                1 => change.added.away.extend([(member, self.intents.between(1, 4))]),
                _ => change.added.pinned.extend([self.intents.pick(&map.shards).start.clone()]),
            }
            return self.request(ShardChange::Intend(change.into()), "shards.intents", usable, clients);
        }
        let mut plan = map.unchanged();
        let errand = if !is_healed && now >= self.next_at {
            self.draw_errand(map, &mut plan, usable)
        } else if map.is_divided() && !map.shards.iter().all(|it| is_full(&it.target, map.copies, usable)) {
            "shards.repairs"
        } else {
            return;
        };
        for (_, target) in &mut plan.shards {
            self.fill(target, plan.copies, usable);
        }
        self.request(ShardChange::Plan(plan), errand, usable, clients);
        if is_healed {
            self.count_repair(now);
        }
    }

    fn count_repair(&mut self, now: Duration) {
        self.repairs_in_a_row += 1;
        if self.repairs_in_a_row == REPAIRS_IN_A_ROW_MAX {
            self.repairs_in_a_row = 0;
            self.paused_until = now + PAUSE_AFTER_REPAIRS;
        }
    }

    fn request(
        &mut self,
        change: ShardChange,
        errand: &'static str,
        usable: &[NodeId],
        clients: &mut Clients<Node>,
    ) {
        let command = Command::Propose(Change::Shards(Caller::certified(ROOT), change));
        self.waiting =
            Some((clients.send(LANE, *self.draw.pick(usable), command), clients.now().since_start(), errand));
    }

    /// Whether the planner awaits the answer to this request.
    pub fn awaits(&self, id: RequestId) -> bool {
        self.waiting.is_some_and(|(waiting, ..)| waiting == id)
    }

    /// Takes the answer that it waited for. Returns the name of the errand if it was done.
    pub fn answered(&mut self, reply: &Reply, now: Duration) -> Option<&'static str> {
        let (.., errand) = self.waiting.take().filter(|_| *reply == Reply::Completed)?;
        self.has_left = self.is_leaving && errand == MODES;
        self.next_at = now + self.draw.duration(Duration::ZERO, self.pause_max);
        Some(errand)
    }

    /// Changes a plan, and returns the name of the change. Targets may be left too small or large.
    fn draw_errand(&mut self, map: &ShardMap, plan: &mut shard_map::Plan, usable: &[NodeId]) -> &'static str {
        if !map.is_divided() {
            plan.copies = self.layout.copies as u32;
            let shards = self.draw.between(self.layout.shards.div_ceil(2), self.layout.shards);
            plan.shards = vec![Default::default()];
            (1..shards).for_each(|_| self.split(plan));
            return "shards.divisions";
        }
        let rank = self.draw.below(plan.shards.len() as u64) as usize;
        match self.draw.below(10) {
            0 | 1 if (plan.shards.len() as u64) < self.layout.shards => {
                self.split(plan);
                "shards.splits"
            }
            2..=4 if rank > 0 && map.shards[rank - 1].replicas == map.shards[rank].replicas => {
                plan.shards.remove(rank);
                "shards.merges"
            }
            2..=4 if rank > 0 => {
                // Only shards at the same members can be merged.
                plan.shards[rank].1 = plan.shards[rank - 1].1.clone();
                "shards.moves"
            }
            5 => {
                plan.copies = self.draw.between(self.layout.copies, COPIES_MAX) as u32;
                "shards.changes of copies"
            }
            6 => {
                plan.shards.iter_mut().for_each(|(_, target)| target.clear());
                "shards.rebalances"
            }
            _ => {
                let target = &mut plan.shards[rank].1;
                self.drop_one(target);
                target.insert(*self.draw.pick(usable));
                "shards.moves"
            }
        }
    }

    /// Adds a boundary: at a key, right after one, or at a prefix.
    fn split(&mut self, plan: &mut shard_map::Plan) {
        let key = self.keys.draw(&mut self.draw);
        let start = match self.draw.below(6) {
            0 => key.slice(..2),
            1 => Bytes::from([&key[..], b"\0"].concat()),
            _ => key,
        };
        if let Err(rank) = plan.shards.binary_search_by(|(other, _)| other.cmp(&start)) {
            plan.shards.insert(rank, (start, plan.shards[rank - 1].1.clone()));
        }
    }

    /// Gives a target the right number of usable members.
    fn fill(&mut self, target: &mut BTreeSet<NodeId>, copies: u32, usable: &[NodeId]) {
        target.retain(|member| usable.contains(member));
        while target.len() > copies as usize {
            self.drop_one(target);
        }
        while !is_full(target, copies, usable) {
            target.insert(*self.draw.pick(usable));
        }
    }

    fn drop_one(&mut self, target: &mut BTreeSet<NodeId>) {
        let place = self.draw.below(target.len().max(1) as u64) as usize;
        if let Some(member) = target.iter().nth(place).copied() {
            target.remove(&member);
        }
    }
}

/// Whether a shard at these members has all its copies, and only at usable members.
pub fn is_full(members: &BTreeSet<NodeId>, copies: u32, usable: &[NodeId]) -> bool {
    members.len() == usable.len().min(copies as usize) && members.iter().all(|member| usable.contains(member))
}

/// Whether the shards survive the loss of one member: of `leaving`, or else of any.
pub fn survives_loss(map: &ShardMap, usable: &[NodeId], leaving: Option<NodeId>) -> bool {
    let is_sound = |member: &NodeId| usable.contains(member) || Some(*member) == leaving;
    let survives = |shard: &shard_map::Shard| {
        // A replica may still be copying. The cluster itself has to refuse a removal then.
        (leaving.is_some() || shard.complete.len() != 1)
            && shard.replicas.len().min(shard.target.len()) > 1
            && shard.replicas.union(&shard.target).all(is_sound)
    };
    !map.is_divided() || map.shards.iter().all(survives)
}
