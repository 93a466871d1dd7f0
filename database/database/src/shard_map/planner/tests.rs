//! The planner in a model of a cluster, whose copies take no time.

use synod_sim::Stream;

use super::*;
use crate::shard_map::{ShardChange, placement};

const QUOTA_BYTES: u64 = 1_000_000;

struct Model {
    map: ShardMap,
    members: BTreeMap<NodeId, MemberSignals>,
    /// The bytes and the changes in a second of each key.
    keys: BTreeMap<Bytes, (u64, u64)>,
    mode: AutoMode,
    planner: Planner,
    now: Duration,
}

impl Model {
    fn new(members: u64, shards: &[(&'static str, [u64; 3])]) -> Model {
        let member = MemberSignals { quota_bytes: Some(QUOTA_BYTES), ..MemberSignals::default() };
        let mut model = Model {
            map: ShardMap::default(),
            members: (1..=members).map(|id| (NodeId(id), member.clone())).collect(),
            keys: BTreeMap::new(),
            mode: AutoMode::On,
            planner: Planner::default(),
            now: Duration::ZERO,
        };
        let shards = shards.iter().map(|(start, ids)| ((*start).into(), ids.map(NodeId).into())).collect();
        model.carry_out(Plan { shards, ..model.map.unchanged() });
        model
    }

    fn member(&mut self, id: u64) -> &mut MemberSignals {
        self.members.get_mut(&NodeId(id)).expect("a member")
    }

    fn put(&mut self, prefix: &str, keys: usize, figures: (u64, u64)) {
        self.keys.extend((0..keys).map(|key| (format!("{prefix}{key:04}").into(), figures)));
    }

    fn carry_out(&mut self, plan: Plan) {
        let (index, members) = (Index(self.map.version.0 + 1), self.members.keys().copied().collect());
        self.map.change(index, ShardChange::Plan(plan), &members).expect("the plan fits the map");
        for shard in &mut self.map.shards {
            (shard.replicas, shard.complete) = (shard.target.clone(), shard.target.clone());
        }
    }

    fn load(&self, rank: usize) -> ShardLoad {
        let span = self.map.span(rank);
        let keys = || self.keys.range(span.start.clone()..).take_while(|(key, _)| span.contains(key));
        let (bytes, changes) = keys().fold((0, 0), |sum, (_, own)| (sum.0 + own.0, sum.1 + own.1));
        let (mut samples, mut reached) = (Vec::new(), 0);
        for (key, (own, _)) in keys() {
            reached += own;
            samples.resize((reached * 63 / bytes) as usize, key.clone());
        }
        ShardLoad { bytes, peak_bytes: bytes, changes, cut: placement::halve(&samples) }
    }

    fn next(&mut self) -> Option<Step> {
        let shards = self.map.shards.iter().enumerate().map(|(rank, shard)| {
            let has_sound_replica =
                shard.replicas.iter().any(|id| self.members[id].condition == Condition::Sound);
            ShardSignals { has_sound_replica, load: has_sound_replica.then(|| self.load(rank)) }
        });
        let signals = Signals { members: self.members.clone(), shards: shards.collect() };
        self.planner.next_step(self.now, (&self.map, self.mode), &signals, (&PlannerConfig::default(), None))
    }

    /// Takes all steps, each when it is due. Returns them with the seconds since the call.
    #[track_caller]
    fn run(&mut self) -> Vec<(u64, Reason)> {
        let (began, mut taken) = (self.now, Vec::new());
        while let Some(Step { reason, wait, plan }) = self.next() {
            assert!(taken.len() < 400, "the planner does not come to rest: {:?}", &taken[380..]);
            self.now += wait;
            if wait.is_zero() {
                taken.push(((self.now - began).as_secs(), reason));
                self.carry_out(plan);
            }
        }
        taken
    }

    fn targets(&self) -> Vec<Vec<u64>> {
        self.map.shards.iter().map(|shard| shard.target.iter().map(|id| id.0).collect()).collect()
    }

    /// The largest share of a member in a figure, in percent of the mean.
    fn peak_percent(&self, figure: fn(ShardLoad) -> u64) -> u64 {
        let ranks =
            |id| (0..self.map.shards.len()).filter(move |it| self.map.shards[*it].target.contains(id));
        let shares = self.members.keys().map(|id| ranks(id).map(|rank| figure(self.load(rank))).sum::<u64>());
        let shares: Vec<u64> = shares.collect();
        shares.iter().max().expect("a member") * 100 * shares.len() as u64 / shares.iter().sum::<u64>()
    }
}

fn two_shards() -> Model {
    Model::new(7, &[("", [1, 2, 3]), ("m", [3, 4, 5])])
}

fn unsound(ids: &[u64], shards: usize) -> Reason {
    Reason::Unsound(ids.iter().copied().map(NodeId).collect(), shards)
}

// Guarantee (shards): The planner replaces a replica that stays down, behind or corrupt, and does so
// sooner if its shard has lost its majority.
#[test]
fn an_unsound_replica_is_replaced_after_a_time() {
    for condition in [Condition::Absent, Condition::Behind, Condition::Corrupt] {
        let mut model = Model { mode: AutoMode::Repair, ..two_shards() };
        model.member(3).condition = condition;
        assert_eq!(model.run(), [(300, unsound(&[3], 2))]);
        assert!(model.targets().iter().all(|target| target.len() == 3 && !target.contains(&3)));
    }
    let mut model = Model { mode: AutoMode::Repair, ..two_shards() };
    [2, 3].into_iter().for_each(|id| model.member(id).condition = Condition::Absent);
    assert_eq!(model.run(), [(30, unsound(&[2, 3], 1)), (300, unsound(&[3], 1))]);
}

#[test]
fn a_nearly_full_member_gets_room_before_its_shards_are_split() {
    let mut model = Model::new(7, &[("", [1, 2, 3]), ("g", [1, 4, 5]), ("m", [1, 2, 6])]);
    ["a", "h", "n"].into_iter().for_each(|prefix| model.put(prefix, 250, (1_000, 0)));
    let reason = model.next().map(|step| step.reason);
    assert!(matches!(reason, Some(Reason::Full(NodeId(1), _))), "{reason:?}");
}

#[test]
fn a_member_that_returns_begins_its_time_anew() {
    let mut model = two_shards();
    for condition in [Condition::Absent, Condition::Sound, Condition::Absent] {
        model.member(1).condition = condition;
        let wait = model.next().map(|step| step.wait.as_secs());
        assert_eq!(wait, (condition == Condition::Absent).then_some(300));
        model.now += Duration::from_secs(299);
    }
}

// Guarantee (shards): The planner does nothing when it is off, in a whole keyspace, or while more
// than a third of the members are away.
#[test]
fn the_planner_keeps_out() {
    let mut off = Model { mode: AutoMode::Off, ..two_shards() };
    off.member(1).condition = Condition::Absent;
    let mut whole = Model::new(3, &[("", [1, 2, 3])]);
    whole.put("a", 900, (1_000, 1));
    let mut split = two_shards();
    [1, 4, 5].into_iter().for_each(|id| split.member(id).condition = Condition::Absent);
    assert_eq!([off.next(), whole.next(), split.next()], [None, None, None]);
}

#[test]
fn a_replacement_is_in_a_free_zone_and_has_room() {
    let mut model = Model::new(8, &[("", [1, 2, 3])]);
    (1..).zip("abcbcaaa".chars()).for_each(|(id, zone)| model.member(id).zone = zone.into());
    model.put("a", 10, (1_000, 0));
    (model.mode, model.member(1).condition) = (AutoMode::Repair, Condition::Absent);
    (model.member(6).quota_bytes, model.member(7).is_learner) = (Some(10_000), true);
    model.run();
    assert_eq!(model.targets(), [[2, 3, 8]]);
}

// Guarantee (shards): After the outage of a zone, the planner spreads each shard over all zones again.
#[test]
fn a_zone_that_returns_gets_its_copies_back() {
    let mut model = Model { mode: AutoMode::Repair, ..Model::new(6, &[("", [1, 2, 3]), ("m", [4, 5, 6])]) };
    (1..).zip("abcabc".chars()).for_each(|(id, zone)| model.member(id).zone = zone.into());
    [3, 6].into_iter().for_each(|id| model.member(id).condition = Condition::Absent);
    assert_eq!(model.run(), [(300, unsound(&[3, 6], 2))]);
    [3, 6].into_iter().for_each(|id| model.member(id).condition = Condition::Sound);
    assert_eq!(model.run(), [(0, Reason::TooFewZones(2))]);
    assert!(model.targets().iter().all(|ids| BTreeSet::from_iter(ids.iter().map(|id| id % 3)).len() == 3));
}

// Guarantee (shards): The planner cuts the keys of Kubernetes at their kinds, and evens the members
// out. When the keys are gone, it merges the shards again.
#[test]
fn shards_follow_the_size_of_their_keys() {
    let mut model = Model::new(6, &[("", [1, 2, 3])]);
    model.put("/registry/events/", 900, (500, 0));
    model.put("/registry/pods/", 100, (2_000, 0));
    model.put("/registry/secrets/", 3, (50_000, 0));
    assert_eq!(model.run()[0], (0, Reason::Large(vec![0])), "three members are nearly full");
    for kind in ["/registry/pods/", "/registry/secrets/"] {
        assert!(model.map.shards.iter().any(|shard| shard.start == kind), "{:?}", model.map);
    }
    assert!(model.peak_percent(|load| load.bytes) <= 120 && model.map.shards.len() > 16, "{:?}", model.map);
    model.keys.clear();
    model.run();
    assert_eq!(model.map.shards.len(), placement::shards_wanted(6, 3));
}

#[test]
fn the_plan_of_an_operator_stays_for_a_minute() {
    let mut model = two_shards();
    model.put("a", 100, (1_000, 0));
    assert_eq!(model.run()[0].0, 60);
}

// Guarantee (shards): The planner spreads a load that has lasted for five minutes.
#[test]
fn lasting_load_is_spread() {
    let (first, second) = ([1, 2, 3], [4, 5, 6]);
    let mut model = Model::new(6, &[("", first), ("b", first), ("c", second), ("d", second)]);
    for (prefix, changes) in [("a", 100), ("b", 100), ("c", 0), ("d", 0)] {
        model.put(prefix, 10, (1_000, changes));
    }
    assert!(matches!(model.run()[0], (300, Reason::Busy(..))));
    assert!(model.peak_percent(|load| load.changes) <= 150, "{:?}", model.targets());
}

// Guarantee (shards): Under a steady load the planner comes to rest. Every shard then has its copies
// in as many zones as before.
#[test]
fn any_steady_load_leads_to_rest() {
    for seed in 0..150 {
        let mut draw = Stream::named(seed, "planner");
        let mut model = Model::new(draw.between(4, 9), &[("", [1, 2, 3])]);
        for (id, member) in &mut model.members {
            member.quota_bytes = Some(QUOTA_BYTES * draw.pick(&[1, 1, 1, 3]));
            member.zone = if seed % 2 == 0 { format!("{}", id.0 % 3) } else { String::new() };
        }
        for round in 0..4 {
            let figures = (*draw.pick(&[100, 1_000, 8_000]), *draw.pick(&[0, 0, 3, 100]));
            model.put(&format!("/{}/", draw.below(5)), draw.between(1, 60) as usize, figures);
            model.run();
            let zones = |ids: &Vec<u64>| BTreeSet::from_iter(ids.iter().map(|id| id % 3)).len();
            let is_spread = |ids: &Vec<u64>| ids.len() == 3 && (seed % 2 == 1 || zones(ids) == 3);
            assert!(
                model.targets().iter().all(is_spread),
                "seed {seed}, round {round}: {:?}",
                model.targets()
            );
        }
    }
}
