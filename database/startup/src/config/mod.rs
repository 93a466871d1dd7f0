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
//! There are two intended differences. First, a setting that is not supported is refused with a
//! reason if its operator relies on it, and otherwise ignored with a *note*, a sentence for the
//! operator at the start ([`catalogue`]). Second, if several members found a cluster together,
//! their ids are derived from the same data as etcd's, but with another hash.
//!
//! [`flags`], `environment`, [`mod@file`] and `yaml` parse their sources into [`settings`], which
//! are strings with an origin. [`serve`] validates them. These are tested as plain functions. Only
//! [`Given`] reads files and the member's directory.

mod auth;
pub mod catalogue;
pub mod certificates;
pub mod cluster;
mod discovery;
mod environment;
pub mod file;
pub mod flags;
pub(crate) mod follow;
pub mod help;
pub(crate) mod listeners;
mod members;
mod reader;
pub mod serve;
pub mod settings;
mod stored_membership;
pub mod urls;
pub mod web;
mod yaml;

use std::ffi::OsString;
use std::path::Path;

pub(crate) use cluster::restored_cluster_id;
pub use serve::{Loaded, ServeConfig};
use settings::{ConfigError, Origin, Setting, Settings};

/// The largest configuration file, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The settings of all sources, before they are validated.
#[derive(Debug)]
pub struct Given {
    settings: Settings,
    /// The notes about flags, variables and keys that were ignored.
    notes: Vec<String>,
}

impl Given {
    /// Reads arguments and variables, or the configuration file if they name one.
    pub fn read(
        arguments: &[String],
        variables: impl IntoIterator<Item = (OsString, OsString)>,
    ) -> Result<Given, ConfigError> {
        let flags = flags::parse(arguments)?;
        let environment = environment::read(variables);
        let named = flags.given("config-file").or_else(|| environment.settings.given("config-file"));
        let (settings, notes) = match named {
            Some(path) => read_file(Path::new(&path.value), &flags, &environment.settings)?,
            None => environment.merge_under(flags),
        };
        Ok(Given { settings, notes })
    }

    /// Makes etcd's JSON the default format of the log, for a program that was started as `etcd`.
    pub fn prefer_json(&mut self) {
        if self.settings.given("logger").is_none() {
            self.settings.set(Setting::new("logger", "zap", Origin::Default));
        }
    }

    /// Whether the log is in JSON. This is known even if other settings are invalid.
    pub fn logs_json(&self) -> bool {
        serve::logs_json(&self.settings).unwrap_or(false)
    }

    /// The configuration of a member that is about to serve, with the members that its directory
    /// knows.
    pub fn load(&self) -> Result<Loaded, ConfigError> {
        stored_membership::reconcile(&self.settings).map(|loaded| self.with_notes(loaded))
    }

    fn with_notes(&self, loaded: Loaded) -> Loaded {
        Loaded { notes: [self.notes.clone(), loaded.notes].concat(), ..loaded }
    }
}

/// Reads and loads in one step.
#[cfg(test)]
pub fn load(
    arguments: &[String],
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Loaded, ConfigError> {
    Given::read(arguments, variables)?.load()
}

/// Loads the configuration from the settings alone, and ignores the members that the data directory
/// knows.
pub fn load_flags(
    arguments: &[String],
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Loaded, ConfigError> {
    let given = Given::read(arguments, variables)?;
    ServeConfig::from_settings(&given.settings).map(|loaded| given.with_notes(loaded))
}

/// The settings in a configuration file, with notes. `flags` and `variables` serve only to tell the
/// user that they are ignored.
fn read_file(
    path: &Path,
    flags: &Settings,
    variables: &Settings,
) -> Result<(Settings, Vec<String>), ConfigError> {
    let unreadable = |problem: String| ConfigError::general(format!("{}: {problem}", path.display()));
    let bytes = synod_cli_support::input::read_file(path, "a configuration file", FILE_BYTES_MAX);
    let bytes = bytes.map_err(|error| unreadable(error.to_string()))?;
    let text = String::from_utf8(bytes)
        .map_err(|_| unreadable("the file is not valid UTF-8: save it in that encoding".to_owned()))?;
    let text = text.trim_start_matches('\u{feff}');
    let (settings, mut notes) = if yaml::is_yaml(path, text) {
        yaml::parse(path, text)?
    } else {
        (file::parse(path, text)?, Vec::new())
    };
    let ignored: Vec<String> = flags
        .iter()
        .chain(variables.iter())
        .filter(|setting| setting.name() != "config-file")
        .map(|setting| setting.origin_name())
        .collect();
    if !ignored.is_empty() {
        notes.push(format!("only {} is read, so these are ignored: {}", path.display(), ignored.join(", ")));
    }
    Ok((settings, notes))
}

#[cfg(test)]
mod tests;
