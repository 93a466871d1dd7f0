//! The file of the audit log.
//!
//! Unlike the log, it keeps a line that the file refuses, and tries it again. Further lines wait in
//! the queue meanwhile. Only a full queue drops its oldest lines, and one line stands for them.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use prometheus_client::metrics::counter::Counter;

use super::output::{self, LogFile};
use super::queue::Queue;
use super::rotation::Rotation;
use crate::Failure;

/// The lines that may wait for the file, unless it is required.
const AUDIT_BYTES_MAX: usize = 64 << 20;
/// With more, the file is behind.
const BEHIND_BYTES: usize = 4 << 20;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A process has one, also if its member starts again.
static FILE: OnceLock<AuditFile> = OnceLock::new();

/// A file with one JSON object in each line.
pub struct AuditFile {
    queue: Queue,
    /// Counts the lines that were dropped.
    pub dropped: Counter,
}

impl AuditFile {
    /// Opens the file of this process, or returns the one that is open. If it is required, no line
    /// is dropped: the caller bounds them by taking no more changes while the file is behind.
    pub fn open(
        path: &Path,
        rotation: Option<Rotation>,
        is_required: bool,
    ) -> Result<&'static Self, Failure> {
        if let Some(file) = FILE.get() {
            return Ok(file);
        }
        let (dropped, own_path) = (Counter::default(), path.to_owned());
        let room = if is_required { usize::MAX } else { AUDIT_BYTES_MAX };
        let queue = output::open_file("--audit-log", path, rotation, |open| {
            let open = move || {
                let mut file = Persistent(open());
                if ends_within_line(&own_path).unwrap_or(false) {
                    let _ = file.write(b"\n");
                }
                file
            };
            Queue::with_room(room, open, dropped.clone(), |lines| {
                line(&format!(r#""dropped_lines":{lines}"#))
            })
        })?;
        Ok(FILE.get_or_init(|| AuditFile { queue, dropped }))
    }

    /// Appends a line with the time and these fields, without braces. It never waits for the file.
    pub fn append(&self, fields: &str) {
        self.queue.push(line(fields).as_bytes());
    }

    /// Whether a line has waited for a second, or very many lines wait.
    pub fn is_behind(&self) -> bool {
        self.queue.is_behind(BEHIND_BYTES)
    }
}

/// Waits for the lines so far, and logs how many are left.
pub(super) fn flush(deadline: Instant) {
    let Some(AuditFile { queue, .. }) = FILE.get() else { return };
    queue.flush(deadline);
    if let lines @ 1.. = queue.unwritten_lines() {
        tracing::error!(lines, "the last lines of the audit log are lost, because it cannot be written");
    }
}

fn line(fields: &str) -> String {
    // People read it on terminals too.
    crate::terminal::printable(&format!("{{\"time\":\"{}\",{fields}}}\n", output::time_now()))
}

/// Whether an earlier process has left half a line. A pipe or a device has no length.
fn ends_within_line(path: &Path) -> io::Result<bool> {
    let (mut last, Some(offset)) = ([0], path.metadata()?.len().checked_sub(1)) else { return Ok(false) };
    File::open(path)?.read_exact_at(&mut last, offset)?;
    Ok(last != *b"\n")
}

/// Repeats a write until it succeeds.
struct Persistent(LogFile);

impl Write for Persistent {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut has_failed = false;
        loop {
            match self.0.write(bytes) {
                Ok(written) => {
                    if has_failed {
                        tracing::info!("the audit log is written again");
                    }
                    return Ok(written);
                }
                Err(error) if !has_failed => tracing::error!(%error, "cannot write the audit log"),
                Err(_) => {}
            }
            has_failed = true;
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
