//! Nodes on a simulated network, with the rules that only real packets have.

mod worlds;

use synod_machine::{Buffer, Effect, FirstChoice, Mono, RequestId, Ticket};
use synod_sim::Delay;
use synod_sim::manual::Cluster;

use super::keys::Keys;
use super::verdict::Status;
use super::*;

const ME: NodeId = NodeId(1);
const SECOND: Duration = Duration::from_secs(1);

/// Node 1 with `config`, and primary servers whose clocks are so many milliseconds ahead.
fn network(config: Config, ahead: &[i64], server: &Config, upstream: &Upstream) -> Cluster<Node> {
    let mut cluster = Cluster::new();
    cluster.delay = Delay::micros(1_000, 3_000);
    for (index, ahead) in ahead.iter().enumerate() {
        cluster.node(server_id(index)).wall_offset_nanos = ahead * 1_000_000;
        cluster.start(server_id(index), Node::new(server.clone(), Vec::new()));
    }
    cluster.start(ME, Node::new(config, vec![upstream.clone(); ahead.len()]));
    cluster
}

fn query() -> Config {
    Config { query: Some((4, SECOND / 4)), ..Config::default() }
}

fn me(cluster: &Cluster<Node>) -> &Node {
    cluster.machine(ME).expect("it runs")
}

fn statuses(ahead: &[i64]) -> (Vec<Status>, Option<(f64, f64)>) {
    let mut cluster = network(query(), ahead, &Config::default(), &Upstream::default());
    cluster.run(SECOND, |_| {});
    let verdict = me(&cluster).verdict().expect("the query has ended");
    (verdict.servers.iter().map(|opinion| opinion.unwrap().status).collect(), verdict.time)
}

/// Steps a node by hand at a second of its clocks, and returns the packets that it sends.
fn step(node: &mut Node, second: u64, input: Input<Node>) -> Vec<Packet> {
    let mut cx = Context::at(ME, Mono::from_start(SECOND * second as u32));
    cx.wall.since_epoch = Duration::from_secs(MIDNIGHT - 100 + second);
    let mut buffer = Buffer::new(FirstChoice, Ticket(1));
    node.step(&cx, input, &mut buffer.effects());
    let sent = |effect| if let Effect::Send { message, .. } = effect { Some(message) } else { None };
    buffer.effects.into_iter().filter_map(sent).map(|message: Message| message.packet).collect()
}

/// The beginning of July 2027.
const MIDNIGHT: u64 = 21_000 * 86_400;

/// Lets a node poll its server, whose answer `change` may alter. Returns whether it has asked.
fn exchange(node: &mut Node, second: u64, change: impl Fn(Packet) -> Packet) -> bool {
    exchange_with(node, server_id(0), second, change)
}

fn exchange_with(node: &mut Node, from: NodeId, second: u64, change: impl Fn(Packet) -> Packet) -> bool {
    let Some(request) = step(node, second, Input::Fire(Timer::Poll(from))).pop() else {
        return false;
    };
    let now = Timestamp::since_epoch(Duration::from_secs(MIDNIGHT - 100 + second)).into();
    let (origin, precision) = (request.transmit, -20);
    let answer =
        Packet { is_answer: true, stratum: 1, precision, origin, receive: now, transmit: now, ..request };
    step(node, second, Input::Receive { from, message: change(answer).into() });
    true
}

fn started(upstream: Upstream) -> Node {
    let mut node = Node::new(Config::default(), vec![upstream]);
    step(&mut node, 0, Input::Start { saved: Vec::new() });
    node
}

fn ask(node: &mut Node, second: u64) -> Packet {
    let message = Packet { version: 3, ..Packet::default() }.into();
    step(node, second, Input::Receive { from: CLIENT, message }).pop().expect("an answer")
}

