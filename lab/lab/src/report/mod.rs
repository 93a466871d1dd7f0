//! Reports as text of at most 80 columns, for terminals, logs and messages.
//!
//! This module only produces text. The command line prints it, and adds colour.

use std::fmt::Write as _;
use std::time::Duration;

use synod_sim::{Coverage, Found, Phase, Run};

use crate::hunt::Speed;

pub mod entry;
pub mod exploration;
pub mod figure;
pub mod measure;
pub mod run;

/// The width of all texts.
pub const COLUMNS_MAX: usize = 80;

const LABEL_CHARS: usize = 11;
const NUMBER_CHARS: usize = 9;
const CELL_CHARS: usize = 34;

/// Groups of counts: the prefix of their names, and the label. The first match counts.
const GROUPS: &[(&str, &str)] = &[
    ("client.", "clients"),
    ("store.", "store"),
    ("shards.", "shards"),
    ("move.", "move"),
    ("times.", "times"),
    ("backup.", "backup"),
    ("watch.", "watches"),
    ("lease.", "leases"),
    ("note.lease ", "leases"),
    ("note.raft.", "consensus"),
    ("note.", "database"),
    ("worker.", "workers"),
    ("node.", "nodes"),
    ("disk.", "disks"),
    ("message.", "messages"),
    ("link.", "links"),
    ("fault.", "faults"),
    ("", "other"),
];

/// Counts in two columns, grouped.
pub fn exercised(exercised: &Coverage) -> String {
    let label_of = |name: &str| GROUPS.iter().find(|(prefix, _)| name.starts_with(prefix));
    let mut labels: Vec<&str> = GROUPS.iter().map(|(_, label)| *label).collect();
    labels.dedup();
    let mut text = String::new();
    for label in labels {
        let in_group = exercised.iter().filter_map(|(name, count)| {
            let (prefix, _) = label_of(name).filter(|(_, found)| *found == label)?;
            Some((name[prefix.len()..].replace('_', " "), count))
        });
        let counts: Vec<(String, u64)> = in_group.collect();
        if !counts.is_empty() {
            text += &group(label, &counts);
        }
    }
    text
}

fn group(label: &str, counts: &[(String, u64)]) -> String {
    let mut text = String::new();
    let mut line = format!("{label:<LABEL_CHARS$}");
    let mut filled = 0;
    for (name, count) in counts {
        let cell = format!("{:>NUMBER_CHARS$} {name}", number(*count));
        let wide = cell.chars().count() >= CELL_CHARS;
        if filled > 0 && (filled == 2 || wide) {
            let _ = writeln!(text, "{}", line.trim_end());
            (line, filled) = (" ".repeat(LABEL_CHARS), 0);
        }
        let _ = write!(line, "{cell:<CELL_CHARS$}");
        filled += if wide { 2 } else { 1 };
    }
    let _ = writeln!(text, "{}", line.trim_end());
    text
}

/// The speed of a hunt, in two lines.
pub fn speed(speed: &Speed, simulated: Duration) -> String {
    let operations = match speed.operations {
        none if none < 0.05 => String::new(),
        some => format!("   {} client operations/s", rate(some)),
    };
    format!(
        "{:<LABEL_CHARS$}  {} runs/s   {} records/s{operations}\n{:LABEL_CHARS$}  {} simulated, {} times real time\n",
        "speed",
        rate(speed.runs),
        rate(speed.records),
        "",
        time(simulated),
        rate(speed.simulated)
    )
}

/// A violation with its run and its sentence.
pub fn violation(run: &Run, found: &Found, nodes: u64) -> String {
    let phase = match found.phase {
        Phase::Safety => "under faults",
        Phase::Heal => "after the faults",
    };
    let shown: Vec<String> = found.violation.nodes.iter().map(ToString::to_string).collect();
    let at = if shown.is_empty() { String::new() } else { format!(" at {}", shown.join(", ")) };
    let millis = found.time.since_start().as_secs_f64() * 1_000.0;
    let head = format!(
        "seed {}: {nodes} nodes; {phase}, at {millis:.3} ms, after record {}",
        run.seed,
        number(found.record)
    );
    format!(
        "{}{}{}",
        fold(&format!("✗ {} violated{at}", found.violation.property), 2),
        fold(&head, 2).replacen("seed", "  seed", 1),
        fold(&format!("  {}", cut(&found.violation.sentence)), 2)
    )
}

/// The longest sentence that is printed. The saved finding contains it in full.
const SENTENCE_CHARS_MAX: usize = 1_200;

fn cut(sentence: &str) -> String {
    match sentence.char_indices().nth(SENTENCE_CHARS_MAX) {
        Some((end, _)) => format!("{} […]", &sentence[..end]),
        None => sentence.to_owned(),
    }
}

/// Folds text at the width. Lines after the first are indented.
pub fn fold(text: &str, indent: usize) -> String {
    let mut folded = String::new();
    for paragraph in text.lines() {
        let margin = paragraph.len() - paragraph.trim_start().len();
        let mut line = " ".repeat(margin);
        let mut empty = true;
        for word in paragraph.split_whitespace() {
            let mut word = word;
            if !empty && line.chars().count() + 1 + word.chars().count() > COLUMNS_MAX {
                folded += line.trim_end();
                folded.push('\n');
                (line, empty) = (" ".repeat(indent), true);
            }
            line += if empty { "" } else { " " };
            // A word that is longer than a line is cut at the end of the line.
            while line.chars().count() + word.chars().count() > COLUMNS_MAX {
                let room = COLUMNS_MAX - line.chars().count();
                let end = word.char_indices().nth(room).map_or(word.len(), |(end, _)| end);
                folded += &line;
                folded += &word[..end];
                folded.push('\n');
                (line, word) = (" ".repeat(indent), &word[end..]);
            }
            line += word;
            empty = false;
        }
        folded += line.trim_end();
        folded.push('\n');
    }
    folded
}

/// A first column, with text folded beside it.
fn two_columns(first: &str, text: &str) -> String {
    let column = first.chars().count() + 1;
    let folded = fold(&format!("{}{text}", " ".repeat(column)), column);
    format!("{first} {}", folded.get(column..).unwrap_or_default())
}

/// The text in ASCII, for old terminals and some logs.
pub fn ascii(text: &str) -> String {
    let mut ascii = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '→' | '▶' => ascii += "->",
            '⇒' => ascii += "=>",
            '✓' => ascii.push('='),
            '✗' | '✕' => ascii.push('x'),
            '·' => ascii.push('.'),
            '±' => ascii += "+-",
            '…' => ascii += "...",
            c if c.is_ascii() => ascii.push(c),
            _ => ascii.push('?'),
        }
    }
    ascii
}

/// A number with its digits in groups of three.
pub fn number(value: u64) -> String {
    let digits = value.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// A rate with its significant digits.
pub fn rate(value: f64) -> String {
    if value < 10.0 { format!("{value:.1}") } else { number(value.round() as u64) }
}

/// A duration in its two largest units.
pub fn time(time: Duration) -> String {
    let seconds = time.as_secs();
    match seconds {
        0..60 => format!("{:.1} s", time.as_secs_f64()),
        60..3_600 => format!("{} min {} s", seconds / 60, seconds % 60),
        3_600..86_400 => format!("{} h {} min", seconds / 3_600, seconds % 3_600 / 60),
        _ => format!("{} d {} h", seconds / 86_400, seconds % 86_400 / 3_600),
    }
}
