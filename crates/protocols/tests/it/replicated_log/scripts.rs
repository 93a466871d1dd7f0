//! Golden scripts that say nothing of messages. Both mechanisms read the same files.

use synod_protocols::consensus::multi_paxos::MultiPaxos;
use synod_protocols::consensus::raft::Raft;

use crate::replicated_log::group::Group;
use crate::steered::{Script, run_all};

const SCRIPTS: usize = 5;

#[test]
fn multi_paxos_does_what_the_scripts_say() {
    run_all::<Script<Group<MultiPaxos>>>("replicated_log/scripts", SCRIPTS);
}

#[test]
fn raft_does_what_the_scripts_say() {
    run_all::<Script<Group<Raft>>>("replicated_log/scripts", SCRIPTS);
}
