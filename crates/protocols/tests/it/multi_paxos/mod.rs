//! Multi-Paxos, tested from outside by readable scripts. What it has in common with Raft is tested
//! in `replicated_log`.

mod costs;
mod scripts;