#[test]
fn a_query_rejects_a_falseticker_and_needs_a_majority() {
    let (found, time) = statuses(&[50, 50, 2_550, 50]);
    assert_eq!(found, [Status::Survivor, Status::Survivor, Status::Falseticker, Status::Survivor]);
    let (offset, error) = time.unwrap();
    assert!((offset - 0.05).abs() <= error && error < 0.01, "{offset} ± {error}");
    assert_eq!(statuses(&[0, 0, 2_500, 2_500]), (vec![Status::Undecided; 4], None));
}

#[test]
fn a_query_waits_for_a_server_that_is_further_away_than_its_interval() {
    let mut cluster = network(query(), &[0], &Config::default(), &Upstream::default());
    cluster.delay = Delay::Constant(SECOND * 3 / 10);
    cluster.run(4 * SECOND, |_| {});
    assert_eq!(me(&cluster).servers()[0].answers, 4);
    assert!(me(&cluster).verdict().unwrap().time.is_some());
}

// Guarantee (ntp): A server is synchronized after its burst, however wrong its system's clock is, and
// stays within its stated error.
#[test]
fn a_server_steps_once_and_then_keeps_its_bound_for_a_day() {
    for ahead in [40, 86_400_000] {
        let servers = [ahead, ahead, ahead + 2_500, ahead];
        let mut cluster = network(Config::default(), &servers, &Config::default(), &Upstream::default());
        cluster.run(16 * SECOND, |_| {});
        for _ in 0..24 * 60 {
            let reading = |cluster: &mut Cluster<Node>, node| {
                cluster.step(node, Input::Fire(Timer::Save));
                cluster.machine(node).unwrap().reading()
            };
            let (mine, right) = (reading(&mut cluster, ME), reading(&mut cluster, server_id(0)));
            let (off, error) =
                ((mine.time - right.time).magnitude(), mine.error.expect("it is synchronized"));
            assert!(off <= error && off < SECOND / 200 && error < SECOND / 2, "off by {off:?} of {error:?}");
            assert_eq!(mine.stratum, 2);
            cluster.run(60 * SECOND, |_| {});
        }
    }
}

// Guarantee (ntp): An answer counts only with the number of its request, and with its server's key.
#[test]
fn answers_of_strangers_give_no_sample_and_silence_no_server() {
    let keys = Keys::parse(b"1 SHA1 one\n2 SHA1 two").unwrap();
    let forgeries: [&dyn Fn(Packet) -> Packet; 3] = [
        &|answer| Packet { origin: WireTime(answer.origin.0 ^ 1), ..answer },
        &|answer| Packet { mac: None, ..answer },
        &|answer| Packet { mac: keys.mac(2), ..answer },
    ];
    for forge in forgeries {
        let mut node = started(Upstream::new(keys.mac(1), [0; 4], None));
        exchange(&mut node, 1, forge);
        exchange(&mut node, 3, |answer| forge(Packet { stratum: 0, reference_id: *b"DENY", ..answer }));
        assert_eq!(node.servers[0].history.samples(), []);
        assert!(exchange(&mut node, 5, |answer| answer));
        assert_eq!(node.servers[0].history.samples().len(), 1);
    }
}

// Guarantee (ntp): A client obeys kiss codes.
#[test]
fn rate_slows_a_client_down_and_deny_stops_it() {
    for (code, asked) in [(b"RATE", [false, true, false, false, false, true]), (b"DENY", [false; 6])] {
        let mut node = started(Upstream::default());
        let kiss = |answer| Packet { stratum: 0, reference_id: *code, ..answer };
        exchange(&mut node, 0, kiss);
        assert_eq!([1, 2, 3, 4, 5, 6].map(|poll| exchange(&mut node, 64 * poll, kiss)), asked);
    }
}

#[test]
fn a_server_without_a_key_for_its_client_denies_access() {
    let server = Config { requires_key: true, ..Config::default() };
    let mut cluster = network(query(), &[0], &server, &Upstream::default());
    cluster.run(SECOND, |_| {});
    let server = &me(&cluster).servers()[0];
    assert_eq!((server.problem, server.requests), (Some(Problem::Denied), 1));
}

