//! Money transfers: an example application for snapshots.
//!
//! # The problem
//!
//! A snapshot is right if the system could have been in the recorded state. With money this is easy
//! to check: whatever is transferred, the total stays the same (the single-token system of Chandy
//! and Lamport 1985, section 2.2, with more than one coin).
//!
//! # The rules
//!
//! Each node has a balance and a number of transfers to make. From time to time it sends a part of
//! its balance to a peer. A transfer may contain a task to make a further one, so nodes that had
//! finished become active again, as in a diffusing computation (Dijkstra and Scholten 1980), until
//! no tasks are left. A node is *active* while it has transfers to make.
//!
//! Some transfers are *logged*: the new balance is written first, and the money is sent when the
//! write is durable. Other transfers are sent at once.
//!
//! # What is guaranteed
//!
//! The balances and the money in transit always add up to the initial total. Every computation
//! ends, because a task can be handed on only a limited number of times.
//!
//! # What is assumed
//!
//! Messages arrive exactly once, and processes do not crash.
//!
//! # What it costs
//!
//! One message per transfer, and one write per logged transfer.
//!
//! # What is left out
//!
//! All other functions of a bank. The database has transactions.

use alloc::vec::Vec;
use core::ops::RangeInclusive;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, View};

use super::chandy_lamport::Recordable;
use super::stable_property::Activity;

#[allow(deprecated)]
pub use crate::released::Setting;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// The initial state and the options of a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The nodes that it may send to, at least one.
    pub peers: Vec<NodeId>,
    /// The initial balance.
    pub balance: u64,
    /// The transfers to make. Each number says how often the task may be handed on.
    pub tasks: Vec<u32>,
    /// Time between two transfers.
    pub pace: RangeInclusive<Duration>,
    /// One in this many transfers is logged; zero: none.
    pub logged_one_in: u32,
}

/// Money for the receiver, possibly with a task.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Transfer {
    /// It has left the sender's balance, and is not yet in the receiver's.
    pub amount: u64,
    /// A task to make a transfer, and how often it may be handed on.
    pub task: Option<u32>,
}

/// A command to transfer money now.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Pay {
    /// The receiver.
    pub to: NodeId,
    /// The amount, at most the balance.
    pub amount: u64,
    /// Whether to log the balance first.
    pub logged: bool,
}

/// The recorded state of a node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Account {
    /// The money that the node had, without transfers on their way to it.
    pub balance: u64,
    /// The number of transfers that it still has to make.
    pub tasks: usize,
}

impl Activity for Account {
    fn is_active(&self) -> bool {
        self.tasks > 0
    }
}

/// A node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Transfers {
    config: Config,
    balance: u64,
    /// The transfers still to make, as in [`Config::tasks`].
    tasks: Vec<u32>,
}

impl Transfers {
    /// A node in its initial state.
    pub fn new(config: Config) -> Self {
        Transfers { balance: config.balance, tasks: config.tasks.clone(), config }
    }

    /// The money that this node has, without transfers on their way to it.
    pub fn balance(&self) -> u64 {
        self.balance
    }

    fn pay(&mut self, to: NodeId, amount: u64, task: Option<u32>, logged: bool, fx: &mut Effects<'_, Self>) {
        let amount = amount.min(self.balance);
        self.balance -= amount;
        let transfer = Transfer { amount, task };
        if logged {
            let ticket = fx.write(self.balance);
            fx.hold(ticket, |fx| fx.send(to, transfer));
        } else {
            fx.send(to, transfer);
        }
    }

    fn make_transfer(&mut self, fx: &mut Effects<'_, Self>) {
        // `task` says how often the task may still be handed on. At 0 the transfer carries none.
        let Some(task) = self.tasks.pop() else { return };
        let index = fx.choose("receiver", self.config.peers.len() as u32);
        let share = u64::from(fx.choose("percent", 101));
        let amount = (u128::from(self.balance) * u128::from(share) / 100) as u64;
        let logged = self.config.logged_one_in > 0 && fx.choose("logged", self.config.logged_one_in) == 0;
        self.pay(self.config.peers[index as usize], amount, task.checked_sub(1), logged, fx);
        self.arm_next_transfer(fx);
    }

    fn arm_next_transfer(&self, fx: &mut Effects<'_, Self>) {
        if !self.tasks.is_empty() {
            fx.arm((), self.config.pace.clone());
        }
    }
}

impl Recordable for Transfers {
    type State = Account;

    fn record(&self) -> Account {
        Account { balance: self.balance, tasks: self.tasks.len() }
    }
}

impl Machine for Transfers {
    type Message = Transfer;
    type Timer = ();
    type Command = Pay;
    /// The balance after the payment.
    type Reply = u64;
    type Event = Never;
    /// The balance after a logged transfer. It is never read back.
    type Write = u64;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { reliable: true, ..Needs::NONE };

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Start { .. } => self.arm_next_transfer(fx),
            Input::Fire(()) => self.make_transfer(fx),
            Input::Receive { message: Transfer { amount, task }, .. } => {
                self.balance = self.balance.saturating_add(amount);
                if let Some(task) = task {
                    self.tasks.push(task);
                    // The node was passive, so no timer is running.
                    if self.tasks.len() == 1 {
                        self.arm_next_transfer(fx);
                    }
                }
            }
            Input::Command { id, command: Pay { to, amount, logged } } => {
                self.pay(to, amount, None, logged, fx);
                fx.reply(id, self.balance);
            }
            Input::Durable(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.show("balance", self.balance);
        view.list("tasks", &self.tasks);
    }
}
