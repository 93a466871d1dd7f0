//! Catalogue entries as text: the list, and the description of one.

use std::fmt::Write as _;

use synod_machine::Needs;

use super::{COLUMNS_MAX, fold, two_columns};
use crate::catalogue::Row;
use crate::entry::essay::starts_item;
use crate::entry::{About, Entry, Family, Origin, Parameter, Weakness};

const NAME_CHARS: usize = 18;

/// The entries by family, with the planned mechanisms.
pub fn list(entries: &[&'static dyn Entry], to_come: &[Row]) -> String {
    let mut text = String::new();
    for family in Family::ALL {
        let of_family: Vec<_> = entries.iter().filter(|entry| entry.about().family == family).collect();
        let rows: Vec<_> = to_come.iter().filter(|row| row.family == family).collect();
        if of_family.is_empty() && rows.is_empty() {
            continue;
        }
        let _ = writeln!(text, "{}{}", if text.is_empty() { "" } else { "\n" }, family.name());
        for entry in of_family {
            let about = entry.about();
            text += &row(about.name, about.question);
            let survives = format!("survives {}", about.survives.join("; "));
            text += &row("", &survives);
            let properties: Vec<&str> = about.properties.iter().map(|property| property.name).collect();
            text += &row("", &format!("guarantees {}", properties.join(", ")));
        }
        for to_come in rows {
            text += &row(to_come.name, "(planned)");
        }
    }
    text
}

fn row(name: &str, sentence: &str) -> String {
    two_columns(&format!("  {name:<NAME_CHARS$}"), sentence)
}

/// The full description of an entry.
pub fn describe(entry: &'static dyn Entry) -> String {
    let about = entry.about();
    let mut text = format!("{} ({})\n", about.name, about.family.name());
    text += &fold(about.question, 0);
    let aliases = crate::catalogue::aliases(about.name);
    if !aliases.is_empty() {
        text += &fold(&format!("Also found as: {}", aliases.join(", ")), 2);
    }
    text += "\n";
    text += &essay(&about.essay());
    text += "\nSURVIVES\n";
    about.survives.iter().for_each(|line| text += &fold(&format!("  · {line}"), 4));
    text += &fold(&format!("  needs {}", needs(entry.needs())), 8);
    if let Some(warning) = synod_sim::live::warning(entry.needs()) {
        text += &fold(&format!("  Between real processes: {warning}."), 4);
    }
    text += "\nPROPERTIES\n";
    for property in about.properties {
        text += &fold(&format!("  {}: {} [{}]", property.name, property.sentence, property.source), 4);
    }
    text += &parameters("PARAMETERS (--set name=value)", about.parameters);
    text += &costs(entry, about);
    let planted = |weakness: &&Weakness| weakness.origin == Origin::Planted;
    text += &weaknesses("WEAKNESSES", about.weaknesses.iter().filter(|weakness| !planted(weakness)));
    text += &weaknesses("PLANTED BUGS (--weakness name)", about.weaknesses.iter().filter(planted));
    text += &experiments(about);
    if !about.figures.is_empty() {
        text += "\nFIGURES\n";
        about.figures.iter().for_each(|figure| text += &fold(&format!("  {}", figure.name), 4));
    }
    text += "\nSOURCES\n";
    about.papers.iter().for_each(|paper| text += &fold(&format!("  {paper}"), 4));
    text
}

/// The lines that continue the legend of a diagram with the abbreviations of an entry's messages.
pub fn notation(entry: &dyn Entry) -> String {
    let lines = crate::catalogue::notation(entry.name()).iter();
    lines.map(|line| fold(&format!("         {line}"), 11)).collect()
}

/// A machine's needs as text.
pub fn needs(needs: Needs) -> String {
    let all = [
        ("FIFO channels", needs.fifo),
        ("reliable channels", needs.reliable),
        ("bounded delay", needs.bounded_delay),
        ("bounded drift", needs.bounded_drift),
        ("stable storage", needs.stable_storage),
        ("wall clocks within their error", needs.wall_clock),
    ];
    let named: Vec<&str> = all.iter().filter(|(_, needed)| *needed).map(|(name, _)| *name).collect();
    if named.is_empty() {
        "no assumptions about the network, disks or clocks".to_owned()
    } else {
        named.join(", ")
    }
}

fn parameters(head: &str, parameters: &[Parameter]) -> String {
    if parameters.is_empty() {
        return String::new();
    }
    let mut text = format!("\n{head}\n");
    for parameter in parameters {
        let range = format!("[{}; {}]", parameter.default(), parameter.domain);
        text += &two_columns(
            &format!("  {:<NAME_CHARS$}", parameter.name),
            &format!("{} {range}", parameter.sentence),
        );
    }
    text
}

fn costs(entry: &'static dyn Entry, about: &About) -> String {
    if about.costs.is_empty() {
        return String::new();
    }
    let settings = entry.settings();
    let mut text = "\nCOSTS (at the default parameters)\n".to_owned();
    for cost in about.costs {
        let value = (cost.value)(&settings);
        text += &fold(&format!("  {} = {}: {value} {}", cost.name, cost.formula, cost.unit), 4);
    }
    text
}

fn weaknesses<'a>(head: &str, weaknesses: impl Iterator<Item = &'a Weakness>) -> String {
    let mut text = String::new();
    for weakness in weaknesses {
        let origin = match weakness.origin {
            Origin::Need(need) => format!(" [breaks the assumption {need}]"),
            Origin::Known(source) => format!(" [{source}]"),
            Origin::Planted => String::new(),
        };
        let sentence = format!("{}{origin}", weakness.sentence);
        text += &fold(&format!("  {}: {sentence}", weakness.name), 4);
    }
    if text.is_empty() { text } else { format!("\n{head}\n{text}") }
}