#[test]
fn a_server_that_follows_this_node_is_not_followed() {
    let mut node = started(Upstream::new(None, [192, 0, 2, 1], Some([192, 0, 2, 2])));
    for second in 0..9 {
        exchange(&mut node, 2 * second, |answer| Packet {
            stratum: 3,
            reference_id: [192, 0, 2, 2],
            ..answer
        });
    }
    assert_eq!(ask(&mut node, 20).kiss(), Some(b"INIT"));
}

#[test]
fn a_leap_second_is_announced_and_no_time_is_served_across_it() {
    let mut node = started(Upstream::new(None, [192, 0, 2, 1], None));
    for second in 0..8 {
        exchange(&mut node, 2 * second, |answer| Packet { leap: 1, ..answer });
    }
    let Packet { version, leap, stratum, reference_id, .. } = ask(&mut node, 99);
    assert_eq!((version, leap, stratum, reference_id), (3, 1, 2, [192, 0, 2, 1]));
    assert_eq!(ask(&mut node, 101).leap, LEAP_UNKNOWN);
    for second in 52..60 {
        exchange(&mut node, 2 * second, |answer| answer);
    }
    assert_eq!((ask(&mut node, 120).leap, ask(&mut node, 120).stratum), (0, 2));
}

// Guarantee (ntp): Silent servers and falsetickers have no vote on a leap second.
#[test]
fn only_servers_that_are_followed_announce_a_leap_second() {
    let started = |servers| {
        let mut node = Node::new(Config { poll: 0, ..Config::default() }, vec![Upstream::default(); servers]);
        step(&mut node, 0, Input::Start { saved: Vec::new() });
        node
    };
    for (dead, live) in [(0, 1), (1, 0)] {
        let mut node = started(5);
        for (second, index) in (0..30).flat_map(|second| (0..5).map(move |index| (second, index))) {
            exchange_with(&mut node, server_id(index), second, |answer| match index {
                0..3 if second >= 10 => Packet { origin: WireTime(answer.origin.0 ^ 1), ..answer },
                0..3 => Packet { leap: dead, ..answer },
                _ => Packet { leap: live, ..answer },
            });
            assert!(second != 9 || ask(&mut node, second).leap == dead);
        }
        assert_eq!(ask(&mut node, 30).leap, live);
    }
    let mut node = started(5);
    for (second, index) in (0..10).flat_map(|second| (0..5).map(move |index| (second, index))) {
        exchange_with(&mut node, server_id(index), second, |answer| {
            let time = WireTime(answer.transmit.0 + (u64::from(index < 2) << 32));
            Packet { leap: u8::from(index < 3), receive: time, transmit: time, ..answer }
        });
    }
    assert_eq!(ask(&mut node, 10).leap, 0);
}

#[test]
fn a_server_with_a_large_error_is_followed_only_with_a_higher_limit() {
    for (limit, problem, leap) in [(1, Some(Problem::TooFar(10)), LEAP_UNKNOWN), (11, None, 0)] {
        let mut node = started(Upstream::default());
        node.config.error_max = limit * SECOND;
        for second in 0..8 {
            exchange(&mut node, 2 * second, |answer| Packet { root_dispersion: 10 * SECOND, ..answer });
        }
        let answer = ask(&mut node, 16);
        assert_eq!((node.servers[0].problem, answer.leap), (problem, leap));
        assert!(problem.is_some() || answer.root_dispersion >= 10 * SECOND);
    }
}

// Guarantee (ntp): A name that is not resolved stops neither a server nor a query, and a server
// asks it once it is.
#[test]
fn a_server_without_an_address_is_left_out_until_it_is_found() {
    for config in [query(), Config::default()] {
        let mut cluster = network(config.clone(), &[0; 3], &Config::default(), &Upstream::default());
        let servers = vec![Upstream::default(), Upstream::default(), Upstream::unresolved(None)];
        cluster.start(ME, Node::new(config.clone(), servers));
        cluster.run(15 * SECOND, |_| {});
        assert_eq!(me(&cluster).servers[2].requests, 0);
        if config.query.is_some() {
            assert!(me(&cluster).verdict().unwrap().time.is_some());
            continue;
        }
        assert!(me(&cluster).is_following());
        let command = Found { index: 2, id: [192, 0, 2, 1], my_id: None };
        cluster.step(ME, Input::Command { id: RequestId(0), command });
        cluster.run(15 * SECOND, |_| {});
        assert!(me(&cluster).servers[2].history.is_settled());
    }
}

