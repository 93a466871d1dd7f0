//! Multi-Paxos and Raft behind one interface: the same scripts with the same output, the same
//! worlds left to chance, the same invariants.

mod chance;
mod group;
mod scripts;
