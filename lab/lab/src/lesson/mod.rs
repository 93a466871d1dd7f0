//! [`Lesson`]: a figure in stages, and the same figure as a trace.

mod line;
mod question;
mod scenes;
mod sketch;
mod trace;

use serde_json::Value;

use crate::catalogue;
use crate::entry::{Entry, Figure, Step};

pub use question::Question;

/// A figure with its mechanism.
#[derive(Clone, Copy)]
pub struct Lesson {
    /// The mechanism.
    pub entry: &'static dyn Entry,
    /// The figure.
    pub figure: &'static Figure,
}

/// A step of a lesson: commands with their answers, of which the last is hidden at first.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Stage {
    /// The paragraphs that begin here.
    pub text: Vec<String>,
    /// Always empty.
    pub explanation: Option<String>,
    /// The commands.
    pub steps: Vec<Step>,
    /// Always empty.
    pub question: Option<Question>,
    /// The lines of the trace that come from the commands before the last. Those of a silent
    /// command have the field `silent`.
    pub before: Vec<Value>,
    /// The lines of the trace that come from the last command.
    pub after: Vec<Value>,
}

impl Lesson {
    /// All lessons, in the order of their numbers.
    pub fn all() -> Vec<Lesson> {
        catalogue::figures().into_iter().map(|(entry, figure)| Lesson { entry, figure }).collect()
    }

    /// The lesson of that name, or the first one of a mechanism, a family or a number.
    ///
    /// # Errors
    /// Fails if no figure matches.
    pub fn named(name: &str) -> Result<Lesson, String> {
        if let Some(lesson) = Lesson::all().into_iter().find(|lesson| lesson.name() == name) {
            return Ok(lesson);
        }
        let first = catalogue::figures_of(name)?.first().map(|&(entry, figure)| Lesson { entry, figure });
        first.ok_or_else(|| format!("no figure matches `{name}`"))
    }

    /// The name in links: that of the mechanism, and the title if it has several figures.
    pub fn name(&self) -> String {
        if self.entry.about().figures.len() == 1 {
            return self.entry.name().to_owned();
        }
        let title = self.figure.title().to_lowercase().replace('\'', "");
        let words = title.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
        [self.entry.name()].into_iter().chain(words.take(5)).collect::<Vec<_>>().join("-")
    }

    /// The stages in order.
    pub fn stages(&self) -> Vec<Stage> {
        let paragraphs = self.figure.paragraphs();
        let mut lines = self.lines().of_commands.into_iter();
        let (mut stages, mut open) = (Vec::new(), Stage::default());
        for paragraph in &paragraphs {
            open.text.extend(Some(paragraph.text.clone()).filter(|text| !text.is_empty()));
            let last_answer = paragraph.steps.iter().rposition(|step| !step.answer.is_empty());
            for (place, step) in paragraph.steps.iter().enumerate() {
                open.steps.push(step.clone());
                let mut lines = lines.next().unwrap_or_default();
                if step.is_silent {
                    lines.iter_mut().for_each(|line| line["silent"] = Value::Bool(true));
                }
                if last_answer == Some(place) && step.answer != ["ok"] {
                    open.after = lines;
                    stages.push(std::mem::take(&mut open));
                } else {
                    open.before.extend(lines);
                }
            }
        }
        stages.extend(Some(open).filter(|open| !open.text.is_empty() || !open.steps.is_empty()));
        stages
    }
}

impl std::fmt::Debug for Lesson {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name())
    }
}
