//! Checks that the target holds what the writer has sent, and that no other cluster needs it.
//!
//! It reads only names and sizes. `synod backup verify` reads the files, and leaves a note if it
//! finds a problem.
//!
//! The writer's *base* is its newest snapshot. A *defect* is anything in the listing that would
//! keep a restore from leading from the base to the saved revision. The *neighbours* are the other
//! lines of the target.

use std::time::Duration;

use synod_cli_support::Failure;
use synod_storage::mvcc::Revision;
use tokio::time::{Instant, sleep};

use super::metrics::Metrics;
use super::neighbours::Neighbours;
use super::{Base, End, Trouble, Writer};
use crate::catalogue::{File, Line, Note};

/// The time between two checks, as a multiple of `--every`.
const CHECK_FACTOR: u32 = 30;
const CHECK_EVERY_MAX: Duration = Duration::from_secs(30);

impl Writer<'_> {
    /// Runs until this writer has to leave the target.
    pub(super) async fn check_regularly(&self) -> End {
        let mut trouble = Trouble::default();
        let mut metrics = Metrics::default();
        let mut neighbours = Neighbours::default();
        // The revision that the listing must reach. A listing may lag, so this is only what had
        // been saved at the check before.
        let mut expected = 0;
        loop {
            let saved = self.record.borrow().saved;
            let checked = self.check(expected).await;
            expected = saved;
            self.failed_checks.update(|count| if checked.is_ok() { 0 } else { count + 1 });

            if let Ok(lines) = &checked {
                metrics.observe(self.own_line(lines));
                self.verified_millis.set(metrics.verified_millis);
                if let Err(failure) = self.check_neighbours(lines, &mut neighbours) {
                    return End::Failed(failure);
                }
            }

            metrics.is_restorable = self.is_sound();
            metrics.failures = self.job.errors.borrow().failed_attempts;
            let published =
                self.job.arguments.metrics_file.as_ref().map_or(Ok(()), |path| metrics.write(path));
            trouble.report(self.job, checked.and(published)).await;
            sleep(self.check_every()).await;
        }
    }

    pub(super) fn check_every(&self) -> Duration {
        (self.job.arguments.every * CHECK_FACTOR).min(CHECK_EVERY_MAX)
    }

    /// Lists the target, and returns its lines. Makes a new snapshot due if a restore of the
    /// revision `saved` would fail, or if an operator has asked for one. Also stores the line's
    /// settings if the target lacks them.
    async fn check(&self, saved: Revision) -> Result<Vec<Line>, Failure> {
        let target = self.job.target;
        // A listing may lag, so a base that was only just saved is not looked for yet.
        let base = self.connected_base().filter(|base| base.listed_by <= Instant::now());
        let defect_in = |lines: &[Line]| base.and_then(|base| defect(self.own_line(lines), base, saved));
        let mut lines = target.lines().await?;
        // A single listing can show a false gap while pieces are being merged.
        if defect_in(&lines).is_some() {
            lines = target.settled_lines().await?;
        }

        let own = self.own_line(&lines);
        // A new snapshot may have been saved during the listing.
        if let Some(base) = base
            && self.base.get() == Some(base)
        {
            if let Some(defect) = defect_in(&lines) {
                self.give_up_base(own, base, &defect).await?;
            } else if own.is_some_and(|line| line.wants_successor(base.at, base.millis)) {
                self.base.set(Some(Base { due_at: Instant::now(), ..base }));
            }
        }

        if own.and_then(Line::settings) != Some(self.settings) {
            target.put(&self.line.settings_path(self.settings), Vec::new()).await?;
        }
        Ok(lines)
    }

    /// Drops the base because of a `defect`, so that a new snapshot follows. `own` is the writer's
    /// line as the target lists it.
    async fn give_up_base(&self, own: Option<&Line>, base: Base, defect: &str) -> Result<(), Failure> {
        let pause = self.brake.borrow_mut().count_loss(Instant::now(), self.check_every());
        let text = format!("the backup cannot be restored, so a new snapshot follows: {defect}");
        tracing::warn!(?pause, "{text}");
        self.job.note_error(&text);
        // Without a base, `upkeep` takes a new snapshot.
        self.base.set(None);

        // A snapshot whose size has changed is damaged. Others see that from the size that is noted
        // in the target, but version 0.1.4 noted none. Only this writer may know of the change, so
        // it leaves a note of the damage.
        let has_changed_size =
            own.and_then(|line| listed_snapshot(line, base)).is_some_and(|file| file.bytes != base.bytes);
        if has_changed_size {
            let path = self.line.note_path(Note::Damaged, base.at, base.millis);
            self.job.target.put(&path, Vec::new()).await?;
        }
        Ok(())
    }

    fn own_line<'l>(&self, lines: &'l [Line]) -> Option<&'l Line> {
        lines.iter().find(|line| line.id == self.line.id)
    }

    /// Looks for other lines that have begun to grow. Fails if this writer must give way to one.
    fn check_neighbours(&self, lines: &[Line], neighbours: &mut Neighbours) -> Result<(), Failure> {
        for other in lines.iter().filter(|line| line.id != self.line.id) {
            if neighbours.has_begun_to_grow(other) {
                self.share_with(other)?;
            }
        }
        Ok(())
    }

    /// Fails if this writer has to leave the target to the `other` line, which still grows. Of two
    /// clusters that write to one target, the one with the later line leaves, since it is probably
    /// a copy.
    fn share_with(&self, other: &Line) -> Result<(), Failure> {
        let problem =
            format!("another cluster still writes line {} in {}", other.number, self.job.target.name);
        if other.number < self.line.number && !self.job.arguments.new_line && !self.settings.is_shared {
            return Err(Failure::usage(format!(
                "{problem}, so this writer stops. Give a copy of a cluster a target of its own, or add \
                 --new-line to share this one"
            )));
        }
        tracing::warn!("{problem}, so a restore will need --line");
        Ok(())
    }
}

/// The file of the writer's snapshot in a listed line.
fn listed_snapshot(line: &Line, base: Base) -> Option<&File> {
    line.snapshots.iter().find(|file| file.to == base.at && file.millis == base.millis)
}

/// Why the line does not lead from the writer's snapshot to the revision that it has saved.
fn defect(line: Option<&Line>, base: Base, saved: Revision) -> Option<String> {
    let Some(line) = line else { return Some("all its files are missing".to_owned()) };
    let Some(snapshot) = listed_snapshot(line, base) else {
        return Some("its newest snapshot is missing".to_owned());
    };
    if snapshot.bytes != base.bytes {
        return Some(format!("{} has {} bytes instead of {}", snapshot.path, snapshot.bytes, base.bytes));
    }
    if line.is_damaged(snapshot) || line.has_note(snapshot, Note::Broken) {
        return Some(format!("`synod backup verify` has found damage in or after {}", snapshot.path));
    }
    let chain = line.chain(snapshot.to, 0);
    if chain.end.revision >= saved {
        return None;
    }
    Some(chain.gap().unwrap_or_else(|| "its newest pieces are missing".to_owned()))
}
