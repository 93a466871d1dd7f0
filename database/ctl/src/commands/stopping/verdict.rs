//! What the cluster would lack without some members.
//!
//! A cluster needs two kinds of majorities: one of the voters, and one of the replicas of each
//! shard. Only a member that answers, has caught up, and has neither damage nor a full disk counts
//! for either.
//!
//! The facts come from a [`Roll`], which has the shard map and the [`Trouble`] of each member that
//! has one. A shard's *rank* is its position in the map, and its *target* lists the members that
//! shall hold it.

use std::collections::BTreeSet;

use synod_cli_support::Failure;
use synod_client::json::{self, Object};
use synod_client::words::{self, counted, listed, verb};

use super::roll::{Roll, Trouble};
use crate::format::{Answer, Format, Printer};

/// Version of the JSON document. It changes when a field changes its meaning.
const SCHEMA: &str = "synod.stop/1";

/// The consequences if some members go.
#[derive(Debug)]
pub struct Verdict<'r> {
    roll: &'r Roll,
    /// The ids of the members that would stop or be removed.
    gone: BTreeSet<u64>,
    /// The number of voters that the cluster would have.
    voters: usize,
    /// The number of those that would work.
    voters_left: usize,
    /// Whether these would be less than a majority.
    pub lacks_votes: bool,
    /// The ranks of the shards that would take no changes.
    pub stopped: Vec<usize>,
    /// The ranks of the shards that would have no sound copy. A whole keyspace has the rank 0.
    pub bare: Vec<usize>,
}

impl<'r> Verdict<'r> {
    /// The verdict on members that stop for a time. They keep their votes and their shards.
    pub fn on_stop(roll: &'r Roll, members: &[u64]) -> Self {
        let mut verdict = Verdict::new(roll, members.iter().copied().collect());
        verdict.count_votes(roll.voters.clone(), Verdict::stays);
        if !roll.survey.map.divided {
            return verdict;
        }
        for (rank, shard) in roll.survey.map.shards.iter().enumerate() {
            // A move may end at any moment, and then its target has to take the changes.
            if !verdict.has_majority(rank, &shard.replicas) || !verdict.has_majority(rank, &shard.target) {
                verdict.stopped.push(rank);
            }
        }
        verdict
    }

    /// The verdict on a member that goes for good. If its shards move first, `targets` has the
    /// members that each shard shall have.
    pub fn on_removal(roll: &'r Roll, member: u64, targets: Option<&[BTreeSet<u64>]>) -> Self {
        let mut verdict = Verdict::new(roll, [member].into());
        // The removal of a member that does not work costs no majority, and may be the cure. It is
        // then enough that a majority of the other voters answers at all.
        let is_working = !roll.troubles.contains_key(&member);
        if roll.voters.contains(&member) {
            let voters = &roll.voters - &verdict.gone;
            verdict.count_votes(voters, if is_working { Verdict::stays } else { Verdict::answers });
        }
        if roll.survey.map.divided {
            verdict.judge_shards_of(member, targets);
        } else {
            verdict.judge_whole_keyspace(member);
        }
        verdict
    }

    /// Notes if the removal of a member leaves an undivided keyspace without a sound copy.
    fn judge_whole_keyspace(&mut self, member: u64) {
        let survey = &self.roll.survey;
        // A member publishes its client URLs when it starts. One that never did has no copy.
        let has_started = survey.peer(member).is_some_and(|peer| !peer.member.client_ur_ls.is_empty());
        let mut holders = survey.peers.iter().filter(|peer| !peer.member.is_learner);
        if has_started && !holders.any(|peer| self.keeps_copy(0, peer.member.id)) {
            self.bare.push(0);
        }
    }

