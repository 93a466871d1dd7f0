//! [`Replicated`]: the handle of a running node.
//!
//! Its methods give commands to the [`Member`], which the runtime steps on another thread. Reads
//! look directly at the state, which the handle shares with the replica.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::consensus::replicated;
use synod_run::Warning;

use crate::member::{Change, Command, Member, number};
use crate::replica::Shared;
use crate::{Error, Problem, StateMachine};

/// A change is given up after this time at the latest.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(3600);

/// One node of a group that keeps the state `S`. Threads can share it. Dropping it stops the node.
#[must_use = "the node stops when it is dropped"]
pub struct Replicated<S: StateMachine<Command: Send, Output: Send> + 'static> {
    pub(crate) node: synod_run::Node<Member<S>>,
    pub(crate) state: Shared<S>,
    /// How long a request waits for its result.
    pub(crate) timeout: Duration,
}

/// What a node knows of its group, for a log or a health check. Members are given by their numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// Whether this node has its vote and knows a leader, so that it can serve.
    pub is_ready: bool,
    /// The member that this node takes for the leader; `None` while it knows none.
    pub leader: Option<u32>,
    /// Raft's term, which rises with each election.
    pub term: u64,
    /// The members that have a vote.
    pub voters: BTreeSet<u32>,
    /// The members that are catching up.
    pub learners: BTreeSet<u32>,
    /// The [version](crate::Config::version) of each other member; 0 until this node has heard it.
    pub versions: BTreeMap<u32, u32>,
    /// What is wrong at present.
    pub problems: Vec<Problem>,
}

impl Status {
    /// Joins the member's view with what the runtime knows: the versions that it has `heard`, and
    /// its warnings.
    fn of<S: StateMachine>(
        member: &Member<S>,
        heard: &BTreeMap<NodeId, u32>,
        mut warnings: BTreeSet<Warning>,
    ) -> Result<Status, Error> {
        if let Some(reason) = &member.ending {
            return Err(Error::Stopped(reason.clone()));
        }
        let members = member.shown_members().cloned().unwrap_or_default();
        let others = members.members().filter(|id| *id != member.me);
        let versions = others.map(|id| (number(id), heard.get(&id).copied().unwrap_or(0))).collect();

        // Messages for a removed or replaced node stay in their queue for a while. That such a node
        // is unreachable is no problem.
        let is_former = |peer: NodeId| member.is_ready && !members.members().any(|id| id == peer);
        warnings.retain(|warning| !matches!(warning, Warning::Unreachable(peer) if is_former(*peer)));
        let mut problems = member.problems();
        problems.extend(warnings.into_iter().map(Problem::Runtime));

        Ok(Status {
            is_ready: member.is_ready && member.leader.is_some(),
            leader: member.leader.map(number),
            term: member.term(),
            voters: members.voters.into_iter().map(number).collect(),
            learners: members.learners.into_iter().map(number).collect(),
            versions,
            problems,
        })
    }
}

