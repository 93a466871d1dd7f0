//! [`Node`]: a client and a server with the packets of RFC 5905. This module is pure.
//!
//! It measures offsets and compares servers with the laboratory's code. But the RFC's filter and
//! feedback loop need hours to learn the drift of a quartz, so each server's offset and frequency
//! come from a regression (`history.rs`). The servers vote (`election.rs`), and the served time is
//! steered towards the result (`clock.rs`). These rules are added:
//!
//! - A request has a random number in the place of its time, and an answer counts only if it
//!   returns that number, with the server's key if it has one.
//! - A server that sends the kiss code `RATE` is asked less often, and after `DENY` never again.
//! - An answer is never larger than its request, and each address gets a limited number of them.
//! - The time that a packet has waited in this host's socket is not part of the round trip.
//! - A server loses its vote when it has been silent for some time.
//! - One server of three or more cannot step the time by more than 1,000 s in all.
//! - The node synchronizes anew when all its samples may be wrong: after a leap second, and after
//!   the host was suspended.

mod clock;
mod election;
mod estimate;
mod history;
pub mod keys;
pub mod packet;
mod rate_limit;
#[cfg(test)]
mod tests;
pub mod upstream;
pub mod verdict;

use core::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, View, messages};
use synod_protocols::time_sync::ntp::{
    self, Exchange, Ntp, Offset, Reading, STRATUM_MAX, Sample, Timer, Timestamp,
};

use clock::Clock;
use estimate::DRIFT_MAX;
use history::News;
use packet::{LEAP_UNKNOWN, Packet, WireTime};
use rate_limit::{Admission, RateLimit};
use upstream::{BURST_INTERVAL, Problem, Request, Upstream};
use verdict::Verdict;

/// The id of a client, unless a recording tells clients apart.
pub const CLIENT: NodeId = NodeId(0);
/// One of so many requests above the limit is answered. Otherwise a stranger could lock a client
/// out, by sending requests in its name.
const LEAK: u32 = 16;
/// A query gives up on a server that has answered none of so many requests.
const UNANSWERED_MAX: u32 = 2;
/// The node calls itself unsynchronized when its error is so much above [`Config::error_max`].
const HOLDOVER_ERROR_MAX: Duration = Duration::from_secs(2);
/// A server loses its vote after so many of the shortest intervals without an answer.
const SILENT_POLLS_MAX: u32 = 12;
/// Servers are compared by intervals of at least this half-width in seconds. Otherwise correct
/// servers on a fast network would outvote each other over microseconds.
const DISTANCE_MIN: f64 = 0.001;
/// The longest step in seconds for which one server of three or more is enough (`PANICT`).
const LONE_STEP_MAX: f64 = 1_000.0;
/// The resolution of this host's clocks, as an exponent of 2 in seconds.
const PRECISION: i8 = -20;
/// The monotonic clock stands still in a suspended host, so the system's clock jumps against it.
const JUMP_MAX: Duration = Duration::from_secs(1);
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
    /// The shortest time between two requests to a server, as an exponent of 2 in seconds. Only
    /// bursts and doubtful samples make it shorter.
    pub poll: i8,
    /// A server with a larger error has no vote.
    pub error_max: Duration,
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
        let second = Duration::from_secs(1);
        Config {
            poll: 6,
            error_max: second,
            timeout: second,
            query: None,
            rate_limit: None,
            requires_key: false,
        }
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
    /// A change of the served clock.
    Clock(ntp::Event),
    /// A server has another problem than before, or none any more.
    Server(NodeId, Option<Problem>),
    /// A server is outvoted, or is not any more.
    Outvoted(NodeId, bool),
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
        Self::Outvoted(_, true) => "a server is outvoted";
        Self::Outvoted(_, false) => "a server agrees with the others again";
        Self::Leap => "synchronizes anew after a leap second";
        Self::Jump => "synchronizes anew after a jump of the system's clock";
    }
}

/// The command that a server has got an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Found {
    /// Its place in the list.
    pub index: usize,
    /// As [`Upstream::id`].
    pub id: [u8; 4],
    /// As [`Upstream::my_id`].
    pub my_id: Option<[u8; 4]>,
}

