//! The theorem in small worlds, for the model checker.

use std::sync::Arc;

use synod_machine::NodeId;
use synod_protocols::consensus::ben_or;
use synod_protocols::consensus::binary::{Bit, Command};
use synod_protocols::consensus::flp::Process;
use synod_protocols::consensus::paxos::{self, Paxos};
use synod_protocols::words::few;
use synod_sim::explore::{Budgets, Model, Path, Property, SmallWorld};

use super::adversary::{Adversary, Choice, after};
use super::configuration::{Configuration, Protocol};
use crate::entry::{Exploration, Parameter, Settings};
use crate::mechanism::consensus::binary::{Decided, all_decide, small_world};
use crate::mechanism::shorthand::explorer;

const STEPS: Parameter =
    Parameter::integer("steps", 40, 1..=10_000, "Steps after which the adversary has won.");
const NODES: Parameter = Parameter::integer("nodes", 3, 2..=4, "Processes.");

pub static EXPLORATIONS: [Exploration; 4] = [
    Exploration::new("bivalent", &[NODES], explorer!(|settings| initial_clique(settings, 0)))
        .sentence("Processes begin with 0 and 1 in turn. That is bivalent: only the order of messages determines the decision."),
    Exploration::new("one-crash", &[NODES], explorer!(|settings| initial_clique(settings, 1)))
        .sentence("One of these processes may crash at any moment. At one such moment, the others wait for ever.")
        .violates("termination"),
    Exploration::new("undecided", &[STEPS], |settings, explore, progress| {
        explore.run_with(&undecided(settings.integer("steps")), progress)
    })
        .sentence("The adversary orders two proposers and three acceptors of Paxos, so that both values always remain possible.")
        .violates("termination"),
    Exploration::new("escape", &[], |_, explore, progress| explore.run_with(&escaping(), progress))
        .sentence("The same adversary orders Ben-Or's consensus, and all coins are tried: the shortest run to a decision.")
        .violates("undecided"),
];

/// The protocol of section 4 of the paper.
fn initial_clique(settings: &Settings, crashes: u32) -> SmallWorld<Process, Decided> {
    let nodes = settings.integer("nodes");
    small_world::<Process>(settings.config::<Process>(nodes), &(0..nodes).map(Bit::of).collect::<Vec<_>>())
        .budgets(Budgets { crashes, ..Budgets::NONE })
        .eventually("termination", all_decide)
        .sometimes("0 is decided", |view| view.history().contains(&Bit::Zero))
        .sometimes("1 is decided", |view| view.history().contains(&Bit::One))
}

/// Paxos with proposers that want 0 and 1 in turn, and the adversary of that group.
pub(super) fn against_paxos(
    proposers: u64,
    acceptors: u64,
    patience: u64,
) -> (Configuration<Paxos<Bit>>, Adversary) {
    let ids = |range: std::ops::RangeInclusive<u64>| range.map(NodeId);
    let config = paxos::Config::separate(ids(1..=proposers), ids(proposers + 1..=proposers + acceptors), []);
    let config = Arc::new(config);
    let processes = ids(1..=proposers + acceptors).map(|id| {
        let value = Bit::of(id.0 - 1);
        let command = config.proposers.contains(&id).then_some(paxos::Command::Propose(value));
        (Paxos::new(id, config.clone()), command)
    });
    let first = Configuration::first(processes);
    // A proposer with a majority can decide alone. Neighbours are enough to find two that differ.
    let majority = |from: u64| (from..from + config.accept_quorum as u64).map(move |index| index % acceptors);
    let group = |proposer: u64, from: u64| {
        let acceptors = majority(from).map(|index| NodeId(proposers + 1 + index));
        std::iter::once(NodeId(proposer)).chain(acceptors).collect()
    };
    let groups = (0..acceptors).flat_map(|from| (1..=proposers).map(move |proposer| (proposer, from)));
    (first, Adversary { groups: groups.map(|(proposer, from)| group(proposer, from)).collect(), patience })
}

/// Ben-Or's consensus with inputs in turn, and the adversary of that group.
pub(super) fn against_ben_or(processes: u64, patience: u64) -> (Configuration<ben_or::Process>, Adversary) {
    let config = Arc::new(ben_or::Config::of((1..=processes).map(NodeId)));
    let members = config
        .processes
        .iter()
        .map(|id| (ben_or::Process::new(*id, config.clone()), Some(Command::Propose(Bit::of(id.0 - 1)))));
    let first = Configuration::first(members);
    let awaited = config.awaited() as u64;
    let group = |from: u64| (from..from + awaited).map(|index| NodeId(1 + index % processes)).collect();
    (first, Adversary { groups: (0..processes).map(group).collect(), patience })
}

