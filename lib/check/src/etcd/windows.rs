//! Judges a run while it is running, window by window, with bounded memory.
//!
//! # The problem
//! Checking a whole run needs the whole run in memory. [`Online`](crate::linearizability::Online)
//! does not, but it waits for each operation without a known outcome, and a client that gave up
//! never reports one. If the observer sees the store's own history, as a simulator does, more can
//! be dropped.
//!
//! # The rule
//! Revisions never decrease. So a linearizable store gives an operation no lower revision than any
//! response that arrived before its invocation; this is the operation's *floor*. Let F be the
//! lowest floor of all operations in flight. Every later response has a revision of at least F, or
//! is wrong. So the completed operations are judged together, with those in flight as open ones.
//! Afterwards those with revisions up to F can be dropped, and the next window starts from the
//! store at F, which the history of the store provides. The dropped operations constrain none of
//! the kept ones, because they precede them by revision. If real time contradicts that order (a
//! kept operation returned before the invocation of a dropped one), both were present when the
//! later one completed, and were judged together.
//!
//! An operation that its client *gave up* has no floor; otherwise a lost operation would stop
//! everything from being dropped. It may be dropped too, on one condition: the observer of the
//! store reports it with its response at the moment when it takes effect. Its revision is the
//! newest one then, and so above F. An operation that is never reported has not taken effect, since
//! the history of the store is complete.
//!
//! Two more things are judged. Reads at old revisions are compared with the retained history of the
//! store, which is bounded. The changes themselves must also have consecutive revisions,
//! until the keyspace is divided ([`Windows::allow_skips_after`]).
//!
//! # Why a window can end at any time
//! Usually a window may only end at a *quiescent point*, where no operation is open, since an open
//! operation may take effect before or after it. A loaded store has no such point. But here each
//! response has a revision, which is its position in the total order. So a cut by revision
//! separates even operations that overlap in time.
//!
//! # What it costs
//! Memory holds the operations of one window, those in flight, and the keys of the store, so it
//! does not grow with the run. A window ends when it has its size and at least half of its
//! operations are new. So if a slow client keeps F low, an operation is judged a few times, and not
//! once for each following window.
//!
//! # What is left out
//! Watches and leases, which have checks of their own in the parent module.

use std::collections::BTreeMap;
use std::time::Duration;

use super::retained_history::RetainedHistory;
use super::{
    Change, OldRead, PropertyViolation, StoreHistory, acknowledged_writes, acknowledged_writes_survive,
    revisions_skip_only_after,
};
use crate::history::{Client, History, Operation, OperationId};
use crate::linearizability::{Limits, check_within};
use crate::specification::KeyValue;
use crate::specification::key_value::{Answer, Pair, Request, Store};
use crate::verdict::Verdict;

/// The most changes that are retained for reads of old revisions.
const PAST_CHANGES_MAX: usize = 40_000;

/// A run that is judged window by window. Events must be given in the order in which they happened.
#[derive(Clone, Debug)]
pub struct Windows {
    /// The store at the beginning of the window.
    base: Store,
    /// The changes of the store since then.
    history: StoreHistory,
    /// The retained history for reads of old revisions.
    past: RetainedHistory,
    /// Operations in flight, and those that were given up, which have no floor.
    open: BTreeMap<OperationId, Open>,
    /// Operations that completed at a revision above the base's, or in this window.
    ended: Vec<Operation<Request, Answer>>,
    /// How many of these were judged already.
    judged: usize,
    /// The highest revision of any response.
    newest: u64,
    /// Revisions above this one may be skipped.
    dense_until: u64,
    next: u64,
    size: usize,
    limits: Limits,
    counts: Counts,
}

/// The amount of history that was judged, and the cost of judging it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Windows that were judged.
    pub windows: u64,
    /// Operations that were judged, each counted once.
    pub operations: u64,
    /// The most operations that were held at one time.
    pub held_max: usize,
    /// Windows in which the search met its limits.
    pub unexplained: u64,
    /// Reads of old revisions that were judged.
    pub old_reads: u64,
    /// Reads of revisions older than the retained history.
    pub old_reads_unjudged: u64,
}

