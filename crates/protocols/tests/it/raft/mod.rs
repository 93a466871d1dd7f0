//! Raft, tested from outside: readable scripts, random worlds.

mod cluster;
mod nonsense;
mod properties;
mod random;
mod scripts;
