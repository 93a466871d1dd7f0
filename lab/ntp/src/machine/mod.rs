//! [`Node`]: the laboratory's NTP machine with the packets of RFC 5905. This module is pure.
//!
//! The nested machine filters, selects and disciplines. This one translates its packets, and adds
//! these rules:
//!
//! - A request has a random number in the place of its time, and an answer counts only if it
//!   returns that number, with the server's key if it has one.
//! - A server that sends the kiss code `RATE` is asked less often, and after `DENY` never again.
//! - An answer is never larger than its request, and each address gets a limited number of them.
//! - The time that a packet has waited in this host's socket is not part of the round trip.
//! - A leap second that most servers announce is passed on.
//! - The node synchronizes anew when all its samples may be wrong: after a leap second, after the
//!   host was suspended, and when the servers contradict its stated error.

pub mod keys;
pub mod packet;
mod rate_limit;
#[cfg(test)]
mod tests;
pub mod upstream;
pub mod verdict;

use core::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use synod_machine::{
    Context, Effect, Effects, FirstChoice, Input, Machine, Needs, Never, NodeId, RequestId, Runner, Ticket,
    View, messages,
};
use synod_protocols::time_sync::ntp::{self, Mode, Ntp, Offset, STRATUM_MAX, Timer, Timestamp};

use packet::{LEAP_UNKNOWN, Packet, WireTime};
use rate_limit::{Admission, RateLimit};
use upstream::{Problem, Request, Upstream};
use verdict::Verdict;

/// The id of a client, unless a recording tells clients apart.
pub const CLIENT: NodeId = NodeId(0);
const ME: NodeId = NodeId(1);
/// One of so many requests above the limit is answered. Otherwise a stranger could lock a client
/// out, by sending requests in its name.
const LEAK: u32 = 16;
/// A query gives up on a server that has answered none of so many requests.
const UNANSWERED_MAX: u32 = 2;
/// With a larger error the node calls itself unsynchronized. Clients would not follow it anyway.
const ERROR_MAX: Duration = Duration::from_secs(3);
/// The monotonic clock stands still in a suspended host, so the system's clock jumps against it.
const JUMP_MAX: Duration = Duration::from_secs(1);
/// The time between the requests of a burst.
const BURST_INTERVAL: Duration = Duration::from_secs(2);
const DAY_NANOSECONDS: i64 = 86_400_000_000_000;

/// The id of the server at this place in the list.
pub fn server_id(index: usize) -> NodeId {
    NodeId(index as u64 + 2)
}

/// The inverse of [`server_id`].
pub fn server_index(node: NodeId) -> Option<usize> {
    (node.0 as usize).checked_sub(2)
}

/// The options of a node.
#[derive(Clone, Debug)]
pub struct Config {
    /// Those of the nested machine.
    pub ntp: ntp::Config,
    /// How long a request is waited for before the next one replaces it.
    pub timeout: Duration,
    /// For a query: the number of requests to each server, and the time between them.
    pub query: Option<(u32, Duration)>,
    /// The mean time between two answers to one address, and whether loopback addresses are exempt.
    pub rate_limit: Option<(Duration, bool)>,
    /// Whether clients without a key get the kiss code `DENY`.
    pub requires_key: bool,
}

impl Default for Config {
    fn default() -> Config {
        // The RFC's 15 ppm is the drift after correction. A computer's quartz drifts more by itself,
        // so its samples age faster, and the longest poll interval is shorter.
        let ntp = ntp::Config { phi_ppb: 100_000, max_poll: 8, ..ntp::Config::default() };
        Config { ntp, timeout: Duration::from_secs(1), query: None, rate_limit: None, requires_key: false }
    }
}

/// A packet, with what the socket knows about its arrival.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Message {
    /// The packet.
    pub packet: Packet,
    /// The sender's address.
    pub source: IpAddr,
    /// How long it has waited in the socket.
    pub waited: Duration,
}

impl From<Packet> for Message {
    fn from(packet: Packet) -> Message {
        Message { packet, source: Ipv4Addr::UNSPECIFIED.into(), waited: Duration::ZERO }
    }
}

messages! {
    Message {
        Self { packet, .. } if !packet.is_answer => "ask{}", with_key(packet);
        Self { packet, .. } if packet.stratum == 0 => "kiss {}", packet.reference_id.escape_ascii();
        Self { packet, .. } => "time {}, stratum {}{}", time_of_day(packet.transmit), packet.stratum, with_key(packet);
    }
}

