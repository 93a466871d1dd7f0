//! A plan in the making: the changes that the commands of `synod shard` ask for, their checks, and
//! their *account*, the sentences that tell the user what will be done.
//!
//! A [`Proposal`] begins as a copy of the shard map in a [`Survey`], and a command edits it.
//! [`Proposal::request`] and [`Proposal::intents`] then give what is sent to the cluster.
//!
//! A shard's *replicas* are the members that hold it, and its *target* those that shall. Its *rank*
//! is its position in the list of shards, from 0; users count from 1. Members are given by their
//! ids.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_api::shards::{IntendRequest, IntentList, PlanRequest, PlannedShard, Zone};
use synod_api::summary::Assessment;
use synod_cli_support::Failure;
use synod_client::json::{self, Object};
use synod_client::survey::{Peer, Survey};
use synod_client::words::{self, counted, grouped, listed, size};
use synod_database::shard_map::layout::{Aim, FILL_PERCENT_MAX, Member, Piece};
use synod_database::shard_map::placement::NodeId;
use synod_database::shard_map::rebalance::{Candidate, Rebalance, Refusal};
use synod_database::shard_map::{KEY_BYTES_MAX, SHARDS_MAX};

use crate::format::{Answer, Format, Printer};

const DIVISION: &str = "\
This divides the keyspace, which cannot be undone. Revisions will skip numbers from then on, and \
earlier versions of Synod cannot run this cluster.";

/// A shard as it shall be.
#[derive(Clone, Debug)]
pub struct Planned {
    pub start: Bytes,
    pub bytes: u64,
    /// Its changes per second.
    changes: u64,
    /// The members that hold its keys now.
    replicas: BTreeSet<u64>,
    pub target: BTreeSet<u64>,
    is_pinned: bool,
}

#[derive(Debug)]
pub struct Proposal<'s> {
    pub survey: &'s Survey,
    /// The number of replicas that each shard shall have.
    pub copies: u32,
    pub shards: Vec<Planned>,
    /// For a merge in two steps, the first key of the shard that joins the one before it, once this
    /// plan has brought both to the same members.
    pub then_merge: Option<Bytes>,
    /// The sentences that say what will be done.
    lines: Vec<String>,
    /// The first keys of the shards that the command is about; `None` for all.
    focus: Option<Vec<Bytes>>,
    /// The members that shall be leaving.
    leaving: BTreeSet<u64>,
    /// The boundaries that the command pins.
    boundaries: Vec<Bytes>,
    /// Whether a pinned shard may move, and lose its pin for that.
    may_unpin: bool,
    /// The least important aim for which shards move.
    pub last_aim: Aim,
    /// What only the leader knows about the members: their room, and which are unreliable. It is
    /// empty unless the caller sets it.
    pub assessment: Assessment,
}

impl<'s> Proposal<'s> {
    /// The plan that changes nothing.
    pub fn new(survey: &'s Survey) -> Self {
        // The map may still list members that were removed.
        let current = |ids: &[u64]| -> BTreeSet<u64> {
            ids.iter().copied().filter(|id| survey.peer(*id).is_some()).collect()
        };
        let shards = survey.map.shards.iter().enumerate().map(|(rank, shard)| {
            let of = survey.figures(rank).unwrap_or_default();
            let replicas = current(&shard.replicas);
            let target = current(&shard.target);
            let target = if target.is_empty() { replicas.clone() } else { target };
            Planned {
                start: shard.start.clone(),
                bytes: of.bytes,
                changes: of.changes,
                replicas,
                target,
                is_pinned: survey.intents.pinned.contains(&shard.start),
            }
        });
        Self {
            survey,
            copies: survey.map.copies,
            shards: shards.collect(),
            then_merge: None,
            lines: Vec::new(),
            focus: None,
            leaving: survey.intents.leaving.iter().copied().collect(),
            boundaries: Vec::new(),
            may_unpin: false,
            last_aim: Aim::Balance,
            assessment: Assessment::default(),
        }
    }

