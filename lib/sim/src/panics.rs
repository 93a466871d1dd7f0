//! Catches the panics of machines. A machine panics when its own invariant is broken, and the world
//! reports that as a violation.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind};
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
    let result = catch_unwind(AssertUnwindSafe(act));
    INSIDE.set(outside);
    // Code that ends its process with `resume_unwind` bypasses the hook.
    result.map_err(|payload| match MESSAGE.take() {
        message if message.is_empty() => payload.downcast::<String>().map_or(message, |text| *text),
        message => message,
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
