//! The commands `synod backup`, `history`, `diff`, `undo` and `repair`, and restores from a
//! continuous backup. This crate only serves the program, and offers no API.
//!
//! # How it works
//! The writer is a client of the cluster, so a slow target cannot slow a member. About once a
//! second it fetches a [frame](synod_database::backup::Frame) with all that it lacks, and stores
//! that as a *piece*. Now and then it stores a snapshot, and the cluster's hash. A restore takes a
//! snapshot, and repeats the frames after it.
//!
//! Files never change, and their names say what they hold (`catalogue.rs`). So a list of the target
//! shows what can be restored, and the writer needs no key to continue an encrypted backup.

mod archive;
mod catalogue;
mod cluster;
mod commands;
pub mod diff;
mod encryption;
pub mod history;
mod output;
mod overview;
mod past;
mod piece;
mod removal;
pub mod repair;
mod restore;
mod s3;
pub mod scratch;
mod status;
mod target;
pub mod undo;
mod verify;
mod writer;

pub use commands::{Command, run};
pub use restore::Restore;
pub use restore::selection::Selection;
pub use target::is_target;
