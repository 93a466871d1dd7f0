//! Decides whether a writer continues a line or begins one, and tells the cluster and the target.
//!
//! The cluster has a record for each of its backups, with the id of the line. That line goes on if
//! the record vouches for all its files. Otherwise the cluster was restored or has lost entries,
//! and a new line begins. A writer enters each revision in the record, as `fetched`, before it
//! stores it, so the record vouches for the files up to there. A record that a restored cluster has
//! *inherited* vouches for nothing.
//!
//! The *base* is the line's newest snapshot, if the writer can build on it. The line's *settings*,
//! such as the period to keep and the fingerprint of the public keys, are in the name of an empty
//! file in the target.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use synod_cli_support::Failure;
use synod_client::moment::period_words;
use synod_database::backup::{BACKUPS_MAX, Record, RecordChange};
use tokio::time::Instant;

use super::clock::LeaderClock;
use super::{Base, Job, Writer, timed};
use crate::catalogue::{File, Line, Position, SKEW_MILLIS_MAX, Settings};
use crate::cluster;

/// What the target and the cluster know of each other.
struct Origin<'a> {
    /// The line that this cluster has written, or that of the cluster from which it was restored.
    known_line: Option<&'a Line>,
    /// The record of that line, if the cluster's history still leads on from its files.
    own_record: Option<&'a Record>,
}

impl<'a> Origin<'a> {
    /// Matches the target's lines with the cluster's records. `index` is the cluster's position in
    /// its log.
    fn find(lines: &'a [Line], records: &'a [Record], index: u64) -> Origin<'a> {
        let record_of = |line: &Line| records.iter().find(|record| record.line == line.id);
        let known_line = lines.iter().rfind(|line| record_of(line).is_some());
        let own_record = known_line.and_then(|line| {
            let record = record_of(line).filter(|record| !record.is_inherited())?;
            let is_vouched_for = |file: &File| file.to.revision <= record.fetched && file.to.index <= index;
            line.snapshots.iter().chain(&line.pieces).all(is_vouched_for).then_some(record)
        });
        Origin { known_line, own_record }
    }

    /// Logs whether the line goes on, or why a new one with this `number` begins. `had_files` says
    /// that the cluster has a record of files in the target.
    fn log_beginning(
        &self,
        target: &str,
        number: u64,
        position: Option<Position>,
        keep: Duration,
        had_files: bool,
    ) {
        let kept = period_words(keep);
        if self.own_record.is_some() {
            let revision = position.map(|position| position.revision);
            tracing::info!(revision, "continuing the backup, which keeps {kept}");
        } else if self.known_line.is_some() {
            tracing::warn!(
                "the cluster was restored or has lost revisions, so line {number} of its history begins. The \
                 earlier ones stay until you remove them with `synod backup remove`"
            );
        } else if had_files {
            tracing::warn!(
                "the backup has vanished from {target}, so a new one begins. Is its disk mounted?"
            );
        } else {
            tracing::info!("beginning a backup in {target}, which keeps {kept}");
        }
    }
}

