//! The members of a group, how many may crash, and which coin they flip.

use alloc::collections::BTreeSet;

use synod_machine::NodeId;

use crate::config_error::ConfigError;

/// Options of a group, the same for all processes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The whole group, including the process itself. Their number is N.
    pub processes: BTreeSet<NodeId>,
    /// How many of them may crash (t): fewer than half.
    pub faults: usize,
    /// The coin for rounds without a proposal.
    pub coin: Coin,
    /// Deliberate bugs, for tests only.
    #[doc(hidden)]
    pub flaws: Flaws,
}

/// The source of the random bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Coin {
    /// Each process flips its own.
    Local,
    /// All processes see the same coin in a round (Rabin 1983).
    Common {
        /// The seed that determines the coins of all rounds.
        seed: u64,
    },
}

synod_machine::flaws! {
    /// Known bugs, which tests switch on to show that the invariants find them.
    #[doc(hidden)]
    pub struct Flaws {
        /// A process proposes a value that has a majority of its reports, but not of all processes.
        majority_of_heard,
        /// A process decides when it sees a single proposal, which the others may never see.
        decide_on_one,
    }
}

impl Config {
    /// A group in which as many processes may crash as is possible, with local coins.
    pub fn of(processes: impl IntoIterator<Item = NodeId>) -> Self {
        let processes: BTreeSet<NodeId> = processes.into_iter().collect();
        let faults = processes.len().saturating_sub(1) / 2;
        Config { processes, faults, coin: Coin::Local, flaws: Flaws::default() }
    }

    /// Checks that the options fit together.
    ///
    /// # Errors
    /// The first violated rule.
    pub fn validate(&self) -> Result<(), ConfigError> {
        ConfigError::check(&[
            (!self.processes.is_empty(), "a group needs at least one process"),
            (2 * self.faults < self.processes.len(), "fewer than half of the processes may crash"),
        ])
    }

    /// How many messages complete a step: N - t.
    pub fn awaited(&self) -> usize {
        self.processes.len().saturating_sub(self.faults)
    }
}
