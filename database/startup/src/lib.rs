//! Configures members as etcd does, and runs them in this process. This crate only serves the
//! program `synod`, and offers no API; `synod_server` is the library for embedding a member.
//!
//! [`config`] reads flags, variables and files. [`serving`] prepares the data directory, starts the
//! members, and ends the process.

pub mod config;
mod memory;
pub mod serving;
