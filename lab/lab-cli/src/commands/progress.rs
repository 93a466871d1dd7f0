//! The progress of a hunt or an exploration, and its interruption.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use synod_cli_support::Signals;
use synod_cli_support::progress::ProgressLine;
use synod_lab::report::{number, rate};
use synod_sim::explore::Counts;

const BAR_CHARS: usize = 12;

/// The progress of a hunt or an exploration.
pub struct Progress {
    title: String,
    runs: u64,
    deadline: Option<Duration>,
    line: ProgressLine,
}

impl Progress {
    /// The progress of a number of runs, which may end earlier at a deadline.
    pub fn new(title: &str, runs: u64, deadline: Option<Duration>) -> Self {
        Progress { title: title.to_owned(), runs, deadline, line: ProgressLine::new() }
    }

    /// The time since the start.
    pub fn took(&self) -> Duration {
        self.line.elapsed()
    }

    /// Sets the number of runs if it becomes known later.
    pub fn set_total(&mut self, runs: u64) {
        self.runs = runs;
    }

    /// Shows the number of completed runs, with `what` at the end of the line.
    pub fn show(&mut self, done: u64, what: &str) {
        if self.line.is_due() {
            let text = self.text(done, what, self.took());
            self.line.show(&text);
        }
    }

    /// Shows a stage whose length is not known.
    pub fn show_stage(&mut self, what: &str) {
        if self.line.is_due() {
            self.line.show(&format!("{}  {what}", self.title));
        }
    }

    /// Shows the progress of an exploration.
    pub fn show_counts(&mut self, counts: &Counts) {
        if self.line.is_due() {
            let text = self.text_of_counts(counts, self.took());
            self.line.show(&text);
        }
    }

    /// Removes the line from the terminal.
    pub fn clear(&mut self) {
        self.line.clear();
    }

    fn text_of_counts(&self, counts: &Counts, took: Duration) -> String {
        let speed = rate(counts.states as f64 / took.as_secs_f64().max(1e-9));
        let (states, waiting) = (number(counts.states), number(counts.waiting));
        format!("{}  {states} states  {speed}/s  depth {}  {waiting} queued", self.title, counts.depth)
    }

    fn text(&self, done: u64, what: &str, took: Duration) -> String {
        let seconds = took.as_secs_f64().max(1e-9);
        let by_runs = done as f64 / self.runs.max(1) as f64;
        let by_time = self.deadline.map_or(0.0, |deadline| seconds / deadline.as_secs_f64().max(1e-9));
        let share = by_runs.max(by_time).min(1.0);
        let left = seconds * (1.0 - share) / share.max(1e-9);
        let of = if self.runs == u64::MAX { String::new() } else { format!("/{}", number(self.runs)) };
        let bar = if self.line.is_terminal { format!("{}  ", bar(share)) } else { String::new() };
        let speed = rate(done as f64 / seconds);
        format!("{}  {bar}{}{of}  {speed}/s  {left:.0} s left  {what}", self.title, number(done))
            .trim_end()
            .to_owned()
    }
}

fn bar(share: f64) -> String {
    let full = (share * BAR_CHARS as f64).round() as usize;
    "█".repeat(full) + &"░".repeat(BAR_CHARS - full)
}

/// Notices Ctrl-C, so that a hunt can finish its current runs and print its report.
pub struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    /// Catches the signal from now on. If that fails, it still kills the process.
    pub fn listen() -> Self {
        let came = Arc::new(AtomicBool::new(false));
        let signalled = Arc::clone(&came);
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let Ok(runtime) = runtime else { return };
            runtime.block_on(async {
                // SIGTERM is left alone: a hunt that a supervisor has ended must not exit with 0.
                let Ok(mut signals) = Signals::listen_for_interrupt() else { return };
                signals.next().await;
                signalled.store(true, Ordering::Relaxed);
            });
        });
        Interrupt(came)
    }

    pub fn came(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_shows_the_progress_and_fits_the_terminal() {
        let mut progress = Progress::new("hunt database", 10_000, None);
        progress.line.is_terminal = true;
        let line = progress.text(2_500, "violations 1", Duration::from_secs(10));
        assert_eq!(line, "hunt database  ███░░░░░░░░░  2,500/10,000  250/s  30 s left  violations 1");
        assert!(line.chars().count() < 80);
        (progress.line.is_terminal, progress.runs) = (false, u64::MAX);
        progress.deadline = Some(Duration::from_secs(60));
        let line = progress.text(150, "violations 0", Duration::from_secs(30));
        assert_eq!(line, "hunt database  150  5.0/s  30 s left  violations 0");
        let counts = Counts { states: 12_000_000, waiting: 345_678, depth: 40, ..Counts::default() };
        let line = progress.text_of_counts(&counts, Duration::from_secs(10));
        assert!(line.starts_with("hunt database  12,000,000 states") && line.chars().count() < 80, "{line}");
    }
}
