//! Creates a member's data directory from a snapshot.

use std::path::Path;

use synod_server::engine::{RestoreOptions, Restored};

use super::member;
use crate::config::ServeConfig;
use crate::failure::Failure;

/// Creates a member's data directory from a snapshot.
pub fn restore(
    config: &ServeConfig,
    file: &Path,
    options: RestoreOptions,
) -> Result<(Restored, Vec<String>), Failure> {
    let mut member = member(config)?;
    let unreadable = |error| Failure::usage(format!("{}: {error}", file.display()));
    member.cluster_id = crate::config::restored_cluster_id(member.cluster_id, file).map_err(unreadable)?;
    let restored = synod_server::engine::restore_with(&member, file, options);
    restored.map_err(|error| Failure::usage(error.to_string()))
}
