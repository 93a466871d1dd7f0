//! [`Register`]: the history of a log's clients, as operations on a register.
//!
//! A replicated log can implement any object. The simplest one is a register, to which each command
//! of the log writes its content. Some mechanisms answer a proposal when it is in a leader's log,
//! where it can still be lost. So as a write, it ends when its value is chosen, or when another one
//! is chosen in its place. A read is answered with a slot, and returns the value of the last
//! command up to there.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_check::format::{Datum, Object};
use synod_machine::{NodeId, RequestId};
use synod_protocols::consensus::replicated_log::{Answer, Entry, Report, Slot, Value};

use crate::client_history::{Asked, ClientHistory};

/// The register, with the history of its clients.
#[derive(Debug)]
pub struct Register {
    pub client_history: ClientHistory,
    /// The ballots of chosen values, by slot.
    ballots: BTreeMap<Slot, u64>,
    /// The value that each chosen command wrote.
    written: BTreeMap<Slot, Datum>,
    chosen: Slot,
    /// The proposals that are in a leader's log, with their ballots.
    proposed: BTreeMap<(Slot, RequestId), u64>,
}

impl Default for Register {
    fn default() -> Self {
        Register {
            client_history: ClientHistory::new(Object::Register, None),
            ballots: BTreeMap::new(),
            written: BTreeMap::new(),
            chosen: Slot(0),
            proposed: BTreeMap::new(),
        }
    }
}

impl Register {
    /// A client sends a command to a node, or a read if there is none.
    pub fn invoked(&mut self, at: Duration, node: NodeId, id: RequestId, command: Option<&[u8]>) {
        self.client_history.asks(at, node.0, id.0, || match command {
            Some(command) => Asked::new("write", datum(command)),
            None => Asked::new("read", Datum::Nil),
        });
    }

    /// A node answers.
    pub fn answered(&mut self, at: Duration, id: RequestId, answer: Answer) {
        if !self.client_history.is_open(id.0) {
            return;
        }
        match answer {
            Answer::Chosen(_) => self.client_history.answers(at, id.0, || Datum::Nil),
            Answer::Proposed { slot, ballot } => {
                self.proposed.insert((slot, id), ballot);
            }
            Answer::ReadAt(slot) => {
                let last = self.written.range(..=slot).next_back();
                let value = last.map_or(Datum::Nil, |(_, value)| value.clone());
                self.client_history.answers(at, id.0, || value);
            }
            // The node lost its leadership meanwhile, so the command may have been proposed.
            Answer::Unknown => self.client_history.gives_up(at, id.0),
            Answer::NotLeader(_) | Answer::Refused => self.client_history.fails(at, id.0),
            Answer::Done => {}
        }
    }

    /// Records the values that a node reports as chosen.
    pub fn reported(&mut self, at: Duration, report: &Report) {
        let Report::Chosen(entries) = report else { return };
        if !self.client_history.is_kept() || entries.iter().all(|entry| entry.slot <= self.chosen) {
            return;
        }
        for Entry { slot, ballot, value } in entries {
            self.ballots.insert(*slot, *ballot);
            if let Value::Commands(commands) = value
                && let Some(last) = commands.last()
            {
                self.written.insert(*slot, datum(last));
            }
            self.chosen = self.chosen.max(*slot);
        }
        let later = self.proposed.split_off(&(self.chosen.next(), RequestId(0)));
        for ((slot, id), ballot) in std::mem::replace(&mut self.proposed, later) {
            if self.ballots.get(&slot) == Some(&ballot) {
                self.client_history.answers(at, id.0, || Datum::Nil);
            } else {
                self.client_history.fails(at, id.0);
            }
        }
    }
}

fn datum(bytes: &[u8]) -> Datum {
    let text = String::from_utf8_lossy(bytes);
    text.parse().map_or_else(|_| Datum::text(&text), Datum::Integer)
}
