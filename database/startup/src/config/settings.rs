//! Settings as strings with their origins, and errors that name the origin.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use synod_cli_support::go_syntax::trim_quotes;

/// Settings whose values are used as given, with any quotes and spaces around them.
pub(crate) const FREE_TEXTS: &[&str] = &["name", "data-dir", "initial-cluster-token"];

/// Prefix of etcd's environment variables.
pub(crate) const VARIABLE_PREFIX: &str = "ETCD_";

/// The environment variable of a flag.
pub(crate) fn variable_name(flag: &str) -> String {
    format!("{VARIABLE_PREFIX}{}", flag.to_uppercase().replace('-', "_"))
}

/// How a flag takes its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A boolean, whose value must follow `=`. Without a value it is true.
    Switch,
    /// A flag whose value follows `=` or is the next argument.
    Value,
}

/// The name of a known flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    /// The name as the user wrote it, which may be an alias.
    pub(crate) written: &'static str,
    /// The name in the catalogue.
    pub(crate) flag: &'static str,
    pub(crate) kind: Kind,
}

/// Where a setting comes from, so that an error can name the place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The command line.
    Flag,
    /// An `ETCD_` variable.
    Variable,
    /// A line of a configuration file.
    File {
        /// The file, as the user named it.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
    },
    /// The setting was not given.
    Default,
}

/// A setting. Its name is the flag's, without dashes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    name: &'static str,
    /// The name as the user wrote it: an alias, or a key in a section.
    written: &'static str,
    pub(crate) value: String,
    pub(crate) origin: Origin,
}

impl Setting {
    /// Creates a setting with a name from the catalogue.
    pub fn new(name: &'static str, value: impl Into<String>, origin: Origin) -> Self {
        Self { name, written: name, value: value.into(), origin }
    }

    /// Creates a setting with a name that the user wrote.
    pub(crate) fn named(name: Name, value: impl Into<String>, origin: Origin) -> Self {
        Self { written: name.written, ..Self::new(name.flag, value, origin) }
    }

    pub(crate) fn name(&self) -> &'static str {
        self.name
    }

    /// The setting as the user wrote it: a flag, a variable, or a line of a file.
    pub(crate) fn origin_name(&self) -> String {
        match &self.origin {
            Origin::Flag | Origin::Default => format!("--{}", self.written),
            Origin::Variable => variable_name(self.written),
            Origin::File { path, line } => format!("{}:{line}: {}", path.display(), self.written),
        }
    }

    /// The error for an invalid value.
    pub(crate) fn expected(&self, expected: impl fmt::Display) -> ConfigError {
        ConfigError::general(format!("{} {:?}: expected {expected}", self.origin_name(), self.value))
    }

    /// The error for a setting that cannot be used, with the remedy.
    pub(crate) fn refused(&self, message: impl fmt::Display) -> ConfigError {
        ConfigError::general(format!("{}: {message}", self.origin_name()))
    }
}

/// The given settings by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings(BTreeMap<&'static str, Setting>);

impl Settings {
    /// Adds a setting. It replaces an earlier one with the same name.
    pub fn set(&mut self, setting: Setting) {
        self.0.insert(setting.name, setting);
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Setting> {
        self.0.get(name)
    }

    /// The setting, unless it is empty: that counts as not given, as in etcd. Surrounding quotes
    /// and spaces are removed, except from free text.
    pub(crate) fn given(&self, name: &str) -> Option<Setting> {
        let mut setting = self.get(name).filter(|setting| !trim_quotes(&setting.value).is_empty())?.clone();
        if !FREE_TEXTS.contains(&name) {
            setting.value = trim_quotes(&setting.value).to_owned();
        } else if name == "name" {
            // A Windows line end cannot be part of a name. In a directory or a token it can, and
            // dropping it there would cut a running member off from its data or its cluster.
            setting.value.truncate(setting.value.trim_end_matches(['\r', '\n']).len());
        }
        Some(setting)
    }

    /// The settings without those with these names.
    pub(crate) fn without(&self, names: &[&str]) -> Settings {
        let others = self.iter().filter(|setting| !names.contains(&setting.name));
        Settings(others.map(|setting| (setting.name, setting.clone())).collect())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Setting> {
        self.0.values()
    }
}

/// An invalid configuration. The message names the flag, variable or line of the file and says what
/// was expected. If the remedy is not obvious, it says that too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError {
    message: String,
    /// Whether another start may succeed with the same configuration.
    pub is_transient: bool,
}

impl ConfigError {
    pub(crate) fn general(message: impl Into<String>) -> Self {
        Self { message: message.into(), is_transient: false }
    }

    /// Marks an error that comes from the network, and may pass.
    pub(crate) fn transient(self) -> Self {
        Self { is_transient: true, ..self }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message)
    }
}

impl std::error::Error for ConfigError {}
