//! The incidents of a run, which come between its windows while its own cluster rests.

use synod_load::Rng;

use crate::fault::FaultKind;
use crate::incident::{Incident, Incidents};

/// The incidents in random order. The kinds take turns, and no incident is repeated before the
/// others of its kind have had theirs.
#[derive(Debug)]
pub struct Series {
    incidents: Incidents,
    rounds: Vec<Round>,
    /// How many incidents have begun.
    begun: usize,
    rng: Rng,
}

/// The incidents of one kind.
#[derive(Debug)]
struct Round {
    all: Vec<Incident>,
    rest: Vec<Incident>,
}

impl Series {
    pub fn new(incidents: Incidents, kinds: &[FaultKind], is_divided: bool, rng: Rng) -> Self {
        let mut rounds = Vec::new();
        if kinds.contains(&FaultKind::Operator) {
            rounds.push(Round { all: incidents.possible(Incident::mistakes(is_divided)), rest: Vec::new() });
        }
        if kinds.contains(&FaultKind::SickDisk) {
            rounds
                .push(Round { all: incidents.possible(Incident::disk_faults(is_divided)), rest: Vec::new() });
        }
        Self { incidents, rounds, begun: 0, rng }
    }

    pub fn has_had_all_kinds(&self) -> bool {
        self.begun >= self.rounds.len()
    }

    pub async fn run_next(&mut self) -> anyhow::Result<()> {
        let turn = self.begun % self.rounds.len();
        self.begun += 1;
        let round = &mut self.rounds[turn];
        if round.rest.is_empty() {
            round.rest.clone_from(&round.all);
        }
        let incident = round.rest.swap_remove(self.rng.index(round.rest.len()));
        self.incidents.run(incident, self.rng.below(u32::MAX.into())).await
    }
}