    pub fn set_copies(&mut self, copies: u32) -> Result<(), Failure> {
        let members = self.survey.peers.iter().filter(|peer| !peer.member.is_learner).count();
        if copies as usize > members {
            let members = counted(members, "member");
            return Err(Failure::usage(format!(
                "{copies} copies need {copies} members, but the cluster has {members}: add members first"
            )));
        }
        self.copies = copies;
        match copies {
            1 => self.lines.push("With 1 copy, the keys of a member are lost with its disk.".to_owned()),
            2 => self
                .lines
                .push("With 2 copies, a shard takes no changes while either of them is down.".to_owned()),
            _ => {}
        }
        Ok(())
    }

    /// Makes this plan a rebalance, after which exactly these members are leaving.
    pub fn rebalance_without(&mut self, leavers: &[u64]) {
        self.leaving = leavers.iter().copied().collect();
        self.may_unpin = true;
    }

    /// The members that may hold shards. The list is empty if the keyspace shall stay whole,
    /// because every member would get every shard anyway.
    pub fn choose_members(&mut self) -> Result<Vec<u64>, Failure> {
        let members = self.available()?;
        let stays_whole = !self.survey.map.divided && self.leaving.is_empty();
        if !stays_whole {
            self.rebalance(None).check_members(None).map_err(|refusal| self.explain(refusal))?;
        }
        if stays_whole && members.len() <= self.copies as usize {
            // A division would be for ever, and would relieve nobody.
            let copies = counted(self.copies as usize, "copy");
            let members = counted(members.len(), "member");
            self.lines.push(format!(
                "With {members} and {copies} of each key, every member holds all keys. Add members to \
                 spread them."
            ));
            return Ok(Vec::new());
        }
        Ok(members)
    }

    /// Gives the shards of a member that is to be removed to the others. No shard gets fewer copies
    /// than it has now or than the cluster will have members.
    pub fn empty(&mut self, leaver: u64, leader: Option<u64>) -> Result<(), Failure> {
        let was_leaving = !self.leaving.insert(leaver);
        let heirs = self.choose_heirs(leaver)?;
        self.spread(&heirs, leader)?;
        if heirs.len() < self.copies as usize {
            // No member takes the place of its copies, so they stay until the removal is accepted.
            for shard in self.shards.iter_mut().filter(|shard| shard.replicas.contains(&leaver)) {
                shard.target.insert(leaver);
            }
            if !was_leaving {
                self.leaving.remove(&leaver);
            }
        }
        Ok(())
    }

    /// Whether a member shall hold no shard.
    pub fn empties(&self, member: u64) -> bool {
        self.shards.iter().all(|shard| !shard.target.contains(&member))
    }

    /// The members that may take the shards of `leaver`. It fails if they are too few for the
    /// copies.
    fn choose_heirs(&mut self, leaver: u64) -> Result<Vec<u64>, Failure> {
        let survey = self.survey;
        let heirs = self.available()?;
        if self.rebalance(None).check_members(Some(NodeId(leaver))).is_ok() {
            return Ok(heirs);
        }
        if let Some(other) = self.leaving.iter().find(|id| **id != leaver && survey.is_up(**id)) {
            let other = survey.name(*other);
            return Err(Failure::refused(format!(
                "{other} is leaving too, so too few members are left for all copies: remove it first, or run \
                 `synod shard back {other}`"
            )));
        }
        Err(Failure::refused(format!(
            "only {} can hold shards, so the shards would lose copies: start the members that are down, or \
             remove them first",
            counted(heirs.len(), "other member")
        )))
    }

    /// The input for the placement of the shards, which the leader uses too. A `leader` gets fewer
    /// bytes than the others.
    fn rebalance(&self, leader: Option<u64>) -> Rebalance {
        let Proposal { survey, assessment, .. } = self;
        let candidates = survey.peers.iter().map(|peer| {
            let id = peer.member.id;
            let candidate = Candidate {
                member: self.member(id),
                is_learner: peer.member.is_learner,
                is_down: peer.answer.is_err(),
                is_away: survey.away_seconds(id).is_some(),
                is_unreliable: assessment.unreliable.contains(&id),
            };
            (NodeId(id), candidate)
        });
        Rebalance {
            candidates: candidates.collect(),
            copies: self.copies as usize,
            leader: leader.map(NodeId),
            last_aim: self.last_aim,
            may_unpin: self.may_unpin,
        }
    }

