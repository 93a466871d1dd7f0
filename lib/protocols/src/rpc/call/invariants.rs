//! The properties of the call semantics, as checks of the executions, answers and effects of a run.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;

use synod_machine::NodeId;

use super::{Activity, CallId, Event, Incarnation, Semantics};

/// The name of a property that does not hold, and a sentence that says why.
pub type Broken = (&'static str, String);

/// Counts the executions of each call and checks them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Executions {
    executed: BTreeMap<CallId, u64>,
    /// For each pair `(server, client)`, the newest incarnation of the client that the server has
    /// reported.
    heard: BTreeMap<(NodeId, NodeId), Incarnation>,
    /// Whether *at most once* is also demanded of calls with [`Semantics::Maybe`].
    holds_maybe: bool,
    /// Whether it is demanded of all calls.
    holds_all: bool,
}

impl Executions {
    /// At-most-once calls are always checked. With `holds_maybe` maybe calls are checked, too,
    /// which fails if the network repeats messages. With `holds_all` all calls are checked, to show
    /// that at-least-once calls may be repeated.
    pub fn new(holds_maybe: bool, holds_all: bool) -> Self {
        Executions { holds_maybe, holds_all, ..Self::default() }
    }

    /// Observes an event of a server.
    ///
    /// # Errors
    ///
    /// *At most once*: such a call is not executed twice (Birrell and Nelson 1984, section 3.2).
    /// *No orphans*: a server executes no call of an earlier incarnation after it has seen a later
    /// one (Nelson 1981, chapter 5).
    pub fn observe(&mut self, server: NodeId, event: &Event) -> Result<(), Broken> {
        match event {
            Event::Executed { call, semantics } => self.executed(server, *call, *semantics),
            Event::Reincarnated(Activity { client, incarnation }) => {
                self.heard.insert((server, *client), *incarnation);
                Ok(())
            }
            Event::Exterminated { .. } | Event::Recovered { .. } => Ok(()),
        }
    }

    fn executed(&mut self, server: NodeId, call: CallId, semantics: Semantics) -> Result<(), Broken> {
        let count = self.executed.entry(call).or_default();
        *count += 1;
        let allows_only_one = match semantics {
            Semantics::AtMostOnce => true,
            Semantics::Maybe => self.holds_maybe || self.holds_all,
            // A crash can undo an execution of an exactly-once call before its record is durable.
            // So `exactly_once` counts the effects instead.
            Semantics::AtLeastOnce | Semantics::ExactlyOnce => self.holds_all,
        };
        if *count > 1 && allows_only_one {
            let sentence =
                format!("expected {call} to be executed at most once, found execution {count} of it");
            return Err(("at most once", sentence));
        }

        // An exactly-once call is never an orphan, because the new incarnation still needs it.
        let newest = self.heard.get(&(server, call.activity.client));
        match newest {
            Some(newest) if *newest > call.activity.incarnation && semantics != Semantics::ExactlyOnce => {
                let client = call.activity.client;
                let sentence = format!(
                    "{server} executes {call}, although it has seen incarnation {} of {client}",
                    newest.0
                );
                Err(("no orphans", sentence))
            }
            _ => Ok(()),
        }
    }

    /// How often a call was executed.
    pub fn of(&self, call: CallId) -> u64 {
        self.executed.get(&call).copied().unwrap_or(0)
    }

    /// The number of all executions.
    pub fn total(&self) -> u64 {
        self.executed.values().sum()
    }

    /// The number of calls that were executed more than once.
    pub fn repeated(&self) -> u64 {
        self.executed.values().filter(|count| **count > 1).count() as u64
    }

    /// A server crashed, and has forgotten the incarnations of its clients.
    pub fn crashed(&mut self, node: NodeId) {
        self.heard.retain(|(server, _), _| *server != node);
    }

    /// *At least once*: a call with results was executed (Spector 1982, section 2).
    ///
    /// # Errors
    ///
    /// The call that was answered but not executed.
    pub fn answered(&self, call: CallId) -> Result<(), String> {
        if self.of(call) > 0 { Ok(()) } else { Err(format!("{call} has results and was never executed")) }
    }
}

/// *Exactly once*: the effect of each answered call is there once, and that of any other call at
/// most once (Spector 1982, section 2: only-once-type-2). `effects` has each call, the count of its
/// effect in the service's state, and whether it was answered.
///
/// # Errors
///
/// The call and the count of its effect.
pub fn exactly_once<T: core::fmt::Display>(
    effects: impl IntoIterator<Item = (T, u64, bool)>,
) -> Result<(), String> {
    for (call, count, answered) in effects {
        if count > 1 || (answered && count == 0) {
            return Err(format!("expected the effect of {call} to be there once, found it {count} times"));
        }
    }
    Ok(())
}
