//! Consensus in the laboratory.

pub mod ben_or;
mod binary;
pub mod flp;
pub(crate) mod guard;
mod log_clients;
mod log_measure;
pub mod multi_paxos;
pub mod paxos;
pub mod raft;
mod register;
mod shared;
pub mod two_generals;

const BALLOT: &str = "1.n3 is the ballot of round 1 that n3 leads";
