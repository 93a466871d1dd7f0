//! The result of an exploration, and its text form.

use std::fmt;
use std::time::Duration;

use super::Path;

/// The size of an exploration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Distinct states.
    pub states: u64,
    /// The states that they represent, which are more if states that differ only in names count as
    /// one.
    pub represented: u64,
    /// Transitions, including one for each initial state.
    pub transitions: u64,
    /// Transitions left out because another order of the same actions leads to the same state.
    pub asleep: u64,
    /// Steps from an initial state to the farthest one.
    pub depth: u32,
    /// States where the run is over.
    pub over: u64,
    /// States that a bound of the model forbids to expand.
    pub cut: u64,
    /// States not yet expanded.
    pub waiting: u64,
    /// Memory of the set of visited states.
    pub set_bytes: u64,
}

impl Counts {
    /// An upper bound on the probability that a state was missed because another one has the same
    /// fingerprint.
    pub fn odds_of_oversight(&self) -> f64 {
        let states = self.states as f64;
        states * states / 2f64.powi(65)
    }
}

/// The result of an exploration.
#[derive(Clone, Debug)]
pub struct Report {
    /// The number of states and transitions. It does not depend on the number of threads.
    pub counts: Counts,
    /// How long it took.
    pub elapsed: Duration,
    /// The peak memory of the process, where the system reports it.
    pub memory_bytes: Option<u64>,
    /// The verdict. It does not depend on the number of threads.
    pub verdict: Verdict,
    /// The `sometimes` properties, each with a shortest path to a state where it holds.
    pub reached: Vec<(String, Option<Path>)>,
    /// The names of the `always` and `eventually` properties.
    pub demanded: Vec<String>,
    /// Notes on the model; see [`Model::remarks`](super::Model::remarks).
    pub remarks: Vec<String>,
}

/// Whether the properties hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Every state was explored, and all properties hold.
    Holds,
    /// A property is violated.
    Violated(Counterexample),
    /// The exploration ended at this bound before all states were explored.
    Incomplete(String),
    /// No property is violated, but that proves nothing, for this reason.
    Vacuous(String),
}

/// A shortest path to a violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counterexample {
    /// The property's name.
    pub property: String,
    /// A sentence with the expected and the actual state.
    pub sentence: String,
    /// The path.
    pub path: Path,
    /// The path as text, one line for each action.
    pub lines: Vec<String>,
    /// The path as a diagram, if the model draws one.
    pub diagram: Option<String>,
}

impl Report {
    /// 0 if all properties hold, 1 if one is violated, 2 if neither is known.
    pub fn exit_code(&self) -> u8 {
        match self.verdict {
            Verdict::Holds => 0,
            Verdict::Violated(_) => 1,
            Verdict::Incomplete(_) | Verdict::Vacuous(_) => 2,
        }
    }

    /// The counterexample, if there is one.
    pub fn violation(&self) -> Option<&Counterexample> {
        match &self.verdict {
            Verdict::Violated(counterexample) => Some(counterexample),
            _ => None,
        }
    }

    /// Distinct states per second.
    pub fn states_per_second(&self) -> f64 {
        self.counts.states as f64 / self.elapsed.as_secs_f64().max(1e-9)
    }

    /// For tests: panics unless all properties hold.
    pub fn assert_holds(&self) -> &Self {
        assert!(self.verdict == Verdict::Holds, "{self}");
        self
    }

    /// For tests: the counterexample to `property`. Panics unless that was violated.
    pub fn assert_violates(&self, property: &str) -> &Counterexample {
        let found = self.violation().filter(|found| found.property == property);
        found.unwrap_or_else(|| panic!("expected a violation of {property}, found:\n{self}"))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts { states, represented, transitions, asleep, depth, over, cut, set_bytes, .. } =
            self.counts;
        let seconds = self.elapsed.as_secs_f64();
        let rate = grouped(self.states_per_second() as u64);
        let (transitions, set) = (grouped(transitions), bytes(set_bytes));
        writeln!(f, "{} states, {transitions} transitions, depth {depth}", grouped(states))?;
        if represented > states {
            writeln!(f, "they stand for {} states that differ in names alone", grouped(represented))?;
        }
        writeln!(f, "{seconds:.2} s ({rate} states/s), {set} in the set")?;
        let (over, cut, asleep) = (grouped(over), grouped(cut), grouped(asleep));
        writeln!(f, "{over} where the run is over, {cut} cut by a bound, {asleep} transitions left out")?;
        self.remarks.iter().try_for_each(|remark| writeln!(f, "  note     {remark}"))?;
        for (name, path) in &self.reached {
            match path {
                Some(path) => writeln!(f, "  reached  {name}, after {} steps", path.steps())?,
                None => writeln!(f, "  never    {name}")?,
            }
        }
        match &self.verdict {
            Verdict::Holds => {
                let odds = self.counts.odds_of_oversight();
                write!(f, "complete: {} hold in every state", self.demanded.join(", "))?;
                write!(f, " (a state was overlooked with odds below {odds:.0e})")
            }
            Verdict::Violated(found) => {
                writeln!(
                    f,
                    "{} VIOLATED after {} steps: {}",
                    found.property,
                    found.path.steps(),
                    found.sentence
                )?;
                found.lines.iter().try_for_each(|line| writeln!(f, "  {line}"))?;
                if let Some(diagram) = &found.diagram {
                    write!(f, "{diagram}")?;
                }
                write!(f, "path {}", found.path)
            }
            Verdict::Incomplete(why) => write!(f, "not complete: {why}; nothing violated so far"),
            Verdict::Vacuous(why) => write!(f, "nothing violated, but it proves nothing: {why}"),
        }
    }
}

/// A number with its digits in groups of three.
pub(super) fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// An amount of memory, rounded up.
pub(super) fn bytes(count: u64) -> String {
    match count {
        0..1_048_576 => format!("{} KiB", count.div_ceil(1024)),
        _ => format!("{} MiB", count.div_ceil(1_048_576)),
    }
}
