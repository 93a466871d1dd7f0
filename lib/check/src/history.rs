//! Histories: what the clients of an object did and observed.
//!
//! An operation has an invocation, and then either a return with an output or nothing. A request
//! that timed out, or whose connection broke, may have taken effect, may take effect later, or
//! never. Such an operation is *open* and concurrent with everything after its invocation. Treating
//! it as failed, or as completed, would report violations of correct stores.
//!
//! There are two ways to make a history, with two meanings of "before":
//! - [`Recorder`]: one observer, such as a simulator, reports invocations and returns in the order
//!   in which they happen. That order is the real-time order, even between events at the same time.
//! - [`History::from_operations`]: operations from several logs are merged by their times. Two
//!   events at the same time have no known order, so invocations come before returns and the
//!   operations are concurrent. This can only hide a violation that the clocks are too coarse to
//!   prove, never invent one. All times must come from one clock, or from clocks whose error is
//!   less than the distance between operations that count as ordered.
//!
//! A client is sequential: it has one operation at a time. After an operation was abandoned (left
//! open) the client may continue with another one, as clients with timeouts do.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// The client that invoked an operation: any number that is unique within the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Client(pub u64);

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "client {}", self.0)
    }
}

/// The name of an operation in its history: its index in the order of invocation for a recorder, in
/// the order given for [`History::from_operations`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OperationId(pub u64);

impl fmt::Display for OperationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}

/// How an operation ended, as far as its client knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome<O> {
    /// An answer came.
    Returned {
        /// When it came, since the beginning of the run.
        at: Duration,
        /// The output.
        output: O,
    },
    /// No answer ever came: the operation may take effect at any time after its invocation, or
    /// never.
    Open,
}

/// One operation of one client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation<I, O> {
    /// The client that invoked it.
    pub client: Client,
    /// The input.
    pub input: I,
    /// When it was invoked, since the beginning of the run.
    pub invoked: Duration,
    /// How it ended.
    pub outcome: Outcome<O>,
}

impl<I, O> Operation<I, O> {
    /// An operation that returned.
    pub fn returned(client: Client, invoked: Duration, at: Duration, input: I, output: O) -> Self {
        Self { client, input, invoked, outcome: Outcome::Returned { at, output } }
    }

    /// An operation without a response.
    pub fn open(client: Client, invoked: Duration, input: I) -> Self {
        Self { client, input, invoked, outcome: Outcome::Open }
    }

    /// The answer, if one came.
    pub fn output(&self) -> Option<&O> {
        match &self.outcome {
            Outcome::Returned { output, .. } => Some(output),
            Outcome::Open => None,
        }
    }

    /// When the answer came, if one came.
    pub fn returned_at(&self) -> Option<Duration> {
        match self.outcome {
            Outcome::Returned { at, .. } => Some(at),
            Outcome::Open => None,
        }
    }
}

/// One end of an operation, in the real-time order of a history. The number is an index into
/// [`History::operations`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// The operation was invoked.
    Invoked(usize),
    /// The operation returned. An open operation has no such event.
    Returned(usize),
}

impl Event {
    /// The index of the operation.
    pub fn operation(self) -> usize {
        let (Self::Invoked(index) | Self::Returned(index)) = self;
        index
    }

    /// The index of the operation, if this is its return.
    pub fn returned(self) -> Option<usize> {
        matches!(self, Self::Returned(_)).then_some(self.operation())
    }
}

/// Why something is not a history.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HistoryError {
    /// An operation cannot return before its invocation.
    #[error(
        "operation {operation} of {client} returned at {returned:?}, before it was invoked at {invoked:?}"
    )]
    ReturnBeforeInvoke {
        /// The operation concerned.
        operation: OperationId,
        /// The client.
        client: Client,
        /// When it was invoked.
        invoked: Duration,
        /// The claimed time of its return.
        returned: Duration,
    },
    /// A client has one operation at a time.
    #[error("{client} invoked operation {second} at {at:?} while its operation {first} had not ended")]
    Overlap {
        /// The client.
        client: Client,
        /// The operation that had not ended.
        first: OperationId,
        /// The operation that was invoked too early.
        second: OperationId,
        /// When it was invoked.
        at: Duration,
    },
    /// One observer sees events in the order of time.
    #[error("an event at {at:?} was recorded after one at {latest:?}: a recorder's time never goes back")]
    TimeWentBack {
        /// The time of the event that was refused.
        at: Duration,
        /// The latest time recorded before.
        latest: Duration,
    },
    /// An operation ends once.
    #[error("operation {operation} is not in flight: it was never invoked, or has ended already")]
    NotInFlight {
        /// The operation concerned.
        operation: OperationId,
    },
}

