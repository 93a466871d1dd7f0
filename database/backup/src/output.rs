//! Prints the results of commands without a queue, so that they come before a question.

use std::io::{self, Write as _};

use synod_cli_support::Failure;

/// Writes at once, because a question or long work may follow.
pub fn print(text: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    Ok(out.write_all(text.as_bytes()).and_then(|()| out.flush())?)
}
