//! Progress on standard error: one line that is redrawn on a terminal, elsewhere a new line now and
//! then.

use std::io::{IsTerminal as _, Write as _};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// Shorter work shows no progress.
const QUIET: Duration = Duration::from_millis(700);
/// Interval between two updates on a terminal.
const REDRAW: Duration = Duration::from_millis(200);
/// Interval between two lines elsewhere.
const NEW_LINE: Duration = Duration::from_secs(10);
/// How often a waiting thread or task checks whether an update is due.
const TICK: Duration = Duration::from_millis(50);

/// The progress line of one piece of work.
pub struct ProgressLine {
    began: Instant,
    shown: Option<Instant>,
    /// Whether standard error is a terminal, on which the line is redrawn.
    pub is_terminal: bool,
}

impl Default for ProgressLine {
    fn default() -> Self {
        Self::new()
    }
}

impl ProgressLine {
    /// Begins to measure the time. Nothing is shown yet.
    pub fn new() -> Self {
        Self { began: Instant::now(), shown: None, is_terminal: std::io::stderr().is_terminal() }
    }

    /// Time since the work began.
    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Whether it is time for an update.
    pub fn is_due(&self) -> bool {
        let interval = match (self.is_terminal, self.shown) {
            (false, _) => NEW_LINE,
            (true, None) => QUIET,
            (true, Some(_)) => REDRAW,
        };
        self.shown.unwrap_or(self.began).elapsed() >= interval
    }

    /// Shows a line at once, whether or not it is due.
    pub fn show(&mut self, line: &str) {
        self.shown = Some(Instant::now());
        let mut out = std::io::stderr().lock();
        // Errors are ignored, since progress is not essential.
        let _ = if self.is_terminal { write!(out, "\r\x1b[2K{line}") } else { writeln!(out, "{line}") };
    }

    /// Removes the line from the terminal.
    pub fn clear(&mut self) {
        if self.is_terminal && self.shown.take().is_some() {
            let mut out = std::io::stderr().lock();
            let _ = write!(out, "\r\x1b[2K").and_then(|()| out.flush());
        }
    }
}

/// Waits for a future, and shows its progress meanwhile if there is a terminal.
pub async fn show_while<T>(line: impl Fn() -> String, work: impl Future<Output = T>) -> T {
    let mut progress = ProgressLine::new();
    if !progress.is_terminal {
        return work.await;
    }
    let mut ticks = tokio::time::interval(TICK);
    tokio::pin!(work);
    let result = loop {
        tokio::select! {
            biased;
            result = &mut work => break result,
            _ = ticks.tick() => if progress.is_due() { progress.show(&line()) },
        }
    };
    progress.clear();
    result
}

/// Runs a function, and shows meanwhile how long it has taken.
pub fn show_time<T>(what: &str, work: impl FnOnce() -> T) -> T {
    let (finished, waiting) = mpsc::channel::<()>();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let mut progress = ProgressLine::new();
            while waiting.recv_timeout(TICK) == Err(mpsc::RecvTimeoutError::Timeout) {
                if progress.is_due() {
                    progress.show(&format!("{what}: {:.0?}", progress.elapsed()));
                }
            }
            progress.clear();
        });
        let result = work();
        drop(finished);
        result
    })
}
