//! What the leader tells operators about the members, and the command that it advises.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::NodeId;

use super::{Planner, Situation};
use crate::shard_map::Condition::{Absent, Behind, Corrupt};
use crate::shard_map::layout::{Aim, Member, Piece};
use crate::shard_map::rebalance::{Candidate, Rebalance, Refusal};

/// Under load any member is behind now and then. Commands avoid one that stays so for this time.
const BEHIND_NOTABLE: Duration = Duration::from_secs(30);
/// The most members in a [`Remedy::Back`].
const RECALLED_MAX: usize = 8;

/// The leader's view of the members.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Assessment {
    pub absent: BTreeSet<NodeId>,
    /// The zones whose members are all absent, with these members.
    pub absent_zones: BTreeMap<String, BTreeSet<NodeId>>,
    /// The members that keep failing.
    pub failing: BTreeSet<NodeId>,
    /// See [`Candidate::is_unreliable`].
    pub unreliable: BTreeSet<NodeId>,
    /// See [`Member::lacks_room`].
    pub lack_room: BTreeSet<NodeId>,
    /// See [`Member::room_bytes`].
    pub room_bytes: BTreeMap<NodeId, u64>,
    /// `None` if no copy is missing, or if only the return of members helps.
    pub remedy: Option<Remedy>,
}

/// What an operator can do for the missing copies, other than start members.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// A rebalance without the members that are leaving.
    Rebalance,
    /// These members run, and would take the copies if they were neither leaving nor away.
    Back(BTreeSet<NodeId>),
    MakeRoom,
    AddMember,
}

impl Planner {
    /// The assessment of the situation that was observed last.
    pub fn assess(&self, situation: Situation<'_>) -> Assessment {
        let mut assessment = Assessment::default();
        for (id, seen) in &situation.signals.members {
            let timers = self.timers.get(id).copied().unwrap_or_default();
            let keeps_failing = timers.keeps_failing(situation.config.replace_after);
            if keeps_failing {
                assessment.failing.insert(*id);
            }
            if seen.condition == Absent {
                assessment.absent.insert(*id);
                continue;
            }
            let stays_behind = seen.condition == Behind && timers.behind.sum >= BEHIND_NOTABLE;
            if keeps_failing || stays_behind || seen.is_damaged || seen.condition == Corrupt {
                assessment.unreliable.insert(*id);
            }
            if seen.lacks_room {
                assessment.lack_room.insert(*id);
            }
            if let Some(bytes) = seen.room_bytes {
                assessment.room_bytes.insert(*id, bytes);
            }
        }

        for (id, seen) in &situation.signals.members {
            if !seen.zone.is_empty() && !seen.is_learner {
                assessment.absent_zones.entry(seen.zone.clone()).or_default().insert(*id);
            }
        }
        assessment.absent_zones.retain(|_, members| members.is_subset(&assessment.absent));
        assessment.remedy = remedy(situation, &assessment);
        assessment
    }
}

/// The remedy for missing copies, if there is one. It tries each command with the code that the
/// command itself uses, so that the advice will not be refused.
fn remedy(situation: Situation<'_>, assessment: &Assessment) -> Option<Remedy> {
    // The copy at an absent member counts only if the absence was announced.
    let counts = |id: &&NodeId| !assessment.absent.contains(id) || situation.intents.away.contains_key(id);
    let lacks_copy = situation.map.shards.iter().zip(&situation.signals.shards).any(|(shard, seen)| {
        seen.has_sound_replica && shard.target.iter().filter(counts).count() < situation.map.copies as usize
    });
    if !lacks_copy || !situation.signals.is_measured() {
        return None;
    }

    let mut rebalance = situation.rebalance(assessment);
    let Err(refusal) = situation.try_out(&rebalance) else { return Some(Remedy::Rebalance) };

    // The running members that are leaving or away are called back one by one, until a rebalance
    // would succeed.
    let excused = situation.intents.leaving.iter().chain(situation.intents.away.keys());
    let mut recalled = BTreeSet::new();
    for id in excused.filter(|id| !assessment.absent.contains(id)).take(RECALLED_MAX) {
        let Some(candidate) = rebalance.candidates.get_mut(id) else { continue };
        candidate.member.is_leaving = false;
        candidate.is_away = false;
        recalled.insert(*id);
        if situation.try_out(&rebalance).is_ok() {
            return Some(Remedy::Back(recalled));
        }
    }

    match refusal {
        Refusal::TooFewMembers(_) => Some(Remedy::AddMember),
        Refusal::NoRoom(_) => Some(Remedy::MakeRoom),
        Refusal::Away(_) | Refusal::ZoneOut => None,
    }
}

impl Situation<'_> {
    /// A rebalance in which the leaving members go on leaving. Only a missing copy can make it
    /// fail, so it leaves out the other aims, which take much longer.
    fn rebalance(self, assessment: &Assessment) -> Rebalance {
        let candidates = self.signals.members.iter().map(|(id, seen)| {
            let candidate = Candidate {
                member: Member { is_leaving: self.intents.leaving.contains(id), ..seen.member() },
                is_learner: seen.is_learner,
                is_down: seen.condition == Absent,
                is_away: self.intents.away.contains_key(id),
                is_unreliable: assessment.unreliable.contains(id),
            };
            (*id, candidate)
        });
        let copies = self.map.copies as usize;
        Rebalance {
            candidates: candidates.collect(),
            copies,
            leader: None,
            last_aim: Aim::Copies,
            may_unpin: true,
        }
    }

    /// The shards as a command sees them.
    fn pieces(self) -> Vec<Piece> {
        let pieces = self.map.shards.iter().zip(&self.signals.shards).map(|(shard, seen)| Piece {
            bytes: seen.load.as_ref().map_or(0, |load| load.bytes),
            changes: seen.load.as_ref().map_or(0, |load| load.changes),
            replicas: shard.replicas.clone(),
            target: shard.target.clone(),
            is_pinned: self.intents.pinned.contains(&shard.start),
            ..Piece::default()
        });
        pieces.collect()
    }

    /// Checks that a rebalance is accepted, and gives each shard all its copies.
    fn try_out(self, rebalance: &Rebalance) -> Result<(), Refusal> {
        rebalance.check_members(None)?;
        let targets = rebalance.targets(self.pieces())?;
        // A corrupt member gets a copy as the last resort, but never completes it.
        let mut receivers =
            targets.iter().zip(&self.map.shards).flat_map(|(target, shard)| target - &shard.replicas);
        let has_corrupt_receiver = receivers.any(|id| self.signals.condition(&id) == Corrupt);
        let holders = rebalance.holders().len();
        if holders < rebalance.copies || has_corrupt_receiver {
            return Err(Refusal::TooFewMembers(holders));
        }
        Ok(())
    }
}
