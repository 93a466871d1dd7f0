//! Computes a replica's *outlook*: its view of the other replicas, of the zones and of the planner.
//! The apply thread publishes it for `synod status` and `synod shard`.

use std::collections::{BTreeMap, BTreeSet};

use synod_database::replica::Replica;
use synod_database::shard_map::layout::Aim;
use synod_database::shard_map::{Assessment, Condition, Obstacle, Remedy, Shard};
use synod_datadir::Engine;
use synod_machine::NodeId;

use crate::engine::state::shards::ShardsOutlook;
use crate::proto::summary::{self, Outlook};

/// The members that may fail together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Zone<'z> {
    Named(&'z str),
    /// A member without a zone is a zone by itself.
    Alone(NodeId),
}

impl<'z> Zone<'z> {
    fn of(member: NodeId, zones: &'z BTreeMap<NodeId, String>) -> Self {
        match zones.get(&member) {
            Some(name) => Zone::Named(name.as_str()),
            None => Zone::Alone(member),
        }
    }
}

/// What the loss of one zone would do.
#[derive(Default)]
struct Exposure {
    /// The shards that would lack a majority of running replicas.
    stopped: u32,
    /// The shards that would have no running replica at all.
    lost: u32,
}

pub fn outlook_of(replica: &Replica<Engine>) -> ShardsOutlook {
    let shards = &replica.shard_map().shards;
    let zones = replica.zones();
    let mut lost = BTreeSet::new();
    // The members that are behind with some shard, or have yet to copy it.
    let mut behind = BTreeSet::new();
    let mut exposures = BTreeMap::new();
    for (rank, shard) in shards.iter().enumerate() {
        let mut running = Vec::new();
        for id in &shard.replicas {
            let condition = replica.condition_for(*id, rank);
            if matches!(condition, Condition::Behind | Condition::Lacking) {
                behind.insert(id.0);
            }
            if counts_as_running(condition) {
                running.push(*id);
            }
        }
        add_exposures(&mut exposures, shard, &running, &zones);
        if replica.is_lost(rank) {
            lost.insert(rank);
        }
    }

    let mut summary = Outlook::default();
    summary.behind.extend(behind);
    summary.is_cut_off = replica.is_cut_off();
    if !zones.is_empty() {
        let is_running = |id| counts_as_running(replica.condition_of(id));
        let votes = decisive_votes(&zones, &replica.point().configuration.voters, is_running);
        // With fewer than three zones, one always has too many votes, so that is not reported.
        if BTreeSet::from_iter(zones.values()).len() >= 3 {
            summary.votes_in_one_zone = votes.unwrap_or(0) as u32;
        }
        // Without a majority of the voters, all shards stop.
        summary.stopped_by_zone = match votes {
            Some(_) => Some(shards.len() as u32),
            None => exposures.values().map(|exposure| exposure.stopped).max(),
        };
    }
    summary.assessment = replica.assessment().map(describe_members);
    summary.lost_with_zone = exposures.values().map(|exposure| exposure.lost).max().unwrap_or(0);
    summary.leaving.extend(replica.intents().leaving.iter().map(|id| id.0));
    summary.away_seconds.extend(replica.intents().away.iter().map(|(id, seconds)| (id.0, *seconds)));
    summary.fill_percents.extend(replica.fills().into_iter().map(|(id, fill)| (id.0, fill)));
    for ((aim, obstacle), ranks) in replica.obstacles().iter() {
        summary.obstacles.push(describe_obstacle(*aim, *obstacle, ranks, shards));
    }

    let next_step = replica.next_step().map(|step| (step.reason.clone(), step.wait));
    ShardsOutlook { loads: replica.shard_loads(), lost, next_step, summary }
}

fn counts_as_running(condition: Condition) -> bool {
    matches!(condition, Condition::Sound | Condition::Behind)
}

