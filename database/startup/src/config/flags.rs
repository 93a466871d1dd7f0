//! Parses command-line flags as Go's flag package does, since unit files for etcd use its forms.
//!
//! `-name x`, `--name x`, `-name=x` and `--name=x` are equivalent. The value of a boolean flag must
//! follow `=`: `--client-cert-auth` alone is true, and the next word is not its value. If a flag is
//! repeated, the last one wins. Only flags are allowed; `--` ends them.

use synod_cli_support::go_syntax::parse_bool;

use super::catalogue::{self, Kind};
use super::settings::{ConfigError, Origin, Setting, Settings};

/// A request to print something instead of serving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// The list of flags.
    Help,
    /// The version of the program.
    Version,
}

/// The question among the arguments after `serve`. A flag's value does not count, as in `--name h`.
pub fn question(arguments: &[String]) -> Option<Question> {
    let mut question = None;
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        let flag = argument.trim_start_matches('-');
        match flag.split_once('=').unwrap_or((flag, "true")) {
            ("help" | "h", _) => return Some(Question::Help),
            ("version", value) => question = (parse_bool(value) == Some(true)).then_some(Question::Version),
            _ if catalogue::name(flag).is_some_and(|name| name.kind == Kind::Value) => {
                // Skips the value.
                rest.next();
            }
            _ => {}
        }
    }
    question
}

/// Parses the arguments after `serve`.
pub fn parse(arguments: &[String]) -> Result<Settings, ConfigError> {
    let mut settings = Settings::default();
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        let Some(flag) = argument.strip_prefix('-').map(|flag| flag.strip_prefix('-').unwrap_or(flag)) else {
            return Err(not_a_flag(argument));
        };
        if argument == "--" {
            return match rest.next() {
                Some(word) => Err(not_a_flag(word)),
                None => Ok(settings),
            };
        }
        let (name, value) = match flag.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (flag, None),
        };
        if name.is_empty() || name.starts_with('-') {
            return Err(ConfigError::general(format!(
                "{argument:?} is not a flag: flags look like --name=n1"
            )));
        }
        let known = catalogue::name(name).ok_or_else(|| unknown(name))?;
        let value = match (value, known.kind) {
            (Some(value), _) => value.to_owned(),
            (None, Kind::Switch) => "true".to_owned(),
            (None, Kind::Value) => rest
                .next()
                .cloned()
                .ok_or_else(|| ConfigError::general(format!("--{name}: expected a value after it")))?,
        };
        settings.set(Setting::named(known, value, Origin::Flag));
    }
    Ok(settings)
}

fn not_a_flag(word: &str) -> ConfigError {
    let hint =
        if parse_bool(word).is_some() { "; a switch takes its value after =, as --flag=true" } else { "" };
    ConfigError::general(format!("'{word}' is not a valid flag{hint}"))
}

fn unknown(name: &str) -> ConfigError {
    let hint = catalogue::nearest(name)
        .map_or("`synod serve --help` lists all flags".into(), |near| format!("did you mean --{near}?"));
    ConfigError::general(format!("--{name} is not a flag of etcd or Synod: {hint}"))
}
