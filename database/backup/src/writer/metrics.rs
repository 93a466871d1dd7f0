//! The writer's metrics, in a file in Prometheus' text format.
//!
//! They are times and not ages, so that the file of a dead writer still tells the truth.

use std::fmt::Write as _;
use std::fs::Permissions;
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use synod_cli_support::Failure;
use tempfile::NamedTempFile;

use crate::catalogue::Line;

/// The values for the file. Here times are in milliseconds since 1970, and 0 stands for none.
#[derive(Default)]
pub struct Metrics {
    pub is_restorable: bool,
    /// The failed attempts since the process has started.
    pub failures: u64,
    snapshot_millis: u64,
    /// The time of the last moment that can be restored.
    last_millis: u64,
    pub verified_millis: u64,
    bytes: u64,
}

impl Metrics {
    /// Takes the figures of the writer's line, as the target lists it.
    pub fn observe(&mut self, line: Option<&Line>) {
        let empty = Line::default();
        let line = line.unwrap_or(&empty);
        self.snapshot_millis = line.snapshots.last().map_or(0, |file| file.millis);
        self.last_millis = line.last_millis();
        self.verified_millis = line.verified.last().copied().unwrap_or(0);
        self.bytes = line.bytes();
    }

    /// Replaces the file atomically, so that a reader never sees half of it.
    pub fn write(&self, path: &Path) -> Result<(), Failure> {
        let write = || -> io::Result<()> {
            let mut file = NamedTempFile::new_in(path.parent().unwrap_or(Path::new(".")))?;
            file.write_all(self.text().as_bytes())?;
            // The collector runs as another user.
            file.as_file().set_permissions(Permissions::from_mode(0o644))?;
            file.persist(path)?;
            Ok(())
        };
        write().map_err(|error| Failure::usage(format!("--metrics-file {}: {error}", path.display())))
    }

    fn text(&self) -> String {
        let mut text = String::new();
        let mut add = |name: &str, kind: &str, value: u64| {
            let name = format!("synod_backup_writer_{name}");
            writeln!(text, "# TYPE {name} {kind}\n{name} {value}")
                .expect("a string takes all that is written");
        };
        add("restorable", "gauge", self.is_restorable.into());
        add("last_moment_timestamp_seconds", "gauge", self.last_millis / 1_000);
        add("snapshot_timestamp_seconds", "gauge", self.snapshot_millis / 1_000);
        add("verified_timestamp_seconds", "gauge", self.verified_millis / 1_000);
        add("stored_bytes", "gauge", self.bytes);
        add("failures_total", "counter", self.failures);
        text
    }
}
