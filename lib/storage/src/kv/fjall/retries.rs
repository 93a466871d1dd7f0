//! Retries of a read while the process has too many open files. Many new connections can cause
//! that, and it passes: it must not end a member.

use std::{fs::File, io, path::Path, thread, time::Duration};

/// The most retries of a read. The pauses between them double.
const RETRIES_MAX: u32 = 10;
const FIRST_PAUSE: Duration = Duration::from_millis(5);

/// Counts the retries of a read.
#[derive(Default)]
pub struct Retries(u32);

impl Retries {
    /// Waits and returns true if the read should be retried.
    pub fn should_retry(&mut self, error: &io::Error) -> bool {
        let is_short_of_files =
            error.raw_os_error().is_some_and(|code| code == libc::EMFILE || code == libc::ENFILE);
        if !is_short_of_files || self.0 >= RETRIES_MAX {
            return false;
        }
        thread::sleep(FIRST_PAUSE * 2_u32.pow(self.0));
        self.0 += 1;
        true
    }
}

/// Opens a file for reading, with retries.
pub fn open_file(path: &Path) -> io::Result<File> {
    let mut retries = Retries::default();
    loop {
        match File::open(path) {
            Err(error) if retries.should_retry(&error) => {}
            opened => return opened,
        }
    }
}
