//! The signals that ask a process to stop.
//!
//! SIGINT and SIGTERM end a process that has no handler for them, unless it is the first process of
//! a container: the kernel drops them there. So a command listens with [`Signals`], and
//! [`end_at_signal_as_init`] acts for those that do not.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::Failure;

/// A shell reports this number plus that of the signal which has ended a process.
const SIGNALLED_CODE_BASE: i32 = 128;

// Whether a command has taken a signal over. Handlers stay, so these flags are never cleared.
static IS_INTERRUPT_TAKEN: AtomicBool = AtomicBool::new(false);
static IS_TERMINATE_TAKEN: AtomicBool = AtomicBool::new(false);

/// Receives signals, which then do not end the process by themselves.
pub struct Signals {
    interrupt: Signal,
    terminate: Option<Signal>,
}

impl Signals {
    /// Installs the handlers for SIGINT and SIGTERM. It must be called inside a runtime.
    pub fn listen() -> Result<Signals, Failure> {
        let interrupt = handle(SignalKind::interrupt())?;
        let terminate = handle(SignalKind::terminate())?;
        Signals::take_over();
        Ok(Signals { interrupt, terminate: Some(terminate) })
    }

    /// Installs the handler for SIGINT alone. It must be called inside a runtime.
    pub fn listen_for_interrupt() -> Result<Signals, Failure> {
        let interrupt = handle(SignalKind::interrupt())?;
        IS_INTERRUPT_TAKEN.store(true, Ordering::Relaxed);
        Ok(Signals { interrupt, terminate: None })
    }

    /// Declares that the command handles both signals, for a library that has its own handlers.
    pub fn take_over() {
        IS_INTERRUPT_TAKEN.store(true, Ordering::Relaxed);
        IS_TERMINATE_TAKEN.store(true, Ordering::Relaxed);
    }

    /// Waits for a signal.
    pub async fn next(&mut self) {
        match &mut self.terminate {
            None => {
                self.interrupt.recv().await;
            }
            Some(terminate) => tokio::select! {
                _ = self.interrupt.recv() => {}
                _ = terminate.recv() => {}
            },
        }
    }
}

/// If this process has the id 1, makes SIGINT and SIGTERM end it like any other process, unless its
/// command listens for them.
pub fn end_at_signal_as_init() -> Result<(), Failure> {
    if std::process::id() != 1 {
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().map_err(cannot_listen)?;
    let entered = runtime.enter();
    let mut interrupt = handle(SignalKind::interrupt())?;
    let mut terminate = handle(SignalKind::terminate())?;
    drop(entered);

    let watch = async move {
        loop {
            tokio::select! {
                _ = interrupt.recv() => exit_unless_taken(SignalKind::interrupt(), &IS_INTERRUPT_TAKEN),
                _ = terminate.recv() => exit_unless_taken(SignalKind::terminate(), &IS_TERMINATE_TAKEN),
            }
        }
    };
    let thread = std::thread::Builder::new().name("signals".to_owned());
    thread.spawn(move || runtime.block_on(watch)).map(drop).map_err(cannot_listen)
}

fn exit_unless_taken(kind: SignalKind, is_taken: &AtomicBool) {
    if !is_taken.load(Ordering::Relaxed) {
        std::process::exit(SIGNALLED_CODE_BASE + kind.as_raw_value());
    }
}

fn handle(kind: SignalKind) -> Result<Signal, Failure> {
    signal(kind).map_err(cannot_listen)
}

fn cannot_listen(error: std::io::Error) -> Failure {
    Failure::internal(format!("cannot listen for signals: {error}"))
}
