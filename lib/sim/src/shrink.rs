//! Shrinks a run that violates a property to a small run that still violates it: a local minimum.
//!
//! Rounds of changes are tried until none helps any more: ending the run at the violation; fewer
//! faults (by halves and quarters, then one by one: Zeller and Hildebrandt, "Simplifying and
//! Isolating Failure-Inducing Input", 2002); fewer nodes and client commands; no random loss, slow
//! disks or clock errors; shorter faults at round times; and other seeds, where they give a shorter
//! run. Random losses are first replaced by one `drop` fault for each lost message. That changes
//! nothing else, because a link draws equally often whatever happens to a message, and then the
//! losses can be removed one by one. A change is kept only if a run of it violates the same
//! property, and has no more records and no more faults than the original.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::{
    ClockShape, Delay, DiskShape, Fault, FaultKind, Odds, Phase, Plan, PlanError, Run, Shown, Timeline,
};
use synod_machine::{Fate, Loss, NodeId, SendId};

/// The most runs that one shrinking makes.
pub const TRIES_MAX: u64 = 3_000;
/// The most lost messages that are replaced by `drop` faults. If more are lost, the loss stays
/// random.
const DROPS_MAX: usize = 200;
/// The number of other seeds tried after a change that gives an unrelated run.
const SEEDS_TRIED: u64 = 12;

/// Runs plans of one subject, for [`shrink`].
pub trait PlanRunner {
    /// Runs a plan.
    ///
    /// # Errors
    /// When the plan cannot be run.
    fn run(&self, plan: &Plan) -> Result<Run, PlanError>;

    /// Runs a plan and returns its timeline.
    ///
    /// # Errors
    /// When the plan cannot be run.
    fn timeline(&self, plan: &Plan) -> Result<Timeline, PlanError> {
        #[expect(deprecated, reason = "older implementations have only this one")]
        self.film(plan)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to timeline")]
    #[allow(clippy::missing_errors_doc, reason = "as `timeline`")]
    fn film(&self, plan: &Plan) -> Result<Timeline, PlanError> {
        self.timeline(plan)
    }

    /// Whether the mechanism can run with that number of nodes.
    fn fits(&self, _nodes: u64) -> bool {
        true
    }
}

/// A shrinking in progress.
struct Shrink<'a> {
    runs: &'a dyn PlanRunner,
    property: String,
    /// The smallest plan so far, and its run.
    plan: Plan,
    run: Run,
    tries: u64,
    before: Size,
    progress: &'a mut dyn FnMut(u64, &Plan, &Run) -> bool,
    goes_on: bool,
    cause: Cause,
}

/// Why the run violates its property.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    /// Something happened that must not happen.
    Event,
    /// Something did not happen because of faults. A smaller run must show it without faults, or it
    /// would only be too short for it to happen.
    MissingThroughFaults,
    /// Something did not happen, and does not happen without faults either. The length of the run
    /// is then left alone.
    Missing,
}

/// The size of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    /// Number of faults: those of the plan, and one for each message that was lost at random.
    pub faults: usize,
    /// Number of nodes.
    pub nodes: u64,
    /// Client commands that were not left out, including those that found their node down.
    pub commands: u64,
    /// Simulated time.
    pub simulated: Duration,
    /// Number of records.
    pub records: u64,
}

impl Size {
    fn of(plan: &Plan, run: &Run) -> Self {
        Size {
            faults: plan.faults.faults.len() + run.exercised.count("message.dropped.loss") as usize,
            nodes: plan.nodes,
            commands: run.exercised.count("client.commands"),
            simulated: run.simulated,
            records: run.records,
        }
    }
}

/// A shrunk run.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The small plan.
    pub plan: Plan,
    /// Its run, which violates the same property.
    pub run: Run,
    /// The size of the original run.
    pub before: Size,
    /// The size of the small run.
    pub after: Size,
    /// The number of runs made.
    pub tries: u64,
    /// Whether no single change that was tried shrinks it further; a different run may be smaller.
    /// False if the shrinking was ended early.
    pub is_minimal: bool,
}