/// A validated history: operations, and the order of their ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History<I, O> {
    operations: Vec<Operation<I, O>>,
    events: Vec<Event>,
}

impl<I, O> Default for History<I, O> {
    fn default() -> Self {
        Self { operations: Vec::new(), events: Vec::new() }
    }
}

impl<I, O> History<I, O> {
    /// A history of operations brought together by their times; events at one time are concurrent.
    ///
    /// # Errors
    /// An operation returned before it was invoked, or a client had two operations at once.
    pub fn from_operations(operations: Vec<Operation<I, O>>) -> Result<Self, HistoryError> {
        let mut latest_of_client: BTreeMap<Client, Vec<usize>> = BTreeMap::new();
        let mut ends = Vec::with_capacity(operations.len() * 2);
        for (index, operation) in operations.iter().enumerate() {
            ends.push((operation.invoked, false, index));
            if let Outcome::Returned { at, .. } = operation.outcome {
                if at < operation.invoked {
                    return Err(HistoryError::ReturnBeforeInvoke {
                        operation: OperationId(index as u64),
                        client: operation.client,
                        invoked: operation.invoked,
                        returned: at,
                    });
                }
                ends.push((at, true, index));
            }
            latest_of_client.entry(operation.client).or_default().push(index);
        }
        for (client, mut indices) in latest_of_client {
            // An open operation sorts first, since its client may have continued at any time.
            indices.sort_by_key(|&index| (operations[index].invoked, operations[index].returned_at()));
            for pair in indices.windows(2) {
                let (first, second) = (&operations[pair[0]], &operations[pair[1]]);
                if first.returned_at() > Some(second.invoked) {
                    return Err(HistoryError::Overlap {
                        client,
                        first: OperationId(pair[0] as u64),
                        second: OperationId(pair[1] as u64),
                        at: second.invoked,
                    });
                }
            }
        }
        // At equal times invocations come first, see the documentation of this module.
        ends.sort_unstable();
        let events = ends
            .into_iter()
            .map(|(_, returned, index)| if returned { Event::Returned(index) } else { Event::Invoked(index) })
            .collect();
        Ok(Self { operations, events })
    }

    /// A history of operations and the order of their ends, which fit each other.
    pub(crate) fn from_parts(operations: Vec<Operation<I, O>>, events: Vec<Event>) -> Self {
        let ends =
            operations.iter().map(|operation| 1 + usize::from(operation.output().is_some())).sum::<usize>();
        assert_eq!(events.len(), ends, "expected one event for each end of an operation");
        Self { operations, events }
    }

    /// The same history, in which some operations, by their index, were never answered.
    pub fn without_answers(&self, is_unanswered: &[bool]) -> Self
    where
        I: Clone,
        O: Clone,
    {
        let operation = |(operation, &is_unanswered): (&Operation<I, O>, &bool)| {
            let open = || Operation::open(operation.client, operation.invoked, operation.input.clone());
            if is_unanswered { open() } else { operation.clone() }
        };
        let is_left = |event: &&Event| !matches!(event, Event::Returned(index) if is_unanswered[*index]);
        Self {
            operations: self.operations.iter().zip(is_unanswered).map(operation).collect(),
            events: self.events.iter().filter(is_left).copied().collect(),
        }
    }

    /// The same history with inputs and outputs of another specification.
    pub fn map<J, P>(&self, input: impl Fn(&I) -> J, output: impl Fn(&O) -> P) -> History<J, P> {
        let operation = |operation: &Operation<I, O>| Operation {
            client: operation.client,
            input: input(&operation.input),
            invoked: operation.invoked,
            outcome: match &operation.outcome {
                Outcome::Returned { at, output: answer } => {
                    Outcome::Returned { at: *at, output: output(answer) }
                }
                Outcome::Open => Outcome::Open,
            },
        };
        History { operations: self.operations.iter().map(operation).collect(), events: self.events.clone() }
    }

    /// The operations. An [`OperationId`] is an index into them.
    pub fn operations(&self) -> &[Operation<I, O>] {
        &self.operations
    }

    /// The input and the output of an operation, as a specification takes them.
    pub fn action(&self, index: usize) -> (&I, Option<&O>) {
        (&self.operations[index].input, self.operations[index].output())
    }

