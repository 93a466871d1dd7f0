//! The workload, the ensemble and the small world of every protocol that agrees on one bit.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_machine::{Describe, Group, Never, NodeId, RequestId};
use synod_protocols::consensus::binary::{BinaryProcess, Bit, Command, Reply};
use synod_sim::explore::{Explorable, Observation, SmallWorld, StateView};
use synod_sim::{ALL_STARTED, Clients, Plan, Violation};

use crate::entry::*;

/// A process of a protocol that agrees on one bit.
pub trait Process:
    Describe<Command = Command, Reply = Reply, Job = Never> + BinaryProcess + Explorable
{
}
impl<P: Describe<Command = Command, Reply = Reply, Job = Never> + BinaryProcess + Explorable> Process for P {}

parameters! {
    /// Processes (N); a hunt draws 3 to 7 if it is not set.
    pub const NODES = integer("nodes", 3, 1..=64);
    /// The values with which the processes begin; split gives 0 and 1 in turn.
    pub const INPUTS = word("inputs", &["drawn", "split", "zeros", "ones"]);
    /// All processes begin within this time. If it is not set, they begin at once in half of the
    /// runs.
    pub const WITHIN = duration("within", ms(5), ms(0)..=secs(10));
}

properties! {
    /// No two processes decide different values.
    pub const AGREEMENT = new("agreement", "Fischer, Lynch and Paterson 1985, section 2");
    /// A decided value was the input of a process.
    pub const VALIDITY = new("validity", "Lynch 1996, section 5.1");
}

/// The faults that both protocols survive.
pub const ASYNCHRONY: &str = "any delay and any order of messages; pauses of any length";

/// The workload of a run for people to read: inputs in turn, and all begin at once.
pub(super) const STORY: u64 = 0xaaaa_aaaa_aaaa_aa00;

/// All processes of a run, with a client each.
#[derive(Debug)]
pub struct Processes<P: Process> {
    group: Group<P>,
    /// The inputs of `n1` and so on. A process without one is dead from the beginning.
    inputs: Vec<Option<Bit>>,
    within: Duration,
    answered: u64,
}

impl<P: Process> Processes<P> {
    /// The processes of a run. Inputs and times follow from the plan's seed unless they are set.
    pub fn new(config: P::Config, plan: &Plan, settings: &Settings) -> Self {
        let bits = match settings.word("inputs").as_str() {
            "split" => STORY >> 8,
            "zeros" => 0,
            "ones" => u64::MAX,
            _ => plan.workload >> 8,
        };
        let is_spread = settings.is_given("within") || plan.workload & 1 == 1;
        Processes {
            group: Group::new(config),
            inputs: (0..plan.nodes).map(|node| Some(Bit::of(bits.rotate_right(node as u32)))).collect(),
            within: if is_spread { settings.duration("within") } else { Duration::ZERO },
            answered: 0,
        }
    }

    /// Draws a minority of processes that never begin.
    #[must_use]
    pub fn with_dead(mut self, plan: &Plan) -> Self {
        let nodes = self.inputs.len();
        let dead = (plan.workload >> 1) as usize % 8 % (nodes.div_ceil(2));
        let first = (plan.workload >> 4) as usize % 16;
        (first..first + dead).for_each(|node| self.inputs[node % nodes] = None);
        self
    }
}

impl<P: Process> Ensemble for Processes<P> {
    type Machine = P;

    synod_sim::described!(group);

    fn begin(&mut self, clients: &mut Clients<P>) {
        for (node, _) in (1..).zip(&self.inputs).filter(|(_, input)| input.is_some()) {
            let pause = clients.draw.duration(Duration::ZERO, self.within);
            clients.after(ALL_STARTED + pause, node);
        }
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<P>) -> Result<(), Violation> {
        if let Some(input) = self.inputs[token as usize - 1] {
            clients.send(token, NodeId(token), Command::Propose(input));
        }
        Ok(())
    }

    fn on_reply(
        &mut self,
        _: NodeId,
        _: RequestId,
        reply: Reply,
        _: &mut Clients<P>,
    ) -> Result<(), Violation> {
        self.answered += u64::from(reply != Reply::Refused);
        Ok(())
    }

    fn progressed(&mut self, nodes: &Nodes<'_, Self>, survivors: &[NodeId]) -> bool {
        let begun = survivors.iter().filter_map(|node| nodes.machine(*node));
        let begun: Vec<&P> = begun.filter(|process| process.input().is_some()).collect();
        // A minority cannot decide if the others never begin.
        2 * begun.len() <= self.inputs.len() || begun.iter().all(|process| process.decision().is_some())
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        let dead = self.inputs.iter().filter(|input| input.is_none()).count() as u64;
        let dead = (dead > 0).then_some(("dead from the beginning", dead));
        std::iter::once(("client.answered", self.answered)).chain(dead).collect()
    }
}

/// The values that were decided, also by processes that have crashed since.
pub type Decided = BTreeSet<Bit>;

/// A small world in which the first processes of a group begin with these inputs, and must agree.
pub fn small_world<P: Process>(config: P::Config, inputs: &[Bit]) -> SmallWorld<P, Decided> {
    let remember = |decided: &mut Decided, seen: Observation<'_, P>| {
        if let Observation::Reply { reply: Reply::Decided(value), .. } = seen {
            decided.insert(*value);
        }
    };
    let world =
        SmallWorld::with_history(inputs.len(), move |me| P::boot(&config, me), Decided::new(), remember);
    let world = (1..)
        .zip(inputs)
        .fold(world, |world, (node, input)| world.command(NodeId(node), Command::Propose(*input)));
    world.with_description().always("agreement", |view| match view.history().len() {
        0 | 1 => Ok(()),
        _ => Err("both 0 and 1 were decided".to_owned()),
    })
}

/// Termination: when nothing can happen any more, every live process has decided.
pub fn all_decide<P: Process>(view: &StateView<'_, P, Decided>) -> Result<(), String> {
    let undecided = view.machines().find(|(_, process)| process.decision().is_none());
    undecided.map_or(Ok(()), |(id, process)| Err(format!("{id} never decides: it {}", process.summary())))
}
