//! The laboratory: Synod's mechanisms in simulated worlds with faults, and the properties that must
//! hold.
//!
//! An entry of the [`catalogue`] is a mechanism with its clients, the faults that it claims to
//! survive, its properties, its weaknesses, and its costs. It runs in the worlds of `synod_sim`,
//! and its histories are checked by `synod_check`. The code that runs here is the compiled code
//! that runs on servers.
//!
//! - [`catalogue`]: all entries by name.
//! - [`entry`]: what an entry is, and the traits and parts for writing one.
//! - [`mechanism`]: the entries themselves, one folder for each family.
//! - [`hunt`]: runs many seeds of an entry, those of saved findings first, and gives a verdict.
//! - [`replay`]: repeats one run and records it. [`scenario`]: a run as a file.
//! - [`recipe`]: a run as the keys of a link. [`lesson`]: a figure with questions, and as a trace.
//! - [`shrink`]: makes a run with a violation smaller. [`diff`]: compares two runs.
//! - [`measure`]: runs experiments and compares them with the literature.
//! - [`export`]: writes runs for other programs. [`report`]: results as text.
//! - [`client_history`]: what clients did, as a history for `synod check`.
//! - [`lean_driver`]: a minimal driver for measurements with ten thousand nodes.
//! - [`standalone`]: each mechanism as a node that a person starts, for `synod node`.
//! - [`template`]: writes a new project. [`suggest`]: suggests a name for a mistyped one.

pub mod catalogue;
pub mod client_history;
pub mod diff;
pub mod entry;
pub mod export;
pub mod hunt;
pub mod lean_driver;
pub mod lesson;
pub mod measure;
pub mod mechanism;
pub mod recipe;
mod released;
pub mod replay;
pub mod report;
pub mod scenario;
pub mod shrink;
pub mod standalone;
pub mod suggest;
pub mod template;

#[doc(hidden)]
pub use {client_history as chronicle, lean_driver as crowd};
