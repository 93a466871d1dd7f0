//! Raft: scripts, random runs, and invalid and extreme messages.

pub mod cluster;
mod nonsense;
mod random;
mod recovery;
mod scripts;

use synod_machine::{Mono, NodeId};
use synod_protocols::consensus::raft::*;
use synod_protocols::fields::Fields;

use crate::extremes::{Trial, World};

fn work(world: &mut World<Raft>, number: u64) {
    let leader = world.machines().find(|(_, raft)| raft.role() == Role::Leader);
    let (leader, other) = (leader.map_or(NodeId(1), |(id, _)| id), NodeId(1 + number / 8 % 3));
    match number % 8 {
        0 => world.command(other, Command::ReadIndex),
        1 => world.command(leader, Command::Transfer(other)),
        _ => world.command(leader, Command::Propose(number.to_string().into())),
    };
}

/// Whether every node has committed the first command that was proposed since.
fn is_committed(world: &World<Raft>, since: Mono) -> bool {
    let proposed = world.replies.iter().filter_map(|(at, .., reply)| match reply {
        Reply::Proposed { index, .. } if *at > since => Some(*index),
        _ => None,
    });
    proposed.min().is_some_and(|index| world.machines().all(|(_, raft)| raft.commit() >= index))
}

/// A worker that finds every snapshot unusable.
fn refuse(job: Job) -> Option<Done> {
    match job {
        Job::Read { peer, .. } => Some(Done::Unreadable { peer }),
        Job::Install { point, .. } => Some(Done::Uninstallable { point }),
        Job::Release { .. } => None,
    }
}

// An append may name a commit index beyond its entries, so a follower cannot tell a false one. It
// then commits the entries in the step before its own disk confirms them.
crate::trials! { "consensus/raft" =>
    trial: Trial {
        work: refuse,
        visit: Fields::visit,
        excused: Some("durability"),
        ..Trial::new(3, "", work, is_committed)
    };
}
