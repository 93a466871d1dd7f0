//! The configuration of one member: parses etcd's flags, variables and names into a validated
//! [`ServeConfig`].
//!
//! A unit file for etcd 3.5 must work after its program name is changed. So the settings, their
//! defaults, the forms of flags and the precedence are etcd's:
//!
//! 1. With `--config-file` (or `ETCD_CONFIG_FILE`) only the file is read. Flags and variables are
//!    ignored with a note.
//! 2. Otherwise a flag overrides its `ETCD_` variable, and both override the default. (etcd 3.5
//!    does not start if both are set; Synod uses the flag and notes it.)
//!
//! There are two intended differences. A setting that is not supported is refused with a reason if
//! its operator relies on it, and otherwise ignored with a note ([`catalogue`]). Member and cluster
//! ids are derived from the same data as etcd's, but with another hash.
//!
//! [`flags`], [`environment`], [`file`] and [`yaml`] parse their sources into [`settings`], which are strings
//! with an origin. [`serve`] validates them. None of these use the disk or the network, so they are
//! tested as plain functions. Only [`load`] reads files and the member's directory.

pub mod auth;
pub mod catalogue;
pub mod certificates;
pub mod cluster;
mod discovery;
pub mod dns;
pub mod environment;
pub mod file;
pub mod flags;
pub mod help;
pub mod log_rotation;
pub mod serve;
pub mod settings;
mod stored_membership;
pub mod urls;
mod yaml;

use std::ffi::OsString;
use std::path::Path;

pub use cluster::restored_cluster_id;
pub use serve::ServeConfig;
use settings::{ConfigError, Settings};

/// The largest configuration file, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A valid configuration, with notes for the user.
#[derive(Debug)]
pub struct Loaded {
    pub config: ServeConfig,
    /// What was ignored, and what is not recommended.
    pub notes: Vec<String>,
}

/// Loads the configuration of a member that is about to serve: from arguments and variables, from
/// the configuration file if they name one, and from the member's directory if it has data.
pub fn load(
    arguments: &[String],
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Loaded, ConfigError> {
    let (settings, mut notes) = settings(arguments, variables)?;
    let mut loaded = stored_membership::reconcile(&settings)?;
    notes.append(&mut loaded.notes);
    Ok(Loaded { config: loaded.config, notes })
}

/// Loads the configuration without the member's directory.
pub fn load_flags(
    arguments: &[String],
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Loaded, ConfigError> {
    let (settings, mut notes) = settings(arguments, variables)?;
    let mut loaded = ServeConfig::from_settings(&settings)?;
    notes.append(&mut loaded.notes);
    Ok(Loaded { config: loaded.config, notes })
}

fn settings(
    arguments: &[String],
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<(Settings, Vec<String>), ConfigError> {
    let flags = flags::parse(arguments)?;
    let environment = environment::read(variables);
    let named = flags.given("config-file").or_else(|| environment.settings.given("config-file"));
    match named {
        Some(path) => read_file(Path::new(&path.value), &flags, &environment.settings),
        None => Ok(environment.merge_under(flags)),
    }
}

fn read_file(
    path: &Path,
    flags: &Settings,
    variables: &Settings,
) -> Result<(Settings, Vec<String>), ConfigError> {
    let unreadable = |problem: String| ConfigError::general(format!("{}: {problem}", path.display()));
    let size = std::fs::metadata(path).map_err(|error| unreadable(error.to_string()))?.len();
    if size > FILE_BYTES_MAX {
        return Err(unreadable(format!("{size} bytes; a configuration has at most {FILE_BYTES_MAX}")));
    }
    let bytes = std::fs::read(path).map_err(|error| unreadable(error.to_string()))?;
    let text = String::from_utf8(bytes)
        .map_err(|_| unreadable("it is not in UTF-8: save it anew in that encoding".to_owned()))?;
    let text = text.trim_start_matches('\u{feff}');
    let settings = if yaml::is_yaml(path, text) { yaml::parse(path, text) } else { file::parse(path, text) }?;
    let ignored: Vec<String> = flags
        .iter()
        .chain(variables.iter())
        .filter(|setting| setting.name() != "config-file")
        .map(|setting| setting.origin_name())
        .collect();
    let mut notes = Vec::new();
    if !ignored.is_empty() {
        notes.push(format!("{} alone is used; ignored: {}", path.display(), ignored.join(", ")));
    }
    Ok((settings, notes))
}

#[cfg(test)]
mod tests;