#[test]
fn months_change_on_their_first_days() {
    let at = |day: u64| month(Timestamp::since_epoch(Duration::from_secs(day * 86_400)));
    let firsts: Vec<_> =
        (21_184..21_550).filter(|day| at(*day) != at(day - 1)).map(|day| day - 21_184).collect();
    assert_eq!(firsts, [0, 31, 60, 91, 121, 152, 182, 213, 244, 274, 305, 335], "in 2028");
}

fn ahead_of_servers(cluster: &mut Cluster<Node>) -> Option<Duration> {
    let mut read = |node| {
        cluster.step(node, Input::Fire(Timer::Save));
        cluster.machine(node).unwrap().reading()
    };
    let (mine, right) = (read(ME), read(server_id(1)));
    mine.error.map(|_| (mine.time - right.time).magnitude())
}

// Guarantee (ntp): The server that answers first does not set the clock alone.
#[test]
fn after_a_late_start_of_the_network_the_majority_still_decides() {
    let mut cluster =
        network(Config::default(), &[3_600_000, 0, 0], &Config::default(), &Upstream::default());
    (0..3).for_each(|index| cluster.crash(server_id(index), 0));
    cluster.run(30 * SECOND, |_| {});
    (0..3).for_each(|index| cluster.start(server_id(index), Node::new(Config::default(), Vec::new())));
    for _ in 0..80 {
        cluster.run(SECOND, |_| {});
        assert!(ahead_of_servers(&mut cluster).is_none_or(|off| off < SECOND / 100));
    }
    assert!(ahead_of_servers(&mut cluster).is_some());
}

// Guarantee (ntp): A server that has lost time, or all its servers, stops claiming a small error.
#[test]
fn a_server_begins_anew_when_its_clock_is_wrong_and_gives_up_without_servers() {
    // The monotonic clock misses a suspension, and the system's clock may miss it too.
    for (own_jump, seconds) in [(3_600, 256), (0, 9 * 256)] {
        let mut cluster = network(Config::default(), &[0; 3], &Config::default(), &Upstream::default());
        cluster.run(600 * SECOND, |_| {});
        cluster.node(ME).wall_offset_nanos = own_jump * 1_000_000_000;
        (0..3).for_each(|index| cluster.node(server_id(index)).wall_offset_nanos = 3_600_000_000_000);
        cluster.run((seconds + 90) * SECOND, |_| {});
        assert!(
            ahead_of_servers(&mut cluster).is_some_and(|off| off < SECOND / 100),
            "after a jump of {own_jump}"
        );
    }
    let mut node = started(Upstream::default());
    (0..8).for_each(|second| _ = exchange(&mut node, 2 * second, |answer| answer));
    assert_eq!([3_600, 36_000].map(|second| ask(&mut node, second).leap), [0, LEAP_UNKNOWN]);
}

#[test]
fn a_distant_server_agrees_with_a_near_one() {
    let mut cluster = network(query(), &[0, 9], &Config::default(), &Upstream::default());
    cluster.node(server_id(1)).wall_error = SECOND / 30;
    cluster.run(SECOND, |_| {});
    assert!(me(&cluster).verdict().unwrap().servers.iter().all(|it| it.unwrap().status == Status::Survivor));
}

#[test]
fn a_server_cannot_hold_a_request_for_longer_than_the_round_trip() {
    let mut node = started(Upstream::default());
    exchange(&mut node, 0, |answer| Packet { transmit: WireTime(answer.transmit.0 + (1 << 30)), ..answer });
    assert_eq!(node.servers()[0].problem, Some(Problem::Nonsense));
}
