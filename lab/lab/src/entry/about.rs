//! [`About`]: the description of a mechanism.

use super::{Experiment, Exploration, Family, Parameter, Settings, Weakness};

/// The description of a mechanism, written as a `static` with `..About::EMPTY` for the parts that
/// it lacks.
#[derive(Clone, Copy, Debug)]
pub struct About {
    /// The name, in lower case with hyphens.
    pub name: &'static str,
    /// The family.
    pub family: Family,
    /// The number of its topic, such as `5.3`.
    pub chapter: &'static str,
    /// The question that it answers, with its question mark.
    pub question: &'static str,
    /// The source of its module, whose leading `//!` lines are the essay: `protocols::…::SOURCE`.
    pub source: &'static str,
    /// The faults that it survives, one line each.
    pub survives: &'static [&'static str],
    /// The parameters.
    pub parameters: &'static [Parameter],
    /// The properties.
    pub properties: &'static [Property],
    /// The costs, as formulas.
    pub costs: &'static [Cost],
    /// The papers, one line each.
    pub papers: &'static [&'static str],
    /// The figures that explain it, as scripts.
    pub figures: &'static [Figure],
    /// The faults that break it, and known bugs that can be switched on.
    pub weaknesses: &'static [Weakness],
    /// Small worlds for the model checker.
    pub explorations: &'static [Exploration],
    /// The experiments.
    pub experiments: &'static [Experiment],
    /// Counts that must not be 0 after a campaign, or it proves nothing. The first one must not be
    /// 0 in a story either.
    pub must_exercise: &'static [&'static str],
}

impl About {
    /// An empty description, for `..About::EMPTY`.
    pub const EMPTY: About = About {
        name: "",
        family: Family::Database,
        chapter: "",
        question: "",
        source: "",
        survives: &[],
        parameters: &[],
        properties: &[],
        costs: &[],
        papers: &[],
        figures: &[],
        weaknesses: &[],
        explorations: &[],
        experiments: &[],
        must_exercise: &[],
    };

    /// The essay: the leading `//!` lines of the source as Markdown, without links to items and
    /// references to source files.
    pub fn essay(&self) -> String {
        super::essay::of(self.source)
    }

    /// The property of that name.
    pub fn property(&self, name: &str) -> Option<&'static Property> {
        self.properties.iter().find(|property| property.name == name)
    }

    /// The exploration of that name.
    pub fn exploration(&self, name: &str) -> Option<&'static Exploration> {
        self.explorations.iter().find(|exploration| exploration.name == name)
    }

    /// The weakness of that name.
    pub fn weakness(&self, name: &str) -> Option<&'static Weakness> {
        self.weaknesses.iter().find(|weakness| weakness.name == name)
    }
}

/// A property of a mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Property {
    /// The name in the literature, which violations use as well.
    pub name: &'static str,
    /// The property in a sentence.
    pub sentence: &'static str,
    /// The paper and section.
    pub source: &'static str,
}

impl Property {
    /// A property.
    pub const fn new(name: &'static str, sentence: &'static str, source: &'static str) -> Self {
        Property { name, sentence, source }
    }
}

/// A cost of a mechanism.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    /// The counted quantity, such as `messages an entry`.
    pub name: &'static str,
    /// The formula as in the literature, such as `3 (N - 1)`.
    pub formula: &'static str,
    /// The formula as code.
    pub value: fn(&Settings) -> f64,
    /// The unit, such as `messages` or `ms`.
    pub unit: &'static str,
}

impl Cost {
    /// A cost.
    pub const fn new(
        name: &'static str,
        formula: &'static str,
        unit: &'static str,
        value: fn(&Settings) -> f64,
    ) -> Self {
        Cost { name, formula, value, unit }
    }
}

/// A figure, as a script with the resulting messages and states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Figure {
    /// The number of its topic, and its title: `4.3 One entry of the log`.
    pub name: &'static str,
    /// The golden script.
    pub script: &'static str,
}

impl Figure {
    /// The number of its topic.
    pub fn section(&self) -> &'static str {
        self.name.split_once(' ').map_or("", |(section, _)| section)
    }

    /// Its title.
    pub fn title(&self) -> &'static str {
        self.name.split_once(' ').map_or(self.name, |(_, title)| title)
    }
}
