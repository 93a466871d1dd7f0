//! The part of `synod status` that is about continuous backups, mainly as the leader knows them. If
//! there are several backups, the worst figures count.

use synod_api::backup::Writer;
use synod_api::summary::{BACKUP_AGE_MAX, WRITER_SILENCE_MAX};

use crate::json::Object;
use crate::moment::{age_words, exact_time};
use crate::words;

/// The part of a summary that is about backups.
#[derive(Clone, Debug, Default)]
pub(crate) struct Backups {
    /// The age of the backup that is furthest behind; `None` if there is no backup.
    pub age_seconds: Option<f64>,
    /// The last report of each writer. Empty if the members or the writers are of an earlier
    /// version.
    pub writers: Vec<Writer>,
}

impl Backups {
    /// Takes one member's view. The leader's is preferred. But another member's writers stay if the
    /// leader has none, because it knows no writer that fell silent before its own upgrade.
    pub fn add(&mut self, other: &Backups, is_leader: bool) {
        if is_leader {
            self.age_seconds = other.age_seconds;
        }
        if self.writers.is_empty() || is_leader && !other.writers.is_empty() {
            self.writers.clone_from(&other.writers);
        }
    }

    /// Whether a backup is too old or its writer is silent, which makes the cluster degraded.
    pub fn show_trouble(&self) -> bool {
        self.age_seconds.is_some_and(|age| age > BACKUP_AGE_MAX.as_secs_f64())
            || self.worst().is_some_and(|writer| is_silent(&writer))
    }

    pub fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if let Some(age) = self.age_seconds {
            remarks.push(format!("The backup is {age:.1} s old."));
        }

        let Some(writer) = self.worst() else { return remarks };
        if is_silent(&writer) {
            remarks.push(format!(
                "The backup's writer has been silent for {}: start `synod backup run`, or end the backup \
                 with `synod backup forget`.",
                words::time(writer.silence_seconds)
            ));
        }

        let verified = match writer.verified_millis {
            0 => "was never verified".to_owned(),
            millis => format!("last passed a verification {}", age_words(millis)),
        };
        remarks.push(match writer.snapshot_millis {
            0 => format!("The backup has no usable snapshot, and {verified}."),
            millis => format!("The backup got its last snapshot {}, and {verified}.", age_words(millis)),
        });
        if writer.error_millis > 0 {
            let age = age_words(writer.error_millis);
            remarks.push(format!("The writer's last error was {age}; `synod backup status` shows it."));
        }
        remarks
    }

    pub fn writer_json(&self) -> Option<String> {
        let writer = self.worst()?;
        let time = |millis| (millis > 0).then(|| crate::json::string(&exact_time(millis)));
        let object = Object::new()
            .raw("silent", &is_silent(&writer).to_string())
            .number_always("silence_seconds", writer.silence_seconds)
            .object("snapshot_time", time(writer.snapshot_millis))
            .object("verified_time", time(writer.verified_millis))
            .object("error_time", time(writer.error_millis));
        Some(object.finish())
    }

    /// A report that combines the worst figures of all writers; `None` if there are none.
    fn worst(&self) -> Option<Writer> {
        self.writers.iter().cloned().reduce(|worst, writer| Writer {
            silence_seconds: worst.silence_seconds.max(writer.silence_seconds),
            snapshot_millis: worst.snapshot_millis.min(writer.snapshot_millis),
            verified_millis: worst.verified_millis.min(writer.verified_millis),
            error_millis: worst.error_millis.max(writer.error_millis),
            ..worst
        })
    }
}

/// Whether a writer has missed so many reports that it counts as dead.
pub fn is_silent(writer: &Writer) -> bool {
    writer.silence_seconds > WRITER_SILENCE_MAX.as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::moment::now_millis;

    #[test]
    fn a_follower_tells_of_a_writer_that_the_leader_does_not_know() {
        let silent = Writer { silence_seconds: 240, ..Writer::default() };
        let mut backups = Backups::default();
        backups.add(&Backups { age_seconds: Some(9.0), writers: vec![silent] }, false);
        backups.add(&Backups { age_seconds: Some(0.0), writers: Vec::new() }, true);
        assert!(backups.show_trouble() && backups.age_seconds == Some(0.0));
    }

    // Guarantee (recovery): `synod status` reports a silent writer, also while its backup lacks
    // nothing and another writer works.
    #[test]
    fn a_silent_writer_is_a_trouble() {
        let snapshot_millis = now_millis() - 3 * 86_400_000;
        let writer = |silence_seconds| Writer { silence_seconds, snapshot_millis, ..Writer::default() };
        let mut backups = Backups { age_seconds: Some(0.0), writers: vec![writer(70)] };
        assert!(!backups.show_trouble());
        assert_eq!(
            backups.remarks()[1..],
            ["The backup got its last snapshot 3 days ago, and was never verified."]
        );
        backups.writers.push(writer(240));
        assert!(backups.show_trouble());
        assert!(backups.remarks()[1].starts_with("The backup's writer has been silent for 4 minutes"));
    }
}
