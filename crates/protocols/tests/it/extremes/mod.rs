//! Peers that name numbers as wrong as can be. Every mechanism is stepped with them, not only its
//! decoder fed: whatever one message says in one field, nothing panics, what is impossible is not
//! believed, and honest work goes on.
//!
//! A mechanism takes part by naming its messages' fields ([`fields`]) and by saying what honest
//! work is ([`trial::Trial`]). One that does not is found.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

mod agreement;
mod consensus;
mod gossip_and_clocks;
mod heartbeats;
mod requests;
mod shared_memory;
mod time_sync;
mod trial;
mod view_service;

/// One mechanism's two tests, and its name for the list of all.
macro_rules! trials {
    ($($name:ident: $trial:ty, $machine:literal;)*) => {
        $(mod $name {
            #[test]
            fn each_field() {
                crate::extremes::trial::withstands_each_field::<$trial>();
            }

            #[test]
            fn many_fields() {
                crate::extremes::trial::withstands_many_fields::<$trial>();
            }
        })*
        /// Where the machines that are tried are implemented.
        const TRIED: &[&str] = &[$($machine),*];
    };
}

trials! {
    raft: crate::extremes::consensus::Raft, "consensus/raft/mod.rs";
    paxos: crate::extremes::consensus::Paxos, "consensus/paxos/mod.rs";
    ben_or: crate::extremes::consensus::BenOr, "consensus/ben_or/mod.rs";
    flp: crate::extremes::consensus::Flp, "consensus/flp/mod.rs";
    two_generals: crate::extremes::consensus::TwoGenerals, "consensus/two_generals/mod.rs";
    multi_paxos: crate::extremes::consensus::MultiPaxos, "consensus/multi_paxos/mod.rs";
    two_phase: crate::extremes::agreement::TwoPhase, "commit/two_phase/mod.rs";
    three_phase: crate::extremes::agreement::ThreePhase, "commit/three_phase/mod.rs";
    paxos_commit: crate::extremes::agreement::PaxosCommit, "commit/paxos_commit/mod.rs";
    register: crate::extremes::agreement::Quorum<false>, "replication/quorum/mod.rs";
    siblings: crate::extremes::agreement::Quorum<true>, "replication/quorum/mod.rs";
    primary_backup: crate::extremes::view_service::Servers<false>, "replication/view_service/mod.rs";
    chain: crate::extremes::view_service::Servers<true>, "replication/view_service/mod.rs";
    linearizable_memory: crate::extremes::shared_memory::Memory<0>, "replication/shared_memory/mod.rs";
    sequential_memory: crate::extremes::shared_memory::Memory<1>, "replication/shared_memory/mod.rs";
    causal_memory: crate::extremes::shared_memory::Memory<2>, "replication/shared_memory/mod.rs";
    eventual_memory: crate::extremes::shared_memory::Memory<3>, "replication/shared_memory/mod.rs";
    central: crate::extremes::agreement::Central, "mutex/central/mod.rs";
    lamport: crate::extremes::agreement::Lamport, "mutex/lamport/mod.rs";
    maekawa: crate::extremes::agreement::Maekawa, "mutex/maekawa/mod.rs";
    ricart_agrawala: crate::extremes::agreement::RicartAgrawala<false>, "mutex/ricart_agrawala/mod.rs";
    carvalho_roucairol: crate::extremes::agreement::RicartAgrawala<true>, "mutex/ricart_agrawala/mod.rs";
    token_ring: crate::extremes::agreement::TokenRing, "mutex/token_ring/mod.rs";
    heartbeat: crate::extremes::heartbeats::Heartbeat<true>, "failure/heartbeat/mod.rs";
    estimated_heartbeat: crate::extremes::heartbeats::Heartbeat<false>, "failure/heartbeat/mod.rs";
    phi_accrual: crate::extremes::heartbeats::PhiAccrual, "failure/phi_accrual/mod.rs";
    swim: crate::extremes::gossip_and_clocks::Swim, "failure/swim/mod.rs";
    gossip: crate::extremes::gossip_and_clocks::Gossip, "gossip/epidemic/mod.rs";
    ntp: crate::extremes::gossip_and_clocks::Ntp, "time_sync/ntp/mod.rs";
    cristian: crate::extremes::time_sync::Cristian, "time_sync/cristian/mod.rs";
    berkeley: crate::extremes::time_sync::Berkeley, "time_sync/berkeley/mod.rs";
    lamport_clock: crate::extremes::gossip_and_clocks::Clocked<synod_protocols::clocks::LamportClock>, "clocks/stamped.rs";
    vector_clock: crate::extremes::gossip_and_clocks::Clocked<synod_protocols::clocks::VectorClock>, "clocks/stamped.rs";
    differential_clock: crate::extremes::gossip_and_clocks::Clocked<synod_protocols::clocks::DifferentialClock>, "clocks/stamped.rs";
    matrix_clock: crate::extremes::gossip_and_clocks::Clocked<synod_protocols::clocks::ReplicatedLog<()>>, "clocks/stamped.rs";
    hybrid_clock: crate::extremes::gossip_and_clocks::Clocked<synod_protocols::clocks::HybridClock>, "clocks/stamped.rs";
    snapshots: crate::extremes::gossip_and_clocks::Snapshots, "snapshot/stable_property/mod.rs";
    colours: crate::extremes::gossip_and_clocks::Coloured, "snapshot/lai_yang/mod.rs";
    chord: crate::extremes::requests::Chord, "routing/chord/mod.rs";
    rpc: crate::extremes::requests::Rpc, "rpc/call/mod.rs";
    kerberos: crate::extremes::requests::Kerberos, "kerberos/exchanges/mod.rs";
}

/// Machines that are tried as parts of others.
const PARTS: &[&str] = &["snapshot/chandy_lamport", "snapshot/transfers"];

/// A mechanism that was added and is not tried is found.
#[test]
fn every_machine_is_tried() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut tried: BTreeSet<&Path> = TRIED.iter().filter_map(|file| Path::new(file).parent()).collect();
    tried.extend(PARTS.iter().map(Path::new));
    let mut found = BTreeSet::new();
    let mut folders = vec![source.clone()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).expect("a folder of this crate") {
            let path = entry.expect("a readable folder").path();
            if path.is_dir() {
                folders.push(path);
            } else if std::fs::read_to_string(&path).expect("a source file").contains(" Machine for ") {
                let file = path.strip_prefix(&source).expect("it lies in it");
                found.extend(file.parent().map(Path::to_owned));
            }
        }
    }
    let missing: Vec<&PathBuf> = found.iter().filter(|folder| !tried.contains(folder.as_path())).collect();
    assert!(missing.is_empty(), "name their messages' fields and their honest work here: {missing:?}");
    assert!(tried.iter().all(|folder| found.contains(*folder)), "{tried:?} are not all machines");
}
