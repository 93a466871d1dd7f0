//! A model of a cluster: keys have sizes, and a copy takes one look of the planner.

use std::ops::Range;

use super::super::*;
use crate::shard_map::layout::{Member, Piece};
use crate::shard_map::rebalance::{Candidate, Rebalance, Refusal};
use crate::shard_map::{IntentChange, ShardChange, placement};
use crate::{ListedMember, MemberList};

pub const QUOTA_BYTES: u64 = 1_000_000;

#[derive(Default)]
pub struct Model {
    pub map: ShardMap,
    pub intents: Intents,
    pub members: BTreeMap<NodeId, MemberSignals>,
    pub leader: u64,
    pub mode: AutoMode,
    pub flaw: Option<ShardFlaw>,
    pub now: Duration,
    /// Those of the last look.
    pub obstacles: Obstacles,
    pub assessment: Assessment,
    /// The bytes and the changes in a second of each key.
    keys: BTreeMap<Bytes, (u64, u64)>,
    /// By rank, with the time of the peak.
    loads: Vec<(ShardLoad, Duration)>,
    planner: Planner,
}

impl Model {
    pub fn new(members: u64, shards: &[(&'static str, [u64; 3])]) -> Model {
        let member = MemberSignals { quota_bytes: Some(QUOTA_BYTES), ..MemberSignals::default() };
        let members = (1..=members).map(|id| (NodeId(id), member.clone())).collect();
        let mut model = Model { members, mode: AutoMode::On, ..Model::default() };
        let shards = shards.iter().map(|(start, ids)| ((*start).into(), ids.map(NodeId).into())).collect();
        model.accept(Plan { shards, ..model.map.unchanged() });
        model.copy();
        model
    }

    pub fn in_mode(self, mode: AutoMode) -> Model {
        Model { mode, ..self }
    }

    pub fn in_zones(mut self, zones: &str) -> Model {
        self.members.values_mut().zip(zones.chars()).for_each(|(member, zone)| member.zone = zone.into());
        self
    }

    pub fn member(&mut self, id: u64) -> &mut MemberSignals {
        self.members.get_mut(&NodeId(id)).expect("a member")
    }

    pub fn set(&mut self, ids: &[u64], condition: Condition) {
        ids.iter().for_each(|id| self.member(*id).condition = condition);
    }

    pub fn is_sound(&self, id: &NodeId) -> bool {
        self.members[id].condition == Condition::Sound
    }

    pub fn intend(&mut self, add: impl FnOnce(&mut Intents)) {
        let mut change = IntentChange::default();
        add(&mut change.added);
        self.intents.change(self.intents.counted.next(), change);
    }

    pub fn put(&mut self, prefix: &str, keys: usize, figures: (u64, u64)) {
        self.keys.extend((0..keys).map(|key| (format!("{prefix}{key:04}").into(), figures)));
        self.measure();
    }

    pub fn delete(&mut self, prefix: &str) {
        self.keys.retain(|key, _| !key.starts_with(prefix.as_bytes()));
        self.measure();
    }

    pub fn accept(&mut self, plan: Plan) {
        let (index, members) = (self.map.version.next(), self.members.keys().copied().collect());
        let before = self.map.clone();
        self.map.change(index, ShardChange::Plan(plan), &members).expect("the plan fits the map");
        self.intents.follow_splits(&self.intents.pinned_spans(&before), &self.map);
        self.intents.prune(&self.map, &members);
        if self.loads.len() != self.map.shards.len() {
            let kept =
                |rank: usize, span| self.loads.get(rank).filter(|_| before.span(rank) == span).cloned();
            self.loads = self
                .map
                .iter()
                .map(|(span, _)| kept(before.rank(&span.start), span).unwrap_or_default())
                .collect();
            self.measure();
        }
    }

    /// Removes a member as `etcdctl member remove` does, unless that would lose keys.
    pub fn remove(&mut self, id: u64) {
        if self.map.check_removal(NodeId(id)).is_ok() {
            self.members.remove(&NodeId(id));
            let members = self.members.keys().map(|id| (*id, ListedMember::default())).collect();
            self.map
                .follow_members(self.map.version.next(), &MemberList { members, ..MemberList::default() });
            self.intents.prune(&self.map, &self.members.keys().copied().collect());
        }
    }

    /// Makes the copies that can be made. Returns whether there were any.
    pub fn copy(&mut self) -> bool {
        let (sound, mut has_changed) =
            (BTreeSet::from_iter(self.members.keys().copied().filter(|id| self.is_sound(id))), false);
        for shard in self
            .map
            .shards
            .iter_mut()
            .filter(|it| it.replicas != it.target && !it.replicas.is_disjoint(&sound))
        {
            let ready = &shard.target & &sound;
            let all = &shard.replicas | &ready;
            let is_done = shard.target.is_subset(&all) && ready.len() > shard.target.len() / 2;
            shard.complete = if is_done { shard.target.clone() } else { all };
            has_changed |= std::mem::replace(&mut shard.replicas, shard.complete.clone()) != shard.complete;
        }
        has_changed
    }

    fn measure(&mut self) {
        for ((span, _), (load, _)) in self.map.iter().zip(&mut self.loads) {
            let keys = || self.keys.range(span.start.clone()..).take_while(|(key, _)| span.contains(key));
            let (bytes, changes) = keys().fold((0, 0), |sum, (_, own)| (sum.0 + own.0, sum.1 + own.1));
            if bytes != load.bytes {
                let (mut samples, mut reached) = (Vec::new(), 0);
                for (key, (own, _)) in keys() {
                    reached += own;
                    samples.resize((reached * 63 / bytes) as usize, key.clone());
                }
                load.cut = placement::halve(&span.start, &samples);
            }
            // Every key changes at a steady rate, so the older and the newer samples are alike.
            let mut samples = Vec::new();
            let mut reached = 0;
            for (key, (_, own)) in keys().filter(|(_, (_, own))| *own > 0) {
                reached += own;
                samples.resize((reached * 32 / changes) as usize, key.clone());
            }
            load.busy_cut = placement::halve_changes(&[&samples[..], &samples].concat());
            load.bytes = bytes;
            load.changes = changes;
        }
    }

    /// Lets the planner look at the cluster.
    pub fn next(&mut self) -> Option<Step> {
        let config = &PlannerConfig::default();
        for (load, at) in &mut self.loads {
            if load.bytes >= load.peak_bytes || self.now - *at > 2 * config.peak_period {
                (load.peak_bytes, *at) = (load.bytes, self.now);
            }
        }
        let shards = self.map.shards.iter().zip(&self.loads).map(|(shard, (load, _))| {
            let has_sound_replica = shard.replicas.iter().any(|id| self.is_sound(id));
            ShardSignals { has_sound_replica, load: has_sound_replica.then(|| load.clone()) }
        });
        let signals = &Signals {
            leader: Some(NodeId(self.leader)),
            members: self.members.clone(),
            shards: shards.collect(),
        };
        let it = Situation {
            map: &self.map,
            mode: self.mode,
            intents: &self.intents,
            signals,
            config,
            flaw: self.flaw,
        };
        self.planner.observe(self.now, it);
        let step;
        (step, self.obstacles) = self.planner.advise(it);
        self.assessment = self.planner.assess(it);
        step
    }

    /// Does what `synod shard rebalance` does, without the members that are leaving.
    pub fn rebalance(&mut self) -> Result<(), Refusal> {
        let candidates = self.members.iter().map(|(id, seen)| {
            let candidate = Candidate {
                member: Member { is_leaving: self.intents.leaving.contains(id), ..seen.member() },
                is_learner: seen.is_learner,
                is_down: seen.condition == Condition::Absent,
                is_away: self.intents.away.contains_key(id),
                is_unreliable: self.assessment.unreliable.contains(id),
            };
            (*id, candidate)
        });
        let rebalance = Rebalance {
            candidates: candidates.collect(),
            copies: self.map.copies as usize,
            leader: Some(NodeId(self.leader)),
            last_aim: Aim::Balance,
            may_unpin: true,
        };
        rebalance.check_members(None)?;
        let has_source = |shard: &Shard| shard.replicas.iter().any(|id| self.is_sound(id));
        let size = |rank: usize| if has_source(&self.map.shards[rank]) { self.load(rank).bytes } else { 0 };
        let sizes = Vec::from_iter(self.ranks().map(size));
        let counts = placement::pieces(&sizes, rebalance.holders().len(), rebalance.copies);
        let mut starts = Vec::new();
        let mut pieces = Vec::new();
        for (rank, shard) in self.map.shards.iter().enumerate() {
            let samples = self.samples(rank, counts[rank] * placement::SAMPLES_PER_PIECE);
            for (start, bytes) in placement::cut(&shard.start, sizes[rank], &samples, counts[rank]) {
                starts.push(start);
                pieces.push(Piece {
                    bytes,
                    replicas: shard.replicas.clone(),
                    target: shard.target.clone(),
                    is_pinned: self.intents.pinned.contains(&shard.start),
                    ..Piece::default()
                });
            }
        }
        let mut plan = Plan { shards: Vec::new(), ..self.map.unchanged() };
        for (start, target) in starts.into_iter().zip(rebalance.targets(pieces)?) {
            let shard = &self.map.shards[self.map.rank(&start)];
            plan.shards.push((start, if has_source(shard) { target } else { shard.target.clone() }));
        }
        self.accept(plan);
        Ok(())
    }

    /// The keys that divide the bytes of a shard evenly.
    fn samples(&self, rank: usize, count: usize) -> Vec<Bytes> {
        let span = self.map.span(rank);
        let mut samples = Vec::new();
        let mut reached = 0;
        for (key, (bytes, _)) in self.keys.iter().filter(|(key, _)| span.contains(key)) {
            reached += bytes;
            samples.resize((reached * count as u64 / self.load(rank).bytes) as usize, key.clone());
        }
        samples
    }

    /// The share of its quota that a member's shards take, in percent.
    pub fn fill_percent(&self, id: u64) -> u64 {
        let held = self.ranks().filter(|rank| self.map.shards[*rank].target.contains(&NodeId(id)));
        let quota = self.members[&NodeId(id)].quota_bytes.expect("a quota");
        held.map(|rank| self.load(rank).bytes).sum::<u64>() * 100 / quota
    }

    /// Lets another program fill a member's disk.
    pub fn fill_disk(&mut self, id: u64) {
        let member = self.member(id);
        member.room_bytes = Some(0);
        member.lacks_room = true;
        member.is_disk_full = true;
    }

    /// Takes all steps, each when it is due. Returns them with the seconds since the call.
    pub fn run(&mut self) -> Vec<(u64, Reason)> {
        self.run_for(None, &|_, _| ())
    }

    /// As `run`, for a time if one is given. `judge` sees each step before it is taken.
    pub fn run_for(&mut self, seconds: Option<u64>, judge: &dyn Fn(&Model, &Step)) -> Vec<(u64, Reason)> {
        let (began, mut taken) = (self.now, Vec::new());
        let end = seconds.map(|seconds| began + Duration::from_secs(seconds));
        loop {
            assert!(taken.len() < 200, "plans do not end: {:?}", &taken[190..]);
            match self.next() {
                Some(step) if step.wait.is_zero() => {
                    judge(self, &step);
                    taken.push(((self.now - began).as_secs(), step.reason));
                    self.accept(step.plan);
                }
                _ if self.copy() => {}
                step => match step.map(|step| self.now + step.wait).into_iter().chain(end).min() {
                    Some(time) if time > self.now => self.now = time,
                    _ => return taken,
                },
            }
        }
    }

    pub fn ranks(&self) -> Range<usize> {
        0..self.map.shards.len()
    }

    pub fn load(&self, rank: usize) -> &ShardLoad {
        &self.loads[rank].0
    }

    pub fn targets(&self) -> Vec<Vec<u64>> {
        self.map.shards.iter().map(|shard| shard.target.iter().map(|id| id.0).collect()).collect()
    }

    pub fn waits(&self) -> Vec<(Aim, Obstacle, usize)> {
        self.obstacles.iter().map(|((aim, obstacle), ranks)| (*aim, *obstacle, ranks.len())).collect()
    }

    /// The largest share of a member in a figure, in percent of the mean.
    pub fn peak_percent(&self, figure: fn(&ShardLoad) -> u64) -> u64 {
        let ranks = |id| self.ranks().filter(move |it| self.map.shards[*it].target.contains(id));
        let shares = Vec::from_iter(
            self.members.keys().map(|id| ranks(id).map(|rank| figure(self.load(rank))).sum::<u64>()),
        );
        shares.iter().max().expect("a member") * 100 * shares.len() as u64 / shares.iter().sum::<u64>()
    }
}
