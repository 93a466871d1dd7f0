//! The deprecated forms of released types. The laboratory's released entries run their machines.

#![allow(deprecated)]

use std::time::Duration;

use synod_machine::{Describe as _, NodeId};
use synod_protocols::consensus::raft::{Config, Raft, Role};
use synod_protocols::consensus::replicated_log::GroupConfig;
use synod_protocols::merkle::digest_of;
use synod_protocols::replication::view_service::{Command, Key, Log, Lsn, Update};
use synod_protocols::routing::chord::Answer;
use synod_sim::manual::Cluster;

/// Released programs import variants, and leave types to inference.
#[test]
fn the_types_with_letters_need_no_annotations() {
    use Command::{Read, Write};
    let mut log = Log::default();
    let update = Update { lsn: Lsn(1), request: synod_machine::RequestId(1), key: Key('x'), value: 7 };
    assert!(log.replace_after(Lsn(0), &[update]) && log.pending(Key('x')).is_some());
    log.commit(Lsn(1), Lsn(1), 0);
    assert_eq!((log.value(Key('x')), log.value(Key('y')), log.len()), (7, 0, 0));
    assert_eq!(format!("{:?}", [Read(Key('x')), Write(Key('x'), 7)]), "[read x, write x=7]");
}

#[test]
fn released_types_keep_their_texts_and_hashes() {
    assert!(format!("{:?}", Answer::Value(Some("x".repeat(500).into()))).len() < 50);
    let log = Log::default();
    assert!(format!("{log:?}").ends_with("updates: {} }"));
    assert_eq!(digest_of(&log), digest_of(&(log.registers(), log.committed(), log.registers())));
}

#[test]
fn a_program_can_carry_the_messages_of_a_recovery_itself() {
    let nodes = [1, 2, 3].map(NodeId);
    let boot = |me| Raft::boot(&GroupConfig::new(Config::default(), nodes), me);
    let mut cluster = Cluster::new().seeded(1);
    nodes.into_iter().for_each(|id| cluster.start(id, boot(id)));
    cluster.run(Duration::from_secs(10), |_| ());
    let (wiped, _) = cluster.machines().find(|(_, raft)| raft.role() == Role::Follower).unwrap();
    cluster.wipe(wiped);
    let mut raft = boot(wiped);
    raft.recover();
    cluster.start(wiped, raft);
    let end = cluster.now + Duration::from_secs(10);
    while cluster.now < end && cluster.advance() {
        for from in nodes {
            let mut outgoing = None;
            cluster.call(from, |raft, _, _| outgoing = raft.take_recovery_message());
            if let Some((to, message)) = outgoing {
                cluster.call(to, |raft, cx, fx| raft.receive_recovery_message(cx, from, message, fx));
            }
        }
    }
    assert!(cluster.machine(wiped).unwrap().recovered_at().is_some());
}
