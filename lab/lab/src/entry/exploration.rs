//! [`Exploration`]: a small world of a mechanism, for the model checker.

use std::fmt;

use synod_sim::explore::{Counts, Explore, Report};

use super::{Parameter, Settings};

/// A small world with parameters. For most mechanisms it is a
/// [`SmallWorld`](synod_sim::explore::SmallWorld).
#[derive(Clone, Copy)]
pub struct Exploration {
    /// The name, in lower case with hyphens.
    pub name: &'static str,
    /// A sentence about the world and its properties.
    pub sentence: &'static str,
    /// The parameters. With the defaults, an exploration takes seconds.
    pub parameters: &'static [Parameter],
    /// The property that is violated with the defaults, if the world shows a weakness. Such a world
    /// is only explored if it is named.
    pub violates: Option<&'static str>,
    /// Builds the world and explores it.
    pub run: fn(&Settings, &Explore, &mut dyn FnMut(&Counts)) -> Report,
}

impl Exploration {
    /// An empty exploration, for `..Exploration::EMPTY`.
    ///
    /// # Panics
    /// Panics when it is run.
    pub const EMPTY: Exploration = Exploration {
        name: "",
        sentence: "",
        parameters: &[],
        violates: None,
        run: |_, _, _| panic!("expected a world to explore, found an empty entry"),
    };

    /// The default settings.
    pub fn settings(&self) -> Settings {
        Settings::of(self.parameters)
    }
}

impl fmt::Debug for Exploration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Exploration").field("name", &self.name).finish_non_exhaustive()
    }
}
