//! Raft, both kinds of Paxos and the protocols for one bit, stepped with messages whose fields are at their extremes.

use std::sync::Arc;
use std::time::Duration;

use synod_machine::*;
use synod_protocols::consensus::binary::{BinaryProcess, Bit, Command, Reply};
use synod_protocols::consensus::{ben_or, binary, flp, multi_paxos, raft, two_generals};

use crate::extremes::trial::{Trial, World};

pub struct Raft;

impl Trial for Raft {
    type Machine = raft::Raft;
    type Past = raft::invariants::History;

    fn boot(node: NodeId) -> raft::Raft {
        let configuration = raft::Configuration::of([1, 2, 3].map(NodeId));
        let point = raft::SnapshotMeta { configuration, ..raft::SnapshotMeta::default() };
        raft::Raft::new(node, raft::Config::default(), point)
    }

    fn ask(world: &mut World<raft::Raft>, number: u64) {
        let leader = world.machines().find(|(_, raft)| raft.role() == raft::Role::Leader);
        let leader = leader.map_or(NodeId(1), |(id, _)| id);
        match number % 8 {
            0 => world.command(NodeId(1 + number / 8 % 3), raft::Command::ReadIndex),
            1 => world.command(leader, raft::Command::Transfer(NodeId(1 + number / 8 % 3))),
            _ => world.command(leader, raft::Command::Propose(format!("{number}").into())),
        };
    }

    /// Everybody has committed what was proposed since.
    fn is_done(world: &World<raft::Raft>, since: Mono) -> bool {
        let proposed =
            world.replies.iter().filter(|(at, ..)| *at > since).filter_map(|(.., reply)| match reply {
                raft::Reply::Proposed { index, .. } => Some(*index),
                _ => None,
            });
        proposed.min().is_some_and(|index| world.machines().all(|(_, raft)| raft.commit() >= index))
    }

    fn look(past: &mut raft::invariants::History, world: &World<raft::Raft>) -> Result<(), String> {
        past.check(&world.machines().collect::<Vec<_>>())
    }

    /// A worker that finds every snapshot unusable.
    fn work(job: raft::Job) -> Option<raft::Done> {
        match job {
            raft::Job::Read { peer, .. } => Some(raft::Done::Unreadable { peer }),
            raft::Job::Install { point, .. } => Some(raft::Done::Uninstallable { point }),
            raft::Job::Release { .. } => None,
        }
    }
}

/// Each process is asked in turn, with 0 and 1 in turn.
fn propose<M: Machine<Command = Command>>(world: &mut World<M>, number: u64) {
    world.command(NodeId(1 + number % 3), Command::Propose(Bit::of(number)));
}

/// Everybody has decided, and says so.
fn decided<M: Machine<Reply = Reply> + BinaryProcess>(world: &World<M>, since: Mono) -> bool {
    world.replies.iter().any(|(at, ..)| *at > since)
        && world.machines().all(|(_, process)| process.decision().is_some())
}

pub struct BenOr;

impl Trial for BenOr {
    type Machine = ben_or::Process;
    type Past = ben_or::invariants::History;
    const PACE: Duration = Duration::from_millis(3);
    const SHOWN: Duration = Duration::from_millis(60);
    // Its processes crash, and do not lie: who hears lies may wait for one that has decided.
    const SURVIVES_LIES: bool = false;

    fn boot(node: NodeId) -> ben_or::Process {
        ben_or::Process::new(node, Arc::new(ben_or::Config::of([1, 2, 3].map(NodeId))))
    }

    fn ask(world: &mut World<ben_or::Process>, number: u64) {
        propose(world, number);
    }

    fn is_done(world: &World<ben_or::Process>, since: Mono) -> bool {
        decided(world, since)
    }

    fn look(past: &mut ben_or::invariants::History, world: &World<ben_or::Process>) -> Result<(), String> {
        world
            .machines()
            .try_for_each(|(_, process)| past.observe(process))
            .map_err(|broken| broken.to_string())
    }
}

pub struct Flp;

impl Trial for Flp {
    type Machine = flp::Process;
    type Past = binary::invariants::History;
    const PACE: Duration = Duration::from_millis(3);
    const SHOWN: Duration = Duration::from_millis(60);
    // It waits for everybody of whom it has heard.
    const SURVIVES_LIES: bool = false;

    fn boot(node: NodeId) -> flp::Process {
        flp::Process::new(node, [1, 2, 3].map(NodeId))
    }

    fn ask(world: &mut World<flp::Process>, number: u64) {
        propose(world, number);
    }

    fn is_done(world: &World<flp::Process>, since: Mono) -> bool {
        decided(world, since)
    }

    fn look(past: &mut binary::invariants::History, world: &World<flp::Process>) -> Result<(), String> {
        world
            .machines()
            .try_for_each(|(_, process)| past.observe(process))
            .map_err(|broken| broken.to_string())
    }
}

pub struct TwoGenerals;

impl Trial for TwoGenerals {
    type Machine = two_generals::General;
    type Past = ();
    const NODES: u64 = 2;

    fn boot(node: NodeId) -> two_generals::General {
        two_generals::General::new(node, two_generals::Protocol::of(4))
    }

    fn ask(world: &mut World<two_generals::General>, _: u64) {
        world.command(two_generals::FIRST, two_generals::Command::Attack);
    }

    /// There is one dawn, at which both do something.
    fn is_done(world: &World<two_generals::General>, _: Mono) -> bool {
        world.machines().all(|(_, general)| general.done().is_some())
    }

    fn look((): &mut (), world: &World<two_generals::General>) -> Result<(), String> {
        two_generals::invariants::coordination(world.machines()).map_err(|broken| broken.to_string())
    }
}

pub struct MultiPaxos;

impl Trial for MultiPaxos {
    type Machine = multi_paxos::MultiPaxos;
    type Past = multi_paxos::invariants::History;

    fn boot(node: NodeId) -> multi_paxos::MultiPaxos {
        multi_paxos::MultiPaxos::new(node, multi_paxos::Config::default(), [1, 2, 3].map(NodeId))
    }

    fn ask(world: &mut World<multi_paxos::MultiPaxos>, number: u64) {
        let leader = world.machines().find(|(_, node)| node.leads()).map_or(NodeId(1), |(id, _)| id);
        let command = match number % 8 {
            0 => multi_paxos::Command::Read,
            _ => multi_paxos::Command::Propose(format!("{number}").into()),
        };
        world.command(leader, command);
    }

    /// A command that was proposed since is chosen.
    fn is_done(world: &World<multi_paxos::MultiPaxos>, since: Mono) -> bool {
        let is_chosen = |reply: &multi_paxos::Reply| matches!(reply, multi_paxos::Reply::Chosen(_));
        world.replies.iter().rev().take_while(|(at, ..)| *at > since).any(|(.., reply)| is_chosen(reply))
    }

    fn look(
        past: &mut multi_paxos::invariants::History,
        world: &World<multi_paxos::MultiPaxos>,
    ) -> Result<(), String> {
        world.machines().try_for_each(|(_, node)| past.observe(node)).map_err(|broken| broken.to_string())
    }
}
