//! Connects a member with the file of `--audit-log`.

use std::fmt;
use std::sync::Arc;

use synod_cli_support::Failure;
use synod_cli_support::log::AuditFile;
use synod_server::AuditLog;
use synod_server::metrics::Metrics;

use crate::config::ServeConfig;

struct Audit {
    file: &'static AuditFile,
    is_required: bool,
}

/// The audit log of a member, if it has one.
pub fn open(config: &ServeConfig, metrics: &Metrics) -> Result<Option<Arc<dyn AuditLog>>, Failure> {
    let Some((path, is_required)) = &config.audit_log else { return Ok(None) };
    let file = AuditFile::open(path, config.log.rotation, *is_required)?;
    let help = "Lines of the audit log that were dropped, because its file could not be written";
    metrics.register("synod_audit_dropped_lines", help, file.dropped.clone());
    Ok(Some(Arc::new(Audit { file, is_required: *is_required })))
}

impl AuditLog for Audit {
    fn append(&self, fields: &str) {
        self.file.append(fields);
    }

    fn is_behind(&self) -> bool {
        self.file.is_behind()
    }

    fn is_required(&self) -> bool {
        self.is_required
    }
}

impl fmt::Debug for Audit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Audit")
    }
}
