//! A [`Recipe`] determines a simulated run, and a [`Simulator`] turns it into a trace.

use std::fmt;

use sha2::{Digest as _, Sha256};

use crate::{Error, File};

/// The description of a simulated run as an ordered list of pairs, such as `m=raft&n=5&s=4`. It is
/// the part of a link that survives a restart of the server. `docs/teach/web.md` lists the keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recipe(Vec<(String, String)>);

impl Recipe {
    /// Reads a query string.
    pub fn parse(text: &str) -> Self {
        Recipe(form_urlencoded::parse(text.as_bytes()).into_owned().collect())
    }

    /// The pairs, in order.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// The last value of a key.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.iter().rfind(|(other, _)| other == key).map(|(_, value)| value.as_str())
    }

    /// The recipe with one more pair at its end.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl fmt::Display) -> Self {
        self.0.push((key.to_owned(), value.to_string()));
        self
    }

    /// The id of the run.
    pub fn id(&self) -> String {
        digest(self.to_string().as_bytes())
    }
}

/// The query string, as `URLSearchParams` writes it.
impl fmt::Display for Recipe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&form_urlencoded::Serializer::new(String::new()).extend_pairs(&self.0).finish())
    }
}

/// Twelve hexadecimal digits of the SHA-256 hash.
pub(crate) fn digest(bytes: &[u8]) -> String {
    Sha256::digest(bytes)[..6].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The laboratory, as far as the Run page needs it. The methods run on a thread that may block.
pub trait Simulator: Send + Sync + 'static {
    /// Runs a recipe and returns its trace. Equal recipes give equal traces.
    ///
    /// # Errors
    /// 400 if the recipe describes no run.
    fn simulate(&self, recipe: &Recipe) -> Result<String, Error>;

    /// The same, but passes the first lines of a long run to `preview` while the rest is simulated.
    ///
    /// # Errors
    /// As for [`Simulator::simulate`].
    fn simulate_with_preview(&self, recipe: &Recipe, _preview: &dyn Fn(&str)) -> Result<String, Error> {
        self.simulate(recipe)
    }

    /// The same, but may end early once `is_wanted` returns false. The result is then ignored.
    ///
    /// # Errors
    /// As for [`Simulator::simulate`].
    fn simulate_while(
        &self,
        recipe: &Recipe,
        preview: &dyn Fn(&str),
        _is_wanted: &(dyn Fn() -> bool + Sync),
    ) -> Result<String, Error> {
        self.simulate_with_preview(recipe, preview)
    }

    /// The forms that [`Simulator::export`] offers for a run with this recipe, or without one.
    fn forms(&self, recipe: Option<&Recipe>) -> Vec<&'static str>;

    /// Exports a run. `link` is the address of its page.
    ///
    /// # Errors
    /// 400 if the form is unknown or the run is too large for it.
    fn export(&self, form: &str, recipe: Option<&Recipe>, trace: &str, link: &str) -> Result<File, Error>;
}
