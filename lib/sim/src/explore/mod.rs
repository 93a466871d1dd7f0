//! An explicit-state model checker: every order of events in small worlds.
//!
//! A hunt tries some runs of a large world; this tries all runs of a small one. [`Explore`]
//! searches the states of a [`Model`] breadth first, and checks the model's [`Property`]s:
//! conditions that must hold in every state (*always*), where a run ends (*eventually*), and in
//! some state (*sometimes*), which guards against a model in which nothing happens. The first
//! violation has a shortest counterexample, a [`Path`] that can be replayed.
//!
//! A [`SmallWorld`] is a model made of real machines: two to four nodes with their messages in
//! flight, timers and disks, and budgets for faults. The author of a mechanism adds the start of
//! the nodes, the clients' commands, and the properties.
//!
//! Two reductions save work. Independent actions are tried in only one order ([`Footprint`]); this
//! leaves out no state and lengthens no path. States that differ only in the names of
//! interchangeable nodes are explored once ([`Orbit`]). The set of visited states stores 64 bits of
//! each (Holzmann 1998, "hash compaction"), so two states may be taken for one. With n states, the
//! probability of that is below n²/2⁶⁵, and the report states it. Verdicts, counts and paths do not
//! depend on the number of threads.

mod boxed;
mod footprint;
mod frontier;
mod hashing;
mod memory;
mod model;
mod report;
mod search;
mod search_thread;
mod seen;
mod sleep_sets;
mod small_world;

pub use boxed::BoxedWorld;
pub use footprint::Footprint;
pub use hashing::FastHasher;
pub use model::{End, Model, Orbit, Path, Property, Walk, fingerprint};
pub use report::{Counterexample, Counts, Report, Verdict};
pub use search::Explore;
pub use small_world::{
    Action, ActionKind, Budgets, Explorable, History, Observation, SmallWorld, State, StateView,
};

#[doc(hidden)]
pub use small_world::History as Remembers;

#[allow(deprecated)]
pub use crate::released::explore::{View, What};
