//! What all tasks of a run share, and the troubles that are added to the faults of its plan.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use synod_database::move_state::{MoveState, Phase};
use synod_database::moving::{MoveConfig, Progress};
use synod_database::node::{Command, Reply};
use synod_machine::{Mono, NodeId};
use synod_sim::{Stream, Violation};

use super::etcd::{Etcd, MEMBERS};
use super::history::StoreView;
use super::judge::{Judge, Verdict};
use super::tasks::{Schedule, Signal};
use crate::mechanism::shorthand::Tally;

/// A fault that the simulator's network does not know.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    /// etcd has no leader.
    Election,
    /// A member of etcd has crashed.
    Down(u64),
    /// A member of etcd is cut off from the others.
    Behind(u64),
    /// Nothing passes between a member of Synod and etcd.
    Cut(NodeId),
    /// Many requests to etcd and answers are late or lost.
    Congestion,
    /// etcd answers, but its watches send nothing, as during a large revision.
    SlowWatches,
    /// A member of Synod reaches only etcd.
    Isolated(NodeId),
    /// The tasks of a member of Synod stand still.
    Paused(NodeId),
}

/// The place for a value that another task supplies.
pub type Slot<T> = Rc<Cell<Option<T>>>;

/// One process of a member of Synod, as its driver sees it.
pub struct Process {
    pub node: NodeId,
    pub applied: RefCell<(Progress, StoreView)>,
    /// The term in which it leads.
    pub leads_in: Cell<Option<u64>>,
    pub current_at: Cell<Option<Mono>>,
    pub commands: RefCell<Vec<(Command, Slot<Reply>)>>,
    pub has_ended: Cell<bool>,
    /// Raised for each change of these, and for each reply.
    pub changed: Signal,
}

#[derive(Default)]
pub struct Weather {
    /// When each trouble ends.
    pub troubles: BTreeMap<Trouble, Duration>,
    /// The members whose power is about to fail.
    pub restarts: Vec<NodeId>,
    /// Whether a fault has occurred.
    pub has_begun: bool,
    pub is_healed: bool,
}

pub struct Shared {
    pub config: MoveConfig,
    /// The longest usual delay on the way to etcd.
    pub latency: Duration,
    /// The longest time that the leader needs for a page of a snapshot.
    pub page_time: Duration,
    /// The changes after which a page ends with its revision.
    pub page_changes_max: usize,
    /// Whether a primary has no room for compacted history.
    pub is_short_of_room: bool,
    pub schedule: Schedule,
    pub draw: RefCell<Stream>,
    pub etcd: RefCell<Etcd>,
    pub etcd_changed: Signal,
    pub processes: RefCell<BTreeMap<NodeId, Rc<Process>>>,
    pub saved_copies: RefCell<BTreeMap<NodeId, StoreView>>,
    pub weather: RefCell<Weather>,
    pub judge: RefCell<Judge>,
    pub violation: Cell<Option<Violation>>,
    pub tally: RefCell<Tally>,
}

impl Shared {
    pub fn now(&self) -> Duration {
        self.schedule.now()
    }

    pub fn below(&self, end: u64) -> u64 {
        self.draw.borrow_mut().below(end)
    }

    pub fn one_in(&self, cases: u64) -> bool {
        self.below(cases) == 0
    }

    pub fn up_to(&self, most: Duration) -> Duration {
        self.draw.borrow_mut().duration(most / 100, most)
    }

    pub async fn rest(&self, most: Duration) {
        self.schedule.sleep(self.up_to(most)).await;
    }

    pub fn count(&self, name: &'static str) {
        self.tally.borrow_mut().add(name);
    }

    /// The state after all committed entries.
    pub fn state(&self) -> Arc<MoveState> {
        self.judge.borrow().state()
    }

    pub fn phase(&self) -> Phase {
        self.state().phase
    }

    /// Keeps the first violation.
    pub fn report(&self, verdict: Verdict) {
        self.violation.set(self.violation.take().or(verdict.err()));
    }

    /// Acts on etcd, and lets the judge and the watches see the result.
    pub fn at_etcd<T>(&self, act: impl FnOnce(&mut Etcd, Duration) -> T) -> T {
        let result = act(&mut self.etcd.borrow_mut(), self.now());
        self.report(self.judge.borrow_mut().observe(&self.etcd.borrow(), self.now()));
        self.etcd_changed.raise();
        result
    }

    pub fn any_process(&self) -> Option<Rc<Process>> {
        let processes = self.processes.borrow();
        processes.values().nth(self.below(processes.len().max(1) as u64) as usize).cloned()
    }

    pub fn is_healed(&self) -> bool {
        self.weather.borrow().is_healed
    }

    pub fn is_rough(&self) -> bool {
        self.weather.borrow().has_begun && !self.is_healed()
    }

    /// Whether all faults and troubles have ended.
    pub fn is_quiet(&self) -> bool {
        self.is_healed() && self.weather.borrow().troubles.values().all(|end| *end <= self.now())
    }

    /// Whether the clients may see the source's other history, which no judge knows.
    pub fn has_two_histories(&self) -> bool {
        self.etcd.borrow().is_replaced && self.judge.borrow().etcd_leads()
    }

    pub fn end_of(&self, trouble: Trouble) -> Duration {
        self.weather.borrow().troubles.get(&trouble).copied().unwrap_or_default()
    }

    pub fn has(&self, trouble: Trouble) -> bool {
        self.end_of(trouble) > self.now()
    }

    pub fn etcd_has_leader(&self) -> bool {
        !self.has(Trouble::Election) && !self.etcd.borrow().is_lost
    }

    /// Draws a trouble of etcd, or of a member's way to it.
    pub fn any_trouble(&self, node: NodeId) -> Trouble {
        use Trouble::*;
        let member = self.below(MEMBERS);
        *self.draw.borrow_mut().pick(&[
            Election,
            Down(member),
            Behind(member),
            Cut(node),
            Congestion,
            SlowWatches,
        ])
    }

    pub async fn suffer(&self, trouble: Trouble, time: Duration) {
        if self.is_healed() || self.has(trouble) {
            return;
        }
        self.count("fault.added to the plan");
        // Long enough for a copy to fall behind, or to be overtaken.
        let time = if matches!(trouble, Trouble::SlowWatches | Trouble::Cut(_)) { time * 2 } else { time };
        self.weather.borrow_mut().troubles.insert(trouble, self.now() + time);
        if let Trouble::Behind(member) = trouble {
            self.at_etcd(|etcd, _| etcd.behind.insert(member, etcd.agreed.clone()));
        }
        self.schedule.sleep(time).await;
        self.at_etcd(|etcd, now| match trouble {
            Trouble::Election => etcd.elect(now),
            Trouble::Behind(member) => drop(etcd.behind.remove(&member)),
            _ => {}
        });
    }

    /// Aims a fault at the step that a leader has just begun, since few others would hit it.
    pub async fn ambush(self: Rc<Self>, leader: NodeId) {
        self.rest(self.latency * 8).await;
        let trouble = match self.below(5) {
            0 => return self.weather.borrow_mut().restarts.push(leader),
            1 => Trouble::Isolated(leader),
            2 => Trouble::Paused(leader),
            _ => self.any_trouble(leader),
        };
        self.suffer(trouble, self.up_to(self.config.unit * 6)).await;
    }
}
