//! Parses the argument of `--model`.

use clap::builder::{PossibleValue, TypedValueParser};
use clap::error::ErrorKind;
use synod_check::model::Model;

/// A value of `--model`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModelArgument {
    /// All models for such a history.
    All,
    One(Model),
}

/// Parses a value of `--model`. Some models take a parameter, so this is not a list of possible
/// values. Shells complete the models without one.
#[derive(Clone, Copy, Debug)]
pub struct ModelParser;

impl TypedValueParser for ModelParser {
    type Value = ModelArgument;

    fn parse_ref(
        &self,
        command: &clap::Command,
        _argument: Option<&clap::Arg>,
        value: &std::ffi::OsStr,
    ) -> Result<ModelArgument, clap::Error> {
        let name = value.to_string_lossy();
        if name.trim() == "all" {
            return Ok(ModelArgument::All);
        }
        name.parse().map(ModelArgument::One).map_err(|error| {
            clap::Error::raw(ErrorKind::ValueValidation, format!("{error}\n")).with_cmd(command)
        })
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        let models = Model::OPERATIONS.into_iter().chain(Model::TRANSACTIONS);
        Some(Box::new(models.map(Model::name).chain(["all"]).map(PossibleValue::new)))
    }
}