    /// The facts about a member that the placement needs. A quota of 0 is no limit.
    fn member(&self, id: u64) -> Member {
        Member {
            zone: self.survey.zone(id).to_owned(),
            quota_bytes: self.survey.answer(id).map_or(0, |own| own.quota_bytes),
            room_bytes: self.assessment.room_bytes.get(&id).copied(),
            is_leaving: self.leaving.contains(&id),
            lacks_room: self.assessment.lack_room.contains(&id),
            ..Member::default()
        }
    }

    /// The members that may hold shards. The account says why others get none.
    fn available(&mut self) -> Result<Vec<u64>, Failure> {
        for peer in self.survey.peers.iter().filter(|peer| !self.leaving.contains(&peer.member.id)) {
            let id = peer.member.id;
            let name = self.survey.name(peer.member.id);
            let held = self.shards.iter().filter(|shard| shard.target.contains(&id)).count();
            let line = match &peer.answer {
                _ if peer.member.is_learner => format!("{name} is a learner, and gets no shards."),
                _ if self.survey.away_seconds(id).is_some() => {
                    format!("{name} is away, so it is not replaced and gets no further shards.")
                }
                Ok(_) if self.assessment.lack_room.contains(&id) => {
                    format!("{name} is full, and gets no further shards.")
                }
                Ok(_) if self.assessment.unreliable.contains(&id) => format!(
                    "{name} is damaged, stays behind or keeps failing, so it gets no shards that others can take."
                ),
                Ok(_) => continue,
                Err(reason) if self.survey.is_up(id) => {
                    return Err(Failure::refused(format!(
                        "{name} is in touch with the cluster, but does not answer this command ({reason}): \
                         try again, or leave it out with `synod shard rebalance --without {name}`"
                    )));
                }
                Err(_) if held > 0 && self.survey.map.divided => {
                    format!("{name} is down. Other members take its place in {}.", counted(held, "shard"))
                }
                Err(_) => format!("{name} is down, and gets no shards."),
            };
            self.lines.push(line);
        }
        Ok(self.rebalance(None).holders().into_keys().map(|id| id.0).collect())
    }

    /// Replaces a shard by pieces, each given as its first key and its bytes.
    pub fn cut(&mut self, rank: usize, pieces: Vec<(Bytes, u64)>) {
        let whole = self.shards[rank].clone();
        let changes = whole.changes / pieces.len() as u64;
        let pieces =
            pieces.into_iter().map(|(start, bytes)| Planned { start, bytes, changes, ..whole.clone() });
        self.shards.splice(rank..=rank, pieces);
    }

    /// Gives the shards new targets, spread over the `members` that may hold shards. If that list
    /// is empty, the targets stay.
    pub fn spread(&mut self, members: &[u64], leader: Option<u64>) -> Result<(), Failure> {
        if members.is_empty() {
            return Ok(());
        }
        let survey = self.survey;
        let ids = |ids: &BTreeSet<u64>| ids.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
        let pieces = self.shards.iter().map(|shard| Piece {
            bytes: shard.bytes,
            changes: shard.changes,
            replicas: ids(&shard.replicas),
            target: ids(&shard.target),
            is_pinned: shard.is_pinned,
            ..Piece::default()
        });
        let rebalance = self.rebalance(leader);
        let targets = rebalance.targets(pieces.collect()).map_err(|refusal| self.explain(refusal))?;
        self.set_targets(targets, members);

        let zones = rebalance.holders().into_iter().map(|(id, member)| (id, member.zone)).collect();
        self.describe_spread(&zones);
        if let Some(leader) = leader
            && self.is_spared(leader, members)
        {
            self.lines.push(format!("{} gets the least, because it leads.", survey.name(leader)));
        }
        Ok(())
    }

