//! Standard output, written by a thread of its own. A node must take commands and signals even
//! while nobody reads what it prints.

use std::collections::VecDeque;
use std::io::Write;
use std::sync::{Condvar, Mutex, MutexGuard, Once};
use std::time::Duration;

/// Further lines are dropped and counted.
const WAITING_BYTES_MAX: usize = 32 << 20;

struct Queue {
    lines: VecDeque<String>,
    /// It includes the line that is being written.
    bytes: usize,
    dropped: u64,
}

static QUEUE: Mutex<Queue> = Mutex::new(Queue { lines: VecDeque::new(), bytes: 0, dropped: 0 });
static CHANGED: Condvar = Condvar::new();
const SOUND: &str = "no thread panics while it has the queue";

fn queue() -> MutexGuard<'static, Queue> {
    QUEUE.lock().expect(SOUND)
}

pub(super) fn write_line(line: &str) {
    static WRITER: Once = Once::new();
    WRITER.call_once(|| drop(std::thread::spawn(write)));
    let mut queue = queue();
    if queue.bytes > WAITING_BYTES_MAX {
        queue.dropped += 1;
        return;
    }
    queue.bytes += line.len() + 1;
    queue.lines.push_back(format!("{line}\n"));
    CHANGED.notify_all();
}

/// Waits until all lines are written, or for this long.
pub(super) fn flush(limit: Duration) {
    drop(CHANGED.wait_timeout_while(queue(), limit, |queue| queue.bytes > 0));
}

fn write() {
    loop {
        let mut waiting = CHANGED.wait_while(queue(), |queue| queue.lines.is_empty()).expect(SOUND);
        let (line, dropped) =
            (waiting.lines.pop_front().unwrap_or_default(), std::mem::take(&mut waiting.dropped));
        drop(waiting);
        // A closed output does not stop the node.
        let _ = std::io::stdout().write_all(line.as_bytes());
        if dropped > 0 {
            let _ = writeln!(
                std::io::stderr(),
                "Warning: {dropped} lines were dropped, because nobody read them"
            );
        }
        queue().bytes -= line.len();
        CHANGED.notify_all();
    }
}
