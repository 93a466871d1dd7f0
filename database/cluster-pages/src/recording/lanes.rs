//! The events of each member in their order, on the common time line, and the fates of messages.
//!
//! The list of one member's events is its *lane*. It is made of the member's *parts*, each of which
//! has the records of one call. `trace.rs` merges the lanes. Members and parts are given by their
//! positions in [`Gathered`], peers by their ids, and requests by their positions in the list that
//! [`Aligned::lane`] fills. Times are nanoseconds.
//!
//! A call for records is *open* while it runs, and *lost* if it has broken off. A lost part may
//! mean that its member has crashed, and the member's next part then that it has restarted. A
//! record's time is on its part's clock: adding `clocks.offsets[part]` puts it on the common line.

use std::collections::HashMap;

use synod_api::inspect::departure::Outcome;
use synod_api::inspect::record::Event;
use synod_api::inspect::{Call, Item, Step};

use super::clocks::{self, Clocks};
use super::gathered::{Gathered, PartEnd, nanos};
use super::messages::{Message, Messages};

/// An open part that is more than this many nanoseconds behind the newest one is *silent*, and the
/// trace does not wait for it.
const SILENT_AFTER: i64 = 1_000_000_000;

/// The direction in which a link has changed.
#[derive(Clone, Copy)]
enum Went {
    Up,
    Down,
}

/// The records with all that follows from them. Its times are on the clock of this process.
pub struct Aligned<'a> {
    pub gathered: &'a Gathered,
    pub messages: Messages<'a>,
    pub clocks: Clocks,
    /// The end of the trace. Every part that is neither lost nor silent has its records up to here.
    pub horizon: i64,
    /// For each part, when its member went down, if it did.
    crashes: Vec<Option<i64>>,
}

/// An event of a member.
pub enum Entry<'a> {
    /// A step of the node. The request that caused it and the answers that it allowed are drawn as
    /// its input and its effects.
    Step {
        part: usize,
        step: &'a Step,
        request: Option<usize>,
        answers: Vec<usize>,
    },
    /// A request that shares its step with others, or needs none.
    Request(usize),
    /// An answer reaches its client. `is_sent` says whether a step lists it among its `answers`.
    Answer {
        request: usize,
        is_sent: bool,
    },
    Crash,
    Restart,
    /// The call for the records has broken off, but the member has not crashed.
    BreaksOff,
}

/// A client's request.
pub struct Request<'a> {
    pub member: usize,
    /// When it arrived at the member.
    pub time: i64,
    pub call: &'a Call,
    /// The answer with its time; `None` if it is not recorded up to the horizon.
    pub answer: Option<(i64, &'a Call)>,
}

