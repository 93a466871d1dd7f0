//! The workload of mutual exclusion: each process has a client that repeatedly enters, leaves and
//! pauses.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use synod_check::format::{Datum, Object};
use synod_machine::{Machine, NodeId};
use synod_protocols::mutex::{Command, Reply};
use synod_sim::{ALL_STARTED, Clients, Plan};

use crate::client_history::{Asked, ClientHistory};
use crate::entry::*;

/// The action of a client when its timer fires, in the two lowest bits of the timer's token.
const ASK: u64 = 0;
const LEAVE: u64 = 1;
const ASK_AGAIN: u64 = 2;

/// A client repeats its request after this time without an answer, if processes may crash.
const ANSWER_MAX: Duration = ms(200);

/// The clients.
#[derive(Clone, Debug)]
pub struct Workload {
    /// The numbers of the processes that have a client.
    pub nodes: RangeInclusive<u64>,
    hold: Duration,
    think: Duration,
    /// Whether clients repeat their commands, because processes may crash and forget them.
    pub asks_again: bool,
    /// The clients that wait for an answer, and since when.
    waiting: BTreeMap<NodeId, Duration>,
    /// The latest time in the history.
    latest: Duration,
    /// The number of commands to enter.
    pub asked: u64,
    /// The number of entries.
    pub entered: u64,
    /// The number of refused commands.
    pub refused: u64,
    /// The operations on the lock.
    pub client_history: ClientHistory,
}

impl Workload {
    /// Clients at these processes, which stay inside for `hold` and pause for at most `think`.
    pub fn new(nodes: RangeInclusive<u64>, hold: Duration, think: Duration) -> Self {
        Workload {
            nodes,
            hold,
            think,
            asks_again: false,
            waiting: BTreeMap::new(),
            latest: Duration::ZERO,
            asked: 0,
            entered: 0,
            refused: 0,
            client_history: ClientHistory::new(Object::Lock, None),
        }
    }

    /// The clients of a hunt.
    pub fn drawn(plan: &Plan, settings: &Settings) -> Self {
        Workload::new(1..=plan.nodes, settings.duration("hold"), settings.duration("think"))
    }

    /// Starts the clients. Each pauses before its first command.
    pub fn begin<M: Machine<Command = Command>>(&mut self, clients: &mut Clients<M>) {
        for node in self.nodes.clone() {
            let pause = ALL_STARTED + clients.draw.duration(Duration::ZERO, self.think);
            clients.after(pause, token(NodeId(node), ASK));
            if self.asks_again {
                clients.after(ALL_STARTED + ANSWER_MAX, token(NodeId(node), ASK_AGAIN));
            }
        }
    }

    /// The pause of a client, or its time in the critical section, is over.
    pub fn on_timer<M: Machine<Command = Command>>(&mut self, token: u64, clients: &mut Clients<M>) {
        let (node, kind, now) = (NodeId(token >> 2), token & 3, clients.now().since_start());
        if kind != ASK_AGAIN {
            self.note(node, kind, now);
        }
        match kind {
            ASK => {
                self.asked += 1;
                self.waiting.insert(node, now);
                clients.send(node.0, node, Command::Enter);
            }
            ASK_AGAIN => {
                if let Some(since) = self.waiting.get_mut(&node).filter(|since| **since + ANSWER_MAX <= now) {
                    *since = now;
                    clients.send(node.0, node, Command::Enter);
                }
                clients.after(ANSWER_MAX, token);
            }
            _ => {
                clients.send(node.0, node, Command::Leave);
                let pause = clients.draw.duration(Duration::ZERO, self.think);
                clients.after(pause, self::token(node, ASK));
            }
        }
    }

    fn note(&mut self, node: NodeId, kind: u64, at: Duration) {
        let function = if kind == ASK { "acquire" } else { "release" };
        self.latest = self.latest.max(at);
        let owner = Datum::Integer(node.0 as i64);
        self.client_history.asks(at, node.0, token(node, kind), || Asked::new(function, owner));
    }

    /// A process has entered or left its critical section.
    pub fn passed(&mut self, node: NodeId, is_inside: bool, at: Duration) {
        let kind = if is_inside { ASK } else { LEAVE };
        // An entry need not have been requested by one of these clients.
        self.note(node, kind, at);
        self.client_history.answers(at, token(node, kind), || Datum::Nil);
    }

    /// A process has crashed in its critical section, which frees the lock.
    pub fn crashed_inside(&mut self, node: NodeId) {
        self.passed(node, false, self.latest);
    }

    /// A client has entered or was refused.
    pub fn on_reply<M: Machine<Command = Command>>(
        &mut self,
        from: NodeId,
        reply: Reply,
        clients: &mut Clients<M>,
    ) {
        match reply {
            // This answers a repeated command, and the client has been inside already.
            Reply::Entered if self.asks_again && !self.waiting.contains_key(&from) => {
                clients.send(from.0, from, Command::Leave);
            }
            Reply::Entered => {
                self.waiting.remove(&from);
                self.entered += 1;
                clients.after(self.hold, token(from, LEAVE));
            }
            Reply::Refused => {
                self.refused += 1;
                // A repeated command is refused while the process still waits for the first.
                if !self.asks_again {
                    self.client_history.fails(clients.now().since_start(), token(from, ASK));
                }
            }
        }
    }
}

fn token(node: NodeId, kind: u64) -> u64 {
    node.0 << 2 | kind
}
