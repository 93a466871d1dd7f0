//! The memory of the Cluster page: the rate of requests, recent events, and the last answer of each
//! member. It learns from rounds of questions, which stop while no page is open. That is a *pause*.
//!
//! The chart consists of *samples*, each with the requests of one interval. A round brings each
//! member's *count* of answered requests, and a sample is usually the difference between the counts
//! of two rounds. Across a pause, that difference does not tell when the requests came. The samples
//! of a pause therefore come from the *traffic* that the members keep for `synod top`: their rates
//! in *steps* of ten seconds.
//!
//! The page of a development cluster has a *button* that crashes the leader (`stop.rs`). It reports
//! the crash and the next election itself, with more exact times than rounds can give.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use synod_api::load::TrafficResponse;
use synod_client::health::MemberStatus;
use synod_client::words::name;

use super::round::Round;

/// The time that the chart shows.
const CHART_SPAN: Duration = Duration::from_secs(600);
/// The steps in which a member remembers its traffic.
const TRAFFIC_STEP: Duration = Duration::from_secs(10);
/// A shorter interval would give a rate that means little, so it joins the next one.
const SAMPLE_SPAN_MIN: Duration = Duration::from_millis(900);
const EVENTS_MAX: usize = 12;
/// After a longer pause between two rounds, the time of a change is not known.
const PAUSE_MAX: Duration = Duration::from_secs(3);

#[derive(Default)]
pub struct History {
    /// What is remembered of each member, by its id.
    members: BTreeMap<u64, Known>,
    /// The newest term in which a leader was seen.
    led_term: u64,
    /// Whether the last news about the leader was that there is none.
    is_leaderless: bool,
    /// When the button last reported a crash or an election. A round that began earlier is out of
    /// date about the leader.
    button_reported_at: Option<Instant>,
    last_round: Option<Instant>,
    /// The counts of requests in the last round that was used for a sample.
    last_counts: Option<Counts>,
    /// The intervals of the chart, oldest first.
    samples: VecDeque<Sample>,
    /// The newest events, oldest first.
    events: Vec<Event>,
}

/// The requests that each member had answered at one time.
struct Counts {
    at: Instant,
    by_member: BTreeMap<u64, u64>,
}

#[derive(Default)]
struct Known {
    last: Option<LastAnswer>,
    /// When it fell silent. Its next answer clears this.
    silence: Option<Moment>,
    /// When its process started.
    started: Option<Instant>,
}

#[derive(Clone, Copy)]
struct LastAnswer {
    at: Instant,
    role: &'static str,
    term: u64,
    commit_index: u64,
}

/// The time of a change, or the time when it was noticed after a pause.
#[derive(Clone, Copy)]
struct Moment {
    at: Instant,
    is_exact: bool,
}

/// The requests that all members have answered in one interval.
struct Sample {
    from: Instant,
    to: Instant,
    requests: u64,
}

struct Event {
    moment: Moment,
    /// The word for its kind in the JSON, such as `silent` or `leader`.
    kind: &'static str,
    /// A few words for the chart.
    label: String,
    text: String,
}

impl History {
    /// Learns from a new round.
    pub fn observe(&mut self, round: &Round) {
        let is_exact = self.last_round.is_some_and(|last| round.at.duration_since(last) <= PAUSE_MAX);
        let moment = Moment { at: round.at, is_exact };
        let is_listed = |id: &u64| round.report.members.iter().any(|member| member.member.id == *id);
        self.members.retain(|id, _| is_listed(id));
        for member in &round.report.members {
            self.observe_member(round, member, moment);
        }
        if self.button_reported_at.is_none_or(|reported_at| reported_at < round.at) {
            self.observe_leader(round, moment);
        }
        self.count_requests(round);
        self.last_round = Some(round.at);
    }

    /// Whether a round at `now` comes too long after the last counts to tell when the requests in
    /// between came. That round should then ask for the traffic that the members remember.
    pub fn has_paused(&self, now: Instant) -> bool {
        self.last_counts.as_ref().is_none_or(|counts| now.duration_since(counts.at) > PAUSE_MAX)
    }

