//! Environment variables: every flag has one, for example `ETCD_DATA_DIR` for `--data-dir`.
//!
//! An empty variable counts as unset. An `ETCD_` variable that belongs to no flag is ignored with a
//! note, because orchestrators set such variables for services named etcd (`ETCD_PORT`,
//! `ETCD_SERVICE_HOST`).

use std::ffi::OsString;

use super::catalogue;
use super::settings::{Origin, Setting, Settings, VARIABLE_PREFIX, variable_name};

/// etcd's variables.
#[derive(Debug, Default)]
pub struct Environment {
    pub settings: Settings,
    /// Notes about other variables with etcd's prefix, and about those that are not UTF-8.
    unused: Vec<String>,
}

/// Selects etcd's variables. Unsupported settings are kept here. They are refused later, and only
/// if no configuration file takes the place of the variables.
pub fn read(variables: impl IntoIterator<Item = (OsString, OsString)>) -> Environment {
    let mut environment = Environment::default();
    for (name, value) in variables {
        let name = name.to_string_lossy().into_owned();
        let Some(flag) = name.strip_prefix(VARIABLE_PREFIX) else { continue };
        if value.is_empty() {
            continue;
        }
        let known = catalogue::name(&flag.to_lowercase().replace('_', "-"));
        // Only the exact spelling counts: upper case, with underscores.
        let Some(known) = known.filter(|known| variable_name(known.written) == name) else {
            environment.unused.push(format!("{name} is not a known setting and is ignored"));
            continue;
        };
        match value.into_string() {
            Ok(value) => environment.settings.set(Setting::named(known, value, Origin::Variable)),
            Err(_) => environment.unused.push(format!("{name} is not valid UTF-8 and is ignored")),
        }
    }
    environment
}

impl Environment {
    /// Merges flags over the variables. Returns notes about ignored variables too.
    pub fn merge_under(self, flags: Settings) -> (Settings, Vec<String>) {
        let mut notes = self.unused;
        let mut merged = self.settings;
        for flag in flags.iter() {
            if let Some(variable) = merged.get(flag.name()).filter(|variable| variable.value != flag.value) {
                notes.push(format!("{} is ignored: {} is given", variable.origin_name(), flag.origin_name()));
            }
            merged.set(flag.clone());
        }
        (merged, notes)
    }
}
