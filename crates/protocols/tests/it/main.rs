//! The tests of the mechanisms. `UPDATE_GOLDENFILES=1` writes the output of scripts anew.

mod chord;
mod clocks;
mod commit;
mod detectors;
mod extremes;
mod gossip;
mod hash_ring;
mod impossibilities;
mod kerberos;
mod keyed;
mod lrpc;
mod multi_paxos;
mod mutex;
mod ntp;
mod pacelc;
mod paxos;
mod quorum;
mod raft;
mod replicated_log;
mod rpc;
mod shared_memory;
mod snapshot;
mod steered;
mod swim;
mod time_sync;
mod view_service;