    /// Gives each shard its new target, unless it has no replica that is up to copy from.
    fn set_targets(&mut self, targets: Vec<BTreeSet<NodeId>>, members: &[u64]) {
        let survey = self.survey;
        let mut stranded_ranks = Vec::new();
        for (rank, (shard, target)) in self.shards.iter_mut().zip(targets).enumerate() {
            let has_source = shard.replicas.iter().any(|id| survey.is_up(*id));
            if !has_source && !shard.target.is_empty() {
                stranded_ranks.push(rank);
                continue;
            }
            // It goes against a pin if a member loses the shard although it may hold shards.
            let breaks_pin = |id: &u64| members.contains(id) && !target.contains(&NodeId(*id));
            if shard.is_pinned && self.may_unpin && shard.target.iter().any(breaks_pin) {
                self.lines.push(format!("Shard {} is unpinned, because it has to move.", rank + 1));
                shard.is_pinned = false;
            }
            shard.target = target.into_iter().map(|member| member.0).collect();
        }
        if !stranded_ranks.is_empty() {
            let shards = words::shards(&stranded_ranks);
            self.lines
                .push(format!("No member that holds {shards} is up, so there is nothing to copy from."));
        }
    }

    /// Whether one of the `members` shall hold less than two thirds of what each other one holds.
    fn is_spared(&self, id: u64, members: &[u64]) -> bool {
        let others = members.iter().filter(|other| **other != id);
        let least_of_others = others.map(|other| self.share(*other)).min();
        members.contains(&id) && least_of_others.is_some_and(|least| self.share(id) / 2 * 3 < least)
    }

    fn explain(&self, refusal: Refusal) -> Failure {
        Failure::refused(match refusal {
            Refusal::TooFewMembers(found) => format!(
                "each shard needs {}, but only {} can hold shards: start or add a member, or lower the number \
                 with `synod shard copies`",
                counted(self.copies as usize, "copy"),
                counted(found, "member")
            ),
            Refusal::Away(id) => {
                let name = self.survey.name(id.0);
                format!(
                    "too few members can take shards while {name} is away: wait, or run `synod shard back {name}`"
                )
            }
            Refusal::ZoneOut => {
                "a zone is out, and the others would become too full with its copies: start its \
                                 members, or remove them if they are lost for good"
                    .to_owned()
            }
            Refusal::NoRoom(rank) => format!(
                "no member has room for a further copy of the {} from {} within {FILL_PERCENT_MAX} % of its quota \
                 and its disk: add members, compact the history, free disk space, or raise --quota-backend-bytes",
                size(self.shards[rank].bytes),
                words::key(&self.shards[rank].start)
            ),
        })
    }

    /// Adds the result of a spread to the account. `zones` has the zone of each member that may
    /// hold shards, or an empty name if it has none.
    fn describe_spread(&mut self, zones: &BTreeMap<NodeId, String>) {
        let shares = || zones.keys().map(|member| self.share(member.0));
        let least = size(shares().min().unwrap_or(0));
        let most = size(shares().max().unwrap_or(0));
        let each = if least == most { most } else { format!("{least} to {most}") };
        let total = size(self.shards.iter().map(|shard| shard.bytes).sum());
        let copies = zones.len().min(self.copies as usize);
        let named: BTreeSet<&String> = zones.values().filter(|zone| !zone.is_empty()).collect();
        // A member without a zone counts as a zone of its own.
        let places = named.len() + zones.values().filter(|zone| zone.is_empty()).count();
        let in_zones =
            if named.is_empty() { String::new() } else { format!(" in {}", counted(places, "zone")) };
        self.lines.push(format!(
            "The store has {total}. On {}{in_zones}, with {} of each key: {}, {each} a member.",
            counted(zones.len(), "member"),
            counted(copies, "copy"),
            counted(self.shards.len(), "shard"),
        ));

        if self.shards.len() * copies < zones.len() {
            let advice = "There are too few shards for all members. Rebalance again when there are more \
                          keys, or name boundaries with `synod shard split`.";
            self.lines.push(advice.to_owned());
        }
        if !named.is_empty() && places < copies {
            self.lines.push("There are fewer zones than copies, so some copies share a zone.".to_owned());
        }
    }