impl<'a> Writer<'a> {
    /// Continues the cluster's line, or begins one. Also returns the end of its pieces, which is
    /// `None` if there is nothing to continue from. `is_first` says that the process has just
    /// started.
    pub(super) async fn begin(
        job: Job<'a>,
        is_first: bool,
    ) -> Result<(Writer<'a>, Option<Position>), Failure> {
        let Job { arguments, client, target, .. } = job;
        // A writer that still runs updates the record before it stores a file. The records are read
        // after the listing, or such a file could look like history that the cluster has lost.
        let lines = target.settled_lines().await?;
        let records = cluster::records(client, None).await?;
        let records = Vec::from_iter(records.into_iter().map(|(record, _age)| record));
        let index = cluster::frame(client, &cluster::PRESENT).await?.index;
        let origin = Origin::find(&lines, &records, index);
        // The record that this writer's own will replace, because it names the same target.
        let replaced = records.iter().find(|record| record.target == target.place && !record.is_inherited());
        let is_new_line_requested = arguments.new_line && is_first;
        if origin.known_line.is_none() && !is_new_line_requested {
            check_unknown_target(&target.name, &lines, replaced, is_first)?;
        }
        let keep = arguments.keep(origin.known_line)?;
        let keys = arguments.keys(origin.known_line)?;

        let number = lines.last().map_or(1, |last| last.number + 1);
        let fresh = Line { number, id: synod_transport::random(), ..Line::default() };
        let line = match origin {
            Origin { known_line: Some(line), own_record: Some(_) } => line,
            _ => &fresh,
        };
        let base = line.base(keys);
        // If the target was emptied while the cluster was idle, the line has only a snapshot.
        let position = line.pieces.iter().map(|piece| piece.to).max().or(base.map(|base| base.to));

        let (clock, now) = read_clock(job).await?;
        let record = Record {
            line: line.id,
            // The id 0 marks an inherited record.
            writer: synod_transport::random().max(1),
            target: target.place.clone(),
            has_snapshot: base.is_some(),
            ..origin.own_record.cloned().unwrap_or(Record { saved_millis: now, ..Record::default() })
        };
        let wanted = Settings {
            keep_millis: keep.as_millis() as u64,
            keys,
            began_millis: match line.began_millis() {
                0 => now,
                known => known,
            },
            is_shared: is_shared(line, &lines, arguments.new_line),
            ..line.settings().unwrap_or_default()
        };

        let settings = announce(job, &origin, line, &record, wanted).await?;
        target.remove_remains(line);
        origin.log_beginning(&target.name, number, position, keep, replaced.is_some_and(has_files));

        let pieces_after_base =
            line.pieces.iter().filter(|piece| base.is_none_or(|base| !base.to.covers(piece.to)));
        let writer = Writer {
            job,
            line: Line { number: line.number, id: line.id, ..Line::default() },
            settings,
            clock: RefCell::new(clock),
            record: RefCell::new(record),
            gapless_from: Cell::new(base.map(|base| base.to).or(position)),
            base: Cell::new(base.map(|file| Base::found(line, file, now, arguments.snapshot_every))),
            bytes_since_base: Cell::new(pieces_after_base.map(|piece| piece.bytes).sum()),
            failed_snapshots: Cell::new(0),
            failed_checks: Cell::new(0),
            brake: RefCell::default(),
            verified_millis: Cell::new(line.verified.last().copied().unwrap_or(0)),
            reports: Cell::new(0),
        };
        Ok((writer, position))
    }
}

impl Base {
    /// The base for a snapshot that the line has already. `now` is the leader's time.
    fn found(line: &Line, file: &File, now: u64, snapshot_every: Duration) -> Base {
        let age = Duration::from_millis(now.saturating_sub(file.millis));
        // A snapshot from the future may be of any age.
        let is_misdated = file.millis > now.saturating_add(SKEW_MILLIS_MAX);
        let left = if is_misdated { Duration::ZERO } else { snapshot_every.saturating_sub(age) };
        let listed_by = Instant::now();
        let lacks_keys = line.lacks_of(file).is_some();
        Base {
            at: file.to,
            millis: file.millis,
            bytes: file.bytes,
            lacks_keys,
            due_at: listed_by + left,
            listed_by,
        }
    }
}

/// Fails unless a line may begin without `--new-line` in a target that has none of the cluster's.
/// `replaced` is the cluster's record for that target.
fn check_unknown_target(
    name: &str,
    lines: &[Line],
    replaced: Option<&Record>,
    is_first: bool,
) -> Result<(), Failure> {
    // A record without files is accepted, because a writer of 0.1.4 replaced the record of the old
    // line before the new line had a file.
    let is_begun = replaced.is_some_and(|record| !has_files(record));
    let is_unused = lines.iter().all(Line::is_empty);
    if !is_begun && !is_unused {
        return Err(Failure::usage(format!(
            "{name} has a backup that this cluster does not know. If the members have lost their data, \
             restore them with `synod snapshot restore`. If the backup is another cluster's, or was \
             ended with `synod backup forget`, choose another target, or add --new-line"
        )));
    }
    // The disk may only be unmounted. A new line would replace the record, so the cluster would not
    // know its backup when the disk returns.
    if is_first && is_unused && replaced.is_some_and(has_files) {
        return Err(Failure::usage(format!(
            "the cluster has a backup in {name}, but its files are not there. Mount its disk, or add \
             --new-line to begin anew"
        )));
    }
    Ok(())
}

/// Whether the record says that its writer has stored anything.
fn has_files(record: &Record) -> bool {
    record.has_snapshot || record.saved > 0
}

/// The leader's clock, and its time.
async fn read_clock(job: Job<'_>) -> Result<(LeaderClock, u64), Failure> {
    let (times, reading) = timed(cluster::times(job.client), |times| times.member_millis).await?;
    let mut clock = LeaderClock::default();
    clock.observe(times.last_mark, reading);
    let now = clock.time(reading);
    Ok((clock, now))
}

