//! A node with its default settings and a drifting quartz, among simulated servers.

use synod_sim::Stream;

use super::*;

/// A server that nobody follows: its clock is the true time.
const TRUTH: NodeId = NodeId(99);
const MILLISECOND: Duration = Duration::from_millis(1);
const HOUR_MILLISECONDS: i64 = 3_600_000;
const LOCAL: Delay = Delay::Exponential {
    least: Duration::from_micros(100),
    mean: Duration::from_micros(200),
    most: Duration::from_millis(5),
};

struct World {
    cluster: Cluster<Node>,
    seed: u64,
}

impl World {
    /// The servers' clocks are so many milliseconds ahead.
    fn new(seed: u64, drift_ppm: i32, ahead: &[i64]) -> World {
        let mut world = World { cluster: Cluster::new().seeded(seed), seed };
        world.cluster.delay = LOCAL;
        world.cluster.start(TRUTH, Node::default());
        for (index, ahead) in ahead.iter().enumerate() {
            world.shift(index, *ahead);
            world.cluster.start(server_id(index), Node::default());
        }
        world.cluster.node(ME).drift_ppm = drift_ppm;
        world.cluster.start(ME, Node::new(Config::default(), vec![Upstream::default(); ahead.len()]));
        world
    }

    fn shift(&mut self, index: usize, ahead: i64) {
        self.cluster.node(server_id(index)).wall_offset_nanos = ahead * 1_000_000;
    }

    fn silence(&mut self, servers: impl IntoIterator<Item = usize>) {
        self.cluster.cut = servers.into_iter().map(|index| (server_id(index), ME)).collect();
    }

    fn me(&self) -> &Node {
        self.cluster.machine(ME).unwrap()
    }

    fn read(&mut self, node: NodeId) -> Reading {
        self.cluster.step(node, Input::Fire(Timer::Save));
        self.cluster.machine(node).unwrap().reading()
    }

    /// How far the node is from the true time after so many seconds, if it has a time.
    fn after(&mut self, seconds: u32) -> Option<Offset> {
        self.cluster.run(seconds * SECOND, |_| {});
        let (mine, truth) = (self.read(ME), self.read(TRUTH));
        mine.error.map(|_| mine.time - truth.time)
    }

    /// The same for each of so many turns of five seconds, in which the stated error must hold.
    fn watch(&mut self, turns: u32) -> Vec<Duration> {
        let turn = |_| {
            let (off, error) = (self.after(5)?.magnitude(), self.read(ME).error?);
            let (seed, now) = (self.seed, self.cluster.now);
            assert!(off <= error, "seed {seed} at {now:?}: off by {off:?}, but states {error:?}");
            Some(off)
        };
        (0..turns).filter_map(turn).collect()
    }
}

fn median(mut errors: Vec<Duration>) -> Duration {
    errors.sort();
    errors[errors.len() / 2]
}

// Guarantee (ntp): With the default settings a server has the time within 15 s, and then learns
// the drift of its quartz.
#[test]
fn the_first_time_takes_seconds_and_a_drift_is_learned() {
    for seed in 0..36 {
        let drift = [0, 20, 80, -80, 200, -450][seed as usize % 6];
        let mut world = World::new(seed, drift, &[0; 3][..1 + seed as usize % 4 / 2 * 2]);
        assert!(world.after(15).is_some_and(|off| off.magnitude() < 3 * MILLISECOND), "seed {seed}");
        assert!(world.read(ME).error < Some(10 * MILLISECOND), "seed {seed}");
        world.watch(117);
        let error = median(world.watch(120));
        assert!(error < MILLISECOND / 4, "seed {seed}: {error:?} with {drift} ppm");
    }
}

#[test]
fn a_chain_that_starts_at_once_has_the_time_within_a_minute() {
    let mut world = World::new(1, 80, &[0]);
    // Every node knows its server by the same id, so the test carries the packets.
    let chain = [server_id(0), ME, NodeId(10), NodeId(11), NodeId(12)];
    for node in &chain[2..] {
        world.cluster.start(*node, Node::new(Config::default(), vec![Upstream::default()]));
    }
    while world.cluster.now.since_start() < 60 * SECOND {
        for mut flight in std::mem::take(&mut world.cluster.network) {
            let place = chain.iter().position(|node| *node == flight.from).unwrap();
            match flight.message.packet.is_answer {
                true => flight.from = server_id(0),
                false => flight.to = chain[place - 1],
            }
            world.cluster.receive(flight);
        }
        if world.cluster.network.is_empty() {
            world.cluster.advance();
        }
    }
    let Reading { stratum, error, .. } = world.read(chain[4]);
    assert!(stratum == 5 && error < Some(50 * MILLISECOND), "stratum {stratum} with {error:?}");
}

