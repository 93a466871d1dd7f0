//! Exports of runs, including lost messages, to SVG, Mermaid, ShiViz and Perfetto.

mod mermaid;
mod perfetto;
mod shiviz;
mod svg;

use std::collections::BTreeMap;

use synod_machine::{Fate, Mono, SendId, loss_name};
use synod_sim::{Shown, Timeline};
use thiserror::Error;

/// An export format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// A picture for browsers: `svg`.
    Svg,
    /// A sequence diagram as text, for Markdown pages: `mermaid`.
    Mermaid,
    /// A log with vector clocks for ShiViz, in its default format: `shiviz`.
    Shiviz,
    /// A trace for Perfetto and Chrome: `perfetto`.
    Perfetto,
}

impl Form {
    /// All formats.
    pub const ALL: [Form; 4] = [Form::Svg, Form::Mermaid, Form::Shiviz, Form::Perfetto];

    /// The name.
    pub const fn name(self) -> &'static str {
        match self {
            Form::Svg => "svg",
            Form::Mermaid => "mermaid",
            Form::Shiviz => "shiviz",
            Form::Perfetto => "perfetto",
        }
    }

    /// The format of that name.
    ///
    /// # Errors
    /// Fails if no form has this name. The error suggests a similar name.
    pub fn named(name: &str) -> Result<Form, String> {
        let found = Form::ALL.into_iter().find(|form| form.name() == name);
        found.ok_or_else(|| crate::suggest::unknown("export format", name, Form::ALL.map(Form::name)))
    }
}

/// The error of a run that is too large for a format.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error(
    "{form} shows at most {most} {what}, found {found}: export a shorter run (shrink it, or use fewer nodes or less time) or choose another format"
)]
pub struct TooLarge {
    form: &'static str,
    what: &'static str,
    most: usize,
    found: usize,
}

/// Exports a timeline, with `title` if the format supports it.
///
/// # Errors
/// When the run is too large for the format.
pub fn export(form: Form, timeline: &Timeline, title: &str) -> Result<String, TooLarge> {
    match form {
        Form::Svg => svg::export(timeline, title),
        Form::Mermaid => mermaid::export(timeline, title),
        Form::Shiviz => Ok(shiviz::export(timeline)),
        Form::Perfetto => Ok(perfetto::export(timeline, title)),
    }
}

/// A message with its send and its fate.
#[derive(Clone, Debug)]
struct Message<'a> {
    kind: &'static str,
    text: &'a str,
    /// The step that sent it, if it is in the timeline.
    sent: Option<(usize, Mono)>,
}

/// The messages of a timeline by id. The send is unknown if it was before the first event.
fn messages(timeline: &Timeline) -> BTreeMap<SendId, Message<'_>> {
    let mut messages = BTreeMap::new();
    for (index, event) in timeline.events().iter().enumerate() {
        if let Shown::Step { sends, .. } = &event.shown {
            for sent in sends {
                let message = Message { kind: sent.kind, text: &sent.text, sent: Some((index, event.time)) };
                messages.insert(sent.id, message);
            }
        }
    }
    messages
}

/// Describes the fate of a message that was not delivered once.
fn loss(fate: &Fate) -> Option<String> {
    match fate {
        Fate::Delivered(_) | Fate::Duplicated(_) => None,
        Fate::Dropped(loss) => Some(format!("lost: {}", loss_name(*loss))),
        Fate::Blocked(fault) => Some(format!("lost: blocked by f{fault}")),
        Fate::InFlight => Some("in flight at the end".to_owned()),
    }
}