    /// Notes the shards that the removal of a member leaves without a sound copy, or without a
    /// majority in their `targets`.
    fn judge_shards_of(&mut self, member: u64, targets: Option<&[BTreeSet<u64>]>) {
        let roll = self.roll;
        let trouble = roll.troubles.get(&member);
        let is_working = trouble.is_none();
        // If the shards move first, the member's own copies can be copied from, so no other replica
        // needs a sound one.
        let is_source = targets.is_some() && !trouble.is_some_and(Trouble::affects_keys);
        for (rank, shard) in roll.survey.map.shards.iter().enumerate() {
            if !shard.replicas.contains(&member) {
                continue;
            }
            if !is_source && !shard.replicas.iter().any(|id| self.keeps_copy(rank, *id)) {
                self.bare.push(rank);
            }
            if let Some(target) = targets.and_then(|targets| targets.get(rank))
                && is_working
                && !self.has_majority(rank, &Vec::from_iter(target - &self.gone))
            {
                self.stopped.push(rank);
            }
        }
    }

    fn new(roll: &'r Roll, gone: BTreeSet<u64>) -> Self {
        Verdict {
            roll,
            gone,
            voters: 0,
            voters_left: 0,
            lacks_votes: false,
            stopped: Vec::new(),
            bare: Vec::new(),
        }
    }

    /// Sets the figures about votes. `counts` says whether a voter would work.
    fn count_votes(&mut self, voters: BTreeSet<u64>, counts: fn(&Self, u64) -> bool) {
        self.voters = voters.len();
        self.voters_left = voters.into_iter().filter(|id| counts(self, *id)).count();
        self.lacks_votes = self.voters_left < majority(self.voters);
    }

    fn answers(&self, id: u64) -> bool {
        self.roll.troubles.get(&id) != Some(&Trouble::Silent)
    }

    /// Whether a member can be counted on for a majority. One that is announced as away cannot,
    /// because it may stop at any moment.
    fn stays(&self, id: u64) -> bool {
        let Roll { survey, troubles, .. } = self.roll;
        survey.peer(id).is_some()
            && !self.gone.contains(&id)
            && !troubles.contains_key(&id)
            && survey.away_seconds(id).is_none()
    }

    /// Whether a holder of a shard would still have a sound copy of it. Unlike for a majority, it
    /// may be behind, cut off or away, or have a full disk.
    fn keeps_copy(&self, rank: usize, id: u64) -> bool {
        self.roll.survey.peer(id).is_some()
            && !self.gone.contains(&id)
            && !self.roll.troubles.get(&id).is_some_and(Trouble::affects_keys)
            && !self.must_copy_again(rank, id)
    }

    /// Whether the map lists a member as a replica of a shard that it does not hold at present.
    fn must_copy_again(&self, rank: usize, id: u64) -> bool {
        let survey = &self.roll.survey;
        survey.map.divided
            && survey.map.shards[rank].replicas.contains(&id)
            && survey.shard_at(id, rank).is_some_and(|own| !own.held)
    }

    /// Whether most of these `members` would be able to take the changes of a shard.
    fn has_majority(&self, rank: usize, members: &[u64]) -> bool {
        let left = members.iter().filter(|id| self.stays(**id) && !self.must_copy_again(rank, **id));
        left.count() >= majority(members.len())
    }

    /// Whether the cluster would go on serving all keys.
    pub fn is_yes(&self) -> bool {
        self.roll.leader.is_some() && !self.lacks_votes && self.stopped.is_empty() && self.bare.is_empty()
    }

    /// What would be lacking, and which other members do not count. It begins in lower case, to
    /// follow a colon.
    pub fn reason(&self) -> String {
        let mut lacks = self.lacks_of_consensus();
        if !self.stopped.is_empty() {
            lacks.push(format!("{} would be left without a majority", words::shards(&self.stopped)));
        }
        if !self.bare.is_empty() {
            let keys = if self.roll.survey.map.divided { &words::shards(&self.bare) } else { "the keys" };
            lacks.push(format!("no other member is known to have a sound copy of {keys}"));
        }
        self.explain(&lacks)
    }

