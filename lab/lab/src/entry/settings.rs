//! [`Settings`]: the values of a run's parameters, and the weakness that it shows.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{Describe, NodeId, TextError};
use synod_sim::{Swarm, parse_duration};
use thiserror::Error;

use super::{Parameter, Weakness};
use crate::suggest;

/// The values of all parameters, each the default or as set.
#[derive(Clone, Debug)]
pub struct Settings {
    parameters: Vec<Parameter>,
    /// The values that were set, in canonical form.
    given: BTreeMap<&'static str, String>,
    weakness: Option<&'static Weakness>,
    /// The kinds of faults that hunts use, if not all.
    kinds: Option<Vec<String>>,
}

/// Why a parameter cannot be set.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum SettingError {
    /// The text does not have the form `name=value`.
    #[error("expected name=value, found `{0}`")]
    Form(String),
    /// There is no such parameter.
    #[error("{0}")]
    Unknown(String),
    /// The value is not valid.
    #[error("{name}: expected {expected}, found `{found}`")]
    Value {
        /// The parameter.
        name: &'static str,
        /// The expected form.
        expected: String,
        /// The text that was found.
        found: String,
    },
}

impl Settings {
    /// The default settings.
    pub fn of(parameters: &[Parameter]) -> Self {
        Settings { parameters: parameters.to_vec(), given: BTreeMap::new(), weakness: None, kinds: None }
    }

    /// Sets a parameter from `name=value`, as on a command line.
    ///
    /// # Errors
    /// When the text has another form, there is no such parameter (the error suggests a similar
    /// one), or the value is out of range.
    pub fn set(&mut self, assignment: &str) -> Result<(), SettingError> {
        let (name, value) =
            assignment.split_once('=').ok_or_else(|| SettingError::Form(assignment.to_owned()))?;
        self.put(name.trim(), value)
    }

    /// Sets a parameter from text.
    ///
    /// # Errors
    /// Fails like [`Settings::set`].
    pub fn put(&mut self, name: &str, value: &str) -> Result<(), SettingError> {
        let Some(parameter) = self.parameters.iter().find(|parameter| parameter.name == name) else {
            let known = self.parameters.iter().map(|parameter| parameter.name);
            return Err(SettingError::Unknown(suggest::unknown("parameter", name, known)));
        };
        let wrong = || SettingError::Value {
            name: parameter.name,
            expected: parameter.domain.to_string(),
            found: value.to_owned(),
        };
        let canonical = parameter.canonical(value).ok_or_else(wrong)?;
        self.given.insert(parameter.name, canonical);
        Ok(())
    }

    /// Sets several parameters from the catalogue.
    ///
    /// # Panics
    /// When one cannot be set, which is a mistake in the catalogue.
    pub fn with(mut self, values: &[(&str, &str)]) -> Self {
        for (name, value) in values {
            self.put(name, value)
                .unwrap_or_else(|error| panic!("expected a setting of the catalogue: {error}"));
        }
        self
    }

    /// Adapts the settings to show a weakness. Parameters that were set before keep their values.
    pub fn showing(mut self, weakness: &'static Weakness) -> Self {
        let by_hand = std::mem::take(&mut self.given);
        self = self.with(weakness.settings);
        self.given.extend(by_hand);
        self.weakness = Some(weakness);
        self
    }

    /// The settings without the weakness. The parameters that it sets have their defaults again,
    /// unless they were set to something else.
    pub fn without_weakness(&self) -> Self {
        let mut settings = self.clone();
        for (name, value) in settings.weakness.take().map_or(&[][..], |weakness| weakness.settings) {
            let parameter = settings.parameters.iter().find(|parameter| parameter.name == *name);
            let by_weakness = parameter.and_then(|parameter| parameter.canonical(value));
            if settings.given.get(name) == by_weakness.as_ref() {
                settings.given.remove(name);
            }
        }
        settings
    }