/// Shrinks a plan whose run violates a property. `progress` is called after every try, and ends the
/// shrinking by returning false.
///
/// # Errors
/// When the plan cannot be run. If its run violates nothing, the result is `Ok(None)`.
pub fn shrink(
    runs: &dyn PlanRunner,
    plan: &Plan,
    progress: &mut dyn FnMut(u64, &Plan, &Run) -> bool,
) -> Result<Option<Shrunk>, PlanError> {
    let run = runs.run(plan)?;
    let Some(found) = &run.found else { return Ok(None) };
    let mut shrink = Shrink {
        runs,
        property: found.violation.property.clone(),
        before: Size::of(plan, &run),
        plan: plan.clone(),
        run,
        tries: 1,
        progress,
        goes_on: true,
        cause: Cause::Event,
    };
    shrink.cause = shrink.find_cause();
    // The changes that save most come first, because they make all later runs shorter.
    let mut seen = Vec::new();
    loop {
        seen.push(shrink.plan.clone());
        shrink.end_early();
        shrink.fewer_faults();
        shrink.fewer_nodes();
        shrink.losses_as_faults();
        shrink.earlier_faults();
        shrink.simplify_world();
        shrink.fewer_commands();
        shrink.shorter_faults();
        shrink.round_times();
        // Changes that keep the size may lead back to an earlier plan.
        if !shrink.goes_on || seen.contains(&shrink.plan) {
            break;
        }
    }
    let after = Size::of(&shrink.plan, &shrink.run);
    Ok(Some(Shrunk {
        before: shrink.before,
        after,
        tries: shrink.tries,
        is_minimal: shrink.goes_on,
        plan: shrink.plan,
        run: shrink.run,
    }))
}

