//! Reads the commands of a page from its code blocks.
//!
//! The word after a block's language says where it runs. A block of `sh` is one step. In a block of
//! `console`, each line with a prompt is a step, and the lines below it are part of its output.

use anyhow::{bail, ensure};
use synod_test_support::manual;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    Workstation,
    EachMember,
}

/// Commands, and the lines that the page shows of their output.
#[derive(Debug, PartialEq, Eq)]
pub struct Step<'a> {
    pub place: Place,
    pub commands: &'a str,
    shown: &'a str,
}

impl Step<'_> {
    /// Fails unless the commands ended as the page says.
    pub fn judge(&self, has_succeeded: bool, output: &str) -> anyhow::Result<()> {
        let shows_error = self.shown.lines().any(|line| line.starts_with("Error"));
        ensure!(has_succeeded != shows_error, "the exit code is not the expected one:\n{output}");
        manual::compare(self.shown, output, &[]).map_err(anyhow::Error::msg)
    }
}

pub fn steps(page: &str) -> anyhow::Result<Vec<Step<'_>>> {
    let mut steps = Vec::new();
    for block in page.split("```").skip(1).step_by(2) {
        let (head, text) = block.split_once('\n').unwrap_or((block, ""));
        let whole = |place| Step { place, commands: text, shown: "" };
        match head {
            "sh workstation" => steps.push(whole(Place::Workstation)),
            "sh members" => steps.push(whole(Place::EachMember)),
            "console workstation" => steps.extend(text.trim_start_matches("$ ").split("\n$ ").map(prompted)),
            _ => bail!("expected a code block that says where it runs, found {head:?}"),
        }
    }
    Ok(steps)
}

fn prompted(text: &str) -> Step<'_> {
    let (commands, output) = text.split_once('\n').unwrap_or((text, ""));
    Step { place: Place::Workstation, commands, shown: output }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_block_is_run() {
        let found = steps("a\n```sh members\nb\nc\n```\n```console workstation\n$ d\n$ e\nf\n```\n").unwrap();
        let commands: Vec<_> = found.iter().map(|step| (step.place, step.commands)).collect();
        assert_eq!(
            commands,
            [(Place::EachMember, "b\nc\n"), (Place::Workstation, "d"), (Place::Workstation, "e")]
        );
        assert!(steps("```sh\nb\n```\n").is_err());
    }

    #[test]
    fn output_and_exit_code_must_be_as_shown() {
        let step = prompted("status\nn1 leads\n[...]\nend");
        assert!(step.judge(true, "n3 leads\ntable\nend\n").is_ok());
        assert!(step.judge(false, "n3 leads\nend\n").is_err());
        assert!(step.judge(true, "end\nn3 leads\n").is_err());
        assert!(prompted("get\nError: denied").judge(false, "Error: denied\n").is_ok());
    }
}
