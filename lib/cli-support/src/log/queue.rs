//! The queue in front of one output of the log, and the thread that empties it.
//!
//! Whoever logs only appends to the queue, so an output that blocks or fails stops nobody else. A
//! full queue drops its oldest lines, since the newest say why a process ends. Lines that the
//! output refuses are dropped too. One line then takes the place of all that are missing.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use prometheus_client::metrics::counter::Counter;

/// The lines that wait for one output. A single line may be longer.
const QUEUE_BYTES_MAX: usize = 1 << 20;
/// An output that has not taken its line for this long is blocked, and nobody waits for it.
const BLOCKED_AFTER: Duration = Duration::from_secs(1);
/// How often a failing output is tried while nothing is logged.
const RETRY_EVERY: Duration = Duration::from_secs(1);
/// The wait for room in a pipe that does not block.
const ROOM_PAUSE: Duration = Duration::from_millis(20);

/// The lines for one output. Its thread runs until the process ends.
#[derive(Clone)]
pub struct Queue(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    has_lines: Condvar,
    has_written: Condvar,
    dropped: Counter,
    bytes_max: usize,
}

#[derive(Default)]
struct State {
    lines: VecDeque<Box<[u8]>>,
    bytes: usize,
    /// The lines that were ever appended.
    appended: u64,
    /// Dropped lines of which the output has not been told.
    missing: u64,
    /// The number of the line that is being written, and since when.
    writing: Option<(u64, Instant)>,
}

impl Queue {
    /// Starts the thread, which calls `open` first. `dropped` counts the dropped lines, and
    /// `notice` returns the line that stands for a number of them.
    pub fn start<W: Write>(
        open: impl FnOnce() -> W + Send + 'static,
        dropped: Counter,
        notice: fn(u64) -> String,
    ) -> io::Result<Queue> {
        Queue::with_room(QUEUE_BYTES_MAX, open, dropped, notice)
    }

    /// Starts a queue with room for `bytes_max` bytes in place of [`QUEUE_BYTES_MAX`].
    pub fn with_room<W: Write>(
        bytes_max: usize,
        open: impl FnOnce() -> W + Send + 'static,
        dropped: Counter,
        notice: fn(u64) -> String,
    ) -> io::Result<Queue> {
        let (has_lines, has_written) = (Condvar::new(), Condvar::new());
        let shared = Arc::new(Shared { state: Mutex::default(), has_lines, has_written, dropped, bytes_max });
        let queue = Queue(Arc::clone(&shared));
        shared.lock().writing = Some((0, Instant::now()));
        thread::Builder::new().name("synod-log".to_owned()).spawn(move || {
            let output = LineWriter { output: open(), is_inside_line: false };
            shared.lock().writing = None;
            shared.run(output, notice);
        })?;
        Ok(queue)
    }

    /// Appends a line. It never waits for the output.
    pub fn push(&self, line: &[u8]) {
        let line: Box<[u8]> = line.into();
        let mut state = self.0.lock();
        while state.bytes + line.len() > self.0.bytes_max && state.pop().is_some() {
            state.missing += 1;
            self.0.dropped.inc();
        }
        state.bytes += line.len();
        state.appended += 1;
        state.lines.push_back(line);
        self.0.has_lines.notify_one();
    }

    /// Whether the output is blocked, or more than these bytes wait for it.
    pub fn is_behind(&self, bytes: usize) -> bool {
        let state = self.0.lock();
        state.bytes > bytes || state.writing.is_some_and(|(_, since)| since.elapsed() >= BLOCKED_AFTER)
    }

    /// The lines from the one that is being written on.
    pub fn unwritten_lines(&self) -> u64 {
        let state = self.0.lock();
        state.appended - state.writing.map_or(state.first(), |(number, _)| number)
    }