// Guarantee (ntp): A falseticker is not followed when the majority falls silent.
#[test]
fn an_outvoted_server_stays_outvoted() {
    for ahead in [&[0, 0, HOUR_MILLISECONDS][..], &[0, 0, 20], &[0, 0, 0, -300, -300]] {
        let mut world = World::new(2, 80, ahead);
        world.watch(720);
        world.silence(0..=ahead.len() / 2);
        assert!(world.watch(1_440).iter().all(|off| *off < 5 * MILLISECOND), "{ahead:?}");
        assert!(!world.me().is_following());
        world.cluster.node(ME).wall_offset_nanos = 5_000_000_000;
        assert_eq!((world.after(0), world.after(600)), (None, None), "after a new beginning");
        world.silence([0]);
        assert_eq!(world.watch(20).pop().map(|off| off < MILLISECOND), Some(true), "one that is right");
    }
}

// Guarantee (ntp): A minority of the servers can keep the clock going, but cannot overrule it.
#[test]
fn the_last_server_is_followed_only_while_it_agrees_with_the_clock() {
    let mut world = World::new(3, -80, &[0; 3]);
    world.watch(120);
    world.silence([0, 1]);
    assert!(median(world.watch(720)) < MILLISECOND && world.me().is_following());
    world.shift(2, 500);
    assert!(world.watch(1_440).iter().all(|off| *off < 5 * MILLISECOND) && !world.me().is_following());
}

#[test]
fn silence_does_not_decide_a_tie() {
    for ahead in [&[0, 5_000][..], &[0, 0, 5_000, 5_000]] {
        let mut world = World::new(9, 80, ahead);
        assert_eq!(world.after(60), None);
        world.silence(0..ahead.len() / 2);
        assert_eq!(world.after(3_600), None);
        world.silence([]);
        world.shift(ahead.len() - 1, 0);
        assert!(world.after(150).is_some_and(|off| off.magnitude() < MILLISECOND));
    }
}

#[test]
fn one_server_of_three_cannot_set_the_clock_by_an_hour() {
    for (ahead, is_followed) in [(HOUR_MILLISECONDS, false), (5_000, true)] {
        let mut world = World::new(4, 0, &[0, 0, ahead]);
        world.silence([0, 1]);
        assert_eq!(world.after(600).is_some(), is_followed);
        world.silence([]);
        assert!(world.after(80).is_some_and(|off| off.magnitude() < MILLISECOND));
    }
}

#[test]
fn one_server_of_three_cannot_set_the_clock_by_an_hour_in_parts() {
    let mut world = World::new(4, 0, &[0; 3]);
    world.silence([0, 1]);
    for part in 1..=4 {
        world.shift(2, part * HOUR_MILLISECONDS / 4);
        let off = world.after(1_200);
        assert!(off.is_none_or(|off| off.magnitude() < 1_000 * SECOND), "{off:?}");
        assert!(off.is_some() || part > 1);
    }
}

#[test]
fn a_majority_that_soon_loses_its_time_has_still_outvoted_a_falseticker() {
    let mut world = World::new(13, 80, &[0, 0, 300_000]);
    world.after(3);
    // These two now ask servers that do not exist, and so are not synchronized.
    for index in [0, 1] {
        world.cluster.start(server_id(index), Node::new(Config::default(), vec![Upstream::unresolved(None)]));
    }
    assert_eq!((world.after(15), world.after(900)), (None, None));
}

#[test]
fn a_step_of_all_servers_is_followed_within_one_interval() {
    for (servers, step) in [(3, 1_000), (3, -60), (3, 5), (1, 1_000), (2, -HOUR_MILLISECONDS)] {
        let mut world = World::new(5, 80, &[0; 3][..servers]);
        world.watch(60);
        (0..servers).for_each(|index| world.shift(index, step));
        let off = world.after(90).unwrap() - Offset::from_nanoseconds(step * 1_000_000);
        assert!(off.magnitude() < MILLISECOND, "{off} after {step} ms of {servers} servers");
    }
}

#[test]
fn a_step_of_the_servers_is_in_the_stated_error_before_it_is_followed() {
    for servers in [1, 3] {
        let mut world = World::new(10, 80, &[0; 3][..servers]);
        world.watch(60);
        (0..servers).for_each(|index| world.shift(index, 1_000));
        while world.me().servers.iter().any(|server| server.history.is_settled()) {
            world.cluster.advance();
        }
        let off = (world.after(0).unwrap() - Offset::from_seconds(1.0)).magnitude();
        assert!(off > SECOND / 2 && Some(off) <= world.read(ME).error, "{servers} servers");
    }
}

