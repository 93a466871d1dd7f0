//! The configuration file in TOML, with the names of flags as keys. `yaml` reads etcd's own format.
//!
//! ```toml
//! name = "n1"
//! listen-client-urls = ["http://10.0.0.1:2379", "http://127.0.0.1:2379"]   # or one string with commas
//! heartbeat-interval = 100                                                 # milliseconds, as the flag
//! client-cert-auth = true
//!
//! [initial-cluster]                                                        # or the flag's own text
//! n1 = "http://10.0.0.1:2380"
//! n2 = "http://10.0.0.2:2380"
//! ```

use std::path::Path;

use synod_cli_support::go_syntax::split_list;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::catalogue::{self, Name};
use super::settings::{ConfigError, Origin, Setting, Settings};

/// Parses a configuration file. `path` is for error messages.
pub fn parse(path: &Path, text: &str) -> Result<Settings, ConfigError> {
    let line_at =
        |offset: usize| 1 + text.as_bytes().iter().take(offset).filter(|byte| **byte == b'\n').count();
    let at = |offset: usize, message: String| {
        ConfigError::general(format!("{}:{}: {message}", path.display(), line_at(offset)))
    };
    let table = DeTable::parse(text).map_err(|error| {
        let offset = error.span().map_or(0, |span| span.start);
        at(offset, error.message().to_owned())
    })?;
    let mut settings = Settings::default();
    for (key, value) in table.get_ref() {
        let known = match catalogue::name(key.get_ref()) {
            Some(Name { flag: flag @ ("config-file" | "version"), .. }) => {
                return Err(at(key.span().start, format!("{flag} has no meaning in a file")));
            }
            Some(known) => known,
            None => return Err(at(key.span().start, unknown(key.get_ref()))),
        };
        let name = known.written;
        let origin = Origin::File { path: path.to_owned(), line: line_at(key.span().start) };
        let text =
            text_of(name, value).map_err(|expected| at(value.span().start, format!("{name}: {expected}")))?;
        settings.set(Setting::named(known, text, origin));
    }
    Ok(settings)
}

/// The value as a flag would have it. The error says what was expected.
fn text_of(name: &str, value: &Spanned<DeValue<'_>>) -> Result<String, String> {
    match value.get_ref() {
        DeValue::String(text) => Ok(text.to_string()),
        DeValue::Integer(number) if number.radix() == 10 => Ok(number.as_str().replace('_', "")),
        DeValue::Boolean(switch) => Ok(switch.to_string()),
        DeValue::Array(items) => {
            let items: Option<Vec<&str>> = items.iter().map(|item| item.get_ref().as_str()).collect();
            Ok(items.ok_or("expected every item to be a string in quotes")?.join(","))
        }
        DeValue::Table(members) if name == "initial-cluster" => {
            let mut pairs = Vec::new();
            for (member, urls) in members {
                let urls = text_of("", urls)?;
                pairs.extend(split_list(&urls).map(|url| format!("{}={url}", member.get_ref())));
            }
            Ok(pairs.join(","))
        }
        _ => Err("expected a string in quotes, a whole number, true or false, or a list of strings".into()),
    }
}

/// The message for a key that is no flag, with a hint.
fn unknown(key: &str) -> String {
    if key == "client-transport-security" || key == "peer-transport-security" {
        let prefix = if key.starts_with("peer") { "peer-" } else { "" };
        return format!(
            "[{key}] exists only in etcd's YAML format: use {prefix}cert-file, {prefix}key-file and \
             {prefix}trusted-ca-file"
        );
    }
    match catalogue::nearest(key) {
        Some(near) => format!("{key} is not a setting: did you mean {near}?"),
        None => format!("{key} is not a setting: the keys are the names of the flags of `synod serve`"),
    }
}
