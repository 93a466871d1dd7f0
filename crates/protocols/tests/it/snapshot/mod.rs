//! Snapshots, tested from outside.

mod lai_yang;
mod properties;
mod scripts;
