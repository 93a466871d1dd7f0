//! The laboratory's user interfaces: the command `synod lab` and the routes of the Laboratory page.
//! This crate only serves the program `synod`, and offers no API.

mod commands;
mod routes;

pub use commands::{Arguments, run};
pub use routes::mount;