    /// Begins a new shard at each key, and pins these boundaries.
    pub fn split(&mut self, keys: BTreeSet<Bytes>) -> Result<(), Failure> {
        if keys.contains(&Bytes::new()) {
            return Err(Failure::usage("expected a key that is not empty: the first shard begins there"));
        }
        if let Some(found) = keys.iter().map(Bytes::len).find(|bytes| *bytes > KEY_BYTES_MAX) {
            return Err(Failure::usage(format!(
                "expected a key of at most {KEY_BYTES_MAX} bytes, found {found}"
            )));
        }
        if self.shards.len() + keys.len() > SHARDS_MAX {
            let most = grouped(SHARDS_MAX as u64);
            let found = grouped((self.shards.len() + keys.len()) as u64);
            return Err(Failure::refused(format!(
                "expected at most {most} shards, but there would be {found}"
            )));
        }

        // A split moves nothing, so the command waits for no shard.
        self.focus = Some(Vec::new());
        self.boundaries = keys.iter().cloned().collect();
        for key in keys {
            let rank = self.shards.partition_point(|shard| shard.start <= key).saturating_sub(1);
            let shown = words::key(&key);
            let shard = &self.shards[rank];
            if shard.start == key {
                self.lines.push(format!("Shard {} begins at {shown} already.", rank + 1));
                continue;
            }
            let holders = if self.survey.map.divided {
                listed(&self.survey.names(&shard.target))
            } else {
                "all members".to_owned()
            };
            self.lines.push(format!("A new shard {} will begin at {shown}, on {holders}.", rank + 2));
            // Both parts stay together, so it does not matter which of them has the bytes.
            self.cut(rank, vec![(shard.start.clone(), shard.bytes), (key, 0)]);
        }
        Ok(())
    }

    /// Joins a shard with the next one, or brings the two to the same members first.
    pub fn merge(&mut self, rank: usize) -> Result<(), Failure> {
        let first = rank + 1;
        let second = rank + 2;
        let Some([one, next]) = self.shards.get(rank..rank + 2) else {
            return Err(Failure::usage(format!(
                "shard {first} is the last one: expected a shard that can be joined with the next"
            )));
        };
        self.focus = Some(vec![one.start.clone(), next.start.clone()]);
        // The smaller shard moves to the members of the larger one.
        let (moved, other) = if one.bytes < next.bytes { (rank, rank + 1) } else { (rank + 1, rank) };
        let target = self.shards[other].target.clone();
        let bytes = one.bytes + next.bytes;
        let start = words::key(&one.start);
        let holders = listed(&self.survey.names(&target));
        let line = format!("Shards {first} and {second} will be one shard of {} from {start}", size(bytes));

        if one.replicas == next.replicas {
            self.lines.push(format!("{line}, on {holders}."));
            self.shards.remove(rank + 1);
            self.shards[rank].bytes = bytes;
        } else {
            self.then_merge = Some(next.start.clone());
            self.check_merge(moved, other)?;
            self.lines.push(format!("{line}. First shard {} moves to {holders}.", moved + 1));
            self.shards[rank + 1].target.clone_from(&target);
            self.shards[rank + 1].is_pinned = true;
        }
        self.shards[rank].target = target;
        self.shards[rank].is_pinned = self.survey.map.divided;
        Ok(())
    }

    /// Checks beforehand that the shard with the rank `moved` can move to the members of `other`,
    /// and join it there.
    fn check_merge(&self, moved: usize, other: usize) -> Result<(), Failure> {
        let survey = self.survey;
        let running = |ids: &BTreeSet<u64>| ids.iter().filter(|id| survey.is_up(**id)).count();
        let refuse = |problem: String| {
            Err(Failure::refused(format!(
                "shard {} cannot move to shard {}: {problem}",
                moved + 1,
                other + 1
            )))
        };
        for rank in [moved, other] {
            let replicas = &self.shards[rank].replicas;
            if running(replicas) <= replicas.len() / 2 {
                return refuse(format!("most replicas of shard {} are down; start them first", rank + 1));
            }
        }

        let shard = &self.shards[moved];
        let target = &self.shards[other].target;
        if target.len() < shard.target.len() || running(target) < running(&shard.target) {
            return refuse("it would have fewer copies there; run `synod shard rebalance` first".to_owned());
        }
        for id in target.difference(&shard.target) {
            let name = survey.name(*id);
            let limit = i128::from(self.member(*id).limit_bytes());
            if self.leaving.contains(id) || survey.away_seconds(*id).is_some() {
                return refuse(format!("{name} is leaving or away; run `synod shard back {name}` first"));
            }
            let bytes = i128::from(self.share(*id) + shard.bytes);
            if limit > 0 && bytes * 100 > limit * FILL_PERCENT_MAX {
                return refuse(format!(
                    "{name} would be more than {FILL_PERCENT_MAX} % full; make room first"
                ));
            }
        }
        Ok(())
    }