/// A client of its servers, and a server for everybody else.
#[derive(Default)]
pub struct Node {
    config: Config,
    servers: Vec<Upstream>,
    rate_limit: Option<RateLimit>,
    /// The hardware time is the monotonic time plus this.
    epoch: Timestamp,
    /// The hardware time of the last step.
    now: Timestamp,
    /// The system's time at the last step, and its error.
    wall: (Timestamp, Duration),
    /// `None` until the servers have agreed for the first time.
    synchronized: Option<Synchronized>,
    is_following: bool,
    /// Whether the node has reported a step that it refuses.
    has_refused: bool,
    /// The sum of the steps since two servers last agreed, in seconds.
    lone_steps: f64,
    verdict: Option<Verdict>,
}

/// The result of the last vote that had one.
#[derive(Clone, Copy)]
struct Synchronized {
    clock: Clock,
    /// The served time at that vote.
    updated: Timestamp,
    /// The place of the server that answers name as their source.
    source: usize,
    stratum: u8,
    root_delay: Duration,
    leap: u8,
}

type Fx<'a> = Effects<'a, Node>;

impl Node {
    /// A node that follows `servers`. Without any, the system's clock is its reference.
    pub fn new(config: Config, servers: Vec<Upstream>) -> Node {
        Node { config, servers, ..Node::default() }
    }

    /// The served time and its error at the last step.
    pub fn reading(&self) -> Reading {
        match self.synchronized {
            Some(Synchronized { clock, stratum, .. }) => Reading {
                time: self.now + Offset::from_seconds(clock.correction(self.now)),
                error: Some(Duration::from_secs_f64(clock.error(self.now))),
                stratum,
            },
            None if self.servers.is_empty() => {
                Reading { time: self.wall.0, error: Some(self.wall.1), stratum: 1 }
            }
            None => Reading { time: self.now, error: None, stratum: STRATUM_MAX },
        }
    }

    /// Whether enough servers answer and agree.
    pub fn is_following(&self) -> bool {
        self.is_following
    }

    /// The servers, in the order of [`server_id`].
    pub fn servers(&self) -> &[Upstream] {
        &self.servers
    }

    /// The verdict of a query that has ended.
    pub fn verdict(&self) -> Option<&Verdict> {
        self.verdict.as_ref()
    }

    /// Begins without any samples, but remembers who was outvoted. The first requests leave after
    /// `wait`.
    fn start(&mut self, cx: &Context<'_>, wait: Duration, fx: &mut Fx) {
        (self.epoch, self.now) = (self.wall.0 + -offset(cx.now.since_start()), self.wall.0);
        (self.synchronized, self.is_following) = (None, false);
        for (index, server) in self.servers.iter_mut().enumerate() {
            (server.open, server.last, server.since_burst) = (None, None, 0);
            server.history.clear();
            fx.arm(Timer::Poll(server_id(index)), wait..=wait);
        }
    }

    fn poll(&mut self, cx: &Context<'_>, node: NodeId, fx: &mut Fx) {
        let Some(index) = server_index(node) else { return };
        self.notice_silence(cx, index, fx);
        let interval = self.interval();
        let look_again = |wait: Duration, fx: &mut Fx| {
            fx.arm(Timer::Poll(node), wait.min(interval)..=wait.min(interval));
        };
        if let Some(open) = self.servers[index].open {
            let left = self.config.timeout.saturating_sub(cx.now.since(open.at));
            if !left.is_zero() {
                return look_again(left, fx);
            }
            let server = &mut self.servers[index];
            (server.open, server.has_missed) = (None, true);
            // A single lost packet is no news.
            if server.answers == 0 && server.problem.is_none() {
                self.set_problem(index, Some(self.silence(index)), fx);
            }
        }
        if self.is_finished(index) {
            return;
        }
        let server = &mut self.servers[index];
        let wait = server.wait(cx.now, self.config.query.unwrap_or_default().1);
        if !wait.is_zero() {
            return look_again(wait, fx);
        }
        let (nonce, poll) = (WireTime(fx.entropy()), self.config.poll);
        server.on_request(Request { nonce, sent: self.now, at: cx.now });
        fx.send(
            node,
            Packet { version: 4, poll, transmit: nonce, mac: server.mac, ..Packet::default() }.into(),
        );
        self.schedule(index, fx);
    }

    fn schedule(&self, index: usize, fx: &mut Fx) {
        let (timer, interval) = (Timer::Poll(server_id(index)), self.interval());
        if self.config.query.is_some() {
            return fx.arm(timer, interval.min(self.config.timeout)..=interval.min(self.config.timeout));
        }
        // Hosts that have started together shall not ask together for ever.
        let interval = self.servers[index].interval(interval);
        fx.arm(timer, interval..=interval * 17 / 16);
    }

