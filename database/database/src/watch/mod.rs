//! Watches: a watch gets every matching event from the requested revision on, once, in order and
//! without gaps.
//!
//! A stream belongs to one client and has many watches. A watch is **synced** if it has all events
//! so far: it gets new ones as they are applied. Otherwise it is **behind** and reads history until
//! it has caught up. A watch is behind if it begins in the past, if its client is slow, if the
//! events are not in the history yet, and after a snapshot has replaced the store.
//!
//! The cost of a slow client is limited: a stream has at most [`STREAM_OUTPUTS_MAX`] outputs that
//! its client has not taken, of about [`STREAM_BYTES_MAX`] together. After that its watches fall
//! behind, and read the missing events from history later. If these are compacted by then, the
//! watch is canceled with that reason.
//!
//! In a divided keyspace, a watch is **local** if the member holds all its keys. Any other watch is
//! **remote**: its events are fetched from the history of other members (`hub/remote.rs`).

mod history;
mod hub;
mod index;
mod range_index;
mod types;

pub use history::History;
pub(crate) use hub::{Fetched, Serial};
pub use hub::{Hub, HubOutput};
pub use types::*;
