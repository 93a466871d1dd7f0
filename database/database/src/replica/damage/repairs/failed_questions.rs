//! What is remembered of the questions that no member could answer.
//!
//! A damaged store asks the other members *questions* for the data that it lacks, and a *round*
//! asks each question once. A member that cannot help refuses, and tells its `Standing`: how far it
//! has applied, and whether it is damaged too. *Held history* is compacted, but retained for a
//! backup, a standby or a copy.
//!
//! Three decisions rest on the questions that were asked in vain. Each needs its own record,
//! because different events clear them:
//!
//! | record | what it decides | what clears it |
//! |---|---|---|
//! | the [`Round`] | what is done without the data | a new round |
//! | `refused_since` | when held history is given up | an answer that helps |
//! | `has_asked` | whether held history is reported as lost | an answer that helps |
//!
//! After new damage, or with a new store, the repair begins afresh and drops all three.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{Mono, NodeId};

use crate::repair::message::{Response, Standing};

/// How long all members must have refused held history before it is given up, if they all say that
/// they are sound. It is not zero, because such a member may have found damage of its own only
/// through this question.
const SOUND_REFUSAL_MIN: Duration = Duration::from_secs(1);
/// That time if one of them is damaged. It is longer, because that member's error may pass.
const DAMAGED_REFUSAL_MIN: Duration = Duration::from_secs(30);

/// The responses to one question that have not helped, by member. `None` stands for silence, or for
/// an answer that was of no use.
pub(super) type Responses = BTreeMap<NodeId, Option<Response>>;

#[derive(Default)]
pub(super) struct FailedQuestions {
    round: Round,
    /// Since when every member has refused a question about held history, by the question's *name*,
    /// which is its hash. A refusal says nothing about another question, not even about the rest of
    /// the same hole in the history.
    refused_since: BTreeMap<u64, Mono>,
    /// Whether some question has gone to other members in vain, in this round or an earlier one.
    has_asked: bool,
}

/// What the members have said about the questions of the present round.
#[derive(Default)]
pub(super) struct Round {
    /// The distinct statements, in the order of the questions. A member has several if it has not
    /// always said the same.
    statements: Vec<Statement>,
}

/// What one member has said about itself in a response.
#[derive(PartialEq)]
struct Statement {
    member: NodeId,
    /// `None` if the member counts as silent.
    standing: Option<Standing>,
}

/// The proof that no member can supply a lost part of held history. Only this module makes one.
pub(super) struct RefusedByAll(());

impl FailedQuestions {
    pub fn round(&self) -> &Round {
        &self.round
    }

    pub fn has_asked(&self) -> bool {
        self.has_asked
    }

    /// Records the responses to a question that has gone to all members.
    pub fn note(&mut self, responses: &Responses) {
        self.has_asked |= !responses.is_empty();
        for (member, response) in responses {
            let statement = Statement { member: *member, standing: standing_in(response) };
            if !self.round.statements.contains(&statement) {
                self.round.statements.push(statement);
            }
        }
    }

    /// Records that the question with this `name` was about held history. Returns the proof
    /// for giving that history up, once all members have refused it for long enough.
    pub fn note_held_history(&mut self, now: Mono, name: u64, responses: &Responses) -> Option<RefusedByAll> {
        let mut refusal_min = Duration::ZERO;
        for response in responses.values() {
            let Some(standing) = standing_in(response) else {
                self.refused_since.remove(&name);
                return None;
            };
            refusal_min =
                refusal_min.max(if standing.is_sound { SOUND_REFUSAL_MIN } else { DAMAGED_REFUSAL_MIN });
        }
        let since = *self.refused_since.entry(name).or_insert(now);
        (now.since(since) >= refusal_min).then_some(RefusedByAll(()))
    }

    pub fn begin_round(&mut self) {
        self.round = Round::default();
    }

    /// Records that an answer has helped. The round goes on, with the other damage.
    pub fn note_help(&mut self) {
        self.refused_since.clear();
        self.has_asked = false;
    }
}

impl Round {
    /// Whether no member has been asked in vain.
    pub fn is_empty(&self) -> bool {
        self.statements.is_empty()
    }

    pub fn has_asked(&self, member: NodeId) -> bool {
        self.statements.iter().any(|statement| statement.member == member)
    }

    pub fn has_silence(&self) -> bool {
        self.statements.iter().any(|statement| statement.standing.is_none())
    }

    /// What the members have said, in order, without their silences.
    pub fn answers(&self) -> impl Iterator<Item = (NodeId, Standing)> {
        self.statements.iter().filter_map(|statement| Some((statement.member, statement.standing?)))
    }

    /// Whether no member was silent, and all answers fit. That is so in an empty round too.
    pub fn all_say(&self, fits: impl Fn(NodeId, Standing) -> bool) -> bool {
        !self.has_silence() && self.answers().all(|(member, standing)| fits(member, standing))
    }
}

/// What a member has said of itself. Only a clear refusal says anything.
fn standing_in(response: &Option<Response>) -> Option<Standing> {
    match response {
        Some(Response::Lacking(standing)) => Some(*standing),
        _ => None,
    }
}
