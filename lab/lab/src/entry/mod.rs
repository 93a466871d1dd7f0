//! The parts of which a catalogue entry is made.
//!
//! A mechanism's folder implements the trait [`Mechanism`]: its description ([`About`]), the plans
//! of its hunts, and its subject. Every `Mechanism` is also an [`Entry`], which has no types of the
//! mechanism, so that the catalogue can list all of them and one command line can run them.
//! `docs/teach/adding-a-mechanism.md` explains how to add one.

mod about;
mod adaptor;
mod control;
pub(crate) mod essay;
mod experiment;
mod exploration;
mod family;
mod figure;
mod parameter;
mod reason;
mod sample;
mod settings;
mod tables;
mod trial;
mod weakness;

pub use about::{About, Cost, Figure, Property};
pub use adaptor::{Card, Entry, Mechanism};
pub use experiment::{Expected, Experiment, Row, Tolerance, Value};
pub use exploration::Exploration;
pub use family::Family;
pub use figure::{Paragraph, Step};
pub use parameter::{Domain, Parameter};
pub use reason::{Reason, Witness};
pub use sample::{Measured, Sample};
pub use settings::{SettingError, Settings};
pub(crate) use tables::{explained, figure, micros, ms, parameters, properties, secs};
pub use trial::Trial;
pub use weakness::{Origin, Weakness, nothing_more};

#[allow(deprecated)]
pub use crate::released::Staged;
pub use synod_sim::{Ensemble, EnsembleSubject, Invariant, Nodes};
