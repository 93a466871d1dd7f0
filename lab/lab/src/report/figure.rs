//! Figures as text: the commands of a worked example, and the machines' responses. The tests of
//! `synod-protocols` run the same scripts, so the text shows what the code does.

use super::{COLUMNS_MAX, fold, two_columns};
use crate::entry::{Entry, Family, Figure};

/// A list of figures by family, one per line.
pub fn list(figures: &[(&'static dyn Entry, &Figure)]) -> String {
    let row = |(entry, figure): &(&'static dyn Entry, &Figure)| {
        two_columns(&format!("  {:5}{:19}", figure.section(), entry.name()), figure.title())
    };
    let section = |family: Family| {
        let rows: String =
            figures.iter().filter(|(entry, _)| entry.about().family == family).map(row).collect();
        (!rows.is_empty()).then(|| format!("{}\n{rows}", family.name()))
    };
    Family::ALL.into_iter().filter_map(section).collect::<Vec<_>>().join("\n")
}

/// A figure from its first step to its last, with each answer under its command.
pub fn play(entry: &'static dyn Entry, figure: &Figure) -> String {
    let mut text = fold(&format!("{} ({}, figure {})", figure.title(), entry.name(), figure.section()), 0);
    let paragraphs = figure.paragraphs();
    if paragraphs.iter().flat_map(|paragraph| &paragraph.steps).any(|step| step.is_silent) {
        text += "The output of commands in parentheses is omitted.\n";
    }
    for paragraph in paragraphs {
        text += "\n";
        text += &fold(&paragraph.text, 0);
        for step in paragraph.steps {
            let (open, close) = if step.is_silent { ("(", ")") } else { ("", "") };
            text += &fold(&format!("> {open}{}{close}", step.command), 4);
            text.extend(step.answer.into_iter().map(broken));
        }
    }
    text
}

/// A line of output, which may begin with spaces.
fn broken(line: &str) -> String {
    match line.chars().count() + 2 {
        ..=COLUMNS_MAX => format!("  {line}\n"),
        _ => fold(&format!("  {line}"), 8),
    }
}
