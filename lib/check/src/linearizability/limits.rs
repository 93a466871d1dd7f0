//! The limits of a check, and the meter that enforces them.

use std::cell::Cell;
use std::num::NonZeroUsize;
use std::time::Duration;

use crate::verdict::Unknown;

/// The limits of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The most steps of the specification. Time is proportional to it.
    pub steps_max: u64,
    /// How many configurations may be possible at once, or be visited to explain one return. Memory
    /// is proportional to it.
    pub configurations_max: usize,
}

impl Default for Limits {
    /// A few seconds and some hundred megabytes, for small states.
    fn default() -> Self {
        Self { steps_max: 200_000_000, configurations_max: 1_000_000 }
    }
}

/// A limit on time. The caller provides the clock, since this crate has none.
#[derive(Clone, Copy)]
pub struct TimeLimit<'a> {
    /// The longest time.
    pub time_max: Duration,
    /// How long the check has lasted. The check calls it now and then.
    pub elapsed: &'a (dyn Fn() -> Duration + Sync),
}

impl TimeLimit<'_> {
    pub(crate) fn is_over(&self) -> bool {
        (self.elapsed)() > self.time_max
    }

    /// The limit that leaves half of the remaining time for later work.
    pub(crate) fn halved(self) -> Self {
        let left = self.time_max.saturating_sub((self.elapsed)());
        Self { time_max: self.time_max.saturating_sub(left / 2), ..self }
    }
}

/// The time limit of a loop whose steps differ much in cost. It reads the clock by the work that
/// was done, so a small history is decided without a look at it.
pub(crate) struct Deadline<'a> {
    time: Option<TimeLimit<'a>>,
    /// The work since the clock was last read.
    work: Cell<usize>,
    has_passed: Cell<bool>,
}

/// A [`Deadline`] reads the clock after this much work. The unit is a few instructions, such as
/// following an edge.
const WORK_PER_LOOK: usize = 1 << 16;

impl<'a> Deadline<'a> {
    pub fn new(time: Option<TimeLimit<'a>>) -> Self {
        Self { time, work: Cell::new(0), has_passed: Cell::new(false) }
    }

    /// Counts some work, and returns whether there is time for it.
    #[inline]
    pub fn allows(&self, work: usize) -> bool {
        self.work.set(self.work.get().saturating_add(work));
        if self.work.get() >= WORK_PER_LOOK && !self.has_passed() {
            self.work.set(0);
            self.has_passed.set(self.time.is_some_and(|time| time.is_over()));
        }
        !self.has_passed()
    }

    /// Whether any work was refused.
    pub fn has_passed(&self) -> bool {
        self.has_passed.get()
    }

    /// If any work was refused, the reason as a clause.
    pub fn reason(&self) -> Option<String> {
        self.has_passed().then(|| "the time limit was reached".to_owned())
    }
}

/// The limits and the threads of a check.
#[derive(Clone, Copy)]
pub struct Effort<'a> {
    /// The limits for each part of the object, where it is divided.
    pub limits: Limits,
    /// The time limit for the whole check.
    pub time: Option<TimeLimit<'a>>,
    /// How many threads check parts in parallel.
    pub threads: NonZeroUsize,
}

impl Default for Effort<'_> {
    /// One thread, the default limits, any time.
    fn default() -> Self {
        Self { limits: Limits::default(), time: None, threads: NonZeroUsize::MIN }
    }
}

/// The clock is read after this much work. The unit is a configuration, or [`OPERATIONS_PER_WORK`]
/// operations in flight that could take effect in it.
const WORK_PER_TIME_CHECK: usize = 2_048;
pub(super) const OPERATIONS_PER_WORK: usize = 8;

/// The cost of a search so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Meter {
    pub limits: Limits,
    pub steps: u64,
    /// The work since the clock was last read.
    pub work: usize,
    /// The returns that were explained.
    pub returned: u64,
}

impl Meter {
    /// Checks the limits of a search that holds this many configurations and operations in flight.
    #[inline]
    pub fn check(
        &mut self,
        configurations: usize,
        open: usize,
        time: Option<TimeLimit<'_>>,
    ) -> Result<(), Unknown> {
        let (Limits { steps_max, configurations_max }, operations_returned) = (self.limits, self.returned);
        if self.steps > steps_max {
            return Err(Unknown::Steps { steps_max, operations_returned, open });
        }
        if configurations > configurations_max {
            return Err(Unknown::Configurations { configurations_max, operations_returned, open });
        }
        self.check_time(open, time)
    }

    /// Reads the clock, if enough work was done since the last time.
    #[inline]
    pub fn check_time(&mut self, open: usize, time: Option<TimeLimit<'_>>) -> Result<(), Unknown> {
        if self.work < WORK_PER_TIME_CHECK {
            return Ok(());
        }
        self.work = 0;
        let Some(TimeLimit { time_max, .. }) = time.filter(TimeLimit::is_over) else { return Ok(()) };
        Err(self.late(time_max, open))
    }

    /// The reason of a search whose time is over.
    pub fn late(&self, time_max: Duration, open: usize) -> Unknown {
        Unknown::Time { time_max, operations_returned: self.returned, open }
    }
}
