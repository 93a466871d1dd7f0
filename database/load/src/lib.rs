//! Generates load for an etcd v3 cluster, in a form that `synod-check` can judge.
//!
//! A [`Generator`] chooses the requests of one client in the checker's model, and [`convert`] turns
//! them into the API's messages and back. A [`Client`] runs one of the [`Workload`]s of a
//! benchmark, and can record a [`History`]. The caller owns the connections and decides when to
//! send.

pub mod convert;
mod generator;
mod history;
mod released;
mod rng;
mod supply;
pub mod value;
mod workload;

pub use convert::Call;
pub use generator::{Generator, Keys};
pub use history::History;
pub use rng::Rng;
pub use supply::Values;
pub use workload::{Client, Distribution, Load, Workload};