    /// The second step of a merge; see [`Proposal::then_merge`]. It changes nothing if no shard
    /// begins at `start` any more.
    pub fn finish_merge(survey: &'s Survey, start: &Bytes) -> Result<Self, Failure> {
        let mut proposal = Proposal::new(survey);
        // With the first shard skipped, a position is the rank of the shard before.
        if let Some(rank) = survey.map.shards.iter().skip(1).position(|shard| shard.start == start) {
            proposal.merge(rank)?;
        }
        if proposal.then_merge.is_some() {
            return Err(Failure::refused("the shards have been moved apart meanwhile: repeat the command"));
        }
        Ok(proposal)
    }

    /// Moves one replica of a shard to another member, and pins the shard.
    pub fn move_copy(&mut self, rank: usize, from: u64, to: u64) -> Result<(), Failure> {
        self.focus = Some(vec![self.shards[rank].start.clone()]);
        self.check_move(rank, from, to)?;

        let survey = self.survey;
        let shard = &mut self.shards[rank];
        shard.target.remove(&from);
        let zone = survey.zone(to);
        let shares_zone = !zone.is_empty() && shard.target.iter().any(|id| survey.zone(*id) == zone);
        shard.target.insert(to);
        shard.is_pinned = true;
        self.leaving.remove(&to);

        self.lines.push(format!(
            "Shard {} ({}) will move from {} to {}, and be pinned there.",
            rank + 1,
            size(shard.bytes),
            survey.name(from),
            survey.name(to)
        ));
        if shares_zone {
            self.lines.push(format!("It has a copy in zone {zone} already."));
        }
        Ok(())
    }

    fn check_move(&self, rank: usize, from: u64, to: u64) -> Result<(), Failure> {
        let survey = self.survey;
        let shard = &self.shards[rank];
        let number = rank + 1;
        let giver = survey.name(from);
        let taker = survey.name(to);
        let holders = listed(&survey.names(&shard.target));
        let problem = if !survey.map.divided {
            "every member holds all keys: divide the keyspace with `synod shard rebalance` first".to_owned()
        } else if !shard.target.contains(&from) {
            format!("{giver} does not hold shard {number}: expected one of {holders} for --from")
        } else if shard.target.contains(&to) {
            format!("{taker} holds shard {number} already: expected a member other than {holders} for --to")
        } else if survey.peer(to).is_some_and(|peer| peer.member.is_learner) {
            format!("{taker} is a learner: promote it with `synod member promote` first")
        } else {
            return Ok(());
        };
        Err(Failure::refused(problem))
    }

    /// The bytes that a member shall hold.
    fn share(&self, id: u64) -> u64 {
        self.shards.iter().filter(|shard| shard.target.contains(&id)).map(|shard| shard.bytes).sum()
    }

    /// The shards that a member shall hold and does not yet, so that it has to copy them.
    fn incoming(&self, id: u64) -> impl Iterator<Item = &Planned> {
        self.shards.iter().filter(move |shard| shard.target.contains(&id) && !shard.replicas.contains(&id))
    }

