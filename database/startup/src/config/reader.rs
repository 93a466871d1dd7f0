//! Reads single settings with their defaults, and collects notes for the user.

use std::path::PathBuf;

use synod_cli_support::go_syntax::{parse_bool, parse_integer, split_list};

use super::catalogue;
use super::settings::{ConfigError, Origin, Setting, Settings};
use super::urls::{self, Url};

/// A reader of the given settings. The modules beside this one add methods for their topics.
pub struct Reader<'s> {
    pub settings: &'s Settings,
    /// Sentences for the operator about settings that are ignored or unwise.
    pub notes: Vec<String>,
}

impl Reader<'_> {
    /// The given setting, or its default.
    pub fn setting(&self, name: &'static str) -> Setting {
        let default = || Setting::new(name, catalogue::default_of(name), Origin::Default);
        self.settings.given(name).unwrap_or_else(default)
    }

    /// A whole number. `expected` describes the valid values, for the error.
    pub fn number<T: TryFrom<i128>>(&self, name: &'static str, expected: &str) -> Result<T, ConfigError> {
        let setting = self.setting(name);
        parse_integer(&setting.value).ok_or_else(|| setting.expected(expected))
    }

    /// A number for which 0 means the default.
    pub fn number_or_default<T: TryFrom<i128>>(
        &self,
        name: &'static str,
        expected: &str,
    ) -> Result<T, ConfigError> {
        match self.number::<i128>(name, expected)? {
            0 => Ok(parse_integer(catalogue::default_of(name)).expect("the default is a number")),
            _ => self.number(name, expected),
        }
    }

    pub fn switch(&self, name: &'static str) -> Result<bool, ConfigError> {
        let setting = self.setting(name);
        parse_bool(&setting.value).ok_or_else(|| setting.expected("true or false"))
    }

    pub fn path(&self, name: &'static str) -> Option<PathBuf> {
        self.settings.given(name).map(|setting| setting.value.into())
    }

    pub fn list(&self, name: &'static str) -> Vec<String> {
        split_list(&self.setting(name).value).map(ToOwned::to_owned).collect()
    }

    pub fn urls(&self, name: &'static str) -> Result<Vec<Url>, ConfigError> {
        let setting = self.setting(name);
        if setting.value.is_empty() {
            return Ok(Vec::new());
        }
        urls::parse_list(&setting.value).map_err(|expected| setting.expected(expected))
    }

    /// URLs to connect to, which must each have a host.
    pub fn advertise_urls(&self, name: &'static str) -> Result<Vec<Url>, ConfigError> {
        let urls = self.urls(name)?;
        let Some(url) = urls.iter().find(|url| url.host.is_empty()) else { return Ok(urls) };
        Err(self.setting(name).expected(format_args!("a host that others can reach; {url} has none")))
    }
}
