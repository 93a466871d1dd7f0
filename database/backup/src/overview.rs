//! A line of history in words, for `synod backup list` and the preview of a removal.

use std::time::Duration;

use synod_client::moment::{format_time, period_words};
use synod_client::words::{counted, size};

use crate::catalogue::{File, Line, Note};

pub fn bytes_of(files: &[File]) -> u64 {
    files.iter().map(|file| file.bytes).sum()
}

/// What a line has, and which moments it restores.
pub fn describe(line: &Line) -> String {
    let verified = line
        .verified
        .last()
        .map_or("never verified".to_owned(), |at| format!("verified {}", format_time(*at)));
    let kept = line.settings().map(|it| period_words(Duration::from_millis(it.keep_millis)));
    let kept = kept.map(|period| format!("; keeps {period}")).unwrap_or_default();
    let mut text = format!(
        "Line {}: {} of {}, and {} of changes{kept}; {verified}.\n",
        line.number,
        counted(line.snapshots.len(), "snapshot"),
        size(bytes_of(&line.snapshots)),
        size(bytes_of(&line.pieces)),
    );

    for (first, chain) in line.ranges() {
        // Times are shown in whole seconds. They are rounded inwards, the first up and the last
        // down, so that each can be given to a restore.
        let from = format_time(first.millis.next_multiple_of(1_000).min(chain.millis));
        let to = format_time(chain.millis);
        let revisions = format!("revisions {} to {}", first.to.revision, chain.end.revision);
        text += &format!("  You can restore any moment from {from} to {to} ({revisions}).\n");
        if let Some(gap) = chain.gap() {
            text += &format!("  Then there is a gap: {gap}.\n");
        }
    }

    for list in line.snapshots.iter().filter_map(|snapshot| line.lacks_of(snapshot)) {
        let revision = list.to.revision;
        text += &format!("  The snapshot of revision {revision} lacks the damaged keys in {}.\n", list.path);
    }
    for snapshot in line.snapshots.iter().filter(|snapshot| line.is_damaged(snapshot)) {
        let revision = snapshot.to.revision;
        text += &format!("  A check has found damage in the snapshot of revision {revision}.\n");
    }
    for snapshot in line.snapshots.iter().filter(|snapshot| line.has_note(snapshot, Note::Broken)) {
        let revision = snapshot.to.revision;
        text += &format!(
            "  A check has found damage in the changes after the snapshot of revision {revision}.\n"
        );
    }
    text
}