    /// Refuses a plan that gives a further shard to a member that is down or has no room for it.
    pub fn check(&self) -> Result<(), Failure> {
        let before = &self.survey.map.shards;
        for peer in &self.survey.peers {
            let id = peer.member.id;
            // Whether this proposal adds the member to the shard's target, and no earlier plan has.
            let is_new = |shard: &Planned| {
                let rank = before.partition_point(|former| former.start <= shard.start).saturating_sub(1);
                !before[rank].target.contains(&id)
            };
            if self.incoming(id).any(is_new)
                && let Some(problem) = self.problem_of_receiver(peer)
            {
                return Err(Failure::refused(problem));
            }
        }
        Ok(())
    }

    /// Why a member cannot take the shards that it shall hold; `None` if it can.
    fn problem_of_receiver(&self, peer: &Peer) -> Option<String> {
        let id = peer.member.id;
        let name = self.survey.name(id);
        let share = self.share(id);
        Some(match &peer.answer {
            Err(reason) => format!("{name} cannot take a shard, because it does not answer ({reason})"),
            Ok(own) if own.quota_bytes > 0 && share > own.quota_bytes => format!(
                "{name} would hold {}, but its quota is {}: add members, compact the history, or raise \
                 its --quota-backend-bytes",
                size(share),
                size(own.quota_bytes)
            ),
            Ok(_) if self.assessment.lack_room.contains(&id) => format!(
                "{name} cannot take a shard, because it is full: compact the history, or free disk space"
            ),
            Ok(_) => {
                let room = self.assessment.room_bytes.get(&id).copied().filter(|room| share > *room)?;
                format!(
                    "{name} would hold {}, but its disk has room for {}: free disk space, or add members",
                    size(share),
                    size(room)
                )
            }
        })
    }

    /// The first keys of the shards that the command waits for: those in its focus that have to
    /// move. Without a focus, they are all that have to move and have a running replica.
    pub fn awaited(&self) -> Vec<Bytes> {
        let is_awaited = |shard: &&Planned| {
            shard.target != shard.replicas
                && match &self.focus {
                    Some(starts) => starts.contains(&shard.start),
                    None => shard.replicas.iter().any(|id| self.survey.is_up(*id)),
                }
        };
        self.shards.iter().filter(is_awaited).map(|shard| shard.start.clone()).collect()
    }

    /// Fails if the planner has taken a move back, as it does when the receiver fills up or fails.
    /// `now` is the state of the cluster at the end of the wait.
    pub fn check_outcome(&self, now: &Survey) -> Result<(), Failure> {
        let awaited = BTreeSet::from_iter(self.awaited());
        for (rank, found) in now.map.shards.iter().enumerate() {
            let planned_rank =
                self.shards.partition_point(|shard| shard.start <= found.start).saturating_sub(1);
            let planned = &self.shards[planned_rank];
            let mut receivers = planned.target.difference(&planned.replicas);
            // Only a command with a focus insists on its receivers. For the others, any member will
            // do.
            let lacks_receiver = self.focus.is_some() && receivers.any(|id| !found.target.contains(id));
            let is_leaver = |id: &u64| self.leaving.contains(id) && !planned.target.contains(id);
            let lacks_copies = found.target.len() < planned.target.len();
            let is_undone = lacks_copies || lacks_receiver || found.target.iter().any(is_leaver);
            if is_undone && found.start == planned.start && awaited.contains(&planned.start) {
                let number = rank + 1;
                let names = listed(&now.names(&found.target));
                return Err(Failure::refused(format!(
                    "the plan was changed meanwhile, and shard {number} is at {names}: see `synod status`"
                )));
            }
        }
        Ok(())
    }

    /// Whether the boundaries, the targets or the number of copies differ from the cluster's map.
    pub fn is_change(&self) -> bool {
        let before =
            self.survey.map.shards.iter().map(|shard| (&shard.start, shard.target.iter().copied().collect()));
        let after = self.shards.iter().map(|shard| (&shard.start, shard.target.clone()));
        self.copies != self.survey.map.copies || !after.eq(before)
    }

    /// Whether this plan divides a keyspace that is whole.
    fn divides(&self) -> bool {
        !self.survey.map.divided && self.shards.iter().any(|shard| shard.target != shard.replicas)
    }