    /// Waits until the lines so far are written or dropped, but not for a blocked output, and not
    /// beyond the deadline.
    pub fn flush(&self, deadline: Instant) {
        let mut state = self.0.lock();
        let appended = state.appended;
        while state.writing.map_or(state.first(), |(number, _)| number) < appended {
            let now = Instant::now();
            let blocked_at = state.writing.map_or(now, |(_, since)| since) + BLOCKED_AFTER;
            let Some(left) = deadline.min(blocked_at).checked_duration_since(now) else { return };
            state = self.0.has_written.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

impl State {
    /// The number of the oldest line that waits.
    fn first(&self) -> u64 {
        self.appended - self.lines.len() as u64
    }

    fn pop(&mut self) -> Option<Box<[u8]>> {
        let line = self.lines.pop_front()?;
        self.bytes -= line.len();
        Some(line)
    }
}

impl Shared {
    fn run(&self, mut output: LineWriter<impl Write>, notice: fn(u64) -> String) {
        loop {
            let (mut missing, line) = self.next();
            if missing > 0 && output.write(notice(missing).as_bytes()) {
                missing = 0;
            }
            if line.is_some_and(|line| missing > 0 || !output.write(&line)) {
                missing += 1;
                self.dropped.inc();
            }
            let mut state = self.lock();
            state.missing += missing;
            state.writing = None;
            self.has_written.notify_all();
        }
    }

    /// Waits for the next line, and takes it with the number of those that are missing before it.
    /// There is no line if it is only time to try the notice again.
    fn next(&self) -> (u64, Option<Box<[u8]>>) {
        let (state, is_empty) = (self.lock(), |state: &mut State| state.lines.is_empty());
        let mut state = if state.missing == 0 {
            self.has_lines.wait_while(state, is_empty).unwrap_or_else(PoisonError::into_inner)
        } else {
            let waited = self.has_lines.wait_timeout_while(state, RETRY_EVERY, is_empty);
            waited.unwrap_or_else(PoisonError::into_inner).0
        };
        state.writing = Some((state.first(), Instant::now()));
        (std::mem::take(&mut state.missing), state.pop())
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Writes lines so that each begins a line of the output.
struct LineWriter<W> {
    output: W,
    /// The last line was cut off, as by a disk that became full.
    is_inside_line: bool,
}

impl<W: Write> LineWriter<W> {
    /// Returns whether the output took all of the line.
    fn write(&mut self, line: &[u8]) -> bool {
        let write = || (!self.is_inside_line || self.write_all(b"\n")) && self.write_all(line);
        catch_unwind(AssertUnwindSafe(write)).unwrap_or(false)
    }

    fn write_all(&mut self, mut rest: &[u8]) -> bool {
        while !rest.is_empty() {
            match self.output.write(rest) {
                Ok(0) => return false,
                Ok(written) => {
                    rest = &rest[written..];
                    self.is_inside_line = !rest.is_empty();
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => thread::sleep(ROOM_PAUSE),
                Err(_) => return false,
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{self, Receiver, Sender};

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(60);

    /// An output that shows each write to the test, and waits for the result.
    struct Scripted(Sender<String>, Receiver<Option<io::Result<usize>>>);

    impl Write for Scripted {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let _ = self.0.send(String::from_utf8_lossy(bytes).into_owned());
            self.1.recv().unwrap_or(Some(Ok(bytes.len()))).expect("the output is told to panic")
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    struct Script {
        queue: Queue,
        writes: Receiver<String>,
        results: Sender<Option<io::Result<usize>>>,
    }

    impl Script {
        fn start() -> Script {
            let ((shown, writes), (results, told)) = (mpsc::channel(), mpsc::channel());
            let notice = |count| format!("{count} dropped\n");
            let queue = Queue::start(|| Scripted(shown, told), Counter::default(), notice).unwrap();
            Script { queue, writes, results }
        }

        #[track_caller]
        fn expect(&self, write: &str, result: io::Result<usize>) {
            assert_eq!(self.writes.recv_timeout(PATIENCE).unwrap(), write);
            self.results.send(Some(result)).unwrap();
        }
    }

    // Guarantee (node): The lines that wait for a blocked log are bounded in bytes. The oldest are
    // dropped, counted, and reported when the log works again.
    #[test]
    fn a_blocked_output_gets_the_newest_lines_and_the_number_of_the_others() {
        let Script { queue, writes, results } = Script::start();
        queue.push(b"first\n");
        assert_eq!(writes.recv_timeout(PATIENCE).unwrap(), "first\n");
        let line = |number: usize| format!("{number:1023}\n");
        let fitting = QUEUE_BYTES_MAX / line(0).len();
        (0..fitting + 7).for_each(|number| queue.push(line(number).as_bytes()));
        assert_eq!((queue.0.lock().bytes, queue.0.dropped.get()), (QUEUE_BYTES_MAX, 7));

        queue.0.lock().writing = Some((0, Instant::now() - BLOCKED_AFTER));
        // This would take longer than any test may.
        queue.flush(Instant::now() + 1_000 * PATIENCE);

        drop(results);
        assert_eq!(writes.recv_timeout(PATIENCE).unwrap(), "7 dropped\n");
        assert!((7..fitting + 7).all(|number| writes.recv_timeout(PATIENCE).unwrap() == line(number)));
    }

    #[test]
    fn an_output_that_fails_is_told_what_it_lacks_without_a_further_line() {
        let (script, full) = (Script::start(), || Err(ErrorKind::StorageFull.into()));
        script.queue.push(b"one\n");
        script.queue.push(b"two\n");
        script.expect("one\n", Ok(2));
        script.expect("e\n", full());
        script.expect("\n", full());
        script.expect("\n", Ok(1));
        script.expect("2 dropped\n", Ok(10));
        script.queue.push(b"three\n");
        script.expect("three\n", Ok(6));
        assert_eq!(script.queue.0.dropped.get(), 2);
    }

    #[test]
    fn a_full_pipe_that_does_not_block_loses_no_line() {
        let script = Script::start();
        script.queue.push(b"one\n");
        script.expect("one\n", Ok(1));
        script.expect("ne\n", Err(ErrorKind::WouldBlock.into()));
        script.expect("ne\n", Err(ErrorKind::Interrupted.into()));
        script.expect("ne\n", Ok(3));
        assert_eq!(script.queue.0.dropped.get(), 0);
    }

    #[test]
    fn an_output_that_panics_loses_one_line() {
        let script = Script::start();
        script.queue.push(b"one\n");
        script.queue.push(b"two\n");
        assert_eq!(script.writes.recv_timeout(PATIENCE).unwrap(), "one\n");
        script.results.send(None).unwrap();
        script.expect("1 dropped\n", Ok(10));
        script.expect("two\n", Ok(4));
    }
}
