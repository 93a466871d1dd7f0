//! Catches the panics of machines. A machine panics when its own invariant is broken, and the world
//! reports that as a violation.

use std::cell::{Cell, RefCell};
use std::sync::Once;

thread_local! {
    static INSIDE: Cell<bool> = const { Cell::new(false) };
    static MESSAGE: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Runs `act` and returns its result, or the message and location of its panic. Nothing is printed,
/// since the violation carries the message.
pub(crate) fn catch_panic<T>(act: impl FnOnce() -> T) -> Result<T, String> {
    keep_messages();
    let outside = INSIDE.replace(true);
    // State left half changed by the panic is not used again: the run ends with the violation.
    let result = catch(act);
    INSIDE.set(outside);
    // Code that ends its process with `resume_unwind` bypasses the hook.
    result.map_err(|payload| match MESSAGE.take() {
        message if message.is_empty() => payload.downcast::<String>().map_or(message, |text| *text),
        message => message,
    })
}

#[cfg(not(target_family = "wasm"))]
fn catch<T>(act: impl FnOnce() -> T) -> std::thread::Result<T> {
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(act))
}

#[cfg(target_family = "wasm")]
static ATTEMPT: std::sync::OnceLock<fn(&mut dyn FnMut()) -> bool> = std::sync::OnceLock::new();

/// Lets a machine's panic be a violation in WebAssembly too. There a panic does not unwind, but
/// ends in a trap, which only the module's host can catch. `attempt` has the host call a closure,
/// and returns false after a trap. The memory that the abandoned calls own is never freed.
#[cfg(target_family = "wasm")]
pub fn catch_traps_with(attempt: fn(&mut dyn FnMut()) -> bool) {
    ATTEMPT.get_or_init(|| attempt);
}

#[cfg(target_family = "wasm")]
fn catch<T>(act: impl FnOnce() -> T) -> std::thread::Result<T> {
    let (mut act, mut result) = (Some(act), None);
    let mut call = || result = act.take().map(|act| act());
    match ATTEMPT.get() {
        Some(attempt) => _ = attempt(&mut call),
        None => call(),
    }
    result.ok_or_else(|| {
        // A trap without a message is no fault of the machine, and must not become a violation.
        INSIDE.set(false);
        assert!(MESSAGE.with_borrow(|message| !message.is_empty()), "the memory or the stack is full");
        Box::new(()) as _
    })
}

/// Installs the hook that keeps the messages of caught panics.
fn keep_messages() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let others = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            if INSIDE.get() {
                let payload = info.payload();
                let text = payload.downcast_ref::<String>().map(String::as_str);
                let text = text.or_else(|| payload.downcast_ref::<&str>().copied());
                let message = text.unwrap_or("a panic without words");
                let place = info.location().map(|at| format!(" ({}:{})", at.file(), at.line()));
                MESSAGE.set(format!("{message}{}", place.unwrap_or_default()));
            } else {
                others(info);
            }
        }));
    });
}