    fn observe_member(&mut self, round: &Round, member: &MemberStatus, moment: Moment) {
        let id = member.member.id;
        let name = name(&member.member);
        let known = self.members.entry(id).or_default();
        let status = match &member.answer {
            // The answer was on its way when the member was stopped.
            Ok(_) if known.silence.is_some_and(|silence| silence.at > round.at) => return,
            Ok(status) => status,
            Err(_) if known.silence.is_some() => return,
            Err(_) => {
                known.silence = Some(moment);
                let label = format!("{name} falls silent");
                let text = match known.last {
                    Some(LastAnswer { role: "leader", .. }) => format!("{name}, the leader, falls silent"),
                    _ => label.clone(),
                };
                self.add(moment, "silent", label, text);
                return;
            }
        };
        known.last = Some(LastAnswer {
            at: round.at,
            role: round.report.role(member),
            term: status.raft_term,
            commit_index: status.raft_index,
        });

        let was_silent = known.silence.take().is_some();
        let started = round.uptime(id).and_then(|uptime| round.at.checked_sub(uptime));
        // The answers take up to a second, so the computed start differs from round to round.
        let is_new = |at: &Instant| known.started.is_none_or(|before| *at > before + Duration::from_secs(1));
        if let Some(at) = started.filter(is_new) {
            let verb = if known.started.is_some() || was_silent { "restarts" } else { "starts" };
            known.started = Some(at);
            let text = format!("{name} {verb}");
            self.add(Moment { at, is_exact: true }, verb, text.clone(), text);
        } else if was_silent {
            self.add(moment, "back", format!("{name} is back"), format!("{name} answers again"));
        }
    }

    fn observe_leader(&mut self, round: &Round, moment: Moment) {
        let report = &round.report;
        let Some(leader) = report.leader() else {
            if !self.is_leaderless {
                self.is_leaderless = true;
                self.add(moment, "leaderless", "no leader".into(), "No member leads".into());
            }
            return;
        };
        let statuses = report.members.iter().filter_map(|member| member.answer.as_ref().ok());
        let term = statuses.filter(|status| status.leader == leader).map(|status| status.raft_term).max();
        self.note_leader(&report.name_of(leader), term.unwrap_or(0), moment, "");
    }

    /// Adds an event if this leader is news. `addition` is appended to the event's text.
    fn note_leader(&mut self, name: &str, term: u64, moment: Moment, addition: &str) {
        // A leader that was out of reach for a while is announced again, although its term is old.
        let is_back = self.is_leaderless && term == self.led_term;
        if term > self.led_term || is_back {
            self.led_term = term;
            self.is_leaderless = false;
            self.add(
                moment,
                "leader",
                format!("{name} leads"),
                format!("{name} leads term {term}{addition}"),
            );
        }
    }

    /// Adds the samples for the time since the last counts. Only a round for root has counts.
    fn count_requests(&mut self, round: &Round) {
        let counts =
            round.details.iter().filter_map(|(id, details)| Some((*id, details["answered"].as_u64()?)));
        let counts: BTreeMap<u64, u64> = counts.collect();
        let counted_at = self.last_counts.as_ref().map(|last| last.at);
        let is_early = counted_at.is_some_and(|at| round.at < at + SAMPLE_SPAN_MIN);
        if counts.is_empty() || is_early {
            return;
        }

        let before = self.last_counts.take().or_else(|| Counts::at_start(round, &counts));
        let measured = before.and_then(|before| before.sample_until(round, &counts));
        // The time since the last counts that this sample does not cover was a pause.
        let pause_end = measured.as_ref().map_or(round.at, |sample| sample.from);
        self.fill_pause(round, counted_at, pause_end);
        self.samples.extend(measured);
        self.last_counts = Some(Counts { at: round.at, by_member: counts });
        self.samples.retain(|sample| round.at.duration_since(sample.to) <= CHART_SPAN);
    }

    /// Adds samples for the pause from `since` to `until`, as far back as any member remembers its
    /// traffic. `since` is `None` if there were no counts before.
    fn fill_pause(&mut self, round: &Round, since: Option<Instant>, until: Instant) {
        let remembered = round.traffic.iter().flat_map(steps).map(|step| step.began_ago).fold(0.0, f64::max);
        let remembered = Duration::from_secs_f64(remembered.min(CHART_SPAN.as_secs_f64()));
        let remembered_since = round.at.checked_sub(remembered);
        // The later of the two times, or the only one that is known.
        let Some(mut from) = remembered_since.max(since) else { return };
        while from < until {
            // A short remainder joins the last step.
            let step_end = from + TRAFFIC_STEP;
            let to = if step_end + PAUSE_MAX < until { step_end } else { until };
            self.samples.push_back(Sample { from, to, requests: remembered_requests(round, from, to) });
            from = to;
        }
    }

    /// Notes that the button has stopped the leader.
    pub fn stopped(&mut self, id: u64, name: &str, at: Instant) {
        let moment = Moment { at, is_exact: true };
        self.members.entry(id).or_default().silence = Some(moment);
        self.is_leaderless = true;
        self.button_reported_at = Some(at);
        let text = format!("{name}, the leader, is stopped by the button");
        self.add(moment, "silent", format!("{name} is stopped"), text);
    }

