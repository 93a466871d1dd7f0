//! A group of members, its clients and its properties.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_machine::{Effect, Group, NodeId};
use synod_protocols::failure::swim::{Command, Event, Incarnation, Member, Phase, Setup, State, Swim, Table};
use synod_sim::{Boot, BootKind, Clients, Fault, FaultKind, InputKind, Plan, Step, Violation};

use crate::entry::*;
use crate::mechanism::shorthand::*;

/// How often a client updates a member's metadata.
const SAY: Duration = ms(1_700);

/// The length of the story in periods. Its clients are silent for that long. In a larger group a
/// suspicion lasts longer, and so does the way of the news.
pub(super) fn scene_periods(nodes: u64) -> u32 {
    match nodes {
        0..=12 => 13,
        13..=64 => 20,
        65..=256 => 30,
        _ => 38,
    }
}

/// Whether the plan is the story of a large group. Its members know each other from the start, and
/// compare no tables, because both would take time in proportion to the square of their number.
pub(super) fn is_crowd(plan: &Plan) -> bool {
    has_scene(plan) && plan.nodes > 64
}

/// The tokens of client timers.
const SAY_TOKEN: u64 = 0;
const LEAVE_TOKEN: u64 = 1;

/// All members of a run.
#[derive(Debug)]
pub struct Members {
    group: Group<Swim>,
    /// The table with which the members of a crowd begin.
    acquainted: Option<Table>,
    /// The only faults are lost messages and final crashes, so no running member may be reported as
    /// failed.
    is_calm: bool,
    /// When a client first updates a member's metadata.
    first_update: Duration,
    /// Whether a client makes a member leave.
    leaves: bool,
    /// The members that have left since their last start.
    left: BTreeSet<NodeId>,
    crashes: u64,
    /// A member, and a node about which it was wrong at the last check of progress.
    mistaken: Option<(NodeId, NodeId)>,
    tally: Tally,
}

impl Members {
    /// The members of a plan. In a quarter of the plans, one of them leaves.
    pub fn new(plan: &Plan, setup: Setup) -> Self {
        let is_final = |fault: &Fault| matches!(fault.what, FaultKind::Crash(_)) && fault.lasts.is_none();
        let (is_calm, leaves) = (plan.faults.faults.iter().all(is_final), plan.workload.is_multiple_of(4));
        let first_update =
            if has_scene(plan) { setup.config.period * scene_periods(plan.nodes) } else { SAY };
        let group = Group::<Swim>::new(Setup { metadata: "life 1".into(), ..setup });
        let first = |node: &NodeId| Member {
            incarnation: Incarnation(1),
            metadata: group.config.metadata.clone(),
            ..Member::new(*node)
        };
        let acquainted = is_crowd(plan).then(|| Table::new(group.config.members.iter().map(first).collect()));
        Members {
            group,
            acquainted,
            is_calm,
            first_update,
            leaves,
            left: BTreeSet::new(),
            crashes: 0,
            mistaken: None,
            tally: Tally::default(),
        }
    }
}

impl Ensemble for Members {
    type Machine = Swim;

    synod_sim::described!(group, without boot);

    fn boot(&mut self, boot: &Boot<()>) -> Swim {
        let Setup { config, metadata, .. } = &self.group.config;
        match &self.acquainted {
            Some(table) if boot.kind == BootKind::First => {
                Swim::new(boot.node, config.clone(), table.clone(), Vec::new())
                    .with_metadata(metadata.clone())
            }
            _ => synod_sim::described::boot(&mut self.group, boot),
        }
    }

    fn begin(&mut self, clients: &mut Clients<Swim>) {
        clients.after(self.first_update, SAY_TOKEN);
        if self.leaves {
            let when = clients.draw.duration(secs(1), secs(5));
            clients.after(when, LEAVE_TOKEN);
        }
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<Swim>) -> Result<(), Violation> {
        let node = NodeId(clients.draw.between(1, clients.nodes().count() as u64));
        if token == LEAVE_TOKEN {
            clients.send(node.0, node, Command::Leave);
            return Ok(());
        }
        self.tally.add("swim.said");
        let metadata = format!("word {}", self.tally.get("swim.said"));
        clients.send(node.0, node, Command::SetMetadata(metadata.into()));
        clients.after(SAY, SAY_TOKEN);
        Ok(())
    }

    fn observe(&mut self, nodes: &Nodes<'_, Self>, step: &Step<'_, Swim>) -> Result<(), Violation> {
        let Step { node: me, number, .. } = *step;
        if step.given == InputKind::Start {
            self.left.remove(&me);
        }
        if nodes.machine(me).is_some_and(|member| matches!(member.phase(), Phase::Leaving(_) | Phase::Left)) {
            self.left.insert(me);
        }
        for effect in step.effects {
            let Effect::Emit(event) = effect else { continue };
            match event {
                Event::Failed(node)
                    if self.is_calm && !self.left.contains(node) && nodes.machine(*node).is_some() =>
                {
                    let sentence =
                        format!("{me} considers {node} failed (e{number}), but only messages were lost");
                    return Err(Violation::new("accuracy", [me, *node], sentence));
                }
                Event::Failed(_) => self.tally.add("swim.failed"),
                Event::Suspected(_) => self.tally.add("swim.suspected"),
                Event::Refuted(_) => self.tally.add("swim.refuted"),
                Event::Joined(_) => self.tally.add("swim.joined"),
                Event::Left(_) => self.tally.add("swim.left"),
                Event::Changed(_) => {}
            }
        }
        Ok(())
    }

    /// A member restarts with other metadata, so that a reused incarnation is noticed.
    fn crashed(&mut self, _: NodeId) {
        self.crashes += 1;
        self.group.config.metadata = format!("life {}", self.crashes + 1).into();
    }

    fn heal(&mut self, _: &Nodes<'_, Self>, _: &[NodeId], _: &mut Clients<Swim>) -> Result<(), Violation> {
        // From now on, some members may stay down.
        self.is_calm = false;
        Ok(())
    }

    fn progressed(&mut self, nodes: &Nodes<'_, Self>, survivors: &[NodeId]) -> bool {
        let has_started =
            |node: &NodeId| nodes.machine(*node).is_some_and(|swim| swim.phase() != Phase::Starting);
        let member = |node| {
            nodes.machine(node).filter(|swim| swim.phase() == Phase::Member && survivors.contains(&node))
        };
        let knows = |viewer: &Swim, node| match (viewer.table().get(node), member(node)) {
            (Some(known), Some(member)) => {
                known.state == State::Alive && known.metadata == *member.metadata()
            }
            (Some(known), None) => !known.state.is_present(),
            (None, member) => member.is_none(),
        };
        // Most steps do not end that mistake, and a search for another takes quadratic time.
        if self.mistaken.is_some_and(|(viewer, node)| member(viewer).is_some_and(|it| !knows(it, node))) {
            return false;
        }
        let mistake = |viewer: &Swim| Some((viewer.id(), nodes.nodes().find(|node| !knows(viewer, *node))?));
        self.mistaken = nodes.nodes().filter_map(member).find_map(mistake);
        self.mistaken.is_none() && survivors.iter().all(has_started)
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        self.tally.and(&[])
    }
}
