//! Atomic commitment in the laboratory: one workload and one set of properties for all protocols.

mod about;
mod bank;
mod explore;
mod measure;
pub mod paxos_commit;
pub mod three_phase;
pub mod two_phase;

const TRANSACTION: &str = "n1.2 is the second transaction of n1; [a+5] adds 5 to the account a";
