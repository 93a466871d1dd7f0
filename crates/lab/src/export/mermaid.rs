//! Exports to Mermaid's sequence diagrams.

use std::fmt::Write as _;

use synod_machine::Fate;
use synod_sim::{Shown, Timeline};

use super::{TooLarge, loss, messages};

/// Mermaid rejects longer texts in its default configuration.
const CHARS_MAX: usize = 50_000;

pub(super) fn export(timeline: &Timeline, title: &str) -> Result<String, TooLarge> {
    let mut text = format!("sequenceDiagram\n    accTitle: {}\n", plain(title));
    for node in &timeline.nodes {
        let _ = writeln!(text, "    participant {node}");
    }
    let messages = messages(timeline);
    for event in timeline.events() {
        match &event.shown {
            Shown::Fate { id, from, to, fate } => {
                let message = messages.get(id).map_or("message", |message| message.text);
                let (arrow, end) = match fate {
                    Fate::Delivered(_) => ("->>", String::new()),
                    Fate::Duplicated(records) => ("->>", format!(" ({} times)", records.len())),
                    Fate::InFlight => ("--)", " (in flight)".to_owned()),
                    lost => ("-x", format!(" ({})", loss(lost).unwrap_or_default())),
                };
                let _ = writeln!(text, "    {from}{arrow}{to}: {}", plain(&format!("{message}{end}")));
            }
            Shown::World { node, kind, what } => {
                let over = match (node, &timeline.nodes[..]) {
                    (Some(node), _) => node.to_string(),
                    (None, [one]) => one.to_string(),
                    (None, [first, .., last]) => format!("{first},{last}"),
                    (None, []) => continue,
                };
                let _ = writeln!(text, "    Note over {over}: {}", plain(&format!("{kind}: {what}")));
            }
            Shown::Step { cause: None, node, input, .. } if input.starts_with("command") => {
                let _ = writeln!(text, "    Note over {node}: {}", plain(input));
            }
            Shown::Step { .. } => {}
        }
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
