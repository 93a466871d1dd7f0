//! Blocking waits for what announces itself by no event: they look again and again, up to a limit.

use std::thread;
use std::time::{Duration, Instant};

/// The limit of a wait that names no other. Only a machine that is stuck takes this long.
pub const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(10);

/// How long to wait, and how often to look.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    patience: Duration,
    pause: Duration,
}

impl Wait {
    /// A wait that gives up after `patience`. It always looks once.
    pub const fn up_to(patience: Duration) -> Wait {
        Wait { patience, pause: PAUSE }
    }

    /// Sets the pause between two looks. With zero, the thread only yields.
    #[must_use]
    pub const fn pausing(self, pause: Duration) -> Wait {
        Wait { patience: self.patience, pause }
    }

    /// Repeats `attempt` until it succeeds.
    ///
    /// # Errors
    /// The last problem, when the time is over.
    pub fn retry<T, E>(self, mut attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
        let began = Instant::now();
        loop {
            let result = attempt();
            if result.is_ok() || began.elapsed() >= self.patience {
                return result;
            }
            if self.pause.is_zero() {
                thread::yield_now();
            } else {
                thread::sleep(self.pause);
            }
        }
    }

    /// Waits for a condition, and returns whether it has held in time.
    ///
    /// # Errors
    /// The first error of `holds`, which ends the wait at once.
    pub fn until<E>(self, mut holds: impl FnMut() -> Result<bool, E>) -> Result<bool, E> {
        let settled = self.retry(|| match holds() {
            Ok(false) => Err(()),
            other => Ok(other),
        });
        settled.unwrap_or(Ok(false))
    }
}

/// Repeats `attempt` until it succeeds.
///
/// # Panics
/// With the last problem, after [`PATIENCE`].
#[track_caller]
pub fn wait_for<T>(attempt: impl FnMut() -> Result<T, String>) -> T {
    match Wait::up_to(PATIENCE).retry(attempt) {
        Ok(value) => value,
        Err(problem) => panic!("{problem}"),
    }
}

/// Waits until `condition` holds.
///
/// # Panics
/// After [`PATIENCE`].
#[track_caller]
pub fn wait_until(mut condition: impl FnMut() -> bool) {
    wait_for(|| condition().then_some(()).ok_or_else(|| "the condition never held".to_owned()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_ends_with_the_first_success_or_the_last_problem() {
        let mut results = [Err("early"), Ok(1), Ok(2)].into_iter();
        assert_eq!(Wait::up_to(PATIENCE).retry(|| results.next().unwrap()), Ok(1));
        let mut looks = 0;
        let failed: Result<(), u32> = Wait::up_to(3 * PAUSE).retry(|| {
            looks += 1;
            Err(looks)
        });
        assert_eq!(failed, Err(looks));
    }

    #[test]
    fn an_error_of_a_condition_ends_the_wait_at_once() {
        let mut results = [Ok(false), Err("gone"), Ok(true)].into_iter();
        assert_eq!(Wait::up_to(PATIENCE).until(|| results.next().unwrap()), Err("gone"));
        assert_eq!(Wait::up_to(Duration::ZERO).until(|| Ok::<bool, ()>(false)), Ok(false));
    }
}