impl Shrink<'_> {
    fn find_cause(&mut self) -> Cause {
        let is_missing = self.run.found.as_ref().is_some_and(|found| found.phase == Phase::Heal);
        match is_missing {
            false => Cause::Event,
            true if self.is_sound_without_faults(&self.plan.clone()) => Cause::MissingThroughFaults,
            true => Cause::Missing,
        }
    }

    fn is_sound_without_faults(&mut self, plan: &Plan) -> bool {
        self.tries += 1;
        let mut calm = plan.clone();
        without_random_loss(&mut calm);
        calm.faults.faults.clear();
        (calm.network.duplication, calm.network.queue_bytes_max) = (Odds::NEVER, None);
        self.runs.run(&calm).is_ok_and(|run| run.found.is_none())
    }

    /// Tries a change, and keeps it if the same property is violated.
    fn change(&mut self, change: impl FnOnce(&mut Plan)) -> bool {
        let mut plan = self.plan.clone();
        change(&mut plan);
        self.attempt(plan)
    }

    fn attempt(&mut self, plan: Plan) -> bool {
        if !self.goes_on || plan == self.plan {
            return false;
        }
        self.tries += 1;
        let tried = self.runs.run(&plan);
        let property = self.property.clone();
        let violates =
            |run: &Run| run.found.as_ref().is_some_and(|found| found.violation.property == property);
        let is_sound = self.cause != Cause::MissingThroughFaults
            || (tried.as_ref().is_ok_and(&violates) && self.is_sound_without_faults(&plan));
        // A longer run is no improvement, even if its plan is smaller.
        let grows =
            |run: &Run| run.records > self.before.records || Size::of(&plan, run).faults > self.before.faults;
        let kept = match tried {
            Ok(run) if is_sound && violates(&run) && !grows(&run) => {
                (self.plan, self.run) = (plan, run);
                true
            }
            _ => false,
        };
        self.goes_on = (self.progress)(self.tries, &self.plan, &self.run) && self.tries < TRIES_MAX;
        kept
    }

    /// Ends the run right after the violation.
    fn end_early(&mut self) {
        let Some(found) = self.run.found.clone() else { return };
        let end = found.time.since_start();
        if found.phase == Phase::Safety {
            self.change(|plan| {
                // A violation that is found at the end of the run must not lengthen it.
                plan.safety = plan.safety.min(end + Duration::from_nanos(1));
                plan.heal = Duration::ZERO;
                plan.faults.faults.retain(|fault| fault.at <= end);
            });
            return;
        }
        if self.cause == Cause::Missing {
            return;
        }
        // A violation of liveness takes time. Shorten both phases as far as it is still found.
        for share in [8, 4, 2] {
            if self.change(|plan| plan.safety /= share) {
                break;
            }
        }
        while self.plan.heal > Duration::from_millis(500) && self.change(|plan| plan.heal /= 2) {}
    }

    fn fewer_faults(&mut self) {
        let mut chunk = self.plan.faults.faults.len();
        while chunk > 0 && self.goes_on {
            let mut first = 0;
            while first < self.plan.faults.faults.len() {
                let last = (first + chunk).min(self.plan.faults.faults.len());
                if !self.change(|plan| drop(plan.faults.faults.drain(first..last))) {
                    first += chunk;
                }
            }
            chunk /= 2;
        }
    }

    fn fewer_nodes(&mut self) {
        for nodes in (1..self.plan.nodes).filter(|nodes| self.runs.fits(*nodes)).collect::<Vec<_>>() {
            // A cluster of another size gives an unrelated run, so try a few seeds.
            for other in 0..SEEDS_TRIED {
                let mut plan = self.plan.clone();
                plan.seed = plan.seed.wrapping_add(other);
                plan.nodes = nodes;
                plan.leave_dead = plan.leave_dead.min((nodes - 1) / 2);
                plan.faults.faults.retain_mut(|fault| keep_nodes(&mut fault.what, nodes));
                if self.attempt(plan) {
                    return;
                }
            }
        }
    }

    /// Earlier faults and other seeds, where they give a shorter run.
    fn earlier_faults(&mut self) {
        while !self.plan.faults.faults.is_empty()
            && self.change_if_shorter(|plan| {
                plan.faults.faults.iter_mut().for_each(|fault| fault.at = fault.at * 2 / 3)
            })
        {
            self.end_early();
        }
        for other in 1..=SEEDS_TRIED {
            if self.change_if_shorter(|plan| plan.seed = plan.seed.wrapping_add(other)) {
                self.end_early();
            }
        }
    }

    /// Replaces random losses by one `drop` fault for each lost message, then removes what is not
    /// needed.
    fn losses_as_faults(&mut self) {
        let by_chance = |plan: &Plan| {
            let lossy = |fault: &Fault| matches!(fault.what, FaultKind::Lose { .. });
            plan.network.loss != Odds::NEVER || plan.faults.faults.iter().any(lossy)
        };
        if !by_chance(&self.plan) || self.change(without_random_loss) {
            return;
        }
        let drops = self.losses();
        if drops.len() <= DROPS_MAX
            && self.change(|plan| {
                without_random_loss(plan);
                plan.faults.faults.extend(drops);
                plan.faults.faults.sort_by_key(|fault| fault.at);
            })
        {
            self.fewer_faults();
        }
    }

    /// A `drop` fault for each randomly lost message of the run.
    fn losses(&mut self) -> Vec<Fault> {
        self.tries += 1;
        let Ok(timeline) = self.runs.timeline(&self.plan) else { return Vec::new() };
        let mut kinds: std::collections::BTreeMap<SendId, &'static str> = std::collections::BTreeMap::new();
        let mut drops = Vec::new();
        for event in timeline.events() {
            match &event.shown {
                Shown::Step { sends, .. } => kinds.extend(sends.iter().map(|sent| (sent.id, sent.kind))),
                Shown::Fate { id, from, to, fate: Fate::Dropped(Loss::Lossy) } => {
                    let kind = kinds.get(id).copied().unwrap_or("*").to_owned();
                    let what = FaultKind::Drop { kind, from: *from, to: *to, count: 1 };
                    drops.push(Fault { at: event.time.since_start(), what, lasts: None });
                }
                _ => {}
            }
        }
        drops
    }

    /// Removes randomness, delays and clock errors where the run does not grow.
    fn simplify_world(&mut self) {
        let calm = Plan::calm(self.plan.seed, self.plan.nodes);
        self.change_unless_longer(|plan| plan.network.duplication = Odds::NEVER);
        self.change_unless_longer(|plan| plan.network.queue_bytes_max = None);
        self.change_unless_longer(|plan| plan.network.bytes_per_second = None);
        self.change_unless_longer(|plan| plan.network.link_notice = None);
        self.change_unless_longer(|plan| plan.leave_dead = 0);
        self.change_unless_longer(|plan| plan.disk.sync = DiskShape::default().sync);
        self.change_unless_longer(|plan| {
            plan.clock =
                ClockShape { drift_ppm_max: 0, wall_offset_max: Duration::ZERO, ..plan.clock.clone() };
        });
        self.change_unless_longer(|plan| plan.client = calm.client.clone());
        self.change_unless_longer(|plan| plan.work = calm.work.clone());
        let even = Delay::Constant(Duration::from_millis(1));
        if self.plan.network.delay != even && !self.change_unless_longer(|plan| plan.network.delay = even) {
            self.change_unless_longer(|plan| plan.network.delay = calm.network.delay.clone());
        }
    }

    /// Tries a change that does not shrink the plan, and keeps it if the run does not grow.
    fn change_unless_longer(&mut self, change: impl FnOnce(&mut Plan)) -> bool {
        let (plan, run) = (self.plan.clone(), self.run.clone());
        let kept = self.change(change);
        if kept && self.run.records > run.records {
            (self.plan, self.run) = (plan, run);
            return false;
        }
        kept
    }

    /// Tries a change, and keeps it if the run shrinks by at least a twentieth.
    fn change_if_shorter(&mut self, change: impl FnOnce(&mut Plan)) -> bool {
        let (plan, run) = (self.plan.clone(), self.run.clone());
        let kept = self.change(change);
        if kept && self.run.records * 20 > run.records * 19 {
            (self.plan, self.run) = (plan, run);
            return false;
        }
        kept
    }

    fn fewer_commands(&mut self) {
        let sent =
            self.run.exercised.count("client.commands") + self.run.exercised.count("client.commands lost");
        let left = |plan: &Plan| -> Vec<u64> {
            (1..=sent).filter(|number| !plan.commands_lost.contains(number)).collect()
        };
        let mut chunk = left(&self.plan).len();
        while chunk > 0 && self.goes_on {
            // From the end, because later commands have the least effect on the rest of the run.
            let mut last = left(&self.plan).len();
            while last > 0 && self.goes_on {
                let numbers = left(&self.plan);
                last = last.min(numbers.len());
                let first = last.saturating_sub(chunk);
                let taken: BTreeSet<u64> = numbers[first..last].iter().copied().collect();
                self.change(|plan| plan.commands_lost.extend(taken));
                last = first;
            }
            chunk /= 2;
        }
        // Drop the numbers of commands that the small run never sends.
        let sent =
            self.run.exercised.count("client.commands") + self.run.exercised.count("client.commands lost");
        self.change(|plan| plan.commands_lost.retain(|number| *number <= sent));
    }

    fn shorter_faults(&mut self) {
        for place in 0..self.plan.faults.faults.len() {
            for _ in 0..4 {
                let Some(lasts) = self.plan.faults.faults[place].lasts else { break };
                if lasts < Duration::from_millis(2)
                    || !self.change(|plan| plan.faults.faults[place].lasts = Some(lasts / 2))
                {
                    break;
                }
            }
        }
    }

    /// Rounds the times of faults.
    fn round_times(&mut self) {
        for place in 0..self.plan.faults.faults.len() {
            for unit in [Duration::from_millis(100), Duration::from_millis(10), Duration::from_millis(1)] {
                let fault = &self.plan.faults.faults[place];
                // Durations are rounded down, or `shorter_faults` would halve them again.
                let lasts = fault.lasts.map(|lasts| if lasts > unit { floored(lasts, unit) } else { lasts });
                let at = rounded(fault.at, unit);
                let done = (at, lasts) == (fault.at, fault.lasts);
                if done
                    || self.change(|plan| {
                        (plan.faults.faults[place].at, plan.faults.faults[place].lasts) = (at, lasts);
                    })
                {
                    break;
                }
            }
        }
    }
}

