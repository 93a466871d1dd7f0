//! Chooses the line of history. A wrong one would restore another cluster's keys, so a doubt is
//! left to the operator.

use std::path::PathBuf;

use synod_cli_support::Failure;
use synod_client::moment::Moment;
use synod_client::words::listed;

use crate::catalogue::Line;

/// How a backup is read.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Selection {
    /// A file with a private key of age, for an encrypted backup. May be given several times
    #[arg(long, value_name = "FILE")]
    pub identity: Vec<PathBuf>,
    /// The backup's line of history, if several have the moment. `synod backup list` shows them
    #[arg(long, value_name = "NUMBER")]
    pub line: Option<u64>,
}

impl Selection {
    /// The selected lines that have a snapshot. There is at least one.
    pub(crate) fn among(&self, mut lines: Vec<Line>) -> Result<Vec<Line>, Failure> {
        lines.retain(|line| {
            !line.snapshots.is_empty() && self.line.is_none_or(|number| number == line.number)
        });
        if lines.is_empty() {
            return Err(Failure::usage("--line: expected a line that `synod backup list` shows"));
        }
        Ok(lines)
    }
}

/// The line that has a moment, or the current line for `None`. Fails if there are several. If none
/// has the moment, it returns the highest line, so that the caller can say why that lacks it.
pub fn choose(lines: &[Line], moment: Option<Moment>) -> Result<&Line, Failure> {
    let highest = lines.last().expect("there is a line");
    let candidates = match moment {
        Some(moment) => Vec::from_iter(lines.iter().filter(|line| has(line, moment))),
        None => newest(lines),
    };
    match candidates[..] {
        [] => Ok(highest),
        [only] => Ok(only),
        [first, ..] if candidates.iter().all(|line| line.number == first.number) => {
            let folders = listed(&Vec::from_iter(candidates.iter().map(|line| line.folder())));
            Err(Failure::usage(format!(
                "{folders} have the same number: copy the right folder into an empty directory, and use that"
            )))
        }
        _ => {
            let numbers = listed(&Vec::from_iter(candidates.iter().map(|line| line.number.to_string())));
            let doubt = if moment.is_some() { "have this moment" } else { "may each be the current one" };
            Err(Failure::usage(format!(
                "the lines {numbers} {doubt}: add --line. `synod backup list` shows them"
            )))
        }
    }
}

/// The lines that may be the current one: the line with the highest number, and those that it has
/// not clearly replaced.
pub fn newest(lines: &[Line]) -> Vec<&Line> {
    let Some((highest, others)) = lines.split_last() else { return Vec::new() };
    // If a line went on after the highest one began, its cluster was only copied, as for a drill.
    // If it has more revisions, the highest one may be from members that have come back empty.
    let is_replaced = |line: &Line| {
        line.number < highest.number
            && line.millis() <= highest.began_millis()
            && line.last_revision() <= highest.last_revision()
    };
    others.iter().filter(|line| !is_replaced(line)).chain([highest]).collect()
}

fn has(line: &Line, moment: Moment) -> bool {
    line.ranges().iter().any(|(first, chain)| match moment {
        Moment::Revision(revision) => (first.to.revision..=chain.end.revision).contains(&revision),
        Moment::Time(millis) => (first.millis..=chain.millis).contains(&millis),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue::lines;

    fn default_of(second_line: &str) -> Option<u64> {
        let first_line = ["line-1-a/snapshot-10-10-1000", "line-1-a/changes-10-10-50-50-5000"];
        let files = first_line.into_iter().chain([second_line]).map(|path| (path.to_owned(), 1));
        choose(&lines(files), None).ok().map(|line| line.number)
    }

    // Guarantee (recovery): A restore takes the highest line by itself only if that has replaced
    // the others: not after a drill, and not after members have come back empty.
    #[test]
    fn only_a_successor_is_the_default() {
        assert_eq!(default_of("line-2-b/snapshot-1000000050-1-6000"), Some(2));
        assert_eq!(default_of("line-2-b/snapshot-1000000020-1-3000"), None);
        assert_eq!(default_of("line-2-b/snapshot-1-1-6000"), None);
        assert_eq!(default_of("line-1-b/snapshot-60-60-6000"), None);
    }

    #[test]
    fn a_drill_does_not_become_the_default_by_pruning() {
        let files = [
            "line-1-a/snapshot-50-50-5000",
            "line-2-b/snapshot-1000000020-1-6000",
            "line-2-b/settings-1-1000-0-0-3000-0",
        ];
        assert!(choose(&lines(files.map(|path| (path.to_owned(), 1))), None).is_err());
    }
}
