//! Ben-Or's consensus: golden scripts, and groups left to chance. Run the tests with
//! `UPDATE_GOLDENFILES=1` to write the scripts' output anew, and read what changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use goldenscript::ArgumentConsumer;
use synod_machine::*;
use synod_protocols::consensus::ben_or::{invariants::History, *};
use synod_protocols::consensus::binary::*;
use synod_sim::{Odds, Stream};

use crate::impossibilities::in_words;
use crate::steered::{self, Outcome, Script, Stage, World, nodes, run_all};

/// A group with its invariants.
struct Group {
    config: Arc<Config>,
    history: History,
}

impl Default for Group {
    fn default() -> Self {
        Group { config: Arc::new(Config::of([])), history: History::default() }
    }
}

/// A proposal of `n1 0`.
pub fn proposal(args: &mut ArgumentConsumer<'_>) -> Outcome<Command> {
    let value: u64 = args.next_pos().ok_or("expected 0 or 1")?.parse()?;
    Ok(Command::Propose(Bit::of(value)))
}

impl Stage for Group {
    type Machine = Process;
    const NOTES: Option<&'static [&'static str]> = Some(&["ben-or.coin", "ben-or.nonsense"]);

    /// `processes n1..n3`, with `coin=7` for common coins of that seed, and `flaw`.
    fn found(
        &mut self,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Outcome<Option<Vec<(NodeId, Process)>>> {
        if name != "processes" {
            return Ok(None);
        }
        let mut config = Config::of(nodes(args.next_pos().ok_or("expected processes")?)?);
        if let Some(seed) = args.take_key("coin") {
            config.coin = Coin::Common { seed: seed.parse()? };
        }
        match args.take_key("flaw") {
            None => {}
            Some("majority_of_heard") => config.flaws.majority_of_heard = true,
            Some("decide_on_one") => config.flaws.decide_on_one = true,
            Some(other) => return Err(format!("no such flaw: {other}").into()),
        }
        self.config = Arc::new(config);
        let processes: Vec<NodeId> = self.config.processes.iter().copied().collect();
        Ok(Some(processes.into_iter().map(|node| (node, self.again(node))).collect()))
    }

    fn again(&mut self, node: NodeId) -> Process {
        Process::new(node, self.config.clone())
    }

    fn command(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Command> {
        if name == "propose" { proposal(args) } else { Err(format!("no such command: {name}").into()) }
    }

    fn timer(&mut self, _: &str) -> Outcome<Never> {
        Err("it has no timers".into())
    }

    fn message(&self, message: &Message) -> (String, String) {
        in_words(message)
    }

    fn reply(&self, _: &Reply) -> String {
        // The event says as much, and the round.
        String::new()
    }

    fn event(&self, event: &Event) -> String {
        format!("{event:?}")
    }

    fn status(&self, process: &Process) -> String {
        let value = process.value().map_or("?".to_owned(), |value| value.to_string());
        match process.decided_in() {
            Some(round) => format!("has decided {value} in round {round}"),
            None => {
                format!("has {value}, waits for {:?}s of round {}", process.step_of_round(), process.round())
            }
        }
    }

    fn check(&mut self, machines: &BTreeMap<NodeId, &Process>) -> Result<(), String> {
        let mut processes = machines.values();
        processes.try_for_each(|process| self.history.observe(process)).map_err(|broken| broken.to_string())
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Group>>("impossibilities/ben_or_scripts", 6);
}

/// Runs a group with messages in any order, and as many crashes as it survives. Returns the latest
/// round in which somebody decided.
fn run(seed: u64, change: impl Fn(&mut Config)) -> Result<u64, String> {
    let mut draw = Stream::named(seed, "chance");
    let size = draw.between(2, 7);
    let mut config = Config::of((1..=size).map(NodeId));
    change(&mut config);
    let mut crashes = draw.below(config.faults as u64 + 1);
    let group = Group { config: Arc::new(config), ..Group::default() };
    let mut world: World<Group> = steered::world(group, (1..=size).map(NodeId)).seeded(seed);
    for node in (1..=size).map(NodeId) {
        world.command(node, Command::Propose(Bit::of(draw.bits())));
    }
    while !world.network.is_empty() {
        if crashes > 0 && draw.happens(Odds::percent(5)) {
            crashes -= 1;
            world.crash(NodeId(draw.between(1, size)), 0);
        }
        world.deliver(draw.below(world.network.len() as u64) as usize);
        if let Some(sentence) = world.violation.take() {
            return Err(sentence);
        }
    }
    let undecided = world.machines().find(|(_, process)| process.decision().is_none());
    match undecided {
        Some((id, process)) => Err(format!("{id} waits for ever in round {}", process.round())),
        None => Ok(world.machines().filter_map(|(_, process)| process.decided_in()).max().unwrap_or(0)),
    }
}

#[test]
fn all_decide_the_same_whatever_the_order_of_messages() {
    let rounds: Vec<u64> = (0..300).map(|seed| run(seed, |_| {}).expect("a run without a flaw")).collect();
    assert!(rounds.iter().any(|round| *round > 4), "coins were needed, found rounds {rounds:?}");
    let common = |config: &mut Config| config.coin = Coin::Common { seed: 5 };
    for seed in 0..300 {
        run(seed, common).expect("a run with common coins");
    }
}

#[test]
fn known_bugs_are_found() {
    // A group that disagrees may also wait for ever.
    let unsafe_run = |seed, change| run(seed, change).err().filter(|error| !error.contains("waits"));
    let found = |change: fn(&mut Config)| (0..500).find_map(|seed| unsafe_run(seed, change));
    let broken = found(|config| config.flaws.majority_of_heard = true).expect("two values are proposed");
    assert!(broken.starts_with("one value a round"), "{broken}");
    let broken = found(|config| config.flaws.decide_on_one = true).expect("a decision is premature");
    assert!(broken.starts_with("decisions bind") || broken.starts_with("agreement"), "{broken}");
}

#[test]
fn a_majority_must_be_sure_to_live() {
    let config = Config { faults: 2, ..Config::of([1, 2, 3, 4].map(NodeId)) };
    let error = config.validate().expect_err("half of them may crash").to_string();
    assert!(error.contains("fewer than half"), "{error}");
}