    fn bytes_to_copy(&self) -> u64 {
        self.survey.peers.iter().flat_map(|peer| self.incoming(peer.member.id)).map(|shard| shard.bytes).sum()
    }

    /// Says what will be done, in a few lines.
    pub fn text(&self) -> String {
        let count: usize = self.survey.peers.iter().map(|peer| self.incoming(peer.member.id).count()).sum();
        let cost = match count {
            _ if !self.is_change() && self.awaited().is_empty() => "There is nothing to do.".to_owned(),
            _ if !self.is_change() => "The cluster is carrying this plan out already.".to_owned(),
            0 => "Nothing has to be copied.".to_owned(),
            _ => {
                format!("{} will be copied to {}.", size(self.bytes_to_copy()), counted(count, "new replica"))
            }
        };

        let mut lines = self.lines.clone();
        let was_leaving = BTreeSet::from_iter(self.survey.intents.leaving.iter().copied());
        for name in self.survey.names(self.leaving.difference(&was_leaving)) {
            lines.push(format!("{name} will be leaving, and get no shards until `synod shard back {name}`."));
        }
        for name in self.survey.names(was_leaving.difference(&self.leaving)) {
            lines.push(format!("{name} stops leaving, and may hold shards again."));
        }
        lines.push(cost);
        if self.divides() {
            lines.push(DIVISION.to_owned());
        }
        lines.join("\n")
    }

    /// The change of the intents that goes with the plan.
    pub fn intents(&self) -> IntendRequest {
        let was_leaving = BTreeSet::from_iter(self.survey.intents.leaving.clone());
        let was_pinned = BTreeSet::from_iter(self.survey.intents.pinned.clone());
        let pinned = self.shards.iter().filter(|shard| shard.is_pinned);
        let pinned = BTreeSet::from_iter(pinned.map(|shard| shard.start.clone()));

        let removed = IntentList {
            leaving: Vec::from_iter(&was_leaving - &self.leaving),
            pinned: Vec::from_iter(&was_pinned - &pinned),
            ..IntentList::default()
        };
        let added = IntentList {
            leaving: Vec::from_iter(&self.leaving - &was_leaving),
            pinned: Vec::from_iter(&pinned - &was_pinned),
            boundaries: self.boundaries.clone(),
            ..IntentList::default()
        };
        let unless_empty = |list: IntentList| (list != IntentList::default()).then_some(list);
        IntendRequest { plan: None, removed: unless_empty(removed), added: unless_empty(added) }
    }

    /// The plan as it is sent. With `after`, the cluster refuses it if another plan has come first.
    pub fn request(&self) -> PlanRequest {
        // While the keyspace stays whole, the targets are sent empty, which stands for all members.
        // So a member that is added meanwhile cannot divide the keyspace by accident.
        let names_members = self.survey.map.divided || self.divides();
        let shard = |shard: &Planned| PlannedShard {
            start: shard.start.clone(),
            target: if names_members { shard.target.iter().copied().collect() } else { Vec::new() },
        };
        let zone = |id| Zone { member_id: id, name: self.survey.zone(id).to_owned() };
        let zones = self.survey.peers.iter().map(|peer| zone(peer.member.id));
        PlanRequest {
            after: self.survey.map.planned,
            copies: self.copies,
            zones: zones.filter(|zone| !zone.name.is_empty()).collect(),
            shards: self.shards.iter().map(shard).collect(),
        }
    }
}

impl Answer for Proposal<'_> {
    fn write(&self, out: &mut Printer<'_>) -> Result<(), Failure> {
        if out.format != Format::Json {
            return out.line(self.text());
        }
        let shard = |shard: &Planned| {
            let start = Object::new().raw("start", &json::bytes(&shard.start));
            start.texts("target", &self.survey.names(&shard.target)).finish()
        };
        let plan = Object::new()
            .text("schema", "synod.plan/1")
            .text("text", &self.text())
            .raw("changes", &self.is_change().to_string())
            .raw("divides", &self.divides().to_string())
            .number("copies", self.copies)
            .number_always("bytes_to_copy", self.bytes_to_copy())
            .list("shards", self.shards.iter().map(shard));
        out.line(plan.finish())
    }
}