#[derive(Clone, Debug)]
struct Open {
    client: Client,
    invoked: Duration,
    request: Request,
    /// `None` once its client has given up.
    floor: Option<u64>,
}

impl Windows {
    /// A run that begins with an empty store. A window is judged when at least this many operations
    /// have ended in it.
    pub fn new(size: usize, limits: Limits) -> Self {
        Self {
            base: Store::default(),
            history: StoreHistory::new(Vec::new()),
            past: RetainedHistory::new(PAST_CHANGES_MAX),
            open: BTreeMap::new(),
            ended: Vec::new(),
            judged: 0,
            newest: 1,
            dense_until: u64::MAX,
            next: 0,
            size: size.max(1),
            limits,
            counts: Counts::default(),
        }
    }

    /// The keyspace was divided into shards at this revision, so later ones may be skipped.
    pub fn allow_skips_after(&mut self, revision: u64) {
        self.dense_until = self.dense_until.min(revision);
    }

    /// Records an invocation. A client that continues without a response counts as a new client
    /// from then on.
    pub fn invoke(&mut self, client: Client, invoked: Duration, request: Request) -> OperationId {
        let id = OperationId(self.next);
        self.next += 1;
        self.open.insert(id, Open { client, invoked, request, floor: Some(self.newest) });
        self.counts.held_max = self.counts.held_max.max(self.held());
        id
    }

    /// The client gives up: the operation takes effect when [`complete`](Self::complete) is called,
    /// or never.
    pub fn give_up(&mut self, id: OperationId) {
        if let Some(open) = self.open.get_mut(&id) {
            open.floor = None;
        }
    }

    /// The operation did not take effect, and never will.
    pub fn refuse(&mut self, id: OperationId) {
        self.open.remove(&id);
    }

    /// The store was changed. If this change decides an operation, pass that operation's response
    /// afterwards.
    pub fn changed(&mut self, change: Change) {
        self.past.changed(change.clone());
        self.history.changes.push(change);
    }

    /// The operation was answered, or, if its client has given up, decided.
    ///
    /// # Errors
    /// A sentence that describes the violation in the window that this response ended, with the
    /// broken promise.
    pub fn complete(&mut self, id: OperationId, at: Duration, answer: Answer) -> Result<(), WindowError> {
        let Some(Open { client, invoked, request, .. }) = self.open.remove(&id) else { return Ok(()) };
        self.newest = self.newest.max(answer.revision);
        self.ended.push(Operation::returned(client, invoked, at, request, answer));
        let new = self.ended.len() - self.judged;
        if new < self.size || new < self.judged { Ok(()) } else { self.judge() }
    }

    /// Records a read of a named revision, or of a member's local state. It does not concern the
    /// present, so nothing waits for it.
    ///
    /// # Errors
    /// This read, or an earlier one, returned something other than the data at its revision.
    pub fn read_old(&mut self, read: OldRead) -> Result<(), WindowError> {
        self.past.read(read);
        if self.past.waiting() < self.size { Ok(()) } else { self.judge_old_reads() }
    }

    /// The run is over.
    ///
    /// # Errors
    /// Fails like [`complete`](Self::complete), for the last window.
    pub fn finish(&mut self) -> Result<Counts, WindowError> {
        self.judge()?;
        Ok(self.counts())
    }

    /// The counts so far.
    pub fn counts(&self) -> Counts {
        Counts { old_reads: self.past.judged, old_reads_unjudged: self.past.too_old, ..self.counts }
    }

    /// How many operations are held in memory.
    pub fn held(&self) -> usize {
        self.open.len() + self.ended.len()
    }

