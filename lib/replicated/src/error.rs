//! Why a request has failed, and what is wrong with a node.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_protocols::consensus::replicated;

/// Why a node has not started, or a request has no result.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The settings or the data directory cannot be used.
    #[error("{0}")]
    Start(String),
    /// The request was not taken, or its output is lost.
    #[error(transparent)]
    Request(#[from] replicated::Error),
    /// No result has arrived within this time, and the node had these problems then. The request
    /// may still take effect.
    #[error("no result within {0:?}{causes}", causes = causes(.1))]
    TimedOut(Duration, Vec<Problem>),
    /// The group has no member of this number, or the member is to lead and has no vote yet.
    #[error("the group has no such member: {0}")]
    NoSuchMember(u32),
    /// The member is the only one with a vote.
    #[error("the last member cannot be removed; add another one first, or stop it")]
    LastMember,
    /// The change has not happened in time. It may still happen.
    #[error("the change was not made in time; it needs a leader, and a majority of the members that remain")]
    NotChanged,
    /// The node has ended for this reason. The request may have taken effect.
    #[error("the node has stopped: {0}")]
    Stopped(String),
}

fn causes(problems: &[Problem]) -> String {
    problems.iter().map(|problem| format!("; {problem}")).collect()
}

/// The end of the text of [`Problem::Founding`], whose subject is a new group.
fn founding(missing: &BTreeSet<u32>) -> String {
    if missing.is_empty() {
        return "begins when the founders have heard each other for some seconds".to_owned();
    }
    format!("needs exactly one node for each of the founders {missing:?}, with the same number of founders")
}

/// Something that the operator of a node should know. Its text says what to check.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// The node has no data, and no member of a group has answered.
    #[error("this node has no data, and no member of a group answers; check the seeds")]
    NoGroup,
    /// The node has no data, and these founders have not answered or disagree.
    #[error("this node has no data and finds no group; a new one {}; see their problems too", founding(.0))]
    Founding(BTreeSet<u32>),
    /// The node has found its group, but has no vote yet.
    #[error(
        "this node is joining; that needs a majority of the members, and no other running node with its \
         number"
    )]
    Joining,
    /// The node knows of no leader.
    #[error("there is no leader; check that a majority of the members runs")]
    NoLeader,
    /// This node leads, and does not hear from this member.
    #[error("member {0} does not answer")]
    Silent(u32),
    /// A node with this number has answered for another group of the same name.
    #[error("a node with the number {0} belongs to another group; check its data directory")]
    Foreign(u32),
    /// After the same commands, these members have a different state.
    #[error(
        "the state differs from that of the members {0:?}: `apply` depends on more than the state and the \
         command, the nodes have different programs, or their backups are of different moments"
    )]
    Diverged(BTreeSet<u32>),
    /// The last snapshot could not be written, sent or received. The log may grow meanwhile.
    #[error("cannot save or transfer a snapshot: {0}")]
    Snapshot(String),
    /// This node leads, and cannot decode a command of this member.
    #[error("member {0} sends a command that this program cannot decode; upgrade this node")]
    UnknownCommand(u32),
    /// A problem of the disk or the links. The leading digits of a node's id are its number.
    #[error("{0}")]
    Runtime(synod_run::Warning),
}
