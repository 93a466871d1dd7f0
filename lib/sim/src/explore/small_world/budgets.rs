//! [`Budgets`]: how many faults can happen in one run of a small world.

/// How often each kind of fault can happen in one run. Each one multiplies the number of states, so
/// start with none and add one at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Budgets {
    /// Crashes, each of which loses the memory and any suffix of the writes that were not durable.
    pub crashes: u32,
    /// Restarts of crashed nodes. When they are used up, crashed nodes stay down.
    pub restarts: u32,
    /// Crashes that lose the disk as well.
    pub wipes: u32,
    /// Lost messages. Safety properties do not need them where messages can overtake each other,
    /// because a message need not ever be delivered. Liveness properties do.
    pub losses: u32,
    /// Duplicated messages.
    pub duplicates: u32,
    /// Timers that fire. Use [`Budgets::UNLIMITED`] only for timers that are not armed again
    /// forever.
    pub timeouts: u32,
}

impl Budgets {
    /// No faults, and no timer fires.
    pub const NONE: Budgets =
        Budgets { crashes: 0, restarts: 0, wipes: 0, losses: 0, duplicates: 0, timeouts: 0 };
    /// No limit.
    pub const UNLIMITED: u32 = u32::MAX;
}

/// Takes one from a budget.
pub(super) fn spend(budget: &mut u32) {
    if *budget != Budgets::UNLIMITED {
        *budget = budget.checked_sub(1).expect("a fault is listed only while its budget lasts");
    }
}