/// The fate of a message whose arrival is not in the trace.
pub enum Fate {
    /// It arrived while its receiver did not record.
    Delivered,
    /// It was lost, for this reason of the trace format.
    Dropped(&'static str),
    /// It was still on its way at the horizon, or its fate is unknown.
    InFlight,
}

impl<'a> Aligned<'a> {
    pub fn of(gathered: &'a Gathered) -> Aligned<'a> {
        let messages = Messages::of(gathered);
        let clocks = clocks::align(gathered, messages.flights());
        let mut aligned = Aligned { gathered, messages, clocks, horizon: 0, crashes: Vec::new() };
        let parts = 0..gathered.parts.len();
        aligned.crashes = parts.clone().map(|part| aligned.find_crash(part)).collect();

        let ends = parts.clone().map(|part| aligned.crashes[part].unwrap_or(aligned.known_until(part)));
        let newest = ends.max().unwrap_or(0);
        // The parts that limit the horizon: those that are neither silent nor lost.
        let limits = parts.filter(|part| match gathered.parts[*part].end {
            None => aligned.known_until(*part) >= newest - SILENT_AFTER,
            Some(end) => !matches!(end, PartEnd::Lost(_)),
        });
        aligned.horizon = limits.map(|part| aligned.known_until(part)).min().unwrap_or(newest);
        aligned
    }

    /// The time up to which a part has all its records.
    pub fn known_until(&self, part: usize) -> i64 {
        self.clocks.offsets[part] + self.gathered.parts[part].known_until
    }

    /// The first time from `from` on at which a link to `peer` went up or down, as `went` says.
    /// Only the records of the parts that `sees` accepts are searched.
    fn link_change(&self, peer: u64, went: Went, from: i64, sees: impl Fn(usize) -> bool) -> Option<i64> {
        let is_up = matches!(went, Went::Up);
        let changes = self.messages.link_changes.iter();
        changes
            .filter(|change| change.peer == peer && change.is_up == is_up && sees(change.part))
            .map(|change| self.clocks.offsets[change.part] + change.time)
            .filter(|time| *time >= from)
            .min()
    }

    /// The time at which the member of a part went down, if the part has ended with a crash.
    ///
    /// A call also breaks off when only its connection fails. So a member counts as down if a peer
    /// has lost its link to it too, or if no peer was recording, so that none can tell.
    fn find_crash(&self, number: usize) -> Option<i64> {
        let parts = &self.gathered.parts;
        let last = self.known_until(number);
        let Some(PartEnd::Lost(lost)) = parts[number].end else { return None };
        let peer = self.gathered.members[parts[number].member].id;
        let noticed = self.link_change(peer, Went::Down, last - self.clocks.error, |_| true);
        // A link that fails after the member's next part has begun says nothing about this part.
        let next = (number + 1..parts.len()).find(|next| parts[*next].member == parts[number].member);
        let noticed = noticed.filter(|time| next.is_none_or(|next| *time < self.clocks.offsets[next]));
        // Whether a part of another member was recording, and so would have noticed a crash.
        let is_witness =
            |other: usize| parts[other].member != parts[number].member && self.covers(other, lost);
        match noticed {
            // The crash is put after the last record, and if possible before anybody noticed it.
            Some(noticed) => Some(lost.min(noticed - 1).max(last)),
            None if (0..parts.len()).any(is_witness) => None,
            None => Some(lost.max(last)),
        }
    }

    /// Whether a part records at this time, or may yet turn out to.
    fn covers(&self, part: usize, time: i64) -> bool {
        let is_open = self.gathered.parts[part].end.is_none();
        self.clocks.offsets[part] <= time && (is_open || time <= self.known_until(part))
    }

    /// The events of a member up to the horizon. Its requests are added to `requests`.
    pub fn lane(&self, member: usize, requests: &mut Vec<Request<'a>>) -> Vec<(i64, Entry<'a>)> {
        let mut lane = Vec::new();
        let mut down_since = None;
        for (number, part) in self.gathered.parts_of(member) {
            if let Some(crash) = down_since {
                // Its peers may see a member before it records again.
                let seen = self.link_change(self.gathered.members[member].id, Went::Up, crash, |_| true);
                let began = self.clocks.offsets[number];
                lane.push((seen.map_or(began, |seen| began.min(seen - 1)), Entry::Restart));
            }
            self.add_records(number, &mut lane, requests);
            down_since = self.crashes[number];
            if let Some(PartEnd::Lost(lost)) = part.end {
                lane.push(down_since.map_or((lost, Entry::BreaksOff), |crash| (crash, Entry::Crash)));
            }
        }
        lane.truncate(lane.iter().take_while(|(time, _)| *time <= self.horizon).count());
        lane
    }

    /// Appends the events of a part up to the horizon to `lane`, and its requests to `requests`.
    fn add_records(&self, part: usize, lane: &mut Vec<(i64, Entry<'a>)>, requests: &mut Vec<Request<'a>>) {
        let member = self.gathered.parts[part].member;
        // The positions of the requests without an answer, by the ids of their calls.
        let mut open = HashMap::new();
        // The position in the lane of a step that took a result of the replica (the input `done`),
        // as long as only answers have followed it. These answers are drawn as its effects.
        let mut answering_step = None;
        for record in &self.gathered.parts[part].records {
            let time = self.clocks.offsets[part] + nanos(record.time);
            match &record.event {
                _ if time > self.horizon => break,
                Some(Event::Step(step)) => {
                    let input = step.input.as_ref();
                    // The step takes the place of its request.
                    let request = input.and_then(|input| pop_request_of(input, lane, requests));
                    answering_step = input.is_some_and(|input| input.kind == "done").then_some(lane.len());
                    lane.push((time, Entry::Step { part, step, request, answers: Vec::new() }));
                }
                Some(Event::Request(call)) => {
                    open.insert(call.id, requests.len());
                    lane.push((time, Entry::Request(requests.len())));
                    requests.push(Request { member, time, call, answer: None });
                    answering_step = None;
                }
                Some(Event::Answer(call)) => {
                    let Some(request) = open.remove(&call.id) else { continue };
                    requests[request].answer = Some((time, call));
                    let sender = if call.kind == "abandoned" { None } else { answering_step };
                    if let Some((_, Entry::Step { answers, .. })) = sender.map(|step| &mut lane[step]) {
                        answers.push(request);
                    }
                    lane.push((time, Entry::Answer { request, is_sent: sender.is_some() }));
                }
                Some(Event::Departure(_)) | None => {}
            }
        }
    }

    /// When a message left its sender, if it did.
    pub fn left(&self, message: &Message<'_>) -> Option<i64> {
        message.departure.map(|(time, _)| self.clocks.offsets[message.part] + time)
    }

    /// The fate of a message whose arrival is not in the trace, and the time of that fate.
    pub fn fate(&self, message: &Message<'_>) -> (i64, Fate) {
        let sender_crash = self.crashes[message.part].filter(|crash| *crash <= self.horizon);
        // A message without a departure is still held by its sender, or was lost in its crash.
        let (Some(left), Some((_, outcome))) = (self.left(message), message.departure) else {
            return sender_crash
                .map_or((self.horizon, Fate::InFlight), |crash| (crash, Fate::Dropped("never left")));
        };

        match outcome {
            // It leaves or arrives only after the end of the trace.
            _ if left > self.horizon || message.arrival.is_some() => (self.horizon, Fate::InFlight),
            Outcome::LinkDown => (left, Fate::Dropped("link down")),
            Outcome::Overflow | Outcome::Replaced => (left, Fate::Dropped("overflow")),
            // A later frame of its connection was received.
            Outcome::Sent if self.messages.has_arrived(message) => (left, Fate::Delivered),
            Outcome::Sent => self.fate_on_link(message, left, sender_crash),
        }
    }

    /// The fate of a message that was sent at the time `left`, and is not known to have arrived.
    fn fate_on_link(&self, message: &Message<'_>, left: i64, sender_crash: Option<i64>) -> (i64, Fate) {
        let receiver = self.gathered.position(message.send.peer);
        let parts = receiver.into_iter().flat_map(|member| self.gathered.parts_of(member));
        // The receiver's last part that had begun when the message left.
        let receiver_part =
            parts.map(|(part, _)| part).filter(|part| self.clocks.offsets[*part] <= left).last();
        let receiver_crash = receiver_part.and_then(|part| self.crashes[part]);
        let link_down = self.link_change(message.send.peer, Went::Down, left, |part| part == message.part);
        // The time at which the sender lost the link, or else crashed.
        let link_end = link_down.or(sender_crash);

        match (receiver_crash, link_end) {
            (Some(crash), Some(end)) if crash <= end => (crash.max(left), Fate::Dropped("receiver down")),
            // The receiver did not record, so the fate is unknown.
            _ if !receiver_part.is_some_and(|part| self.covers(part, left)) => (left, Fate::InFlight),
            // The receiver has recorded up to the end of the link, and got no such message.
            (_, Some(end)) if receiver_part.is_some_and(|part| end <= self.known_until(part)) => {
                (end, Fate::Dropped("link down"))
            }
            _ => (self.horizon, Fate::InFlight),
        }
    }

    /// Whether a member goes down within the trace.
    pub fn has_crash(&self) -> bool {
        self.crashes.iter().flatten().any(|crash| *crash <= self.horizon)
    }
}

/// Removes the last entry of a lane if it is the request for which `input` is the command, and
/// returns that request.
fn pop_request_of(input: &Item, lane: &mut Vec<(i64, Entry<'_>)>, requests: &[Request<'_>]) -> Option<usize> {
    let Some(&(_, Entry::Request(request))) = lane.last() else { return None };
    if !is_command_of(input, requests[request].call) {
        return None;
    }
    lane.pop();
    Some(request)
}

/// Whether the input of a step is the command for a client's call.
fn is_command_of(input: &Item, call: &Call) -> bool {
    // A command that changes nothing is marked as routine. After a range request, such a command is
    // taken for its read, whatever its text.
    let is_its_read = input.routine && call.kind == "range";
    input.kind == "command" && (input.text == call.text || is_its_read)
}