    /// By operation: the positions of its invocation and of its return among the events. An open
    /// operation returns at `usize::MAX`.
    pub(crate) fn positions(&self) -> Vec<(usize, usize)> {
        let mut positions = vec![(0, usize::MAX); self.len()];
        for (position, event) in self.events.iter().enumerate() {
            match *event {
                Event::Invoked(index) => positions[index].0 = position,
                Event::Returned(index) => positions[index].1 = position,
            }
        }
        positions
    }

    /// The ends of the operations in real-time order.
    pub fn events(&self) -> &[Event] {
        &self.events
    }

    /// Number of operations.
    pub fn len(&self) -> usize {
        self.operations.len()
    }

    /// Whether nothing was done.
    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }
}

/// The clients that wait for an answer, and the latest time: rejects events that cannot have
/// happened.
#[derive(Clone, Debug, Default)]
pub(crate) struct Waiting {
    operations: BTreeMap<Client, OperationId>,
    clients: BTreeMap<OperationId, Client>,
    invoked_count: u64,
    latest: Duration,
}

impl Waiting {
    /// Numbers a new operation.
    pub fn invoke(&mut self, client: Client, at: Duration) -> Result<OperationId, HistoryError> {
        let id = OperationId(self.invoked_count);
        if let Some(&first) = self.operations.get(&client) {
            return Err(HistoryError::Overlap { client, first, second: id, at });
        }
        self.advance(at)?;
        self.invoked_count += 1;
        self.operations.insert(client, id);
        self.clients.insert(id, client);
        Ok(id)
    }

    /// Ends an operation, at a time if it returned.
    pub fn end(&mut self, id: OperationId, at: Option<Duration>) -> Result<(), HistoryError> {
        let client = *self.clients.get(&id).ok_or(HistoryError::NotInFlight { operation: id })?;
        self.advance(at.unwrap_or(self.latest))?;
        self.operations.remove(&client);
        self.clients.remove(&id);
        Ok(())
    }

    /// The oldest operation in flight.
    pub fn oldest(&self) -> Option<OperationId> {
        self.clients.keys().next().copied()
    }

    fn advance(&mut self, at: Duration) -> Result<(), HistoryError> {
        if at < self.latest {
            return Err(HistoryError::TimeWentBack { at, latest: self.latest });
        }
        self.latest = at;
        Ok(())
    }
}

/// Makes a history from events reported in the order in which they happened.
#[derive(Clone, Debug)]
pub struct Recorder<I, O> {
    /// `None` where an operation is known not to have happened.
    operations: Vec<Option<Operation<I, O>>>,
    events: Vec<Event>,
    waiting: Waiting,
}

impl<I, O> Default for Recorder<I, O> {
    fn default() -> Self {
        Self { operations: Vec::new(), events: Vec::new(), waiting: Waiting::default() }
    }
}

impl<I, O> Recorder<I, O> {
    /// A recorder that has seen nothing.
    pub fn new() -> Self {
        Self::default()
    }

    /// A client invokes an operation.
    ///
    /// # Errors
    /// The client still waits for its last answer, or time went back.
    pub fn invoke(&mut self, client: Client, at: Duration, input: I) -> Result<OperationId, HistoryError> {
        let id = self.waiting.invoke(client, at)?;
        self.events.push(Event::Invoked(self.operations.len()));
        self.operations.push(Some(Operation::open(client, at, input)));
        Ok(id)
    }

    /// An operation returns.
    ///
    /// # Errors
    /// The operation is not in flight, or time went back.
    pub fn complete(&mut self, id: OperationId, at: Duration, output: O) -> Result<(), HistoryError> {
        self.waiting.end(id, Some(at))?;
        let operation = self.operations[id.0 as usize].as_mut().expect("an operation in flight is kept");
        operation.outcome = Outcome::Returned { at, output };
        self.events.push(Event::Returned(id.0 as usize));
        Ok(())
    }

    /// The client gives up waiting: whether the operation takes effect is unknown forever.
    ///
    /// # Errors
    /// The operation is not in flight.
    pub fn abandon(&mut self, id: OperationId) -> Result<(), HistoryError> {
        self.waiting.end(id, None)
    }

    /// Records that the operation did *not* and will not take effect, so it is not part of the
    /// history.
    ///
    /// # Errors
    /// The operation is not in flight.
    pub fn refuse(&mut self, id: OperationId) -> Result<(), HistoryError> {
        self.waiting.end(id, None)?;
        self.operations[id.0 as usize] = None;
        Ok(())
    }

