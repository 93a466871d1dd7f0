//! Checks a run while it is running, with bounded memory.
//!
//! The search needs the outcome of an operation at its invocation, but the outcome is known only
//! later. So events wait in a queue until the outcome of the operation at its head is decided, and
//! then the search processes them. The queue is as long as the longest operation takes, and the
//! search only keeps the operations in flight and the possible configurations. So memory does not
//! grow with the run, except for abandoned operations that never show an effect, since these stay
//! possible forever.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::history::{Client, Event, OperationId, Waiting};
use crate::specification::Specification;
use crate::verdict::Verdict;

use super::automaton::TransitionTable;
use super::flight::{Label, NEVER};
use super::limits::Limits;
use super::search::Search;

/// An online check. Events must be added in real-time order.
#[derive(Clone, Debug)]
pub struct Online<S: Specification + Clone> {
    spec: S,
    limits: Limits,
    /// One search, or one for each part of the object that has been touched.
    searches: BTreeMap<Option<S::Partition>, (TransitionTable<S>, Search)>,
    /// The operations that have events in the queue, or will have.
    operations: BTreeMap<OperationId, Tracked<S>>,
    waiting: Waiting,
    queue: VecDeque<Event>,
    returned_count: usize,
    ending: Option<Verdict>,
}

#[derive(Clone, Debug)]
struct Tracked<S: Specification> {
    label: Label,
    input: S::Input,
    output: Option<S::Output>,
}

/// An event that cannot have happened.
pub type OnlineError = crate::history::HistoryError;

impl<S: Specification + Clone> Online<S> {
    /// A check that has seen nothing. The limits hold for each part of the object, where the
    /// specification divides it; a specification must name a part for all operations or for none.
    pub fn new(spec: S, limits: Limits) -> Self {
        Self {
            spec,
            limits,
            searches: BTreeMap::new(),
            operations: BTreeMap::new(),
            waiting: Waiting::default(),
            queue: VecDeque::new(),
            returned_count: 0,
            ending: None,
        }
    }

    /// A client invokes an operation.
    ///
    /// # Errors
    /// The client still waits for its last answer, or time went back.
    pub fn invoke(
        &mut self,
        client: Client,
        at: Duration,
        input: S::Input,
    ) -> Result<OperationId, OnlineError> {
        let id = self.waiting.invoke(client, at)?;
        let label = Label { id, client, invoked: at, returned: None, deadline: NEVER };
        self.operations.insert(id, Tracked { label, input, output: None });
        self.queue.push_back(Event::Invoked(id.0 as usize));
        Ok(id)
    }

    /// An operation returns.
    ///
    /// # Errors
    /// The operation is not in flight, or time went back.
    pub fn complete(&mut self, id: OperationId, at: Duration, output: S::Output) -> Result<(), OnlineError> {
        self.waiting.end(id, Some(at))?;
        self.returned_count += 1;
        let tracked = self.operations.get_mut(&id).expect("an operation in flight is tracked");
        (tracked.label.returned, tracked.label.deadline) = (Some(at), self.returned_count);
        tracked.output = Some(output);
        self.queue.push_back(Event::Returned(id.0 as usize));
        self.drain();
        Ok(())
    }

    /// The client gives up waiting: whether the operation takes effect is unknown forever.
    ///
    /// # Errors
    /// The operation is not in flight.
    pub fn abandon(&mut self, id: OperationId) -> Result<(), OnlineError> {
        self.waiting.end(id, None)?;
        self.drain();
        Ok(())
    }

    /// The operation did not and will not take effect.
    ///
    /// # Errors
    /// The operation is not in flight.
    pub fn refuse(&mut self, id: OperationId) -> Result<(), OnlineError> {
        self.waiting.end(id, None)?;
        self.operations.remove(&id);
        self.drain();
        Ok(())
    }

    /// The verdict so far. A violation or a reached limit is final. Operations without a decided
    /// outcome, and everything after them, are not covered yet.
    pub fn verdict(&self) -> Verdict {
        self.ending.clone().unwrap_or(Verdict::Linearizable)
    }

    /// Ends the run: operations that still wait for a response are abandoned.
    pub fn finish(mut self) -> Verdict {
        self.waiting = Waiting::default();
        self.drain();
        self.verdict()
    }

    /// The number of operations in memory, and of possible configurations: these determine the
    /// memory in use.
    pub fn held(&self) -> (usize, usize) {
        let open: usize = self.searches.values().map(|(_, search)| search.open_count()).sum();
        let configurations = self.searches.values().map(|(_, search)| search.width()).sum();
        (self.operations.len() + open, configurations)
    }

    /// The states that are possible after what has been checked, where the object is not divided.
    pub fn possible_states(&self) -> impl Iterator<Item = &S::State> {
        self.searches
            .values()
            .flat_map(|(automaton, search)| search.states().into_iter().map(|state| automaton.state(state)))
    }

    /// Passes all events before the first undecided operation to the searches.
    fn drain(&mut self) {
        let undecided = self.waiting.oldest().map(|id| id.0 as usize);
        while let Some(event) = self.queue.pop_front_if(|event| Some(event.operation()) != undecided) {
            let id = OperationId(event.operation() as u64);
            // A refused operation is not tracked.
            let Some(Tracked { label, input, output }) = self.operations.get(&id) else { continue };
            // After the end nothing is checked, but events are still accepted.
            if self.ending.is_none() {
                let (automaton, search) =
                    self.searches.entry(self.spec.partition(input)).or_insert_with_key(|part| {
                        let name = part.as_ref().map(|part| format!("{part:?}"));
                        (
                            TransitionTable::new(self.spec.clone(), name.is_some()),
                            Search::new(name, self.limits),
                        )
                    });
                if let Event::Invoked(_) = event {
                    let action = automaton.action(input, output.as_ref());
                    search.invoke(automaton, *label, action);
                } else {
                    self.ending = search.explain_return(automaton, id, None).err();
                }
            }
            if output.is_none() || event.returned().is_some() {
                self.operations.remove(&id);
            }
        }
    }
}