    fn notice_silence(&mut self, cx: &Context<'_>, index: usize, fx: &mut Fx) {
        let (limit, server) = (self.interval() * SILENT_POLLS_MAX, &mut self.servers[index]);
        if self.config.query.is_some() || server.heard.take_if(|at| cx.now.since(*at) > limit).is_none() {
            return;
        }
        server.last = None;
        if !matches!(server.problem, Some(Problem::TooOften | Problem::Denied)) {
            self.set_problem(index, Some(self.silence(index)), fx);
        }
        self.vote(false, fx);
    }

    fn silence(&self, index: usize) -> Problem {
        self.servers[index].mac.map_or(Problem::Silent, |_| Problem::SilentWithKey)
    }

    /// The shortest time between two requests to a server, apart from a burst.
    fn interval(&self) -> Duration {
        let usual = || Duration::from_secs_f64(2_f64.powi(self.config.poll.into()));
        self.config.query.map_or_else(usual, |(_, interval)| interval.max(Duration::from_millis(1)))
    }

    /// Whether this server is not asked any more, or not yet.
    fn is_finished(&self, index: usize) -> bool {
        let server = &self.servers[index];
        let has_enough = |(requests, _): (u32, _)| {
            let requests = if server.answers == 0 { requests.min(UNANSWERED_MAX) } else { requests };
            server.open.is_none()
                && (server.requests >= requests || server.problem == Some(Problem::TooOften))
        };
        matches!(server.problem, Some(Problem::Denied | Problem::Unresolved))
            || self.config.query.is_some_and(has_enough)
    }

    fn on_answer(&mut self, cx: &Context<'_>, from: NodeId, message: Message, fx: &mut Fx) {
        let (packet, interval) = (message.packet, self.interval());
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
        let Request { sent, .. } = server.open.take().expect("it was asked");
        server.answers = server.answers.saturating_add(1);
        server.adapt_pace(packet.kiss() == Some(b"RATE"), interval);
        let sample = self.sample(index, message, sent);
        self.set_problem(index, sample.err(), fx);
        let server = &mut self.servers[index];
        match sample {
            Err(Problem::TooOften) => return,
            // The time that it has given before still counts for a query.
            Err(Problem::Denied) if self.config.query.is_some() => return,
            // It only repeats this node's time, so nobody should wait for its vote.
            Err(Problem::Loop) => server.is_elector = false,
            Err(_) => {}
            Ok(_) => server.is_elector = true,
        }
        (server.last, server.heard, server.has_missed) =
            (sample.is_ok().then_some(packet), Some(cx.now), false);
        match sample {
            Ok(sample) if self.config.query.is_some() => server.history.add(sample),
            Ok(sample) => self.on_sample(index, sample, fx),
            Err(_) if self.config.query.is_some() => {}
            Err(_) => self.vote(false, fx),
        }
    }

    /// The sample in the answer to a request that left at `sent`, or why there is none.
    fn sample(
        &self,
        index: usize,
        Message { packet, waited, .. }: Message,
        sent: Timestamp,
    ) -> Result<Sample, Problem> {
        let (receive, transmit) = (packet.receive.near(sent), packet.transmit.near(sent));
        let exchange = Exchange { origin: sent, receive, transmit, destination: self.now + -offset(waited) };
        let (round_trip, resolution) = ((self.now - sent).seconds(), 2_f64.powi(PRECISION.into()));
        let precision = 2_f64.powi(packet.precision.clamp(-32, 0).into());
        let sample = Sample {
            offset: exchange.offset(),
            delay: exchange.delay().seconds().max(resolution),
            dispersion: precision + resolution + DRIFT_MAX * round_trip,
            root_delay: packet.root_delay.as_secs_f64(),
            root_dispersion: packet.root_dispersion.as_secs_f64(),
            at: self.now,
        };
        // A server that has held the request for longer than the round trip would look most exact.
        let held_max = round_trip * 1.001 + precision.max(2.0 * resolution);
        let is_possible =
            (0.0..=held_max).contains(&(transmit - receive).seconds()) && packet.transmit.0 != 0;
        let is_loop = packet.stratum > 1 && self.servers[index].my_id == Some(packet.reference_id);
        // The verdict of a query shows the time of such a server too.
        let error = history::error(&sample);
        let is_too_far = error > self.config.error_max.as_secs_f64() && self.config.query.is_none();
        Err(match packet.kiss() {
            Some(b"RATE") => Problem::TooOften,
            Some(b"DENY" | b"RSTR") => Problem::Denied,
            Some(_) => Problem::Unsynchronized,
            None if packet.leap == LEAP_UNKNOWN || packet.stratum >= STRATUM_MAX => Problem::Unsynchronized,
            None if !is_possible => Problem::Nonsense,
            None if is_loop => Problem::Loop,
            None if is_too_far => Problem::TooFar(error as u32),
            None => return Ok(sample),
        })
    }

