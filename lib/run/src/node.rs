//! [`Node`]: the handle of a running machine.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use synod_machine::NodeId;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

use crate::driver::{Notice, Submission};
use crate::encoding::Portable;
use crate::error::Error;
use crate::links::Links;
use crate::monitor::Warning;
use crate::receiver::{Ending, Receiver, stopped};

/// A machine that runs on threads of its own. Dropping the handle stops it.
#[must_use = "the node stops when it is dropped"]
pub struct Node<M: Portable> {
    pub(crate) address: SocketAddr,
    pub(crate) links: Arc<Links>,
    pub(crate) notices: mpsc::UnboundedSender<Notice<M>>,
    pub(crate) commands: mpsc::Sender<Submission<M>>,
    pub(crate) events: Receiver<M::Event>,
    /// Why the node has failed, once it has.
    pub(crate) ending: Ending,
    pub(crate) threads: Vec<JoinHandle<()>>,
}

impl<M: Portable> Node<M> {
    /// The address on which the node listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The address at which the others reach the node: the advertised one, or else its own.
    pub fn advertised_address(&self) -> SocketAddr {
        self.links.state().advertised.unwrap_or(self.address)
    }

    /// Why the guard has stopped the node, if it has.
    pub fn refusal(&self) -> Option<&str> {
        self.links.gate.as_ref()?.refusal()
    }

    /// The addresses of other nodes, configured or learned.
    pub fn peers(&self) -> BTreeMap<NodeId, SocketAddr> {
        let state = self.links.state();
        let known = state.learned.iter().chain(&state.configured).map(|(peer, address)| (*peer, *address));
        known.filter(|(peer, _)| *peer != self.links.me).collect()
    }

    /// Adds or changes the address of another node, as [`Config::peer`](crate::Config::peer) does.
    pub fn set_peer(&self, peer: NodeId, address: SocketAddr) {
        self.links.state().configured.insert(peer, address);
    }

    /// The [version](crate::Config::version) of the latest message from each peer.
    pub fn versions(&self) -> BTreeMap<NodeId, u32> {
        self.links.state().versions.clone()
    }

    /// Tells the present address of another node, as [`Config::seed`](crate::Config::seed) does.
    pub fn set_seed(&self, peer: NodeId, address: SocketAddr) {
        self.links.heard(peer, address, None);
    }

    /// Gives the machine a command, without waiting. A command may get several replies, or none.
    ///
    /// # Errors
    /// [`Error::Overloaded`] or [`Error::Stopped`].
    pub fn send(&self, command: M::Command) -> Result<Receiver<M::Reply>, Error> {
        let (client, replies) = Receiver::new(&self.ending);
        match self.commands.try_send((command, client)) {
            Ok(()) => Ok(replies),
            Err(TrySendError::Full(_)) => Err(Error::Overloaded),
            Err(TrySendError::Closed(_)) => Err(stopped(&self.ending)),
        }
    }

    /// Gives the machine a command, and blocks until its first reply.
    ///
    /// # Errors
    /// [`Error::Overloaded`], [`Error::TimedOut`] or [`Error::Stopped`].
    pub fn call(&self, command: M::Command, limit: Duration) -> Result<M::Reply, Error> {
        self.send(command)?.wait(limit)
    }

    /// The events that the machine has emitted since its start, and that nobody has taken yet.
    pub fn events(&self) -> &Receiver<M::Event> {
        &self.events
    }

    /// Calls `look` between two steps of the machine, and blocks until it returns.
    ///
    /// # Errors
    /// [`Error::Stopped`].
    pub fn inspect<T: Send + 'static>(
        &self,
        look: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (sender, result) = std::sync::mpsc::channel();
        let inspection = move |machine: &M| {
            let _ = sender.send(look(machine));
        };
        // A node that has stopped drops the sender, which ends the wait below.
        let _ = self.notices.send(Notice::Inspect(Box::new(inspection)));
        result.recv().map_err(|_| stopped(&self.ending))
    }

    /// The counters of the machine and of the runtime, such as `packets refused`.
    pub fn counters(&self) -> BTreeMap<&'static str, u64> {
        self.links.monitor.counters()
    }

    /// The problems of the last 15 seconds, for a log or a health check. The runtime prints nothing
    /// itself. This call never waits for the machine or the disk.
    pub fn warnings(&self) -> BTreeSet<Warning> {
        let mut warnings = self.links.monitor.warnings(Instant::now());
        if let Some(gate) = &self.links.gate {
            warnings.extend(gate.awaited().into_iter().map(Warning::Awaited));
        }
        warnings
    }

    /// Stops the node, and closes its log.
    ///
    /// # Errors
    /// [`Error::Stopped`], if the node has failed.
    pub fn stop(self) -> Result<(), Error> {
        let ending = Arc::clone(&self.ending);
        drop(self);
        if ending.get().is_some() { Err(stopped(&ending)) } else { Ok(()) }
    }
}

impl<M: Portable> Drop for Node<M> {
    fn drop(&mut self) {
        let _ = self.notices.send(Notice::Stop);
        for thread in self.threads.drain(..) {
            // A thread reports its own panic.
            let _ = thread.join();
        }
    }
}

impl<M: Portable> fmt::Debug for Node<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}", self.links.me, self.address)
    }
}
