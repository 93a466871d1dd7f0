//! The timers of clients, watchers, the operator, the administrator, the planner and the drivers.

use std::time::Duration;

use synod_database::node::Node;
use synod_machine::NodeId;
use synod_sim::{Clients, Violation};

use super::{BEFORE_THE_END, DatabaseSubject};
use crate::mechanism::database::clients::NextTimer;
use crate::mechanism::database::driver::NOTE_EVERY;
use crate::mechanism::database::properties::LIVENESS;
use crate::mechanism::database::shards::planner::{LOOK_EVERY, survives_loss};

/// How often a client at least checks whether its connection is broken.
const WAIT_MAX: Duration = Duration::from_millis(100);
/// How long a probe of a divided keyspace waits for an answer.
const PROBE_PATIENCE: Duration = Duration::from_secs(9);
/// How often recovery is checked for its time limit.
const RECOVERY_CHECK_EVERY: Duration = Duration::from_millis(500);

/// The kinds of client timers, in the upper bits of a token.
mod token {
    pub const THINK: u64 = 0;
    pub const TIMEOUT: u64 = 1;
    pub const STREAM: u64 = 2;
    pub const RECOVERY: u64 = 3;
    pub const OPERATOR: u64 = 4;
    pub const ADMINISTRATOR: u64 = 5;
    pub const TICK: u64 = 6;
    pub const PLANNER: u64 = 16;

    /// The token for number `index` in its round.
    pub fn of(kind: u64, index: usize, round: u32) -> u64 {
        kind << 56 | (index as u64) << 32 | u64::from(round)
    }
}

impl DatabaseSubject {
    /// Sets the first timers of a run.
    pub(super) fn start_timers(&mut self, clients: &mut Clients<Node>) {
        self.start_clients(clients);
        clients.after(NOTE_EVERY, token::of(token::TICK, 0, 0));
        for index in 0..self.watchers.len() {
            let pause = Duration::from_millis(clients.draw.between(1, 3_000));
            clients.after(pause, token::of(token::STREAM, index, 0));
        }
        if self.operator.has_work() {
            clients.after(Duration::from_millis(200), token::of(token::OPERATOR, 0, 0));
        }
        if self.planner.is_some() {
            clients.after(LOOK_EVERY, token::of(token::PLANNER, 0, 0));
        }
        if self.administrator.has_work() {
            clients.after(Duration::from_millis(50), token::of(token::ADMINISTRATOR, 0, 0));
        }
    }

    /// Sets the first timer of every client.
    pub(super) fn start_clients(&self, clients: &mut Clients<Node>) {
        for index in 0..self.pool.len() {
            let pause = Duration::from_millis(clients.draw.between(1, 500));
            self.set_timer(index, NextTimer::Think(pause, self.pool.round(index)), clients);
        }
    }

    /// Sets the timer that ends a recovery which takes too long.
    pub(super) fn await_recovery(clients: &mut Clients<Node>) {
        clients.after(RECOVERY_CHECK_EVERY, token::of(token::RECOVERY, 0, 0));
    }

    /// Handles a timer.
    pub(super) fn fire(&mut self, token: u64, clients: &mut Clients<Node>) -> Result<(), Violation> {
        let (kind, index, round) = (token >> 56, (token >> 32 & 0xff_ffff) as usize, token as u32);
        match kind {
            token::THINK => {
                if self.pool.round(index) == round {
                    self.act(index, clients);
                }
            }
            token::TIMEOUT => {
                let is_probe = self.planner.is_some() && self.recovery.is_some();
                let patience = if is_probe { PROBE_PATIENCE } else { self.config.load.patience };
                let timer = self.pool.check_timeout(index, round, patience, &self.oracle, clients)?;
                self.set_timer(index, timer, clients);
            }
            token::STREAM => {
                let targets = self.targets();
                let next = self.watchers.tick(index, &self.oracle, &targets, clients);
                clients.after(next, token);
            }
            token::OPERATOR => {
                if self.recovery.is_none() {
                    let waits = self.operator.next_removal().is_some_and(|id| !self.may_lose(Some(id)));
                    let pause = if waits { LOOK_EVERY } else { self.operator.act(clients) };
                    clients.after(pause, token);
                }
            }
            token::PLANNER => {
                let usable = self.usable();
                if let (Some(planner), Some(map)) = (&mut self.planner, self.oracle.shard_map()) {
                    if !(self.log.is_some() && self.is_restored_whole) {
                        planner.act(map, &usable, self.recovery.is_some(), clients);
                    }
                    clients.after(LOOK_EVERY, token);
                }
            }
            token::TICK => {
                self.is_tick_due = true;
                clients.after(NOTE_EVERY, token);
            }
            token::ADMINISTRATOR => {
                if self.recovery.is_none()
                    && let Some(pause) = self.administrator.act(&self.operator.members, clients)
                {
                    clients.after(pause, token);
                }
            }
            _ => {
                if let Some(recovery) = &self.recovery
                    && clients.now().since_start() >= recovery.ends
                {
                    let sentence = format!(
                        "all faults ended {:?} ago, and {}",
                        self.heal.saturating_sub(BEFORE_THE_END),
                        recovery.obstacle
                    );
                    return Err(Violation::new(LIVENESS, recovery.survivors.clone(), sentence));
                }
                clients.after(RECOVERY_CHECK_EVERY, token);
            }
        }
        Ok(())
    }

    /// Starts a client's next operations.
    pub(super) fn act(&mut self, index: usize, clients: &mut Clients<Node>) {
        let draining = self.recovery.is_some();
        let admits = |node, command: &_| self.maintainers.admits(node, command, &self.oracle);
        let timer = self.pool.act(index, &self.config.load, draining, &self.oracle, admits, clients);
        self.set_timer(index, timer, clients);
    }

    /// Sets a client's next timer.
    pub(super) fn set_timer(&self, index: usize, timer: NextTimer, clients: &mut Clients<Node>) {
        match timer {
            NextTimer::Think(pause, round) => clients.after(pause, token::of(token::THINK, index, round)),
            NextTimer::Wait(round) => {
                let pause = self.config.load.patience.min(WAIT_MAX);
                clients.after(pause, token::of(token::TIMEOUT, index, round));
            }
            NextTimer::Nothing => {}
        }
    }

    /// Whether the shards survive the loss of one member: of `leaving`, or else of any.
    pub(super) fn may_lose(&self, leaving: Option<NodeId>) -> bool {
        self.oracle.shard_map().is_none_or(|map| survives_loss(map, &self.usable(), leaving))
    }

    /// The members that can hold shards, as far as an operator knows.
    fn usable(&self) -> Vec<NodeId> {
        let mut members = self.targets();
        members.retain(|node| self.driver.is_current(*node) && !self.driver.has_lost_data(*node));
        members
    }

    fn targets(&self) -> Vec<NodeId> {
        match &self.recovery {
            Some(recovery) if !recovery.survivors.is_empty() => recovery.survivors.clone(),
            _ => self.operator.members.clone(),
        }
    }
}