#[test]
fn servers_that_fall_silent_after_one_answer_do_not_delay_the_first_time() {
    for servers in [2, 3] {
        let mut world = World::new(11, 80, &[0; 3][..servers]);
        world.after(1);
        world.silence(1..servers);
        assert!(world.after(14).is_some(), "{servers} servers");
        assert!(world.watch(240).iter().all(|off| *off < 3 * MILLISECOND) && world.me().is_following());
    }
}

#[test]
fn a_lone_step_that_was_refused_does_not_outvote_the_next_server() {
    let mut world = World::new(12, 80, &[0; 3]);
    world.silence(1..3);
    world.watch(60);
    world.shift(0, HOUR_MILLISECONDS);
    world.after(120);
    world.silence([2]);
    assert!(world.after(1_200).is_some_and(|off| off.magnitude() < MILLISECOND));
    assert!(world.me().is_following() && world.read(ME).error < Some(SECOND));
}

#[test]
fn a_change_of_the_frequency_is_learned() {
    let mut world = World::new(6, 80, &[0]);
    world.watch(1_440);
    let gained = |world: &mut World| {
        world.cluster.node(server_id(0)).wall_offset_nanos += 30_000;
        let ahead = Offset::from_nanoseconds(world.cluster.node(server_id(0)).wall_offset_nanos);
        (world.after(1).unwrap() - ahead).magnitude()
    };
    let errors: Vec<_> = (0..1_200).map(|_| gained(&mut world)).collect();
    assert!(median(errors[600..].to_vec()) < MILLISECOND);
}

#[test]
fn a_single_wrong_answer_changes_nothing() {
    for ahead in [5, HOUR_MILLISECONDS] {
        let mut world = World::new(7, 80, &[0]);
        world.watch(120);
        world.shift(0, ahead);
        let answers = world.me().servers[0].answers;
        while world.me().servers[0].answers == answers {
            world.cluster.advance();
        }
        world.shift(0, 0);
        let errors = world.watch(120);
        assert!(errors.len() == 120 && errors.iter().all(|off| *off < MILLISECOND));
    }
}

#[test]
fn a_server_whose_time_keeps_jumping_causes_few_requests() {
    let mut world = World::new(8, 0, &[0; 3]);
    for second in 0..3_600 {
        world.shift(2, second * 100);
        world.after(1);
    }
    let requests = world.me().servers.iter().map(|server| server.requests).collect::<Vec<_>>();
    assert!(requests[0] < 90 && requests[2] < 400, "{requests:?}");
}

/// Random drifts, paths, falsetickers, losses and outages. `SEED` chooses the first seed, and
/// `RUNS` their number.
// Guarantee (ntp): The true time is within the stated error, and small corrections make no jump.
#[test]
fn the_stated_error_holds_in_random_worlds() {
    let number = |name, usual| std::env::var(name).map_or(usual, |text| text.parse().expect("a number"));
    let (first, mut holdovers) = (number("SEED", 0), 0);
    // In this world a falseticker returns from a silence during which its line has gone astray.
    for seed in [1_045_403_832].into_iter().chain(first..first + number("RUNS", 20)) {
        let mut random = Stream::named(seed, "world");
        let (servers, longest) = (random.between(1, 7) as usize, *random.pick(&[1, 5, 40]));
        let mut ahead = vec![0; servers];
        let wrong = random.below((servers as u64).div_ceil(2)) as usize;
        ahead[..wrong].fill((10 + 4 * longest as i64) * *random.pick(&[1, -1, 10, -100_000]));
        let mut world = World::new(seed, random.below(199) as i32 - 99, &ahead);
        for link in (0..servers).flat_map(|index| [(ME, server_id(index)), (server_id(index), ME)]) {
            let least = random.below(longest * 1_000);
            world.cluster.delays.insert(link, Delay::micros(least, random.between(least, longest * 1_000)));
        }
        assert!(world.watch(3).len() == 2, "seed {seed}: no time after 10 s");
        for _ in 0..30 {
            let share = random.below(4);
            world.silence((0..servers).filter(|_| random.below(3) < share));
            if random.below(20) == 0 {
                world.cluster.node(ME).wall_offset_nanos += 7_000_000_000;
            }
            let turns = *random.pick(&[1, 3, 20, 300]);
            world.watch(turns);
            holdovers += usize::from(!world.me().is_following());
        }
        world.silence([]);
        world.watch(120);
        let error = median(world.watch(120));
        assert!(world.me().is_following() && error < longest as u32 * MILLISECOND, "seed {seed}: {error:?}");
        for _ in 0..100 {
            world.cluster.now = world.cluster.next_due().unwrap().0;
            let before = world.read(ME).time;
            world.cluster.advance();
            let jump = world.read(ME).time - before;
            assert!(jump.magnitude() < MILLISECOND / 1_000, "seed {seed}: the time has jumped by {jump}");
        }
    }
    assert!(holdovers > 0, "no node has lost its servers");
}
