//! A figure as data: its paragraphs, and each command with its own answer.
//!
//! A script consists of blocks: comments, commands, a line `---`, and the output. In the output of
//! a figure, each command is repeated as `$ command` above the lines that it caused.

use super::Figure;

/// A part of a figure: an explanation, and the commands that it is about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Paragraph {
    /// The explanation, as one line. It may be empty.
    pub text: String,
    /// The commands in order.
    pub steps: Vec<Step>,
}

/// A command of a figure with its answer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Step {
    /// The command, without the parentheses of a silent one.
    pub command: &'static str,
    /// Whether the script omits the answer.
    pub is_silent: bool,
    /// The lines of the answer, with their indentation.
    pub answer: Vec<&'static str>,
}

impl Figure {
    /// The paragraphs of the script. If a block does not repeat its commands, all its output is the
    /// answer of its last command.
    pub fn paragraphs(&self) -> Vec<Paragraph> {
        let mut paragraphs = Vec::new();
        let mut lines = self.script.lines().peekable();
        while lines.peek().is_some() {
            let mut block = commands(lines.by_ref().take_while(|line| *line != "---"));
            let steps = block.iter_mut().flat_map(|paragraph| &mut paragraph.steps).collect();
            answer(steps, lines.by_ref().take_while(|line| !line.is_empty()));
            paragraphs.append(&mut block);
        }
        paragraphs
    }
}

/// The first part of a block. A comment between two commands begins another paragraph.
fn commands(lines: impl Iterator<Item = &'static str>) -> Vec<Paragraph> {
    let mut paragraphs = Vec::new();
    let mut open = Paragraph::default();
    for line in lines.filter(|line| !line.is_empty()) {
        if let Some(comment) = line.strip_prefix('#') {
            if !open.steps.is_empty() {
                paragraphs.push(std::mem::take(&mut open));
            }
            open.text = format!("{} {}", open.text, comment.trim()).trim().to_owned();
        } else {
            let inner = line.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
            let command = inner.unwrap_or(line);
            open.steps.push(Step { command, is_silent: inner.is_some(), answer: Vec::new() });
        }
    }
    paragraphs.extend(Some(open).filter(|open| *open != Paragraph::default()));
    paragraphs
}

/// Gives each line of a block's output to the command that was last repeated above it.
fn answer(mut steps: Vec<&mut Step>, output: impl Iterator<Item = &'static str>) {
    steps.retain(|step| !step.is_silent);
    let mut repeated = 0;
    for line in output {
        let is_next = |command| steps.get(repeated).is_some_and(|step| step.command == command);
        if line.strip_prefix("$ ").is_some_and(is_next) {
            repeated += 1;
            continue;
        }
        let last = if repeated == 0 { steps.last_mut() } else { steps.get_mut(repeated - 1) };
        if let Some(step) = last {
            step.answer.push(line);
        }
    }
}
