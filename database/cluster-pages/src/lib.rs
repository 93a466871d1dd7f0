//! The routes behind the web pages of a cluster, and the listeners of `synod dev` and `synod serve`
//! for them. This crate only serves the program `synod`, and offers no API.
//!
//! The pages themselves and their HTTP server are in `synod_web`.

mod cluster;
mod connections;
mod errors;
mod keys;
mod listen;
mod load;
mod login;
mod members;
mod recording;
mod sessions;

pub use listen::{Port, Serving};