fn with_key(packet: &Packet) -> String {
    packet.mac.map(|mac| format!(", key {}", mac.key)).unwrap_or_default()
}

fn time_of_day(time: WireTime) -> String {
    let microseconds = time.near(Timestamp::default()).nanoseconds().rem_euclid(DAY_NANOSECONDS) / 1_000;
    let (seconds, rest) = (microseconds / 1_000_000, microseconds % 1_000_000);
    format!("{}:{:02}:{:02}.{rest:06}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}

/// A change that the operator should know of.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// An event of the nested machine.
    Clock(ntp::Event),
    /// A server has another problem than before, or none any more.
    Server(NodeId, Option<Problem>),
    /// A leap second has happened.
    Leap,
    /// The system's clock has jumped.
    Jump,
}

synod_machine::words! {
    Event {
        Self::Clock(event) => "{event:?}";
        Self::Server(_, Some(problem)) => "a server {problem}";
        Self::Server(_, None) => "a server gives the time again";
        Self::Leap => "synchronizes anew after a leap second";
        Self::Jump => "synchronizes anew after a jump of the system's clock";
    }
}

/// A client of its servers, and a server for everybody else.
pub struct Node {
    config: Config,
    ntp: Ntp,
    /// Collects the nested machine's effects, of which not all may leave.
    runner: Runner<Ntp>,
    effects: Vec<Effect<Ntp>>,
    servers: Vec<Upstream>,
    rate_limit: Option<RateLimit>,
    /// When the followed server has last given the time.
    updated: Timestamp,
    /// The leap indicator of most servers at that time.
    leap: u8,
    /// The system's time minus the monotonic time at the last step.
    boot: Option<Duration>,
    /// Whether the nested machine has given up its clock.
    has_panicked: bool,
    verdict: Option<Verdict>,
}

type Fx<'a> = Effects<'a, Node>;

impl Node {
    /// A node that follows `servers`. Without any, the system's clock is its reference.
    pub fn new(mut config: Config, servers: Vec<Upstream>) -> Node {
        if config.query.is_some() {
            // The nested machine selects nothing during its burst, and so leaves its clock alone.
            config.ntp.burst = u32::MAX;
        }
        let (ntp, runner, effects) = (nested(&config, servers.len()), Runner::new(Ticket(0)), Vec::new());
        let (rate_limit, updated) = (None, Timestamp::default());
        Node {
            config,
            ntp,
            runner,
            effects,
            servers,
            rate_limit,
            updated,
            leap: 0,
            boot: None,
            has_panicked: false,
            verdict: None,
        }
    }

    /// The nested machine.
    pub fn ntp(&self) -> &Ntp {
        &self.ntp
    }

    /// The servers, in the order of [`server_id`].
    pub fn servers(&self) -> &[Upstream] {
        &self.servers
    }

    /// The verdict of a query that has ended.
    pub fn verdict(&self) -> Option<&Verdict> {
        self.verdict.as_ref()
    }

    /// Begins without any samples. The first requests leave after `wait`.
    fn start(&mut self, cx: &Context<'_>, wait: Duration, fx: &mut Fx) {
        (self.ntp, self.leap, self.has_panicked) = (nested(&self.config, self.servers.len()), 0, false);
        self.step_nested(cx, Input::Start { saved: Vec::new() }, fx);
        for index in 0..self.servers.len() {
            (self.servers[index].open, self.servers[index].early_samples) = (None, 0);
            fx.arm(Timer::Poll(server_id(index)), wait..=wait);
        }
    }

    /// Steps the nested machine, and returns the packet that it sends.
    fn step_nested(&mut self, cx: &Context<'_>, input: Input<Ntp>, fx: &mut Fx) -> Option<ntp::Packet> {
        self.runner.step(&mut self.ntp, cx, input, &mut FirstChoice, &mut self.effects);
        let mut sent = None;
        for effect in self.effects.drain(..) {
            match effect {
                Effect::Send { message, .. } => sent = Some(message),
                Effect::Arm { timer: timer @ Timer::Poll(_), least, most } => {
                    let sooner = self.config.query.map(|(_, interval)| interval.min(self.config.timeout));
                    fx.arm(timer, sooner.map_or(least..=most, |sooner| sooner..=sooner));
                }
                Effect::Emit(event) => {
                    self.has_panicked |= matches!(event, ntp::Event::Panicked(_));
                    fx.emit(Event::Clock(event));
                }
                Effect::Note { name, value } => fx.note(name, value),
                // The frequency is not saved: it is learned again in a quarter of an hour.
                _ => {}
            }
        }
        sent
    }

    fn poll(&mut self, cx: &Context<'_>, node: NodeId, fx: &mut Fx) {
        let Some(index) = server_index(node) else { return };
        if let Some(open) = self.servers[index].open {
            let left = self.config.timeout.saturating_sub(cx.now.since(open.at));
            if !left.is_zero() {
                return fx.arm(Timer::Poll(node), left.min(self.interval())..=left.min(self.interval()));
            }
            let server = &mut self.servers[index];
            server.open = None;
            // A single lost packet is no news.
            if server.answers == 0 && server.problem.is_none() {
                self.set_problem(index, Some(self.silence(index)), fx);
            }
        }
        if self.is_finished(index) {
            return;
        }
        let wait = self.servers[index].wait(cx.now, self.config.query.unwrap_or_default().1);
        if !wait.is_zero() {
            return fx.arm(Timer::Poll(node), wait..=wait);
        }
        let was_reachable = self.ntp.associations()[&node].is_reachable();
        let request = self.step_nested(cx, Input::Fire(Timer::Poll(node)), fx);
        // The nested machine goes on without answers, and so forgets a server that denies access.
        let is_allowed = self.servers[index].problem != Some(Problem::Denied);
        if was_reachable && is_allowed && !self.ntp.associations()[&node].is_reachable() {
            self.set_problem(index, Some(self.silence(index)), fx);
        }
        if let Some(request) = request.filter(|_| is_allowed) {
            let (server, nonce) = (&mut self.servers[index], WireTime(fx.entropy()));
            server.on_request(Request { nonce, sent: request.transmit, at: cx.now });
            let poll = self.ntp.discipline().poll();
            fx.send(
                node,
                Packet { version: 4, poll, transmit: nonce, mac: server.mac, ..Packet::default() }.into(),
            );
        }
    }

    fn silence(&self, index: usize) -> Problem {
        self.servers[index].mac.map_or(Problem::Silent, |_| Problem::SilentWithKey)
    }

    /// The present time between two requests to a server, apart from a burst.
    fn interval(&self) -> Duration {
        let usual = Duration::from_secs_f64(2_f64.powi(self.ntp.discipline().poll().into()));
        self.config.query.map_or(usual, |(_, interval)| interval.max(Duration::from_millis(1)))
    }

    /// Whether a query needs nothing more from this server.
    fn is_finished(&self, index: usize) -> bool {
        let (Some((requests, _)), server) = (self.config.query, &self.servers[index]) else { return false };
        let requests = if server.answers == 0 { requests.min(UNANSWERED_MAX) } else { requests };
        let is_refused = matches!(server.problem, Some(Problem::TooOften | Problem::Denied));
        server.open.is_none() && (server.requests >= requests || is_refused)
    }

    fn on_answer(&mut self, cx: &Context<'_>, from: NodeId, message: Message, fx: &mut Fx) {
        let (Message { packet, waited, .. }, interval) = (message, self.interval());
        let is_asked = |index: &usize| {
            self.servers
                .get(*index)
                .and_then(|server| server.open)
                .is_some_and(|open| open.nonce == packet.origin)
        };
        let Some(index) = server_index(from).filter(is_asked) else {
            return fx.note("answers to no request", 1);
        };
        let server = &mut self.servers[index];
        if server.mac.is_some_and(|mac| packet.mac.is_none_or(|found| found.key != mac.key)) {
            // The request stays open for the real answer.
            return self.set_problem(index, Some(Problem::Unauthentic), fx);
        }
        let Request { sent, at, .. } = server.open.take().expect("it was asked");
        server.answers = server.answers.saturating_add(1);
        server.adapt_pace(packet.kiss() == Some(b"RATE"), interval);
        let (receive, transmit) = (packet.receive.near(sent), packet.transmit.near(sent));
        // A server that has held the request for longer than the round trip would look most exact.
        let held_max =
            cx.now.since(at).as_secs_f64() * 1.001 + 2_f64.powi(packet.precision.clamp(-19, 0).into());
        let is_possible =
            (0.0..=held_max).contains(&(transmit - receive).seconds()) && packet.transmit.0 != 0;
        let problem = match packet.kiss() {
            Some(b"RATE") => return self.set_problem(index, Some(Problem::TooOften), fx),
            Some(b"DENY" | b"RSTR") => return self.set_problem(index, Some(Problem::Denied), fx),
            Some(_) => Some(Problem::Unsynchronized),
            None if packet.leap == LEAP_UNKNOWN || packet.stratum >= STRATUM_MAX => {
                Some(Problem::Unsynchronized)
            }
            None if !is_possible => Some(Problem::Nonsense),
            None => None,
        };
        server.last = problem.is_none().then_some(packet);
        let answer = ntp::Packet {
            mode: Mode::Server,
            stratum: problem.map_or(packet.stratum, |_| STRATUM_MAX),
            precision: packet.precision,
            root_delay: packet.root_delay,
            root_dispersion: packet.root_dispersion,
            reference: (packet.stratum > 1 && server.my_id == Some(packet.reference_id)).then_some(ME),
            origin: sent,
            receive,
            // As if it had been sent later, and not waited.
            transmit: transmit + offset(waited),
        };
        self.set_problem(index, problem, fx);
        self.step_nested(cx, Input::Receive { from, message: answer }, fx);
        if self.ntp.follows().is_some() {
            let leaps = || self.servers.iter().filter_map(|server| Some(server.last?.leap));
            let agreed =
                [1, 2].into_iter().find(|leap| 2 * leaps().filter(|it| it == leap).count() > leaps().count());
            (self.updated, self.leap) = (self.ntp.reading().time, agreed.unwrap_or(0));
        } else if problem.is_none() && self.config.query.is_none() && self.ntp.reading().error.is_none() {
            // A server that has missed the nested machine's burst gets another.
            let samples = &mut self.servers[index].early_samples;
            *samples = samples.saturating_add(1);
            if *samples < self.config.ntp.burst {
                fx.arm(Timer::Poll(from), interval.min(BURST_INTERVAL)..=interval.min(BURST_INTERVAL));
            }
        }
        if self.has_panicked {
            self.start(cx, Duration::ZERO, fx);
        }
    }

    fn set_problem(&mut self, index: usize, problem: Option<Problem>, fx: &mut Fx) {
        if std::mem::replace(&mut self.servers[index].problem, problem) != problem {
            fx.emit(Event::Server(server_id(index), problem));
        }
    }

    fn on_request(&mut self, cx: &Context<'_>, from: NodeId, message: Message, fx: &mut Fx) {
        let Message { packet: request, source, waited } = message;
        let Packet { version, poll, transmit: origin, mac, .. } = request;
        let blank = Packet { is_answer: true, version, poll, origin, mac, ..Packet::default() };
        // Some clients drop a kiss code without times.
        let timeless = Packet { leap: LEAP_UNKNOWN, receive: origin, transmit: origin, ..blank };
        let kiss = |code: &[u8; 4]| Packet { reference_id: *code, ..timeless }.into();
        match self.admit(cx, source, fx) {
            Admission::Silence => return fx.note("requests above the limit", 1),
            Admission::Kiss => {
                fx.note("requests above the limit", 1);
                return fx.send(from, kiss(b"RATE"));
            }
            Admission::Answer if self.config.requires_key && mac.is_none() => {
                fx.note("requests without a key", 1);
                return fx.send(from, kiss(b"DENY"));
            }
            Admission::Answer => fx.note("requests answered", 1),
        }
        let zero = Timestamp::default();
        let question = ntp::Packet {
            mode: Mode::Client,
            stratum: 0,
            precision: 0,
            root_delay: Duration::ZERO,
            root_dispersion: Duration::ZERO,
            reference: None,
            origin: zero,
            receive: zero,
            transmit: zero,
        };
        let time = self.step_nested(cx, Input::Receive { from, message: question }, fx);
        let time = time.expect("the nested machine answers every request");
        let receive = (time.transmit + -offset(waited)).into();
        let (reference_id, reference) = match time.reference.and_then(server_index) {
            Some(index) => (self.servers[index].id, self.updated.into()),
            None => (*b"LOCL", receive),
        };
        let ntp::Packet { stratum, precision, root_delay, root_dispersion, .. } = time;
        let timed = Packet {
            precision,
            root_delay,
            root_dispersion,
            receive,
            transmit: time.transmit.into(),
            ..blank
        };
        let answer = match stratum < STRATUM_MAX && root_delay / 2 + root_dispersion <= ERROR_MAX {
            true => Packet { leap: self.leap, stratum, reference_id, reference, ..timed },
            false => Packet { leap: LEAP_UNKNOWN, reference_id: *b"INIT", ..timed },
        };
        fx.send(from, answer.into());
    }

    fn admit(&mut self, cx: &Context<'_>, source: IpAddr, fx: &mut Fx) -> Admission {
        let is_limited = |(_, exempts): &(_, bool)| !(*exempts && source.to_canonical().is_loopback());
        let Some((interval, _)) = self.config.rate_limit.filter(is_limited) else { return Admission::Answer };
        match self
            .rate_limit
            .get_or_insert_with(|| RateLimit::new(interval, fx.entropy()))
            .admit(source, cx.now)
        {
            Admission::Silence if fx.choose("ntp.leak", LEAK) == 0 => Admission::Answer,
            admission => admission,
        }
    }

    /// Lets the nested machine see the present time.
    fn read(&mut self, cx: &Context<'_>, fx: &mut Fx) -> Timestamp {
        self.step_nested(cx, Input::Command { id: RequestId(0), command: ntp::Command::Read }, fx);
        self.ntp.reading().time
    }

    /// Begins anew if a leap second or a jump of the system's clock has spoilt the samples.
    fn check_clocks(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        if self.servers.is_empty() || self.config.query.is_some() {
            return;
        }
        let boot = cx.wall.since_epoch.saturating_sub(cx.now.since_start());
        // A deleted second ends the month early.
        let early = Offset::from_seconds(if self.leap == 2 { 1.0 } else { 0.0 });
        if self.leap != 0 && month(self.read(cx, fx) + early) != month(self.updated + early) {
            fx.emit(Event::Leap);
            // An inserted second repeats the one before it, so its samples would be ambiguous.
            self.start(cx, BURST_INTERVAL, fx);
        } else if self.boot.is_some_and(|last| last.abs_diff(boot) > JUMP_MAX) {
            fx.emit(Event::Jump);
            self.start(cx, Duration::ZERO, fx);
        }
        self.boot = Some(boot);
    }
}

/// A number that changes with the month. It is right from March 1968 to February 2100.
fn month(time: Timestamp) -> i64 {
    // Years that begin in March have their leap day at the end.
    let day = (time.nanoseconds().div_euclid(DAY_NANOSECONDS) + 671).rem_euclid(4 * 365 + 1);
    let day_of_year = day - (day / 365).min(3) * 365;
    (5 * day_of_year + 2) / 153
}

fn nested(config: &Config, servers: usize) -> Ntp {
    match servers {
        0 => Ntp::primary(ME, config.ntp.clone()),
        _ => Ntp::secondary(ME, config.ntp.clone(), (0..servers).map(server_id)).for_own_clock(),
    }
}

fn offset(duration: Duration) -> Offset {
    Offset::from_nanoseconds(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX))
}

impl Machine for Node {
    type Message = Message;
    type Timer = Timer;
    type Command = Never;
    type Reply = Never;
    type Event = Event;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Ntp::NEEDS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Fx) {
        self.check_clocks(cx, fx);
        match input {
            Input::Start { .. } => self.start(cx, Duration::ZERO, fx),
            Input::Receive { from, message } if message.packet.is_answer => {
                self.on_answer(cx, from, message, fx)
            }
            Input::Receive { from, message } => self.on_request(cx, from, message, fx),
            Input::Fire(Timer::Poll(server)) => self.poll(cx, server, fx),
            Input::Fire(Timer::Save) | Input::Durable(_) | Input::Link { .. } => {}
        }
        if self.config.query.is_some() && (0..self.servers.len()).all(|index| self.is_finished(index)) {
            self.read(cx, fx);
            let wall = Timestamp::since_epoch(cx.wall.since_epoch);
            self.verdict = Some(Verdict::of(&self.ntp, &self.servers, wall));
        }
    }

    fn inspect(&self, view: &mut View) {
        let reading = self.ntp.reading();
        view.show("stratum", reading.stratum);
        view.show("time", reading);
    }
}
