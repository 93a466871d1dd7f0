//! The laboratory's user interfaces: the commands `synod lab` and `synod node`, and the routes of
//! the Laboratory page. This crate only serves the program `synod`, and offers no API.

mod commands;
mod exploration;
mod node;
mod routes;

pub use commands::{Arguments, run};
pub use node::{NodeArguments, run_node};
pub use routes::mount;