    /// Notes an election that the button has watched, which gives a more exact time than rounds
    /// can. `gap` is the time without a leader.
    pub fn elected(&mut self, name: &str, term: u64, at: Instant, gap: Duration) {
        self.button_reported_at = Some(at);
        let addition = format!(", after {} without a leader", super::in_words(gap));
        self.note_leader(name, term, Moment { at, is_exact: true }, &addition);
    }

    fn add(&mut self, moment: Moment, kind: &'static str, label: String, text: String) {
        let index = self.events.partition_point(|event| event.moment.at <= moment.at);
        self.events.insert(index, Event { moment, kind, label, text });
        self.events.drain(..self.events.len().saturating_sub(EVENTS_MAX));
    }

    /// For how long a member has been silent, and its last answer; `null` if it answers.
    pub fn silence(&self, id: u64, now: Instant) -> Value {
        let Some(Known { silence: Some(silence), last, .. }) = self.members.get(&id) else {
            return Value::Null;
        };
        let last = last.map(|LastAnswer { at, role, term, commit_index }| {
            json!({"ago_ms": age_ms(at, now), "role": role, "term": term, "index": commit_index})
        });
        json!({"ms": age_ms(silence.at, now), "exact": silence.is_exact, "last": last})
    }

    /// The answered requests, by the interval between two rounds.
    pub fn samples(&self, now: Instant) -> Value {
        let sample = |sample: &Sample| {
            json!({
                "from_ms": age_ms(sample.from, now),
                "to_ms": age_ms(sample.to, now),
                "requests": sample.requests,
            })
        };
        self.samples.iter().map(sample).collect()
    }

    /// The events, newest first.
    pub fn events(&self, now: Instant) -> Value {
        let event = |Event { moment, kind, label, text }: &Event| {
            let ago = age_ms(moment.at, now);
            json!({"ago_ms": ago, "exact": moment.is_exact, "kind": kind, "label": label, "text": text})
        };
        self.events.iter().rev().map(event).collect()
    }
}

impl Counts {
    /// Counts of 0 at the start of the youngest member, which stand in for a round before the
    /// first. Every counter is 0 at its member's start.
    fn at_start(round: &Round, counts: &BTreeMap<u64, u64>) -> Option<Counts> {
        let youngest = counts.keys().filter_map(|id| round.uptime(*id)).min()?;
        let at = round.at.checked_sub(youngest)?;
        Some(Counts { at, by_member: counts.keys().map(|id| (*id, 0)).collect() })
    }

    /// The requests between these counts and those of `round`, if it is known when they came.
    fn sample_until(&self, round: &Round, counts: &BTreeMap<u64, u64>) -> Option<Sample> {
        let span = round.at.duration_since(self.at);
        let mut requests = 0;
        for (id, count) in counts {
            let has_restarted = round.uptime(*id).is_some_and(|uptime| uptime < span);
            if has_restarted {
                requests += count;
            } else if let Some(before) = self.by_member.get(id) {
                requests += count.saturating_sub(*before);
            }
        }

        // A pause hides when its requests came, unless there were none.
        let was_idle = requests == 0 && counts.keys().eq(self.by_member.keys());
        (span <= PAUSE_MAX || was_idle).then_some(Sample { from: self.at, to: round.at, requests })
    }
}

/// One step of a member's traffic. Its times are in seconds.
struct TrafficStep {
    began_ago: f64,
    ended_ago: f64,
    /// Requests per second.
    rate: f64,
}

/// The steps, newest first. The newest one began `traffic.seconds` ago.
fn steps(traffic: &TrafficResponse) -> impl Iterator<Item = TrafficStep> {
    let length = TRAFFIC_STEP.as_secs_f64();
    traffic.rates.iter().zip(0u32..).map(move |(rate, number)| {
        let began_ago = traffic.seconds + length * f64::from(number);
        TrafficStep { began_ago, ended_ago: (began_ago - length).max(0.0), rate: f64::from(*rate) }
    })
}

/// The requests of all members between two times, according to their traffic.
///
/// The steps of each member begin at its own start, so they count by their overlaps. A step from 14
/// to 4 seconds ago adds 6 seconds of its rate to the last 10 seconds.
fn remembered_requests(round: &Round, from: Instant, to: Instant) -> u64 {
    let from_ago = round.at.duration_since(from).as_secs_f64();
    let to_ago = round.at.duration_since(to).as_secs_f64();
    let share = |step: TrafficStep| {
        let overlap = step.began_ago.min(from_ago) - step.ended_ago.max(to_ago);
        step.rate * overlap.max(0.0)
    };
    let requests: f64 = round.traffic.iter().flat_map(steps).map(share).sum();
    requests.round() as u64
}

