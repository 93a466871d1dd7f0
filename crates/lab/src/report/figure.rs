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

/// A figure from its first step to its last.
pub fn play(entry: &'static dyn Entry, figure: &Figure) -> String {
    let mut text = fold(&format!("{} ({}, figure {})", figure.title(), entry.name(), figure.section()), 0);
    if figure.script.lines().any(|line| line.starts_with('(')) {
        text += "The output of commands in parentheses is omitted.\n";
    }
    let mut comment = String::new();
    let mut is_output = false;
    for line in figure.script.lines().chain([""]) {
        match line.strip_prefix('#').filter(|_| !is_output) {
            Some(more) => comment += more,
            None if line.is_empty() => {
                is_output = false;
                text += "\n";
            }
            None if is_output => text += &broken(line),
            None => {
                text += &fold(std::mem::take(&mut comment).trim(), 0);
                match line {
                    "---" => is_output = true,
                    command => text += &fold(&format!("> {command}"), 4),
                }
            }
        }
    }
    text.truncate(text.trim_end().len());
    text + "\n"
}

/// A line of output, which may begin with spaces.
fn broken(line: &str) -> String {
    match line.chars().count() + 2 {
        ..=COLUMNS_MAX => format!("  {line}\n"),
        _ => fold(&format!("  {line}"), 8),
    }
}
