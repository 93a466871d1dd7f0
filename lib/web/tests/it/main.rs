//! Tests of the HTTP server and of the API of runs.

mod pictures;
mod runs;
mod server;
mod traces;
