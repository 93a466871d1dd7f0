//! Prints the results of commands, and puts times into words.

use std::io::{self, Write as _};
use std::time::Duration;

use synod_cli_support::Failure;
use synod_client::moment::{format_time, now_millis, period_words};

/// Writes to standard output and flushes it, because a question or long work may follow.
pub fn print(text: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()?;
    Ok(())
}

/// A time, and how long ago it was by this machine's clock.
pub fn time_and_age(millis: u64) -> String {
    let age = match now_millis().checked_sub(millis) {
        Some(age) => format!("{} ago", period_words(Duration::from_millis(age))),
        None => "ahead of this machine's clock".to_owned(),
    };
    format!("{} ({age})", format_time(millis))
}