    fn on_sample(&mut self, index: usize, sample: Sample, fx: &mut Fx) {
        let news = self.servers[index].history.offer(sample);
        if news == News::Doubtful {
            self.servers[index].has_missed = true;
            let soon = self.interval().min(BURST_INTERVAL);
            fx.arm(Timer::Poll(server_id(index)), soon..=soon);
            return fx.note("doubtful samples", 1);
        }
        if self.servers[index].begin_burst(news) {
            self.schedule(index, fx);
            // The others shall have their say before this one has ended its burst.
            for (other, _) in self.servers.iter().enumerate().filter(|(_, it)| !it.is_in_burst()) {
                fx.arm(Timer::Poll(server_id(other)), Duration::ZERO..=Duration::ZERO);
            }
        }
        self.vote(true, fx);
    }

    /// Lets the servers vote. Only a new sample may change the clock: the last server that is not
    /// known to be silent yet knows no better than the last vote.
    fn vote(&mut self, has_sample: bool, fx: &mut Fx) {
        let before: Vec<_> = self.servers.iter().map(|server| server.is_outvoted).collect();
        let clock = self.synchronized.map(|it| it.clock);
        let outcome = election::elect(&mut self.servers, self.now, clock.map(|clock| clock.bound));
        for (index, server) in self.servers.iter().enumerate() {
            if server.is_outvoted != before[index] {
                fx.emit(Event::Outvoted(server_id(index), server.is_outvoted));
            }
        }
        let has_outcome = match outcome {
            Some(outcome) if has_sample && outcome.is_settled => self.follow(&outcome, fx),
            Some(outcome) if has_sample => {
                // It is too early to follow a step of the servers, but not to admit the error.
                self.synchronized.iter_mut().for_each(|it| it.clock.rival = Some(outcome.bound));
                false
            }
            outcome => outcome.is_some_and(|it| it.is_settled) && self.is_following,
        };
        if std::mem::replace(&mut self.is_following, has_outcome) && !has_outcome {
            fx.emit(Event::Clock(ntp::Event::Holdover));
        }
    }