    /// Restricts hunts to faults of these kinds.
    ///
    /// # Errors
    /// When a kind is unknown. The error suggests a similar one.
    pub fn only_faults<'a>(mut self, kinds: impl IntoIterator<Item = &'a str>) -> Result<Self, SettingError> {
        let kinds: Vec<String> = kinds.into_iter().map(ToOwned::to_owned).collect();
        if let Some(strange) = kinds.iter().find(|kind| !Swarm::kinds().contains(&kind.as_str())) {
            let known = Swarm::kinds().iter().copied();
            return Err(SettingError::Unknown(suggest::unknown("kind of fault", strange, known)));
        }
        self.kinds = Some(kinds);
        Ok(self)
    }

    /// Whether hunts use faults of that kind.
    pub fn keeps(&self, kind: &str) -> bool {
        self.kinds.as_ref().is_none_or(|kinds| kinds.iter().any(|kept| kept == kind))
    }

    /// The weakness that the settings show, if any.
    pub fn weakness(&self) -> Option<&'static Weakness> {
        self.weakness
    }

    /// Whether a parameter was set, even if to its default.
    pub fn is_given(&self, name: &str) -> bool {
        self.given.contains_key(name)
    }

    /// All parameters with their values, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, String)> + '_ {
        self.parameters.iter().map(|parameter| (parameter.name, self.text(parameter.name)))
    }

    /// The parameters that were set.
    pub fn given(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.given.iter().map(|(name, value)| (*name, value.as_str()))
    }

    /// The value of a parameter as text.
    ///
    /// # Panics
    /// When there is no parameter of that name. The methods below also panic if it has another
    /// type. The catalogue's test checks every entry.
    pub fn text(&self, name: &str) -> String {
        let parameter = self.parameters.iter().find(|parameter| parameter.name == name);
        let parameter =
            parameter.unwrap_or_else(|| panic!("expected a parameter {name} in the list, found none"));
        self.given.get(name).cloned().unwrap_or_else(|| parameter.default())
    }

    /// A whole number.
    pub fn integer(&self, name: &str) -> u64 {
        self.parsed(name, |text| text.parse().ok())
    }

    /// A number.
    pub fn number(&self, name: &str) -> f64 {
        self.parsed(name, |text| text.parse().ok())
    }

    /// A duration.
    pub fn duration(&self, name: &str) -> Duration {
        self.parsed(name, parse_duration)
    }

    /// A switch.
    pub fn switch(&self, name: &str) -> bool {
        self.parsed(name, |text| text.parse().ok())
    }

    /// One of a list of words.
    pub fn word(&self, name: &str) -> String {
        self.text(name)
    }

    /// The cluster sizes of a hunt: the parameter `nodes` if it was set, otherwise `usual`.
    pub fn sizes(&self, usual: &[u64]) -> Vec<u64> {
        if self.is_given("nodes") { vec![self.integer("nodes")] } else { usual.to_vec() }
    }

    /// The configuration of the nodes `1..=nodes`; see [`Settings::apply`].
    pub fn config<M: Describe>(&self, nodes: u64) -> M::Config {
        let mut config = M::default_config(&(1..=nodes).map(NodeId).collect::<Vec<_>>());
        self.apply::<M>(&mut config);
        config
    }

    /// Passes the parameters that were set to the description of `M`, as options. It skips those
    /// that the description does not know, which belong to the workload. The other options keep
    /// the value that they have in `config`, so the defaults of parameters must agree with it.
    ///
    /// # Panics
    /// When the description refuses a value that the parameter allows.
    pub fn apply<M: Describe>(&self, config: &mut M::Config) {
        self.each_given(&mut |name, value| M::set_option(config, name, value));
    }

    fn each_given(&self, set: &mut dyn FnMut(&str, &str) -> Result<(), TextError>) {
        for (name, value) in self.iter().filter(|(name, _)| self.is_given(name)) {
            if let Err(TextError::Invalid(error)) = set(name, &value) {
                panic!("expected that the description accepts {name}={value}: {error}");
            }
        }
    }

    fn parsed<T>(&self, name: &str, parse: impl FnOnce(&str) -> Option<T>) -> T {
        let text = self.text(name);
        parse(&text)
            .unwrap_or_else(|| panic!("expected the parameter {name} to be of another kind than `{text}`"))
    }
}
