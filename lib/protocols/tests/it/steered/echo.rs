//! Repeats each command of a figure above its output, so that a reader sees which command caused
//! which line.
//!
//! A script is a figure if a line of its output begins with `$`. To turn a script into a figure,
//! write `$` below its first `---`, and let the test write the output.

use std::collections::VecDeque;
use std::path::Path;

use goldenscript::{Context, Runner};

use super::{Outcome, recorder};

/// Runs a script, and compares its output with the file.
pub fn run_script<R: Runner>(runner: R, path: &Path) {
    let script = std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let is_figure = script.lines().any(|line| line.starts_with('$'));
    // In each block, the commands are the lines above `---` that are no comments.
    let blocks = script.split("\n\n").flat_map(|block| block.lines().take_while(|line| *line != "---"));
    let commands = blocks.filter(|line| is_figure && !line.is_empty() && !line.starts_with('#'));
    let mut echo = Echo { runner, commands: commands.collect() };
    let mut run =
        || goldenscript::run(&mut echo, path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    if is_figure { recorder::check(path, run) } else { run() }
}

struct Echo<'a, R> {
    runner: R,
    /// The commands that are still to come; empty if the script is no figure.
    commands: VecDeque<&'a str>,
}

impl<R: Runner> Runner for Echo<'_, R> {
    type Command = R::Command;

    fn start_command(&mut self, _: &R::Command, _: &Context) -> Outcome<String> {
        let Some(command) = self.commands.pop_front() else { return Ok(String::new()) };
        recorder::record(|recorder| recorder.command(command));
        Ok(format!("$ {command}"))
    }

    fn run(&mut self, command: &R::Command, context: &Context) -> Outcome<String> {
        self.runner
            .run(command, context)
            .inspect(|output| recorder::record(|recorder| recorder.answered(output)))
    }
}