/// The milliseconds from `at` to `now`.
pub fn age_ms(at: Instant, now: Instant) -> u64 {
    u64::try_from(now.duration_since(at).as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use synod_api::etcdserverpb::{FullStatusResponse, Member};
    use synod_client::health::Report;

    use super::*;

    /// A round after `seconds` in which `leader` leads the term of its own number. Each member that
    /// answers has its uptime in seconds and its count of requests.
    fn round(start: Instant, seconds: u64, leader: u64, members: [Option<(u64, u64)>; 2]) -> Round {
        let mut status = FullStatusResponse::default();
        status.leader = leader;
        status.raft_term = leader;
        status.raft_index = 9;
        let member = |(answer, id): (&Option<_>, u64)| MemberStatus {
            member: Member { id, name: format!("n{id}"), ..Member::default() },
            answer: answer.map(|_| status.clone()).ok_or_else(|| "refused".to_owned()),
        };
        let details = members.iter().zip(1..).filter_map(|(answer, id)| {
            answer.map(|(uptime, count)| (id, json!({"uptime_ms": uptime * 1000, "answered": count})))
        });
        Round {
            at: start + Duration::from_secs(seconds),
            report: Report::new(members.iter().zip(1..).map(member).collect(), Vec::new()),
            details: details.collect(),
            is_for_root: true,
            traffic: Vec::new(),
        }
    }

    fn column(rows: &Value, name: &str) -> Value {
        rows.as_array().expect("a list").iter().map(|row| row[name].clone()).collect()
    }

    #[test]
    fn a_crash_and_a_restart_are_told_once_and_keep_the_rate_right() {
        let (start, mut history) = (Instant::now(), History::default());
        history.observe(&round(start, 10, 1, [Some((10, 50)), Some((9, 5))]));
        history.observe(&round(start, 11, 1, [Some((11, 60)), Some((10, 7))]));
        history.observe(&round(start, 12, 2, [None, Some((11, 8))]));
        history.observe(&round(start, 13, 2, [None, Some((12, 8))]));
        let now = start + Duration::from_secs(15);
        let last = json!({"ago_ms": 4000, "role": "leader", "term": 1, "index": 9});
        assert_eq!(history.silence(1, now), json!({"ms": 3000, "exact": true, "last": last}));
        history.observe(&round(start, 15, 2, [Some((1, 3)), Some((14, 9))]));
        assert_eq!(history.silence(1, now), Value::Null);
        assert_eq!(column(&history.samples(now), "requests"), json!([12, 1, 0, 4]));
        let texts = ["n1 restarts", "n2 leads term 2", "n1, the leader, falls silent", "n1 leads term 1"];
        assert_eq!(column(&history.events(now), "text").as_array().expect("a list")[..4], texts);
    }

    #[test]
    fn the_members_tell_the_requests_before_the_first_round_and_in_a_pause() {
        let (start, mut history) = (Instant::now(), History::default());
        let traffic =
            |seconds, rates: &[f32]| TrafficResponse { seconds, rates: rates.into(), ..Default::default() };
        let mut first = round(start, 30, 1, [Some((30, 60)), Some((25, 20))]);
        first.traffic = vec![traffic(10.0, &[3.0, 2.0, 1.0]), traffic(5.0, &[0.0, 2.0, 0.0])];
        assert!(history.has_paused(first.at));
        history.observe(&first);
        assert!(!history.has_paused(first.at + Duration::from_secs(1)));
        history.observe(&round(start, 31, 1, [Some((31, 67)), Some((26, 20))]));
        let mut late = round(start, 40, 1, [Some((40, 130)), Some((35, 20))]);
        late.traffic = vec![traffic(10.0, &[7.0, 3.0, 2.0, 1.0])];
        assert!(history.has_paused(late.at));
        history.observe(&late);
        let samples = history.samples(late.at);
        assert_eq!(column(&samples, "from_ms"), json!([40_000, 30_000, 20_000, 10_000, 9_000]));
        assert_eq!(column(&samples, "requests"), json!([10, 30, 40, 7, 63]));
    }

    #[test]
    fn a_pause_gives_no_rate_and_no_exact_time() {
        let (start, mut history) = (Instant::now(), History::default());
        history.observe(&round(start, 10, 1, [Some((10, 0)), Some((10, 0))]));
        history.observe(&round(start, 40, 2, [Some((40, 70)), Some((40, 0))]));
        let now = start + Duration::from_secs(40);
        assert_eq!(history.samples(now), json!([{"from_ms": 40_000, "to_ms": 30_000, "requests": 0}]));
        assert_eq!(history.events(now)[0]["exact"], false);
    }
}
