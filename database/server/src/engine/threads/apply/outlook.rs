//! A replica's view of the other replicas, of the zones and of the planner.

use std::collections::{BTreeMap, BTreeSet};

use synod_database::replica::Replica;
use synod_database::shard_map::layout::Aim;
use synod_database::shard_map::{Condition, Obstacle, Shard};
use synod_datadir::Engine;
use synod_machine::NodeId;

use crate::engine::state::shards::ShardsOutlook;
use crate::proto::summary::{self, Outlook};

pub fn outlook_of(replica: &Replica<Engine>) -> ShardsOutlook {
    let (shards, zones) = (&replica.shard_map().shards, replica.zones());
    let (mut lost, mut behind, mut summary) = (BTreeSet::new(), BTreeSet::new(), Outlook::default());
    // For each zone, the shards that its loss would stop, and those that it would take altogether.
    let mut exposed = BTreeMap::<_, (u32, u32)>::new();
    for (rank, shard) in shards.iter().enumerate() {
        let mut running = Vec::new();
        for id in &shard.replicas {
            let condition = replica.condition_for(*id, rank);
            behind.extend(matches!(condition, Condition::Behind | Condition::Lacking).then_some(id.0));
            running.extend((condition <= Condition::Behind).then(|| zones.get(id).ok_or(id)));
        }
        for zone in BTreeSet::from_iter(shard.replicas.iter().map(|id| zones.get(id).ok_or(id))) {
            let (left, counts) =
                (running.iter().filter(|other| **other != zone).count(), exposed.entry(zone).or_default());
            *counts =
                (counts.0 + u32::from(left * 2 <= shard.replicas.len()), counts.1 + u32::from(left == 0));
        }
        lost.extend(replica.is_lost(rank).then_some(rank));
    }
    summary.behind.extend(behind);
    summary.is_cut_off = replica.is_cut_off();
    summary.votes_in_one_zone = votes_in_one_zone(&zones, &replica.point().configuration.voters) as u32;
    summary.stopped_by_zone = exposed.values().map(|counts| counts.0).max().filter(|_| !zones.is_empty());
    summary.lost_with_zone = exposed.values().map(|counts| counts.1).max().unwrap_or(0);
    summary.leaving.extend(replica.intents().leaving.iter().map(|id| id.0));
    summary.away_seconds.extend(replica.intents().away.iter().map(|(id, seconds)| (id.0, *seconds)));
    summary.fill_percents.extend(replica.fills().into_iter().map(|(id, fill)| (id.0, fill)));
    summary.obstacles.extend(replica.obstacles().iter().map(|(kind, ranks)| describe(*kind, ranks, shards)));
    let next_step = replica.next_step().map(|step| (step.reason.clone(), step.wait));
    ShardsOutlook { loads: replica.shard_loads(), lost, next_step, summary }
}

fn describe((aim, obstacle): (Aim, Obstacle), ranks: &[usize], shards: &[Shard]) -> summary::Obstacle {
    let mut described = summary::Obstacle::default();
    described.need += match aim {
        Aim::Copies => "copy",
        Aim::Evacuation => "evacuation",
        Aim::Room | Aim::RoomAtPeak | Aim::Balance => "room",
        Aim::Zones => "zone",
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
    };
    described.ranks.extend(ranks.iter().map(|rank| *rank as u32));
    let first = ranks.first().and_then(|rank| shards.get(*rank)).filter(|_| obstacle == Obstacle::SingleKey);
    described.key = first.map(|shard| shard.start.clone()).unwrap_or_default();
    described
}

/// The votes of a zone without which there is no majority; 0 if there is none. With fewer than
/// three zones there always is one, so that is no news.
fn votes_in_one_zone(zones: &BTreeMap<NodeId, String>, voters: &BTreeSet<NodeId>) -> usize {
    let all: BTreeSet<&String> = zones.values().collect();
    let votes = |zone: &&String| voters.iter().filter(|voter| zones.get(voter) == Some(zone)).count();
    all.iter().map(votes).max().filter(|most| all.len() >= 3 && most * 2 >= voters.len()).unwrap_or(0)
}
