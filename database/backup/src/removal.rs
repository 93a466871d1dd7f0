//! `synod backup remove`: deletes a line of history. No writer prunes a line other than its own.

use std::path::PathBuf;

use serde_json::json;
use synod_cli_support::{Exit, Failure};
use synod_client::moment::now_millis;
use synod_client::words::size;
use synod_ctl::shard::confirm;

use crate::archive::Archive;
use crate::catalogue::Line;
use crate::output::{print, time_and_age};
use crate::overview::describe;
use crate::target::Proof;

/// A line counts as ended when its newest file is this old. A running writer stores a piece each
/// minute, also for an idle cluster.
const SILENCE_MILLIS_MIN: u64 = 600_000;

#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// A directory, or s3://BUCKET/PREFIX
    target: PathBuf,
    /// The line of history, as `synod backup list` shows it
    #[arg(long, value_name = "NUMBER")]
    line: u64,
    /// Only show what would be removed
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

pub fn run(arguments: &Arguments, is_json: bool) -> Result<Exit, Failure> {
    let archive = Archive::open(&arguments.target, &[])?;
    let lines = archive.lines()?;
    let (line, proof) = check(&lines, arguments.line, now_millis())?;
    if !is_json {
        print(&preview(&lines, line))?;
    }

    if !arguments.dry_run {
        if !arguments.yes {
            confirm()?;
        }
        archive.runtime.block_on(archive.target.delete(line.paths(), proof))?;
        archive.target.remove_remains(line);
    }

    if is_json {
        let result = json!({ "line": line.number, "bytes": line.bytes(), "removed": !arguments.dry_run });
        print(&format!("{result}\n"))?;
    } else if !arguments.dry_run {
        print(&format!("Removed line {}.\n", line.number))?;
    }
    Ok(Exit::Fine)
}

fn preview(lines: &[Line], line: &Line) -> String {
    let end = if line.is_empty() {
        String::new()
    } else {
        format!(", and ends at {}", time_and_age(line.millis()))
    };
    let mut text = format!("Line {} has {}{end}.\n", line.number, size(line.bytes()));
    let others = Vec::from_iter(lines.iter().filter(|other| other.id != line.id));
    if others.iter().all(|other| other.millis() < line.millis()) {
        text += "It is the most recently written line, so no other has its last changes.\n";
    }
    text += "This remains:\n";
    text.extend(others.into_iter().map(describe));
    text
}

/// The line with this number, and the proof that allows its deletion. Fails if the line may still
/// be written, or if no other line has a complete and whole snapshot.
fn check(lines: &[Line], number: u64, now: u64) -> Result<(&Line, Proof), Failure> {
    let line = match Vec::from_iter(lines.iter().filter(|line| line.number == number))[..] {
        [line] => line,
        [] => return Err(Failure::usage("--line: expected a line that `synod backup list` shows")),
        _ => {
            return Err(Failure::usage(format!(
                "several lines have the number {number}: delete the folder by hand"
            )));
        }
    };
    if now.saturating_sub(line.millis()) < SILENCE_MILLIS_MIN {
        return Err(Failure::refused(format!(
            "line {number} was written at {}, so it may be in use: stop its writer, and wait ten minutes",
            time_and_age(line.millis())
        )));
    }

    let complete = |other: &Line| {
        let rank = other.last_complete(|file| other.is_whole(file))?;
        Some(other.snapshots[rank].path.clone())
    };
    let Some(other_snapshot) = lines.iter().filter(|other| other.id != line.id).find_map(complete) else {
        return Err(Failure::refused(format!(
            "no other line has a snapshot that is known to be complete and whole, so line {number} stays. \
             `synod backup verify` checks them. To end the whole backup, delete the target by hand"
        )));
    };
    Ok((line, Proof::Dismissed { other_snapshot }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue::lines;

    // Guarantee (recovery): `synod backup remove` takes neither a line that is being written, nor
    // the last one that can be restored.
    #[test]
    fn only_an_ended_line_beside_another_is_removed() {
        let files =
            ["line-1-a/snapshot-1-1-1000", "line-2-b/snapshot-1-1-900000", "line-2-b/size-1-1-900000-1"];
        let mut lines = lines(files.map(|path| (path.to_owned(), 1)));
        assert!(check(&lines, 1, 1_000_000).is_ok());
        assert!(check(&lines, 2, 1_000_000).is_err());
        assert!(check(&lines[..1], 1, 1_000_000).is_err());
        assert!(preview(&lines, &lines[1]).contains("its last changes.\nThis remains:\nLine 1: 1 snapshot"));
        lines[1].snapshots[0].bytes = 0;
        assert!(check(&lines, 1, 1_000_000).is_err());
    }
}