/// Gives the cluster the writer's `record` and the line its settings, which it returns. The order
/// depends on whether the line goes on or is new.
async fn announce(
    job: Job<'_>,
    origin: &Origin<'_>,
    line: &Line,
    record: &Record,
    wanted: Settings,
) -> Result<Settings, Failure> {
    if origin.own_record.is_some() {
        register(job, record).await?;
        return adopt_settings(job, line, wanted).await;
    }

    // A writer inherits its settings from the line that the cluster's record names, and `register`
    // may replace that record. So the new line gets its settings first. Otherwise a failure in
    // between would leave the next start without any to inherit.
    let settings = adopt_settings(job, line, wanted).await?;
    claim_number(job, line).await?;
    register(job, record).await?;
    // `register` has replaced the former line's record only if that has the same `place`, which for
    // a directory includes the host's name. A record from another host would stay and age.
    if let Some(former) = origin.known_line {
        cluster::records(job.client, Some(RecordChange::Forget(former.id))).await?;
    }
    Ok(settings)
}

/// Makes this the cluster's record of the backup. A writer that still runs then stops.
async fn register(job: Job<'_>, record: &Record) -> Result<(), Failure> {
    let records = cluster::records(job.client, Some(RecordChange::Begin(record.clone()))).await?;
    if records.iter().any(|(stored, _age)| stored.line == record.line) {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "the cluster has {BACKUPS_MAX} backups already: end one with `synod backup forget`"
    )))
}

/// Whether the writer of `line` goes on although an earlier line still grows. `--new-line`
/// (`has_flag`) chooses that, and the settings remember it. A line with files but no settings is
/// from 0.1.4, whose writer always went on.
fn is_shared(line: &Line, all: &[Line], has_flag: bool) -> bool {
    let is_chosen = has_flag && all.iter().any(|other| other.number < line.number);
    is_chosen || line.settings().map_or(!line.is_empty(), |settings| settings.is_shared)
}

/// Completes the wanted `settings`, and returns those that the line has from now on. They are
/// stored at once only for a new line or new public keys.
async fn adopt_settings(job: Job<'_>, line: &Line, mut settings: Settings) -> Result<Settings, Failure> {
    let former = line.settings().unwrap_or_default();
    let has_other_keys = !line.is_empty() && !line.is_sealed_with(settings.keys);
    if has_other_keys {
        // The line has files, so `announce` has registered the writer before this call. That took
        // an entry of the log, so the present index is above that of every file with the former
        // keys.
        settings.keys_since = cluster::frame(job.client, &cluster::PRESENT).await?.index;
    }
    if settings != former {
        settings.serial += 1;
    }
    // Any other change is stored later, by the writer's check of the target. A write here would
    // fail if the target is full, and the writer would never get to prune it.
    if has_other_keys || line.is_empty() {
        job.target.put(&line.settings_path(settings), Vec::new()).await?;
    }
    if has_other_keys {
        tracing::info!("the last snapshot may have other keys than --encrypt-to, so a new one follows");
    }
    Ok(settings)
}

/// Fails if another line has the number of this new one. The line's settings are stored already, so
/// of two clusters that begin at once, at least the later one sees the other.
async fn claim_number(job: Job<'_>, line: &Line) -> Result<(), Failure> {
    let lines = job.target.lines().await?;
    if lines.iter().all(|other| other.number != line.number || other.id == line.id) {
        return Ok(());
    }
    let name = &job.target.name;
    Err(Failure::usage(format!("another cluster has just begun a backup in {name}: choose another target")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_snapshot_from_the_future_does_not_delay_the_next_one() {
        let seconds_left = |millis| {
            let at = Position::default();
            let file = File { path: String::new(), bytes: 0, from: at, to: at, millis };
            (Base::found(&Line::default(), &file, 1_000_000, Duration::from_secs(3_600)).due_at
                - Instant::now())
            .as_secs()
        };
        assert_eq!(seconds_left(400_000), 3_000);
        assert_eq!(seconds_left(9_000_000), 0);
    }

    #[test]
    fn a_line_without_settings_shares_its_target() {
        let lines = crate::catalogue::lines([("line-2-b/snapshot-1-1-1000".to_owned(), 1)]);
        assert!(is_shared(&lines[0], &lines, false));
        assert!(!is_shared(&Line { number: 3, ..Line::default() }, &lines, false));
    }
}