    /// Steers the clock by the outcome of a vote. Returns whether it has.
    fn follow(&mut self, outcome: &election::Outcome, fx: &mut Fx) -> bool {
        let (followed, old) = (&outcome.followed, self.synchronized);
        let (clock, step) = Clock::steer(old.map(|old| old.clock), outcome.line, outcome.bound);
        let is_alone = outcome.is_alone && self.servers.len() >= 3;
        let earlier = if old.is_some() { self.lone_steps } else { 0.0 };
        let lone_steps = if is_alone { earlier + step.unwrap_or(0.0) } else { 0.0 };
        let refused = step.filter(|_| lone_steps.abs() > LONE_STEP_MAX);
        let had_refused = std::mem::replace(&mut self.has_refused, refused.is_some());
        if let Some(step) = refused {
            if !had_refused {
                fx.emit(Event::Clock(ntp::Event::Panicked(Offset::from_seconds(step))));
            }
            return false;
        }
        self.lone_steps = lone_steps;
        let stratum = |index: usize| self.servers[index].last.map_or(STRATUM_MAX, |last| last.stratum + 1);
        let kept = old
            .map(|old| old.source)
            .filter(|it| followed.contains(it) && stratum(*it) <= stratum(followed[0]));
        let source = kept.unwrap_or(followed[0]);
        let best = self.servers[source].history.best(self.now).expect("it has voted");
        self.synchronized = Some(Synchronized {
            clock,
            updated: self.now + Offset::from_seconds(clock.correction(self.now)),
            source,
            stratum: stratum(source),
            root_delay: Duration::from_secs_f64(best.root_delay + best.delay),
            leap: outcome.leap,
        });
        if let Some(step) = step {
            fx.emit(Event::Clock(ntp::Event::Stepped(Offset::from_seconds(step))));
        }
        if kept.is_none() || !self.is_following {
            fx.emit(Event::Clock(ntp::Event::Follows(server_id(source))));
        }
        true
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
        let Reading { time, error, stratum } = self.reading();
        let receive = (time + -offset(waited)).into();
        let (reference_id, reference, root_delay, leap) = match self.synchronized {
            Some(it) => (self.servers[it.source].id, it.updated.into(), it.root_delay, it.leap),
            None => (*b"LOCL", receive, Duration::ZERO, 0),
        };
        let error_max = self.config.error_max + HOLDOVER_ERROR_MAX;
        let timed = Packet { precision: PRECISION, root_delay, receive, transmit: time.into(), ..blank };
        let answer = match error.filter(|error| stratum < STRATUM_MAX && *error <= error_max) {
            Some(error) => {
                // The client adds half of the delay.
                let root_dispersion = error.saturating_sub(root_delay / 2);
                Packet { leap, stratum, reference_id, reference, root_dispersion, ..timed }
            }
            None => {
                Packet { leap: LEAP_UNKNOWN, reference_id: *b"INIT", root_dispersion: error_max, ..timed }
            }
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

    /// Reads the clocks. Returns how far the system's has jumped against the monotonic one.
    fn read_clocks(&mut self, cx: &Context<'_>) -> Duration {
        let before = self.wall.0 - self.now;
        self.now = self.epoch + offset(cx.now.since_start());
        self.wall = (Timestamp::since_epoch(cx.wall.since_epoch), cx.wall.error);
        (self.wall.0 - self.now - before).magnitude()
    }

    /// Begins anew if a leap second or a jump of the system's clock has spoilt the samples.
    fn check_clocks(&mut self, cx: &Context<'_>, jump: Duration, fx: &mut Fx) {
        if self.servers.is_empty() || self.config.query.is_some() {
            return;
        }
        let has_leapt = |Synchronized { leap, updated, .. }| {
            // A deleted second ends the month early.
            let early = Offset::from_seconds(if leap == 2 { 1.0 } else { 0.0 });
            leap != 0 && month(self.reading().time + early) != month(updated + early)
        };
        if self.synchronized.is_some_and(has_leapt) {
            fx.emit(Event::Leap);
            // An inserted second repeats the one before it, so its samples would be ambiguous.
            self.start(cx, BURST_INTERVAL, fx);
        } else if jump > JUMP_MAX {
            fx.emit(Event::Jump);
            self.start(cx, Duration::ZERO, fx);
        }
    }
}

/// A number that changes with the month. It is right from March 1968 to February 2100.
fn month(time: Timestamp) -> i64 {
    // Years that begin in March have their leap day at the end.
    let day = (time.nanoseconds().div_euclid(DAY_NANOSECONDS) + 671).rem_euclid(4 * 365 + 1);
    let day_of_year = day - (day / 365).min(3) * 365;
    (5 * day_of_year + 2) / 153
}

fn offset(duration: Duration) -> Offset {
    Offset::from_nanoseconds(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX))
}

impl Machine for Node {
    type Message = Message;
    type Timer = Timer;
    type Command = Found;
    type Reply = Never;
    type Event = Event;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Ntp::NEEDS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Fx) {
        let jump = self.read_clocks(cx);
        if !matches!(input, Input::Start { .. }) {
            self.check_clocks(cx, jump, fx);
        }
        match input {
            Input::Start { .. } => self.start(cx, Duration::ZERO, fx),
            Input::Receive { from, message } if message.packet.is_answer => {
                self.on_answer(cx, from, message, fx)
            }
            Input::Receive { from, message } => self.on_request(cx, from, message, fx),
            Input::Fire(Timer::Poll(server)) => self.poll(cx, server, fx),
            Input::Command { command: Found { index, id, my_id }, .. } => {
                self.servers[index] = Upstream::new(self.servers[index].mac, id, my_id);
                self.poll(cx, server_id(index), fx);
            }
            Input::Fire(Timer::Save) | Input::Durable(_) | Input::Link { .. } => {}
        }
        if self.config.query.is_some() && (0..self.servers.len()).all(|index| self.is_finished(index)) {
            let error_max = self.config.error_max.as_secs_f64();
            self.verdict = Some(Verdict::of(&self.servers, self.now, self.wall.0, error_max));
        }
    }

    fn inspect(&self, view: &mut View) {
        let reading = self.reading();
        view.show("stratum", reading.stratum);
        view.show("time", reading);
    }
}