fn floored(time: Duration, unit: Duration) -> Duration {
    let units = time.as_nanos() / unit.as_nanos();
    unit * u32::try_from(units).unwrap_or(u32::MAX)
}

fn rounded(time: Duration, unit: Duration) -> Duration {
    let units = (time.as_nanos() + unit.as_nanos() / 2) / unit.as_nanos();
    unit * u32::try_from(units.max(1)).unwrap_or(u32::MAX)
}

fn without_random_loss(plan: &mut Plan) {
    plan.network.loss = Odds::NEVER;
    plan.faults.faults.retain(|fault| !matches!(fault.what, FaultKind::Lose { .. }));
}

/// Removes nodes that do not exist from a fault. Returns whether anything is left of it.
fn keep_nodes(what: &mut FaultKind, nodes: u64) -> bool {
    let is_there = |node: &NodeId| node.0 <= nodes;
    match what {
        FaultKind::Partition(groups) | FaultKind::Flap { groups, .. } => {
            groups.iter_mut().for_each(|group| group.retain(is_there));
            groups.retain(|group| !group.is_empty());
            groups.len() > 1
        }
        FaultKind::Block { from, to } => {
            from.retain(is_there);
            to.retain(is_there);
            !from.is_empty() && !to.is_empty()
        }
        other => other.nodes().iter().all(is_there),
    }
}