    /// [`Verdict::reason`] without what it says about shards and copies.
    pub fn votes_reason(&self) -> String {
        self.explain(&self.lacks_of_consensus())
    }

    /// The clauses that say what Raft would lack: a leader, or votes.
    fn lacks_of_consensus(&self) -> Vec<String> {
        let mut lacks = Vec::new();
        if self.roll.leader.is_none() {
            lacks.push("the cluster has no leader".to_owned());
        }
        if self.lacks_votes {
            lacks.push(format!("{}, and the cluster needs {}", self.votes_left(), majority(self.voters)));
        }
        lacks
    }

    /// Joins the clauses, and adds a sentence for each other member that does not count.
    fn explain(&self, lacks: &[String]) -> String {
        let mut text = lacks.join("; ") + ".";
        for (id, excuse) in self.uncounted() {
            text += &format!(" {} {excuse}.", self.roll.survey.name(id));
        }
        text
    }

    fn votes_left(&self) -> String {
        format!("{} of {} would be left", self.voters_left, counted(self.voters, "voter"))
    }

    /// The other members that do not count, each with the rest of a sentence about it.
    fn uncounted(&self) -> Vec<(u64, String)> {
        let Roll { survey, troubles, .. } = self.roll;
        let mut uncounted = Vec::new();
        for id in survey.peers.iter().map(|peer| peer.member.id).filter(|id| !self.gone.contains(id)) {
            let lacked =
                Vec::from_iter((0..survey.map.shards.len()).filter(|rank| self.must_copy_again(*rank, id)));
            let has_started = survey.peer(id).is_some_and(|peer| !peer.member.client_ur_ls.is_empty());
            if troubles.contains_key(&id) && !has_started {
                uncounted.push((id, "has not started yet".to_owned()));
            } else if let Some(trouble) = troubles.get(&id) {
                uncounted.push((id, trouble.text()));
            } else if survey.away_seconds(id).is_some() {
                let name = survey.name(id);
                uncounted.push((id, format!("is announced as away until `synod shard back {name}`")));
            } else if !lacked.is_empty() {
                uncounted.push((id, format!("has yet to copy {}", words::shards(&lacked))));
            }
        }
        uncounted
    }

    /// The answer to the question whether the members may stop.
    pub fn text(&self) -> String {
        let names = self.roll.survey.names(&self.gone);
        if !self.is_yes() {
            let must = verb(names.len(), "must not stop now", "must not stop together now");
            return format!("No, {} {must}: {}", listed(&names), self.reason());
        }
        let shards =
            if self.roll.survey.map.divided { ", and a majority of each shard's replicas" } else { "" };
        format!("Yes, {} may stop now: {}{shards}.", listed(&names), self.votes_left())
    }
}

impl Answer for Verdict<'_> {
    fn write(&self, out: &mut Printer<'_>) -> Result<(), Failure> {
        if out.format != Format::Json {
            return out.line(self.text());
        }
        let survey = &self.roll.survey;
        let uncounted = self.uncounted().into_iter().map(|(id, reason)| {
            let member = Object::new().text("id", &format!("{id:x}")).text("name", &survey.name(id));
            member.text("reason", &reason).finish()
        });
        let stopped = self.stopped.iter().map(|rank| (rank + 1).to_string());
        let document = Object::new()
            .text("schema", SCHEMA)
            .raw("ok", &self.is_yes().to_string())
            .text("text", &self.text())
            .texts("members", &survey.names(&self.gone))
            .raw("has_leader", &self.roll.leader.is_some().to_string())
            .number_always("voters", self.voters as u64)
            .number_always("voters_left", self.voters_left as u64)
            .number_always("voters_needed", majority(self.voters) as u64)
            .raw("stopped_shards", &json::list(stopped))
            .raw("not_counted", &json::list(uncounted));
        out.line(document.finish())
    }
}

fn majority(members: usize) -> usize {
    members / 2 + 1
}