/// The one run that the adversary allows, or with coins, all of them.
struct Schedule<P: Protocol> {
    first: Configuration<P>,
    adversary: Adversary,
    properties: Vec<Property<Self>>,
}

/// Shows that no node of Paxos has decided after some steps.
fn undecided(steps: u64) -> Schedule<Paxos<Bit>> {
    let (first, adversary) = against_paxos(2, 3, u64::MAX);
    let termination = Property::always("termination", move |_: &_, state: &Configuration<Paxos<Bit>>| {
        if state.steps < steps || state.decision().is_some() {
            return Ok(());
        }
        let (each, wait) = (state.steps_min(), state.wait_max);
        Err(format!(
            "after {steps} steps no process has decided; each has taken {each} steps or more, and no message \
             has waited for more than {wait}"
        ))
    });
    Schedule { first, adversary, properties: vec![termination] }
}

/// Shows how a process of Ben-Or's consensus decides in spite of the adversary.
fn escaping() -> Schedule<ben_or::Process> {
    let (first, adversary) = against_ben_or(3, u64::MAX);
    let undecided = Property::always("undecided", |_: &_, state: &Configuration<ben_or::Process>| {
        state
            .decision()
            .map_or(Ok(()), |(id, value)| Err(format!("{id} has decided {value}: the coins fell alike")))
    });
    Schedule { first, adversary, properties: vec![undecided] }
}

impl<P: Protocol> Schedule<P> {
    /// The values that can still be decided, in words.
    fn prospects(&self, configuration: &Configuration<P>) -> String {
        if let Some((id, value)) = configuration.decision() {
            return format!("{id} has decided {value}");
        }
        match self.adversary.outcomes(configuration) {
            [Some(zero), Some(one)] => {
                format!("{} could decide 0 alone, and {} 1", few(zero, usize::MAX), few(one, usize::MAX))
            }
            [Some(_), None] => "only 0 is left".to_owned(),
            [None, Some(_)] => "only 1 is left".to_owned(),
            [None, None] => "nothing is certain".to_owned(),
        }
    }
}

impl<P: Protocol> Model for Schedule<P> {
    type State = Configuration<P>;
    type Action = Choice;

    fn initial(&self) -> Vec<Configuration<P>> {
        vec![self.first.clone()]
    }

    fn actions(&self, state: &Configuration<P>, actions: &mut Vec<Choice>) {
        actions.extend(self.adversary.next(state));
    }

    fn apply(&self, state: &Configuration<P>, choice: &Choice, next: &mut Vec<Configuration<P>>) {
        let mut state = state.clone();
        choice.put_off.iter().for_each(|index| state.put_off(*index));
        for side in Bit::BOTH {
            let outcome = after(&state, choice.index, side);
            let flipped = outcome.coin.is_some();
            next.push(outcome);
            if !flipped {
                return;
            }
        }
    }

    fn properties(&self) -> &[Property<Self>] {
        &self.properties
    }

    fn fingerprint(&self, state: &Configuration<P>) -> u64 {
        state.fingerprint()
    }

    fn remarks(&self) -> Vec<String> {
        vec![format!("at the beginning {}", self.prospects(&self.first))]
    }

    fn tell(&self, path: &Path) -> Vec<String> {
        let walk = match path.walk(self) {
            Ok(walk) => walk,
            Err(lost) => return vec![lost],
        };
        let (mut lines, mut known) = (Vec::new(), self.prospects(&self.first));
        for ((before, next), choice) in walk.states.iter().zip(&walk.states[1..]).zip(&walk.actions) {
            for index in choice.put_off.iter().filter(|index| !before.events()[**index].was_put_off()) {
                let left = self.prospects(&after(before, *index, Bit::Zero));
                lines.push(format!("     {} has to wait: then {left}", before.events()[*index]));
            }
            let mut line = format!("{:>3}  {}", next.steps, before.events()[choice.index]);
            if let Some(coin) = next.coin {
                line += &format!(", and the coin shows {coin}");
            }
            let prospects = self.prospects(next);
            if prospects != known {
                line += &format!("; now {prospects}");
                known = prospects;
            }
            lines.push(line);
        }
        lines
    }
}