    fn judge(&mut self) -> Result<(), WindowError> {
        let new = self.ended.len() - std::mem::take(&mut self.judged);
        self.counts.windows += 1;
        self.counts.operations += new as u64;
        revisions_skip_only_after(&self.history, self.dense_until)?;
        self.judge_old_reads()?;
        let waiting = self.open.values().filter(|open| open.floor.is_some());
        let waiting = waiting.map(|open| Operation::open(open.client, open.invoked, open.request.clone()));
        let operations: Vec<_> = self.ended.iter().cloned().chain(waiting).collect();
        let history = History::from_operations(operations).expect("the observer saw events in order");
        acknowledged_writes_survive(&self.history, &acknowledged_writes(&history))?;
        let mut model = KeyValue { initial: self.base.clone(), ..KeyValue::for_history(&history) };
        if self.dense_until != u64::MAX {
            model = model.with_skips_after(self.dense_until);
        }
        self.history.add_to(&mut model.evidence);
        // No change has happened since the last one. Otherwise the search would fill the revisions
        // that were skipped after it with the operations in flight, in every order.
        model.evidence.complete_until = u64::MAX;
        match check_within(&model, &history, self.limits) {
            Verdict::Linearizable => {}
            Verdict::Unknown(_) => self.counts.unexplained += 1,
            Verdict::Violation(violation) => {
                let property = "linearizability".to_owned();
                return Err(WindowError { property, sentence: violation.to_string() });
            }
        }
        self.forget();
        Ok(())
    }

    fn judge_old_reads(&mut self) -> Result<(), WindowError> {
        Ok(self.past.judge()?)
    }

    /// Drops operations that no later response can contradict.
    fn forget(&mut self) {
        let floors = self.open.values().filter_map(|open| open.floor);
        let floor = floors.min().unwrap_or(self.newest).min(self.history.last_revision());
        if floor > self.base.revision {
            let later = self.history.changes.partition_point(|change| change.revision <= floor);
            for change in self.history.changes.drain(..later) {
                self.base = with_change(&self.base, change);
            }
            self.base.revision = floor;
            self.history.base_revision = floor;
        }
        self.ended.retain(|operation| operation.output().is_some_and(|answer| answer.revision > floor));
        self.judged = self.ended.len();
    }
}

/// A violation in a window.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Broken: {property}. {sentence}")]
pub struct WindowError {
    /// The violated property.
    pub property: String,
    /// A description of the violation.
    pub sentence: String,
}

impl From<PropertyViolation> for WindowError {
    fn from(broken: PropertyViolation) -> Self {
        Self { property: broken.property.to_string(), sentence: broken.sentence }
    }
}

