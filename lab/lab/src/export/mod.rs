//! Exports of runs, including lost messages, to SVG, Mermaid, ShiViz and Perfetto.

mod mermaid;
mod perfetto;
mod shiviz;
mod source;
mod svg;
mod trace;

use synod_sim::Timeline;
use thiserror::Error;

use self::source::Source;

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
    write(form, &Source::of(timeline), &Caption { title, ..Caption::default() })
}

/// Exports the lines of a trace, whether simulated or recorded. Pictures leave out routine, and
/// carry `link` unless it is empty. If the run is too large for the format, the export has the
/// events around the step `around`, and its title says so.
///
/// # Errors
/// When the text is not a trace.
pub fn export_trace(form: Form, trace: &str, link: &str, around: usize) -> Result<String, String> {
    let lines = trace::Lines::of(trace)?;
    let is_picture = matches!(form, Form::Svg | Form::Mermaid);
    let mut rows = if is_picture { PICTURE_ROWS } else { usize::MAX };
    loop {
        let window = lines.window(around, rows);
        let title = lines.part(&window).map_or(lines.title(), |part| format!("{}, {part}", lines.title()));
        let mut source = lines.read(window)?;
        let routine = if is_picture { source.remove_routine() } else { 0 };
        match write(form, &source, &Caption { title: &title, link, routine }) {
            Err(_) if rows > 1 => rows /= 2,
            result => return result.map_err(|error| error.to_string()),
        }
    }
}

/// The rows of a picture that shows a part of a long run.
const PICTURE_ROWS: usize = 2_000;

/// The words around an export.
#[derive(Default)]
struct Caption<'a> {
    title: &'a str,
    /// The address of the run, or nothing.
    link: &'a str,
    /// The number of routine events that are left out.
    routine: usize,
}

fn write(form: Form, source: &Source, caption: &Caption<'_>) -> Result<String, TooLarge> {
    let text = match form {
        Form::Svg => svg::export(source, caption),
        Form::Mermaid => mermaid::export(source, caption),
        Form::Shiviz => Ok(shiviz::export(source)),
        Form::Perfetto => Ok(perfetto::export(source, caption)),
    };
    Ok(text?.chars().map(harmless).collect())
}

/// Replaces the characters that command a terminal, or that XML does not allow. A trace may come
/// from other people.
fn harmless(character: char) -> char {
    match character {
        '\n' => character,
        '\t' => ' ',
        '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{fffe}' | '\u{ffff}' => {
            char::REPLACEMENT_CHARACTER
        }
        _ if character.is_control() => char::REPLACEMENT_CHARACTER,
        _ => character,
    }
}