    /// The history so far. Operations still in flight are open in it. Operations keep their order
    /// of invocation, and their ids as long as none was refused.
    pub fn finish(self) -> History<I, O> {
        let mut index_after = Vec::with_capacity(self.operations.len());
        let mut operations = Vec::with_capacity(self.operations.len());
        for operation in self.operations {
            index_after.push(operation.is_some().then_some(operations.len()));
            operations.extend(operation);
        }
        let renumbered = |event| match event {
            Event::Invoked(index) => index_after[index].map(Event::Invoked),
            Event::Returned(index) => index_after[index].map(Event::Returned),
        };
        History { operations, events: self.events.into_iter().filter_map(renumbered).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn a_return_before_its_invocation_is_refused() {
        let operation = Operation::returned(Client(1), ms(5), ms(4), "read", 0);
        let error = History::from_operations(vec![operation]).unwrap_err();
        assert_eq!(
            error.to_string(),
            "operation #0 of client 1 returned at 4ms, before it was invoked at 5ms"
        );
    }

    #[test]
    fn two_operations_of_one_client_at_once_are_refused_whatever_their_order_in_the_list() {
        let late = Operation::returned(Client(1), ms(3), ms(9), "late", 0);
        let early = Operation::returned(Client(1), ms(1), ms(4), "early", 0);
        let error = History::from_operations(vec![late, early]).unwrap_err();
        let (first, second) = (OperationId(1), OperationId(0));
        assert_eq!(error, HistoryError::Overlap { client: Client(1), first, second, at: ms(3) });
    }

    #[test]
    fn a_client_may_go_on_after_an_operation_that_was_never_answered() {
        let open = Operation::open(Client(1), ms(1), "write");
        let next = Operation::returned(Client(1), ms(2), ms(3), "read", 0);
        let history = History::from_operations(vec![open, next]).unwrap();
        assert_eq!(history.events(), [Event::Invoked(0), Event::Invoked(1), Event::Returned(1)]);
    }

    #[test]
    fn events_at_one_time_are_concurrent_between_logs_and_ordered_for_one_recorder() {
        let first = Operation::returned(Client(1), ms(1), ms(2), "a", 0);
        let second = Operation::returned(Client(2), ms(2), ms(3), "b", 0);
        let merged = History::from_operations(vec![first, second]).unwrap();
        assert_eq!(merged.events()[1..3], [Event::Invoked(1), Event::Returned(0)]);

        let mut recorder = Recorder::new();
        let first = recorder.invoke(Client(1), ms(1), "a").unwrap();
        recorder.complete(first, ms(2), 0).unwrap();
        recorder.invoke(Client(2), ms(2), "b").unwrap();
        assert_eq!(recorder.finish().events()[1..3], [Event::Returned(0), Event::Invoked(1)]);
    }

    #[test]
    fn a_recorder_refuses_what_cannot_have_happened() {
        let mut recorder = Recorder::new();
        let first = recorder.invoke(Client(1), ms(5), "a").unwrap();
        assert!(matches!(recorder.invoke(Client(1), ms(6), "b"), Err(HistoryError::Overlap { .. })));
        assert!(matches!(recorder.complete(first, ms(4), 0), Err(HistoryError::TimeWentBack { .. })));
        recorder.complete(first, ms(6), 0).unwrap();
        assert!(matches!(recorder.complete(first, ms(7), 0), Err(HistoryError::NotInFlight { .. })));
        assert!(matches!(recorder.abandon(OperationId(7)), Err(HistoryError::NotInFlight { .. })));
    }

    #[test]
    fn a_refused_operation_is_no_part_of_the_history_and_an_abandoned_one_stays_open() {
        let mut recorder = Recorder::new();
        let refused = recorder.invoke(Client(1), ms(1), "refused").unwrap();
        recorder.refuse(refused).unwrap();
        let abandoned = recorder.invoke(Client(1), ms(2), "abandoned").unwrap();
        recorder.abandon(abandoned).unwrap();
        let last = recorder.invoke(Client(1), ms(3), "last").unwrap();
        recorder.complete(last, ms(4), 0).unwrap();
        let history = recorder.finish();
        let inputs: Vec<_> = history.operations().iter().map(|operation| operation.input).collect();
        assert_eq!(inputs, ["abandoned", "last"]);
        assert_eq!(history.events(), [Event::Invoked(0), Event::Invoked(1), Event::Returned(1)]);
    }
}
