//! Who waits for a simulation. A simulation ends when nobody does, and waiting delays nobody else.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use crate::Error;

/// The most simulations at a time. Further ones wait.
const SIMULATIONS_MAX: usize = 8;
/// The time after which a waiting thread looks again at its turn and at its visitor.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// A visitor, who is present for as long as the request keeps the other end.
#[derive(Clone, Default)]
pub(super) struct Visitor(Option<Weak<()>>);

impl Visitor {
    /// A visitor who leaves when the second value is dropped. The default one never leaves.
    pub(super) fn new() -> (Visitor, Arc<()>) {
        let presence = Arc::new(());
        (Visitor(Some(Arc::downgrade(&presence))), presence)
    }

    fn is_present(&self) -> bool {
        self.0.as_ref().is_none_or(|presence| presence.strong_count() > 0)
    }
}

/// Lets one of the visitors of a run simulate it.
#[derive(Default)]
pub(super) struct Gate {
    is_taken: AtomicBool,
    visitors: Mutex<Vec<Visitor>>,
}

/// A turn, which ends when it is dropped.
pub(super) struct Turn<F: Fn()>(F);

impl<F: Fn()> Drop for Turn<F> {
    fn drop(&mut self) {
        self.0();
    }
}

impl Gate {
    /// Keeps the simulation going for as long as this visitor is present.
    pub(super) fn add(&self, visitor: Visitor) {
        let mut visitors = self.visitors.lock().unwrap_or_else(PoisonError::into_inner);
        visitors.retain(Visitor::is_present);
        visitors.push(visitor);
    }

    pub(super) fn is_wanted(&self) -> bool {
        self.visitors.lock().unwrap_or_else(PoisonError::into_inner).iter().any(Visitor::is_present)
    }

    pub(super) fn enter(&self, visitor: &Visitor) -> Result<Turn<impl Fn()>, Error> {
        self.add(visitor.clone());
        wait(|| !self.is_taken.swap(true, Ordering::AcqRel), || visitor.is_present())?;
        Ok(Turn(|| self.is_taken.store(false, Ordering::Release)))
    }
}

/// Counts the simulations that run.
#[derive(Default)]
pub(super) struct Simulations(AtomicUsize);

impl Simulations {
    pub(super) fn begin(&self, is_wanted: impl Fn() -> bool) -> Result<Turn<impl Fn()>, Error> {
        let more = |count| (count < SIMULATIONS_MAX).then_some(count + 1);
        wait(|| self.0.try_update(Ordering::AcqRel, Ordering::Acquire, more).is_ok(), is_wanted)?;
        Ok(Turn(|| _ = self.0.fetch_sub(1, Ordering::AcqRel)))
    }
}

/// The error that nobody reads.
pub(super) fn left() -> Error {
    Error::new(499, "the visitor has left")
}

fn wait(take: impl Fn() -> bool, is_wanted: impl Fn() -> bool) -> Result<(), Error> {
    while !take() {
        if !is_wanted() {
            return Err(left());
        }
        std::thread::sleep(LOOK_EVERY);
    }
    Ok(())
}