impl<S: StateMachine<Command: Send, Output: Send> + 'static> Replicated<S> {
    /// Applies a command at all nodes, and blocks until its output is there.
    ///
    /// # Errors
    /// [`Error::Request`], [`Error::TimedOut`] or [`Error::Stopped`].
    pub fn call(&self, command: S::Command) -> Result<S::Output, Error> {
        let output = self.ask(Command::Apply(command), self.timeout)?;
        Ok(output.expect("the reply to a command has its output"))
    }

    /// As [`Replicated::call`], in any executor and without a time limit. The command is given at
    /// once, so several can be under way in order.
    ///
    /// # Errors
    /// [`Error::Request`] or [`Error::Stopped`].
    pub fn call_async(&self, command: S::Command) -> impl Future<Output = Result<S::Output, Error>> {
        let reply = self.ask_async(Command::Apply(command));
        async { Ok(reply.await?.expect("the reply to a command has its output")) }
    }

    /// Looks at a state that includes every command that was acknowledged before this call, at any
    /// node. The read does not enter the log. No command is applied here while `look` runs.
    ///
    /// # Errors
    /// As for [`Replicated::call`].
    pub fn read<T>(&self, look: impl FnOnce(&S) -> T) -> Result<T, Error> {
        self.ask(Command::Read, self.timeout)?;
        self.read_local(look)
    }

    /// As [`Replicated::read`], in any executor and without a time limit.
    ///
    /// # Errors
    /// [`Error::Request`] or [`Error::Stopped`].
    pub async fn read_async<T>(&self, look: impl FnOnce(&S) -> T) -> Result<T, Error> {
        self.ask_async(Command::Read).await?;
        self.read_local(look)
    }

    /// Looks at this node's state, which may lack the latest commands. Like every read, it blocks
    /// its thread while a snapshot from the leader replaces the state.
    ///
    /// # Errors
    /// [`Error::Stopped`], if `apply` has panicked or a snapshot could not be used.
    pub fn read_local<T>(&self, look: impl FnOnce(&S) -> T) -> Result<T, Error> {
        let state = self.state.read().ok();
        let looked = state.as_ref().and_then(|state| state.as_ref()).map(look);
        looked.ok_or_else(|| Error::Stopped("its state is lost".to_owned()))
    }

    /// Removes a member from the group, which may be this node. The member stops if it runs.
    ///
    /// # Errors
    /// [`Error::NoSuchMember`], [`Error::LastMember`], [`Error::NotChanged`], or as for
    /// [`Replicated::call`].
    pub fn remove(&self, member: u32) -> Result<(), Error> {
        self.change(Change::Remove, member)
    }

    /// Makes a member the leader, for example before the present one is stopped.
    ///
    /// # Errors
    /// As for [`Replicated::remove`].
    pub fn hand_over(&self, member: u32) -> Result<(), Error> {
        self.change(Change::Lead, member)
    }

    fn change(&self, change: Change, member: u32) -> Result<(), Error> {
        // The members that this node knows may be outdated, and a read brings it up to date.
        self.ask(Command::Read, self.timeout)?;
        let limit = self.timeout.min(CHANGE_TIME_MAX);
        // The member answers by itself when the limit has passed.
        self.ask(Command::Change(change, member, limit), Duration::MAX)?;
        Ok(())
    }

    /// The node's view of its group, and its problems. The crate prints nothing itself.
    ///
    /// # Errors
    /// [`Error::Stopped`].
    pub fn status(&self) -> Result<Status, Error> {
        let versions = self.node.versions();
        let warnings = self.node.warnings();
        let status = self.node.inspect(move |member| Status::of(member, &versions, warnings));
        status.map_err(|error| self.explain(error))?
    }

    /// The address on which the node listens.
    pub fn address(&self) -> SocketAddr {
        self.node.address()
    }

    /// The counters of Raft and of the runtime, such as `replicated.snapshots_taken`.
    pub fn counters(&self) -> BTreeMap<&'static str, u64> {
        self.node.counters()
    }

    /// Gives the member a command, and waits for its reply. Only the reply to `Command::Apply` has
    /// an output.
    fn ask(&self, command: Command<S::Command>, limit: Duration) -> Result<Option<S::Output>, Error> {
        self.node.call(command, limit).map_err(|error| self.explain(error))?
    }

    fn ask_async(
        &self,
        command: Command<S::Command>,
    ) -> impl Future<Output = Result<Option<S::Output>, Error>> {
        let replies = self.node.send(command).map_err(|error| self.explain(error));
        async { replies?.next().await.map_err(|error| self.explain(error))? }
    }

    /// Converts an error of the runtime. A timeout gets the node's problems as its likely causes.
    pub(crate) fn explain(&self, error: synod_run::Error) -> Error {
        match error {
            synod_run::Error::Overloaded => replicated::Error::Overloaded.into(),
            synod_run::Error::TimedOut(limit) => match self.status() {
                Ok(status) => Error::TimedOut(limit, status.problems),
                Err(stopped) => stopped,
            },
            synod_run::Error::Stopped(reason) => Error::Stopped(reason),
            error => Error::Stopped(error.to_string()),
        }
    }
}

impl<S: StateMachine<Command: Send, Output: Send> + 'static> fmt::Debug for Replicated<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.node.fmt(f)
    }
}
