//! The log, the engine and the store, through their public interfaces.

mod common;
mod engine;
mod etcd_semantics;
mod fjall_power_loss;
mod last_copy;
mod originals;
mod quota;
mod repair;
mod repair_from_copy;
mod repair_held;
mod spans;
mod store_model;
mod strategies;
mod wal;
