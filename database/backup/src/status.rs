//! `synod backup status` and `synod backup forget`: the backups that a cluster knows.

use serde_json::{Value, json};
use synod_api::backup::Writer;
use synod_api::summary::BACKUP_AGE_MAX;
use synod_cli_support::{Exit, Failure, printable};
use synod_client::backups::is_silent;
use synod_client::moment::exact_time;
use synod_client::{Client, words};
use synod_database::backup::{Record, RecordChange};

use crate::cluster;
use crate::output::{print, time_and_age};

struct Backup {
    record: Record,
    age_seconds: f64,
    /// The writer's last report; `None` if it has made none, or if the member or the writer is of
    /// an earlier version.
    writer: Option<Writer>,
}

/// Shows the cluster's backups. If `forgotten` names a target, its record is removed first.
pub async fn run(client: &Client, forgotten: Option<&str>, is_json: bool) -> Result<Exit, Failure> {
    let mut records = cluster::records(client, None).await?;
    if let Some(name) = forgotten {
        let target = name.trim_end_matches('/');
        let Some((record, _)) = records.iter().find(|(record, _)| record.target == target) else {
            return Err(Failure::usage(format!(
                "{name}: expected a target that `synod backup status` shows"
            )));
        };
        records = cluster::records(client, Some(RecordChange::Forget(record.line))).await?;
    }

    // A restored cluster inherits the records of the cluster from which it was restored.
    let inherited = records.extract_if(.., |(record, _)| record.is_inherited());
    let mut inherited = Vec::from_iter(inherited.map(|(record, _)| record.target));
    // They are shown only until it has a backup of its own, which may well be in another target.
    if !records.is_empty() {
        inherited.clear();
    }
    let writers = cluster::writers(client).await?;
    let backups = Vec::from_iter(records.into_iter().map(|(record, age_seconds)| {
        let writer = writers.iter().find(|writer| writer.line == record.line).cloned();
        Backup { record, age_seconds, writer }
    }));

    let text = if is_json {
        let backups = Vec::from_iter(backups.iter().map(Backup::json));
        format!("{}\n", json!({ "backups": backups, "inherited": inherited }))
    } else if !backups.is_empty() {
        backups.iter().map(Backup::text).collect()
    } else if !inherited.is_empty() {
        inherited.iter().map(|target| describe_inherited(target)).collect()
    } else {
        "The cluster has no continuous backup. `synod backup run` begins one.\n".to_owned()
    };
    print(&text)?;
    let is_fine = forgotten.is_some() || !backups.is_empty() && backups.iter().all(Backup::is_fine);
    Ok(if is_fine { Exit::Fine } else { Exit::Bad })
}

fn describe_inherited(target: &str) -> String {
    format!(
        "The cluster was restored from one with a backup in {}, and has none of its own. Start \
         `synod backup run`, or end it with `synod backup forget`.\n",
        printable(target)
    )
}

impl Backup {
    fn is_fine(&self) -> bool {
        self.record.has_snapshot
            && self.age_seconds <= BACKUP_AGE_MAX.as_secs_f64()
            && !self.writer.as_ref().is_some_and(is_silent)
    }

    fn text(&self) -> String {
        let Backup { record, age_seconds, writer } = self;
        let target = printable(&record.target);
        let mut text = if record.has_snapshot {
            format!("{target} has revision {}, and is {age_seconds:.1} s old.\n", record.saved)
        } else {
            format!("{target} has been waiting for a snapshot for {age_seconds:.0} s.\n")
        };
        let Some(writer) = writer else { return text };

        let silence = words::time(writer.silence_seconds);
        text += &if is_silent(writer) {
            format!(
                "  Its writer has been silent for {silence}. Start `synod backup run`, or end the backup \
                 with `synod backup forget`.\n"
            )
        } else {
            format!("  Its writer reported {silence} ago.\n")
        };
        let time = |millis| if millis > 0 { time_and_age(millis) } else { "none".to_owned() };
        text += &format!("  Newest snapshot: {}.\n", time(writer.snapshot_millis));
        text += &format!("  Last verification: {}.\n", time(writer.verified_millis));
        if writer.error_millis > 0 {
            text += &format!("  Last error: {}: {}\n", time(writer.error_millis), printable(&writer.error));
        }
        text
    }

    fn json(&self) -> Value {
        let time = |millis| (millis > 0).then(|| exact_time(millis));
        let writer = self.writer.as_ref().map(|writer| {
            json!({
                "silent": is_silent(writer),
                "silence_seconds": writer.silence_seconds,
                "snapshot_time": time(writer.snapshot_millis),
                "verified_time": time(writer.verified_millis),
                "error_time": time(writer.error_millis),
                "error": (writer.error_millis > 0).then_some(&writer.error),
            })
        });
        json!({
            "target": self.record.target,
            "revision": self.record.saved,
            "age_seconds": self.age_seconds,
            "has_snapshot": self.record.has_snapshot,
            "writer": writer,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_complete_backup_with_a_silent_writer_is_not_fine() {
        let backup = |silence_seconds| Backup {
            record: Record { has_snapshot: true, ..Record::default() },
            age_seconds: 0.0,
            writer: Some(Writer { silence_seconds, ..Writer::default() }),
        };
        assert!(backup(180).is_fine());
        assert!(!backup(181).is_fine());
        assert!(backup(600).text().contains("Its writer has been silent for 10 minutes."));
    }
}
