//! Exports to Mermaid's sequence diagrams.

use std::fmt::Write as _;

use super::source::{End, Source, What};
use super::{Caption, TooLarge};

/// Mermaid rejects longer texts in its default configuration.
const CHARS_MAX: usize = 50_000;

pub(super) fn export(source: &Source, caption: &Caption<'_>) -> Result<String, TooLarge> {
    let mut text = format!("sequenceDiagram\n    accTitle: {}\n", plain(caption.title));
    if caption.routine > 0 {
        let _ = writeln!(text, "    accDescr: {} routine events are left out", caption.routine);
    }
    for (id, name) in &source.nodes {
        let alias = if *name == format!("n{id}") { String::new() } else { format!(" as {}", plain(name)) };
        let _ = writeln!(text, "    participant n{id}{alias}");
    }
    for event in &source.events {
        let _ = match &event.what {
            What::Step(step) => match source.received(step) {
                Some(message) => {
                    writeln!(text, "    n{}->>n{}: {}", message.from, message.to, plain(&message.text))
                }
                None if step.input.starts_with("command") => {
                    writeln!(text, "    Note over n{}: {}", step.node, plain(&step.input))
                }
                None => continue,
            },
            What::Unreceived { message, end } => {
                let message = &source.messages[message];
                let arrow = if matches!(end, End::InFlight) { "--)" } else { "-x" };
                let words = plain(&format!("{} ({})", message.text, end.words()));
                writeln!(text, "    n{}{arrow}n{}: {words}", message.from, message.to)
            }
            What::World { node, kind, text: what } => {
                let over = match (node, &source.nodes[..]) {
                    (Some(node), _) | (None, [(node, _)]) => format!("n{node}"),
                    (None, [(first, _), .., (last, _)]) => format!("n{first},n{last}"),
                    (None, []) => continue,
                };
                writeln!(text, "    Note over {over}: {}", plain(&format!("{kind}: {what}")))
            }
        };
    }
    let found = text.chars().count();
    if found > CHARS_MAX {
        return Err(TooLarge { form: "mermaid", what: "characters", most: CHARS_MAX, found });
    }
    Ok(text)
}

/// Removes characters with a meaning in Mermaid: ends of lines and statements, comments and
/// entities.
fn plain(text: &str) -> String {
    let plain = |c: char| match c {
        '\n' | '\r' | ';' => ',',
        '#' | '%' => ' ',
        '<' => '‹',
        '>' => '›',
        '{' | '[' => '(',
        '}' | ']' => ')',
        c => c,
    };
    text.chars().map(plain).collect()
}
