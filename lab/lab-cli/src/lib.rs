//! The laboratory's commands, `synod lab` and `synod node`. This crate only serves the program
//! `synod`, and offers no API.

mod commands;
mod node;

pub use commands::{Arguments, run};
pub use node::{NodeArguments, run_node};
pub use synod_lab_pages::mount;
