//! The store on the real engine: memtables, flushes, compactions and caches on files, with old
//! views, a full disk, too many open files, and damaged, missing and foreign files.
//!
//! `ENGINE_CASES=1000` sets the number of histories in the model test; `ENGINE_SEED=7` sets the
//! first seed.
#![cfg(all(feature = "disk", target_os = "linux"))]

mod damage;
mod faults;
mod history;
mod limits;
mod lookups;
mod misplaced;
mod model;
mod room;
mod values;
mod views;
