//! [`Describe`]: the description of a mechanism, which every harness takes.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::{Arguments, BrokenInvariant, Kinds, Machine, NodeId, TextError, View};

/// The description of a mechanism: how its nodes are configured and started, and what must hold
/// among them. The simulator, the explorer, scripts and the test with extreme messages all read it.
#[allow(unused_variables, reason = "the defaults do nothing")]
pub trait Describe: Machine<Message: Kinds> + Sized + 'static {
    /// The configuration of a whole group of nodes.
    type Config: Clone + Send + Sync + 'static;
    /// The record of the past that [`Describe::observe`] needs; `()` if it needs none.
    type History: Clone + Default;

    /// The invariants of a single state. Every harness checks them after every step.
    const INVARIANTS: &'static [StateInvariant<Self>] = &[];

    /// The letters of [`Describe::role_letter`] with their names: `('L', "leader")`.
    const ROLES: &'static [(char, &'static str)] = &[];

    /// The default configuration of a group of these nodes.
    fn default_config(nodes: &[NodeId]) -> Self::Config;

    /// Sets an option, such as `retry` to `200ms` or `bug` to the name of a known bug.
    ///
    /// # Errors
    /// When there is no such option, or the value is invalid.
    fn set_option(config: &mut Self::Config, name: &str, value: &str) -> Result<(), TextError> {
        Err(TextError::Unknown)
    }

    /// The machine of a node, before `Input::Start`.
    fn boot(config: &Self::Config, node: NodeId) -> Self;

    /// Parses a client's command, such as `propose` with the argument `X`.
    ///
    /// # Errors
    /// When there is no such command, or an argument is missing or invalid.
    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Self::Command, TextError> {
        Err(TextError::Unknown)
    }

    /// The node's current role as one letter, for diagrams; `·` for none.
    fn role_letter(&self) -> char {
        '·'
    }

    /// The state in one line. The default is the first four lines of [`Machine::inspect`].
    fn summary(&self) -> String {
        let mut view = View::default();
        self.inspect(&mut view);
        let lines = view.listed().take(4).map(|(name, value)| format!("{name} {value}"));
        lines.collect::<Vec<_>>().join(", ")
    }

    /// Checks the invariants that refer to the past, and records what they will need. The explorer
    /// does not call it, because a history would make equal states differ.
    ///
    /// # Errors
    /// The first invariant that is violated.
    fn observe(
        history: &mut Self::History,
        node: NodeId,
        observed: Observed<'_, Self>,
    ) -> Result<(), BrokenInvariant> {
        Ok(())
    }
}

/// An invariant over the machines of all nodes that are up.
pub struct StateInvariant<M> {
    /// The name of the property.
    pub property: &'static str,
    /// The check. An error is a sentence that says what was expected and what was found.
    pub holds: fn(&[(NodeId, &M)]) -> Result<(), String>,
}

/// An event at one node, for [`Describe::observe`].
#[derive(Debug)]
pub enum Observed<'a, M: Machine> {
    /// The node starts again.
    Restart {
        /// Whether it has lost its disk.
        wiped: bool,
    },
    /// The machine emitted an event in the step that is observed next.
    Event(&'a M::Event),
    /// The machine made a step, and is now in this state.
    Step(&'a M),
    /// A reply has left the node.
    Reply(&'a M::Reply),
}

/// A group of nodes of a described mechanism: boots them, and checks their invariants.
pub struct Group<M: Describe> {
    /// The configuration with which nodes boot.
    pub config: M::Config,
    /// The record of the past.
    pub history: M::History,
}

impl<M: Describe> Group<M> {
    /// A group without a past.
    pub fn new(config: M::Config) -> Self {
        Group { config, history: M::History::default() }
    }

    /// Passes an event to [`Describe::observe`].
    ///
    /// # Errors
    /// The first invariant that is violated.
    pub fn observe(&mut self, node: NodeId, observed: Observed<'_, M>) -> Result<(), BrokenInvariant> {
        M::observe(&mut self.history, node, observed)
    }

    /// The machine of a node that starts again.
    pub fn reboot(&mut self, node: NodeId, wiped: bool) -> M {
        let observed = self.observe(node, Observed::Restart { wiped });
        assert_eq!(observed, Ok(()), "expected that a restart by itself violates no invariant");
        M::boot(&self.config, node)
    }

    /// Checks [`Describe::INVARIANTS`] on the nodes that are up.
    ///
    /// # Errors
    /// The first invariant that is violated.
    pub fn check_state<'a>(machines: impl Iterator<Item = (NodeId, &'a M)>) -> Result<(), BrokenInvariant> {
        if M::INVARIANTS.is_empty() {
            return Ok(());
        }
        let machines: Vec<_> = machines.collect();
        M::INVARIANTS.iter().try_for_each(|StateInvariant { property, holds }| {
            holds(&machines).map_err(|sentence| BrokenInvariant::new(property, sentence))
        })
    }
}

impl<M: Describe> Clone for Group<M> {
    fn clone(&self) -> Self {
        Group { config: self.config.clone(), history: self.history.clone() }
    }
}

impl<M: Describe> core::fmt::Debug for Group<M> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Group").finish_non_exhaustive()
    }
}
