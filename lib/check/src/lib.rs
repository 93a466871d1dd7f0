//! Consistency checking: decides whether what the clients of a system observed is possible, and
//! explains why not.
//!
//! A [`history::History`] has the operations of clients: who invoked what and when, and the
//! response, if one came. A [`specification::Specification`] says what the object does with a
//! single client. [`linearizability::check`] decides whether the specification explains the history
//! with every operation taking effect at one instant between its invocation and its return. The
//! result is a [`verdict::Verdict`]: linearizable, a violation with an explanation in words, or
//! unknown with the limit that was reached. A limit never makes a verdict wrong.
//!
//! [`linearizability::Online`] does the same during a run and only keeps the operations in flight,
//! so it can check simulations of any length.
//!
//! [`model`] names all consistency models and the implications between them. The result for one
//! model is a [`model::Judgement`], and for several a [`model::Summary`].
//!
//! [`read_write`] decides all models of single operations for reads and writes of keys: sequential
//! consistency, causal consistency in its three forms, PRAM, the session guarantees, convergence
//! and bounded staleness. [`sequential`] decides sequential consistency of any object, and
//! [`views`] the weaker models of any object.
//!
//! [`etcd`] has the properties of an etcd-like store that concern a whole run: acknowledged writes
//! survive, watchers miss nothing, leases live as long as promised, replicas agree.
//!
//! [`transactions`] judges histories of transactions, from read committed to strict serializable,
//! names the anomalies, and gives a shortest cycle as the reason.
//!
//! [`generate`] makes histories that are correct by construction, and can plant a named anomaly in
//! them. They test these checkers, and can test others.
//!
//! [`mod@format`] reads histories from files in several notations, Jepsen's among them, and
//! [`judge`] goes from a file's content to a verdict for people.
//!
//! The crate is independent of servers and simulators, opens no file and reads no clock. Times are
//! [`Duration`](std::time::Duration)s since the start of the observed run.
//!
//! ```
//! use std::time::Duration;
//! use synod_check::history::{Client, Recorder};
//! use synod_check::linearizability::check;
//! use synod_check::specification::{Register, RegisterInput, RegisterOutput};
//!
//! let at = Duration::from_millis;
//! let mut recorder = Recorder::new();
//! let write = recorder.invoke(Client(1), at(0), RegisterInput::Write(5))?;
//! recorder.complete(write, at(3), RegisterOutput::Written)?;
//! let read = recorder.invoke(Client(2), at(4), RegisterInput::Read)?;
//! recorder.complete(read, at(6), RegisterOutput::Value(0))?;
//!
//! let verdict = check(&Register { initial: 0 }, &recorder.finish());
//! assert!(verdict.is_violation());
//! assert!(verdict.to_string().contains("Where the state was 5, it would have read 5."));
//! # Ok::<(), synod_check::history::HistoryError>(())
//! ```

pub mod etcd;
pub mod format;
pub mod generate;
mod groups;
mod hashing;
pub mod history;
pub mod judge;
pub mod linearizability;
pub mod model;
mod named;
mod numbering;
pub mod ordered_map;
pub mod page;
pub mod read_write;
pub mod sequential;
pub mod specification;
pub mod transactions;
pub mod verdict;
pub mod views;
mod words;
