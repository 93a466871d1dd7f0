//! Everything that is known about a recording so far.
//!
//! This process makes one streaming call to each member for its records, and another one if that
//! call breaks off. The records of one call are a *part*.
//!
//! Times are nanoseconds. Those of records are on the clock of their part, which starts at 0; all
//! others are on the clock of this process, since the recording began.
//!
//! The start of a part's clock is known only within bounds. If the call is made at 100, and a
//! response with the part's time 5 arrives at 130, that clock has started between 100 and 125.
//! Later responses can lower the upper bound.

use synod_api::inspect::record_response::End;
use synod_api::inspect::{Record, RecordResponse};
use synod_web::Error;

/// News for a recording. A member is given by its position in [`Gathered::members`]. `Finish` ends
/// the recording early.
pub enum Report {
    /// A response of a member. Only for the first response of a call, `asked` is the time at which
    /// that call was made.
    Records {
        member: usize,
        asked: Option<i64>,
        response: RecordResponse,
    },
    /// The member's call has broken off.
    Lost {
        member: usize,
    },
    /// The member's call has failed before its first response.
    Refused {
        member: usize,
        error: Error,
    },
    /// A sentence for the reader of the run.
    Note(String),
    Finish,
}

pub struct Gathered {
    pub members: Vec<Member>,
    /// The parts of all members, in the order of their first responses.
    pub parts: Vec<Part>,
    /// The sentences for the reader, each with its time.
    pub notes: Vec<(i64, String)>,
    /// Nothing more will be added.
    pub is_final: bool,
}

pub struct Member {
    pub id: u64,
    pub name: String,
    /// The error of its last call that failed before any response.
    pub refusal: Option<Error>,
}

/// The records of one call. A member that restarts has several parts, each with its own clock.
pub struct Part {
    pub member: usize,
    /// The earliest and the latest time at which its clock can have started.
    pub began_after: i64,
    pub began_by: i64,
    pub records: Vec<Record>,
    /// The part has all records up to this time of its own clock.
    pub known_until: i64,
    /// `None` while the call goes on.
    pub end: Option<PartEnd>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PartEnd {
    /// The requested time is over.
    Time,
    /// The limit of records or bytes is reached.
    Full,
    /// The call broke off at this time.
    Lost(i64),
}

impl Gathered {
    pub fn new(members: impl Iterator<Item = (u64, String)>) -> Gathered {
        let members = members.map(|(id, name)| Member { id, name, refusal: None }).collect();
        Gathered { members, parts: Vec::new(), notes: Vec::new(), is_final: false }
    }

    /// Adds a report that arrived at `time`.
    pub fn add(&mut self, time: i64, report: Report) {
        match report {
            Report::Records { member, asked, mut response } => {
                if let Some(began_after) = asked {
                    self.parts.push(Part {
                        member,
                        began_after,
                        began_by: time,
                        records: Vec::new(),
                        known_until: 0,
                        end: None,
                    });
                }
                let Some(part) = self.parts.iter_mut().rfind(|part| part.member == member) else { return };
                part.known_until = nanos(response.time);
                // The response has left before it arrived, which bounds the start of the clock.
                part.began_by = part.began_by.min(time - part.known_until);
                part.end = match response.end() {
                    End::None => None,
                    End::Time => Some(PartEnd::Time),
                    End::Full => Some(PartEnd::Full),
                };
                part.records.append(&mut response.records);
            }
            Report::Lost { member } => {
                if let Some(part) = self.parts.iter_mut().rfind(|part| part.member == member) {
                    part.end = Some(PartEnd::Lost(time));
                }
            }
            Report::Refused { member, error } => self.members[member].refusal = Some(error),
            Report::Note(text) => self.notes.push((time, text)),
            Report::Finish => self.is_final = true,
        }
    }

    /// Whether each member records or has refused.
    pub fn has_heard_all(&self) -> bool {
        (0..self.members.len())
            .all(|member| self.members[member].refusal.is_some() || self.parts_of(member).count() > 0)
    }

    /// Whether further records would change nothing. The trace ends at the earliest regular end of
    /// a part, so it is complete once all other parts have ended or reached that time. An end is
    /// regular unless the call has broken off.
    pub fn is_complete(&self) -> bool {
        let has_regular_end = |part: &&Part| matches!(part.end, Some(PartEnd::Time | PartEnd::Full));
        // The clocks are not aligned yet. So this takes the latest possible time for the end, and
        // the earliest possible one for the progress of each part.
        let end =
            self.parts.iter().filter(has_regular_end).map(|part| part.began_by + part.known_until).min();
        let reaches = |part: &Part, end| part.end.is_some() || part.began_after + part.known_until >= end;
        self.is_final || end.is_some_and(|end| self.parts.iter().all(|part| reaches(part, end)))
    }

    /// The error for a recording without any part. The lowest HTTP status is chosen, because a
    /// refusal says more than the 503 of a member that does not answer.
    pub fn refusal(self) -> Error {
        let refusals = self.members.into_iter().filter_map(|member| member.refusal);
        refusals.min_by_key(|error| error.status).unwrap_or_else(|| Error::new(503, "no member answers"))
    }

    /// The parts of a member, each with its position.
    pub fn parts_of(&self, member: usize) -> impl Iterator<Item = (usize, &Part)> {
        self.parts.iter().enumerate().filter(move |(_, part)| part.member == member)
    }

    pub fn position(&self, id: u64) -> Option<usize> {
        self.members.iter().position(|member| member.id == id)
    }
}

/// A time that a member has sent, cut off so that sums of a few such times do not overflow.
pub fn nanos(time: u64) -> i64 {
    const NANOS_MAX: u64 = 1 << 50;
    time.min(NANOS_MAX) as i64
}