/// The store after one more change of its history.
fn with_change(store: &Store, change: Change) -> Store {
    let Some(value) = change.value else { return store.without(&change.key) };
    let before = store.get(&change.key);
    let mut after = store.clone();
    after.restore(Pair {
        key: change.key,
        value,
        create_revision: before.as_ref().map_or(change.revision, |pair| pair.create_revision),
        mod_revision: change.revision,
        version: before.map_or(0, |pair| pair.version) + 1,
        lease: change.lease,
    });
    after
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generate::Random;
    use crate::specification::key_value::Reply;

    const SIZE: usize = 50;
    const CLIENTS: u64 = 8;
    const OPERATIONS: u64 = 20_000;

    /// A bug that is planted in a run.
    #[derive(Clone, Copy, PartialEq, Eq)]
    enum Bug {
        None,
        /// A read of an old state, late in the run.
        StaleRead,
        /// A change that was answered and is not in the store's history.
        LostWrite,
    }

    struct Under {
        id: OperationId,
        request: Request,
        /// The response, once the operation has taken effect.
        answer: Option<Answer>,
        has_given_up: bool,
    }

    /// A store with overlapping clients, some of which give up; their requests take effect later,
    /// or never.
    fn run(operations: u64, bug: Bug) -> (Result<Counts, WindowError>, u64) {
        let mut random = Random::new(3);
        let mut windows = Windows::new(SIZE, Limits { steps_max: 200_000, configurations_max: 5_000 });
        let mut store = Store::default();
        let mut old = store.clone();
        let mut clients: Vec<Option<Under>> = (0..CLIENTS).map(|_| None).collect();
        let (mut lost, mut given_up, mut planted) = (Vec::new(), 0, bug == Bug::None);
        for tick in 0..operations * 3 {
            let at = Duration::from_micros(tick);
            let who = random.below(CLIENTS) as usize;
            let is_late = tick > operations * 2;
            let Some(mut under) = clients[who].take() else {
                let key = [b'a' + random.below(4) as u8];
                let request = match random.below(5) {
                    0 | 1 => Request::get(key),
                    2 => Request::delete(key),
                    _ => Request::put(key, tick.to_string()),
                };
                // Clients that gave up continue, so each operation gets its own client.
                let id = windows.invoke(Client(tick), at, request.clone());
                clients[who] = Some(Under { id, request, answer: None, has_given_up: false });
                continue;
            };
            if under.answer.is_none() {
                if random.below(40) == 0 && !under.has_given_up {
                    given_up += 1;
                    windows.give_up(under.id);
                    if random.below(2) == 0 {
                        // The operation is never decided.
                        lost.push(under.id);
                        continue;
                    }
                    under.has_given_up = true;
                }
                let is_stale = old.revision + 20 < store.revision;
                let plants = is_late && !planted && !under.has_given_up && is_stale;
                if plants && bug == Bug::StaleRead && matches!(under.request, Request::Range { .. }) {
                    planted = true;
                    let (state, reply) = old.execute(&under.request);
                    under.answer = Some(Answer { revision: state.revision, reply });
                } else if plants && bug == Bug::LostWrite && matches!(under.request, Request::Put { .. }) {
                    planted = true;
                    let reply = Reply::Put { previous: None };
                    under.answer = Some(Answer { revision: store.revision + 1, reply });
                } else {
                    let (after, reply) = store.execute(&under.request);
                    if after.revision > store.revision {
                        windows.changed(change(&after, &under.request));
                    }
                    store = after;
                    under.answer = Some(Answer { revision: store.revision, reply });
                }
                if tick % 500 == 0 {
                    old = store.clone();
                }
                if !under.has_given_up {
                    clients[who] = Some(under);
                    continue;
                }
            }
            let answer = under.answer.expect("it has taken effect");
            if let Err(error) = windows.complete(under.id, at, answer) {
                return (Err(error), given_up);
            }
            // Most lost requests are refused in the end, as in a simulator; a few never are.
            if lost.len() > 20 {
                windows.refuse(lost.remove(0));
            }
        }
        (windows.finish(), given_up)
    }

    fn change(after: &Store, request: &Request) -> Change {
        match request {
            Request::Put { key, value, .. } => Change::put(after.revision, key, value),
            Request::Delete { span, .. } => Change::delete(after.revision, &span.from),
            other => panic!("{other} changes nothing"),
        }
    }

    #[test]
    fn what_is_held_does_not_grow_with_the_run() {
        let (short, _) = run(OPERATIONS / 10, Bug::None);
        let (long, given_up) = run(OPERATIONS, Bug::None);
        let (short, long) = (short.expect("nothing is wrong"), long.expect("nothing is wrong"));
        assert!(long.windows > 8 * short.windows && given_up > 200, "{long:?}, {given_up} given up");
        assert_eq!(long.unexplained, 0);
        let bound = 3 * SIZE + 2 * CLIENTS as usize + 25;
        assert!(short.held_max <= bound && long.held_max <= bound, "{short:?}, {long:?}");
    }

    #[test]
    fn operations_in_flight_are_not_tried_at_the_last_skipped_revisions() {
        let mut windows = Windows::new(SIZE, Limits { steps_max: 100, configurations_max: 10 });
        windows.allow_skips_after(0);
        for client in 1..=30 {
            windows.invoke(Client(client), Duration::ZERO, Request::put(client.to_string(), "v"));
        }
        let (request, at) = (Request::get("k"), Duration::from_secs(1));
        let answer = Answer { revision: 9, reply: Store::default().execute(&request).1 };
        let read = windows.invoke(Client(0), at, request);
        windows.complete(read, at * 2, answer).unwrap();
        assert_eq!(windows.finish().unwrap().unexplained, 0);
    }

    #[test]
    fn a_stale_read_late_in_a_long_run_is_found() {
        let (found, _) = run(OPERATIONS, Bug::StaleRead);
        let error = found.expect_err("a read went back");
        assert_eq!(error.property, "linearizability");
    }

    #[test]
    fn a_write_that_is_lost_is_found() {
        let (found, _) = run(OPERATIONS, Bug::LostWrite);
        assert!(found.is_err(), "an answered change is not in the history: {found:?}");
    }
}
