//! Runs: traces with an index, and the routes below `/api/runs` that the Run page uses.
//!
//! A run keeps the text of its trace. The index has a few dozen bytes for each step and message,
//! and a window parses its lines again. The index derives causality from the messages, so it does
//! not depend on the stamps in the trace.

mod causality;
mod condition;
mod declared;
mod head;
mod index;
mod line;
mod pattern;
mod pictures;
mod read;
mod routes;
mod search;
pub(crate) mod store;
mod story;
mod turns;
mod way;
mod window;
