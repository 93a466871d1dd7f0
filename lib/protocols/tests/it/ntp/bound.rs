//! The stated error against servers of which less than half are wrong: they claim small intervals
//! that overlap with some of those that are right.

use std::time::Duration;

use synod_machine::*;
use synod_protocols::time_sync::ntp::invariants::within_its_bound;
use synod_protocols::time_sync::ntp::*;
use synod_sim::Stream;

/// True time is so far ahead of the client's hardware.
const TRUTH_MICROS: i64 = 95_000;

/// How far a server's clock is ahead of the client's hardware, and how far off it says that it may
/// be.
#[derive(Clone, Copy, Debug)]
struct Server {
    ahead_micros: i64,
    distance_micros: u64,
}

impl Server {
    fn is_right(self) -> bool {
        (self.ahead_micros - TRUTH_MICROS).unsigned_abs() <= self.distance_micros
    }
}

/// The client's hardware, so long after its start.
fn at(node: NodeId, time: Duration) -> Context<'static> {
    let wall = Wall { since_epoch: Duration::from_secs(1_000_000) + time, error: Duration::ZERO };
    Context { wall, ..Context::at(node, Mono::from_start(time)) }
}

/// Polls all servers in turn, and checks the clock after each answer. Whether it was ever
/// synchronized.
fn ask(servers: &[Server]) -> Result<bool, String> {
    const ROUNDS: usize = 12;
    const WAY: Duration = Duration::from_micros(50);
    let (me, names) = (NodeId(99), (1..=servers.len() as u64).map(NodeId).collect::<Vec<_>>());
    let mut ntp = Ntp::secondary(me, Config::default(), names.clone());
    let mut out = Buffer::new(First, Ticket(1));
    ntp.step(&at(me, Duration::ZERO), Input::Start { saved: vec![] }, &mut out.effects());
    let (mut now, mut synchronized) = (Duration::from_secs(1), false);
    for (name, server) in names.iter().zip(servers).cycle().take(ROUNDS * servers.len()) {
        now += Duration::from_millis(100);
        out.effects.clear();
        ntp.step(&at(me, now), Input::Fire(Timer::Poll(*name)), &mut out.effects());
        let question = out.effects.iter().find_map(|effect| match effect {
            Effect::Send { message, .. } => Some(message.clone()),
            _ => None,
        });
        let question = question.expect("a poll asks");
        let shown = Timestamp::since_epoch(at(me, now + WAY).wall.since_epoch)
            + Offset::from_nanoseconds(server.ahead_micros * 1_000);
        // The round trip adds to the error that the server states.
        let root_dispersion = Duration::from_micros(server.distance_micros.saturating_sub(60));
        let answer = Packet {
            mode: Mode::Server,
            stratum: 2,
            root_delay: Duration::ZERO,
            root_dispersion,
            reference: Some(NodeId(100 + name.0)),
            origin: question.transmit,
            receive: shown,
            transmit: shown,
            ..question
        };
        now += 2 * WAY;
        ntp.step(&at(me, now), Input::Receive { from: *name, message: answer }, &mut out.effects());
        let true_time = Timestamp::since_epoch(at(me, now).wall.since_epoch)
            + Offset::from_nanoseconds(TRUTH_MICROS * 1_000);
        let reading = ntp.reading();
        synchronized |= reading.error.is_some();
        within_its_bound(me, &reading, true_time)?;
    }
    Ok(synchronized)
}

#[test]
fn the_bound_holds_when_one_is_wrong_and_one_is_thrown_out() {
    let server = |ahead_micros, distance_micros| Server { ahead_micros, distance_micros };
    let servers =
        [server(90_000, 50_000), server(95_000, 45_000), server(197_000, 103_000), server(86_500, 400)];
    assert_eq!(servers.map(Server::is_right), [true, true, true, false]);
    assert_eq!(ask(&servers), Ok(true));
}

#[test]
fn the_bound_holds_as_long_as_more_than_half_are_right() {
    let (mut wrong, mut synchronized) = (0, 0);
    for seed in 0..2_000 {
        let mut chance = Stream::named(seed, "servers");
        let server = |chance: &mut Stream| {
            let distance_micros = *chance.pick(&[500, 5_000, 50_000, 200_000]);
            let off = chance.below(400_000) as i64 - 200_000;
            Server { ahead_micros: TRUTH_MICROS + off, distance_micros }
        };
        let mut servers: Vec<Server> = (0..1 + chance.below(7)).map(|_| server(&mut chance)).collect();
        // Those that must be right are brought near enough.
        let most_wrong = (servers.len() - 1) / 2;
        let mut allowed = most_wrong;
        for server in servers.iter_mut().filter(|server| !server.is_right()) {
            if allowed > 0 {
                allowed -= 1;
            } else {
                let near = server.distance_micros as i64 * 9 / 10;
                server.ahead_micros = TRUTH_MICROS + near * (server.ahead_micros - TRUTH_MICROS).signum();
            }
        }
        wrong += most_wrong - allowed;
        match ask(&servers) {
            Ok(known) => synchronized += u64::from(known),
            Err(sentence) => panic!("seed {seed}: {sentence}, by {servers:?}"),
        }
    }
    assert!(wrong > 1_000 && synchronized > 500, "{wrong} wrong servers, {synchronized} synchronized");
}