/// Counts a shard in the exposure of each zone that has one of its replicas. `running` are those of
/// its replicas that run.
fn add_exposures<'z>(
    exposures: &mut BTreeMap<Zone<'z>, Exposure>,
    shard: &Shard,
    running: &[NodeId],
    zones: &'z BTreeMap<NodeId, String>,
) {
    for zone in BTreeSet::from_iter(shard.replicas.iter().map(|id| Zone::of(*id, zones))) {
        let survivors = running.iter().filter(|id| Zone::of(**id, zones) != zone).count();
        let exposure = exposures.entry(zone).or_default();
        exposure.stopped += u32::from(survivors * 2 <= shard.replicas.len());
        exposure.lost += u32::from(survivors == 0);
    }
}

/// The message for an obstacle that keeps the planner from an aim, for the shards with these ranks.
fn describe_obstacle(aim: Aim, obstacle: Obstacle, ranks: &[usize], shards: &[Shard]) -> summary::Obstacle {
    let mut described = summary::Obstacle::default();
    described.need += match aim {
        Aim::Copies => "copy",
        Aim::Evacuation => "evacuation",
        Aim::Room | Aim::RoomAtPeak | Aim::Balance => "room",
        Aim::Zones => "zone",
        Aim::Load => "load",
    };
    described.reason += match obstacle {
        Obstacle::Off => "off",
        Obstacle::Unmeasured => "unmeasured",
        Obstacle::Away => "away",
        Obstacle::Copying => "copying",
        Obstacle::Pinned => "pinned",
        Obstacle::Suspect => "suspect",
        Obstacle::NoSource => "no_source",
        Obstacle::NoMember => "no_member",
        Obstacle::NoRoom => "no_room",
        Obstacle::SingleKey => "single_key",
        Obstacle::ZoneOut => "zone_out",
        Obstacle::Indivisible => "indivisible",
        Obstacle::ManyShards => "many_shards",
        Obstacle::Uneven => "uneven",
    };
    described.ranks.extend(ranks.iter().map(|rank| *rank as u32));
    if obstacle == Obstacle::SingleKey
        && let Some(shard) = ranks.first().and_then(|rank| shards.get(*rank))
    {
        described.key = shard.start.clone();
    }
    described
}

fn describe_members(assessment: &Assessment) -> summary::Assessment {
    let ids = |members: &BTreeSet<NodeId>| Vec::from_iter(members.iter().map(|id| id.0));
    let mut described = summary::Assessment::default();
    described.absent = ids(&assessment.absent);
    described.absent_with_zone.extend(assessment.absent_zones.values().flat_map(ids));
    described.absent_zones.extend(assessment.absent_zones.keys().cloned());
    described.failing = ids(&assessment.failing);
    described.unreliable = ids(&assessment.unreliable);
    described.lack_room = ids(&assessment.lack_room);
    described.room_bytes.extend(assessment.room_bytes.iter().map(|(id, bytes)| (id.0, *bytes)));
    described.remedy += match &assessment.remedy {
        None => "",
        Some(Remedy::Rebalance) => "rebalance",
        Some(Remedy::Back(members)) => {
            described.recalled = ids(members);
            "back"
        }
        Some(Remedy::MakeRoom) => "make_room",
        Some(Remedy::AddMember) => "add_member",
    };
    described
}

/// The number of running voters in the zone that has the most, if the loss of that zone would leave
/// no majority; otherwise `None`.
fn decisive_votes(
    zones: &BTreeMap<NodeId, String>,
    voters: &BTreeSet<NodeId>,
    is_running: impl Fn(NodeId) -> bool,
) -> Option<usize> {
    let mut by_zone = BTreeMap::<_, usize>::new();
    for voter in voters.iter().filter(|voter| is_running(**voter)) {
        *by_zone.entry(Zone::of(*voter, zones)).or_default() += 1;
    }
    let running: usize = by_zone.values().sum();
    let most = by_zone.into_values().max().unwrap_or(0);
    (running - most <= voters.len() / 2).then_some(most)
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (shards): The status promises that the loss of a zone does no harm only if the
    // running voters of the other zones are a majority.
    #[test]
    fn only_running_voters_outlast_a_zone() {
        let zones = BTreeMap::from_iter((1..).map(NodeId).zip("aabbc".chars().map(String::from)));
        let voters = zones.keys().copied().collect();
        let without = |down: u64| decisive_votes(&zones, &voters, |id| id.0 != down);
        assert_eq!([0, 3, 5].map(without), [None, Some(2), Some(2)]);
    }
}
