//! Isolation of transactions: which models a history keeps, and which anomalies break the others.
//!
//! # The problem
//! A database promises an isolation level: read committed, read atomic, causal, snapshot isolation,
//! serializable, strict serializable. Clients see what they read and whether they committed. From
//! that alone a checker decides which level was kept, and names the transactions that break the
//! others.
//!
//! # How it works
//! - The history says who read whose write ([`History`]); lists also reveal the version order. Some
//!   anomalies are visible at once: reads of values that were never written, were aborted or were
//!   not final, and transactions that contradict themselves. These are garbage reads, G1a, G1b,
//!   dirty updates, duplicate elements, incompatible orders and internal anomalies.
//! - Every other anomaly is a cycle of dependencies (Adya 1999): ww (replaced a version), wr (read
//!   it), rw (replaced what was read), and, for the models that respect them, session order and
//!   real time. Each model forbids cycles of certain shapes, and each shape has a name. With lists
//!   all dependencies are known (Kingsbury and Alvaro, Elle, VLDB 2020). Components with cycles are
//!   found in linear time, and short cycles within them are the witnesses.
//! - For registers the version order must be inferred. Read committed allows any order that
//!   respects who read from whom. For read atomic and causal each read orders some pairs of
//!   writers, and no search is needed (Biswas and Enea, OOPSLA 2019). Snapshot isolation and
//!   serializability are NP-complete (Papadimitriou 1979): the checker infers all that follows and
//!   searches for the rest, within a limit.
//!
//! # The models
//! Read committed is Adya's PL-2. Read atomic adds that a transaction agrees with itself and sees
//! all or nothing of another one. Causal adds that this also holds for writes seen through other
//! transactions and sessions, with one order of conflicting writes for all transactions. Snapshot
//! isolation is the generalized one, without real time. The plain models ignore sessions, the
//! strong session ones respect them, and strict serializability respects real time as well.
//!
//! # What it guarantees
//! *Kept* and *broken* are exact for these definitions; tests compare them with a brute-force
//! search over all orders of small histories (`lib/check/tests/it/transactions/`). If a limit is
//! reached the answer is *unknown*, with the reason.
//!
//! # What it assumes
//! No two writes write the same value to one key; otherwise the answer is unknown. All times are
//! from one clock. The reads of a transaction of unknown outcome are not known.
//!
//! # Costs
//! Lists take linear time, apart from sorting values and times. For registers, read committed and
//! read atomic are linear, causality takes the number of reads times the number of sessions, and
//! the rest can take exponential time, bounded by the limit.
//!
//! # Left out
//! Predicates (phantoms: G2 in full), reads of transactions of unknown outcome, and models between
//! those named here.

mod analysis;
mod anomaly;
pub mod brute_force;
mod causal;
mod cycles;
mod describe;
mod edges;
mod facts;
pub mod generate;
mod graph;
mod history;
mod lists;
mod operation;
mod proofs;
mod question;
mod reachability;
mod read_modify_write;
mod registers;
mod schedule;
mod search;
mod version_orders;

pub use anomaly::{Anomaly, Dependency, Order, Step, Witness};
pub use history::{Builder, History, HistoryError, OPERATIONS_MAX};
pub use operation::{Header, Key, Kind, Operation, Session, Status, TransactionId, Value};

use crate::linearizability::TimeLimit;
use crate::model::{Family, Judgement, Model, Summary};

/// The work that a search may take. Only snapshot isolation and serializability need a search, for
/// registers and for lists with several writes that nobody saw. The time limit also applies to read
/// atomicity and causality, and to the explanation of a violation.
#[derive(Clone, Copy)]
pub struct Effort<'a> {
    /// Steps of a search; time is proportional to it.
    pub steps_max: u64,
    /// A limit on time, kept by a clock of the caller's.
    pub time: Option<TimeLimit<'a>>,
}

impl Default for Effort<'_> {
    /// The default allows a few seconds of search.
    fn default() -> Self {
        Self { steps_max: 400_000_000, time: None }
    }
}

impl Effort<'_> {
    fn is_over(&self) -> bool {
        self.time.is_some_and(|limit| (limit.elapsed)() >= limit.time_max)
    }
}

/// The findings about a history.
#[derive(Clone, Debug)]
pub struct Report {
    /// One judgement for each requested model.
    pub judgements: Vec<Judgement>,
    /// Anomalies, one or a few for each name, each with the weakest model that it breaks.
    pub witnesses: Vec<Witness>,
}

impl Report {
    /// The judgement of a requested model.
    pub fn judgement(&self, model: Model) -> Option<&Judgement> {
        self.judgements.iter().find(|judgement| judgement.model == model)
    }

    /// The strongest models that are kept, and the weakest ones that are broken.
    pub fn summary(&self) -> Summary {
        Summary::new(self.judgements.clone())
    }
}

/// Whether a history keeps a model.
pub fn check(history: &History, model: Model, effort: Effort<'_>) -> Judgement {
    if model.family() != Family::Transactions {
        return Judgement::unknown(
            model,
            "it is a model of single operations, and the history is of transactions",
        );
    }
    let mut report = analysis::judge(history, &[model], effort);
    report.judgements.remove(0)
}

/// Which of some models of transactions a history keeps, and the anomalies that were met on the
/// way.
pub fn check_each(history: &History, models: &[Model], effort: Effort<'_>) -> Report {
    let (of_transactions, others): (Vec<Model>, Vec<Model>) =
        models.iter().partition(|model| model.family() == Family::Transactions);
    let mut report = analysis::judge(history, &of_transactions, effort);
    report.judgements.extend(others.into_iter().map(|model| check(history, model, effort)));
    report.judgements.sort_by_key(|judgement| models.iter().position(|model| *model == judgement.model));
    report
}

/// Which models of transactions a history keeps, and the anomalies that break the others.
pub fn check_all(history: &History, effort: Effort<'_>) -> Report {
    analysis::judge(history, &Model::TRANSACTIONS, effort)
}
