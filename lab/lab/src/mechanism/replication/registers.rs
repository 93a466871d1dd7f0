//! [`Registers`]: clients with one read or write at a time, and the check that their history is
//! linearizable.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_check::format::{Datum, Object};
use synod_check::history::{Client, OperationId};
use synod_check::linearizability::{Limits, Online};
use synod_check::specification::{At, Keyed, Register, RegisterInput, RegisterOutput};
use synod_check::verdict::Verdict;
use synod_machine::{Machine, NodeId, RequestId};
use synod_sim::{Clients, Violation};

use crate::client_history::{Asked, ClientHistory};

type Checker = Online<Keyed<Register<u64>, u64>>;

/// A read, or a write of `value`.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    pub client: u64,
    pub key: u64,
    pub value: Option<u64>,
    pub began: Duration,
}

/// The end of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Written,
    Read(u64),
    /// The operation had no effect.
    Refused,
    /// The operation may still take effect.
    Unknown,
}

/// The operations of a run. The timer of a client's pause has the client's number as its token, and
/// higher tokens are the timeouts of requests.
#[derive(Debug)]
pub struct Registers {
    pub clients: u64,
    /// After this time, a client gives up on a request.
    timeout: Duration,
    open: BTreeMap<RequestId, (Operation, Option<OperationId>)>,
    /// `None` if the keys are not registers.
    checker: Option<Checker>,
    pub history: ClientHistory,
    /// The number of writes that have begun. The next one writes the next number.
    pub writes: u64,
    pub written: u64,
    pub read: u64,
}

impl Registers {
    pub fn new(clients: u64, timeout: Duration, is_checked: bool) -> Self {
        let checker =
            is_checked.then(|| Checker::new(Keyed::new(Register { initial: 0 }), Limits::default()));
        let history = ClientHistory::new(Object::Register, Some(Datum::Integer(0)));
        Registers {
            clients,
            timeout,
            open: BTreeMap::new(),
            checker,
            history,
            writes: 0,
            written: 0,
            read: 0,
        }
    }

    /// The next operation of a client.
    pub fn next(&mut self, client: u64, key: u64, is_write: bool, began: Duration) -> Operation {
        self.writes += u64::from(is_write);
        Operation { client, key, value: is_write.then_some(self.writes), began }
    }

    /// Sends the command of an operation, and starts its timeout.
    pub fn send<M: Machine>(
        &mut self,
        operation: Operation,
        to: NodeId,
        command: M::Command,
        clients: &mut Clients<M>,
    ) {
        let Operation { client, key, value, began } = operation;
        let id = clients.send(client, to, command);
        clients.after(self.timeout, self.clients + id.0);
        self.history.asks(began, client, id.0, || Asked {
            function: if value.is_some() { "write" } else { "read" },
            key: Some(Datum::Integer(key as i64)),
            value: value.map_or(Datum::Nil, |value| Datum::Integer(value as i64)),
        });
        let input = At { key, input: value.map_or(RegisterInput::Read, RegisterInput::Write) };
        let invoked =
            self.checker.as_mut().and_then(|checker| checker.invoke(Client(client), began, input).ok());
        self.open.insert(id, (operation, invoked));
    }

    /// The client whose timer has fired, unless it is the timeout of an answered request.
    pub fn due(&mut self, token: u64, now: Duration) -> Result<Option<u64>, Violation> {
        let Some(id) = token.checked_sub(self.clients) else { return Ok(Some(token)) };
        Ok(self.end(RequestId(id), Outcome::Unknown, now, None)?.map(|operation| operation.client))
    }

    /// Ends a request, and checks the history. Returns its operation, if that was still open.
    pub fn end(
        &mut self,
        id: RequestId,
        outcome: Outcome,
        now: Duration,
        from: Option<NodeId>,
    ) -> Result<Option<Operation>, Violation> {
        let Some((operation, invoked)) = self.open.remove(&id) else { return Ok(None) };
        self.written += u64::from(outcome == Outcome::Written);
        self.read += u64::from(matches!(outcome, Outcome::Read(_)));
        match outcome {
            Outcome::Written => self.history.answers(now, id.0, || Datum::Nil),
            Outcome::Read(value) => self.history.answers(now, id.0, || Datum::Integer(value as i64)),
            Outcome::Refused => self.history.fails(now, id.0),
            Outcome::Unknown => self.history.gives_up(now, id.0),
        }
        if let Some((checker, invoked)) = self.checker.as_mut().zip(invoked) {
            let ended = match outcome {
                Outcome::Written => checker.complete(invoked, now, RegisterOutput::Written),
                Outcome::Read(value) => checker.complete(invoked, now, RegisterOutput::Value(value)),
                Outcome::Refused => checker.refuse(invoked),
                Outcome::Unknown => checker.abandon(invoked),
            };
            ended.map_err(|error| Violation::new("linearizability", from, error.to_string()))?;
            linearizable(checker.verdict(), from)?;
        }
        Ok(Some(operation))
    }

    /// Checks the whole history at the end of a run.
    pub fn finish(&mut self) -> Result<(), Violation> {
        self.checker.take().map_or(Ok(()), |checker| linearizable(checker.finish(), None))
    }

    pub fn exercised(&self) -> [(&'static str, u64); 3] {
        [
            ("client.operations", self.written + self.read),
            ("client.written", self.written),
            ("client.read", self.read),
        ]
    }
}

/// The number that a client has written as text.
pub fn number(bytes: &[u8]) -> u64 {
    String::from_utf8_lossy(bytes).parse().unwrap_or(u64::MAX)
}

fn linearizable(verdict: Verdict, from: Option<NodeId>) -> Result<(), Violation> {
    let Verdict::Violation(violation) = verdict else { return Ok(()) };
    Err(Violation::new("linearizability", from, violation.to_string()))
}