fn experiments(about: &About) -> String {
    let mut text = String::new();
    for experiment in about.experiments {
        text += &format!("\nEXPERIMENT {}\n", experiment.name);
        text += &fold(&format!("  {}", experiment.sentence), 2);
        text += parameters("", experiment.parameters).trim_start_matches('\n');
        text += &fold(
            &format!(
                "  {} runs; {} sets of parameters with expected results",
                experiment.runs,
                experiment.rows.len()
            ),
            2,
        );
    }
    text
}

/// An essay with folded paragraphs. Code keeps its lines.
fn essay(markdown: &str) -> String {
    let mut text = String::new();
    let mut lines = markdown.lines().peekable();
    while let Some(line) = lines.next() {
        if line.starts_with("```") {
            text.extend(lines.by_ref().take_while(|line| !line.starts_with("```")).map(code));
        } else if line.starts_with('|') {
            let more = std::iter::from_fn(|| lines.next_if(|line| line.starts_with('|')));
            text += &table([line].into_iter().chain(more));
        } else if let Some(head) = line.strip_prefix('#') {
            text += &fold(&head.trim_start_matches('#').trim().to_uppercase(), 0);
        } else if line.is_empty() {
            text += "\n";
        } else {
            let indent = line.find(' ').filter(|_| starts_item(line)).map_or(0, |marker| marker + 1);
            text += &fold(&without_emphasis(line), indent);
        }
    }
    text
}

/// Removes the asterisks of `*emphasis*`. Those in code and those between spaces stay.
fn without_emphasis(line: &str) -> String {
    let plain = |(index, span): (usize, &str)| match index % 2 {
        0 => span.split(" * ").map(|part| part.replace('*', "")).collect::<Vec<_>>().join(" * "),
        _ => span.to_owned(),
    };
    line.split('`').enumerate().map(plain).collect::<Vec<_>>().join("`")
}

/// A table in aligned columns, or row by row if it is too wide for that.
fn table<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    let cells =
        |line: &str| line.trim_matches('|').split('|').map(|cell| without_emphasis(cell.trim())).collect();
    let rows: Vec<Vec<String>> = lines.filter(|line| !line.starts_with("|-")).map(cells).collect();
    let Some((head, body)) = rows.split_first() else { return String::new() };
    let width = |column: usize| rows.iter().filter_map(|row| Some(row.get(column)?.chars().count())).max();
    let widths: Vec<usize> = (0..head.len()).filter_map(width).collect();
    if widths.iter().map(|width| width + 2).sum::<usize>() <= COLUMNS_MAX {
        let aligned = |row: &Vec<String>| {
            let cells = row.iter().zip(&widths).map(|(cell, width)| format!("  {cell:width$}"));
            cells.collect::<Vec<_>>().concat().trim_end().to_owned() + "\n"
        };
        return rows.iter().map(aligned).collect();
    }
    let listed = |row: &Vec<String>| {
        let cells = head.iter().zip(row).skip(1).map(|(name, cell)| fold(&format!("    {name}: {cell}"), 6));
        fold(&format!("  {}", row[0]), 2) + &cells.collect::<String>()
    };
    body.iter().map(listed).collect()
}

/// A line of code. If it is too wide, its comment moves above it and the code is wrapped, so that
/// it can still be copied.
fn code(line: &str) -> String {
    if line.chars().count() <= COLUMNS_MAX {
        return format!("{line}\n");
    }
    let rest = line.trim_start();
    let margin = &line[..line.len() - rest.len()];
    let (code, comment) = rest.rsplit_once("// ").unwrap_or((rest, ""));
    let before_comment = format!("{margin}// ");
    broken(comment, &before_comment, &before_comment) + &broken(code, margin, &format!("{margin}    "))
}

/// Wraps text between words, but not inside a string literal. The first line gets the prefix
/// `first`, and the others get `next`.
fn broken(text: &str, first: &str, next: &str) -> String {
    let mut parts: Vec<String> = Vec::new();
    let mut is_literal = false;
    for word in text.split_whitespace() {
        match parts.last_mut().filter(|_| is_literal) {
            Some(part) => *part += &format!(" {word}"),
            None => parts.push(word.to_owned()),
        }
        is_literal ^= word.matches('"').count() % 2 == 1;
    }
    let mut lines: Vec<String> = Vec::new();
    for part in parts {
        match lines.last_mut() {
            Some(line) if line.chars().count() + 1 + part.chars().count() <= COLUMNS_MAX => {
                *line += &format!(" {part}");
            }
            Some(_) => lines.push(format!("{next}{part}")),
            None => lines.push(format!("{first}{part}")),
        }
    }
    lines.into_iter().map(|line| line + "\n").collect()
}
