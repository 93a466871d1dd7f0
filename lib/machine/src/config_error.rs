//! The error of a configuration whose options do not fit together.

use core::fmt;

/// An invalid configuration: the option, and the expected value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConfigError(pub &'static str);

impl ConfigError {
    /// Checks rules, each with whether it holds and what it expects.
    ///
    /// # Errors
    /// The first rule that does not hold.
    pub fn check(rules: &[(bool, &'static str)]) -> Result<(), ConfigError> {
        match rules.iter().find(|(holds, _)| !holds) {
            Some((_, rule)) => Err(ConfigError(rule)),
            None => Ok(()),
        }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

impl core::error::Error for ConfigError {}
