//! Small worlds of transfers and snapshots, for the model checker.

use synod_machine::NodeId;
use synod_protocols::snapshot::chandy_lamport::{Command, SnapshotId};
use synod_protocols::snapshot::money;
use synod_protocols::snapshot::transfers::Pay;
use synod_sim::explore::{Explorable, Observation, SmallWorld};

use super::ensemble::{Branch, Seen};
use crate::entry::*;

/// The parameters of [`circle`].
pub(super) const CIRCLE: &[Parameter] = parameters![
    /// Processes, all connected.
    integer("nodes", 3, 2..=4),
];

/// The results of complete snapshots.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Shown {
    completed: u32,
    caught: u32,
    wrong: Option<(SnapshotId, u64)>,
}

type World<M> = SmallWorld<M, Shown>;

/// Processes pay each other in a circle while n1 takes a snapshot.
pub(super) fn circle<M: Branch + Explorable>(nodes: u64) -> World<M> {
    let world = world::<M>(nodes, 1).command(NodeId(1), Command::Snapshot);
    (1..=nodes)
        .fold(world, |world, node| world.command(NodeId(node), pay(node % nodes + 1, 1 << node, false)))
}

/// Two processes each take a snapshot, and one of the payments waits for its sender's disk.
pub(super) fn two_snapshots<M: Branch + Explorable>() -> World<M> {
    world::<M>(2, 2)
        .command(NodeId(1), pay(2, 1, true))
        .command(NodeId(1), Command::Snapshot)
        .command(NodeId(1), pay(2, 2, false))
        .command(NodeId(2), pay(1, 4, false))
        .command(NodeId(2), Command::Snapshot)
}

fn pay(to: u64, amount: u64, logged: bool) -> Command<Pay> {
    Command::Application(Pay { to: NodeId(to), amount, logged })
}

/// A world of processes that only pay on command.
fn world<M: Branch + Explorable>(nodes: u64, snapshots: u32) -> World<M> {
    let setup = M::default_config(&(1..=nodes).map(NodeId).collect::<Vec<_>>());
    let all = setup.transfers.balance * nodes;
    let boot = move |node| M::boot(&setup, node);
    SmallWorld::with_history(nodes as usize, boot, Shown::default(), move |shown, seen| {
        observe(shown, all, &seen)
    })
    .always("conservation", move |view| match view.history().wrong {
        None => Ok(()),
        Some((id, sum)) => Err(format!("snapshot {id} shows {sum}, expected {all}")),
    })
    .eventually("liveness", move |view| match view.history().completed {
        completed if completed == snapshots || !M::JOINS_AND_DETECTS && completed > 0 => Ok(()),
        completed => Err(format!("{completed} of {snapshots} snapshots are complete")),
    })
    .sometimes("money is caught in a channel", |view| view.history().caught > 0)
}

/// Adds up the money of a complete snapshot.
fn observe<M: Branch + Explorable>(shown: &mut Shown, all: u64, seen: &Observation<'_, M>) {
    let Observation::Event { event, .. } = seen else { return };
    let Seen::Completed(state) = M::seen(event) else { return };
    let (accounts, in_flight) = money(state);
    shown.completed += 1;
    shown.caught += u32::from(in_flight > 0);
    if accounts + in_flight != all {
        shown.wrong = Some((state.id, accounts + in_flight));
    }
}
