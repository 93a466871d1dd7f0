//! Exports to an SVG space-time diagram: one line for each node, time running down, and each
//! message with its fate.
//!
//! Everything that colour shows is also shown by a shape or a word. Each event has a row of the
//! same height, with its time on the left.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use synod_check::page::escaped;

use super::source::{End, Event, Message, Source, Step, What};
use super::{Caption, TooLarge};

/// The most rows of a picture that is still readable.
const ROWS_MAX: usize = 5_000;
const ROW: usize = 22;
const LANE: usize = 140;
const LEFT: usize = 90;
const TOP: usize = 132;
const NOTE_CHARS_MAX: usize = 70;
const LABEL_CHARS_MAX: usize = 22;
const LINK_CHARS_MAX: usize = 120;

const STYLE: &str = "\
text{font:11px system-ui,sans-serif;fill:#39424b}.head{font-size:13px;font-weight:bold;text-anchor:middle}\
.title{font-size:16px;font-weight:bold;fill:#15191e}.time{text-anchor:end;fill:#5f6a75}a text{fill:#0531d0}\
.life{stroke:#8d98a3;stroke-width:1.5}.down{stroke:#8d98a3;stroke-dasharray:1 5}.step{fill:#39424b}\
.message{stroke:#0531d0;fill:none}.lost{stroke:#8c1d86;fill:none;stroke-dasharray:5 3}\
.open{stroke:#5f6a75;fill:none;stroke-dasharray:2 3}.end{stroke:#8c1d86;stroke-width:2;fill:none}\
.label{paint-order:stroke;stroke:#fff;stroke-width:3}\
.role{fill:#fff;font-size:9px;font-weight:bold;text-anchor:middle}.world{fill:#8c1d86}\
.violation{fill:#b3128c;font-weight:bold}";

pub(super) fn export(source: &Source, caption: &Caption<'_>) -> Result<String, TooLarge> {
    let found = source.events.len();
    if found > ROWS_MAX {
        return Err(TooLarge { form: "svg", what: "events", most: ROWS_MAX, found });
    }
    let mut picture = Picture { source, body: String::new() };
    let height = y(found) + ROW;
    let width = (picture.notes_x() + NOTE_CHARS_MAX * 6).max(800);
    picture.caption(caption);
    picture.lifelines(y(found));
    picture.messages();
    picture.events();
    Ok(format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" \
         viewBox=\"0 0 {width} {height}\" role=\"img\">\n<title>{}</title>\n<style>{STYLE}</style>\n\
         <rect width=\"100%\" height=\"100%\" fill=\"#fff\"/>\n{}</svg>\n",
        escaped(caption.title),
        picture.body
    ))
}

fn y(row: usize) -> usize {
    TOP + (row + 1) * ROW
}

struct Picture<'a> {
    source: &'a Source,
    body: String,
}

impl Picture<'_> {
    fn add(&mut self, element: std::fmt::Arguments<'_>) {
        let _ = writeln!(self.body, "{element}");
    }

    fn x(&self, node: u64) -> usize {
        let lane = self.source.nodes.iter().position(|(known, _)| *known == node).unwrap_or(0);
        LEFT + LANE / 3 + lane * LANE
    }

    fn notes_x(&self) -> usize {
        LEFT + self.source.nodes.len() * LANE
    }

    /// The title, the link and the legend.
    fn caption(&mut self, caption: &Caption<'_>) {
        self.add(format_args!(r#"<text class="title" x="16" y="28">{}</text>"#, escaped(caption.title)));
        // Other schemes could run a script in the viewer.
        if caption.link.starts_with("http://") || caption.link.starts_with("https://") {
            let (link, shown) = (escaped(caption.link), escaped(&cut(caption.link, LINK_CHARS_MAX)));
            self.add(format_args!(r#"<a href="{link}"><text x="16" y="46">{shown}</text></a>"#));
        }
        self.add(format_args!(r#"<g id="legend"><title>legend</title>"#));
        let signs = [
            ("message", None, "delivered"),
            ("lost", Some(End::Dropped(String::new())), "dropped"),
            ("lost", Some(End::Blocked(String::new())), "blocked"),
            ("open", Some(End::InFlight), "in flight at the end"),
        ];
        for (index, (class, end, name)) in signs.iter().enumerate() {
            let x = 16 + index * 110;
            let mark = mark(end.as_ref(), (x + 26) as f64, 68, -1.0);
            let name_x = x + 38;
            self.add(format_args!(
                r#"<path class="{class}" d="M{x} 68 h26"/>{mark}<text x="{name_x}" y="72">{name}</text>"#
            ));
        }
        let mut words =
            "Time runs down and is not to scale. A dot is a step; a dotted node is down.".to_owned();
        if caption.routine > 0 {
            let _ = write!(words, " {} routine events are left out.", caption.routine);
        }
        let roles = self.source.roles.iter().map(|(letter, name)| format!("{letter} {name}"));
        let roles = escaped(&roles.collect::<Vec<_>>().join(", "));
        self.add(format_args!(
            r#"<text x="16" y="92">{words}</text><text x="520" y="72">{roles}</text></g>"#
        ));
    }

    /// The lines of the nodes, solid while up and dotted while down.
    fn lifelines(&mut self, bottom: usize) {
        let source = self.source;
        for (node, name) in &source.nodes {
            let x = self.x(*node);
            self.add(format_args!(r#"<text class="head" x="{x}" y="{}">{}</text>"#, TOP - 8, escaped(name)));
            let changes = source.events.iter().enumerate().filter_map(|(row, event)| match &event.what {
                What::World { node: Some(at), kind, .. } if at == node => match kind.as_str() {
                    "crash" | "lost" => Some((y(row), "down")),
                    "start" => Some((y(row), "life")),
                    _ => None,
                },
                What::Step(step) if step.node == *node => Some((y(row), "life")),
                _ => None,
            });
            let (mut from, mut class) = (TOP, "life");
            for (to, next) in changes.chain([(bottom, "")]) {
                if next != class {
                    self.add(format_args!(
                        r#"<line class="{class}" x1="{x}" y1="{from}" x2="{x}" y2="{to}"/>"#
                    ));
                    (from, class) = (to, next);
                }
            }
        }
    }

    fn events(&mut self) {
        let source = self.source;
        let mut roles = BTreeMap::new();
        for (row, event) in source.events.iter().enumerate() {
            let (y, millis) = (y(row), event.nanos as f64 / 1e6);
            self.add(format_args!(r#"<text class="time" x="{LEFT}" y="{}">{millis:.3} ms</text>"#, y + 4));
            let class = match &event.what {
                What::Step(step) => {
                    let before = roles.insert(step.node, step.role).unwrap_or(Some('·'));
                    self.step(event, step, y, step.role.filter(|_| before != step.role));
                    ""
                }
                What::World { kind, .. } if kind == "violation" => "violation",
                What::World { kind, .. } if kind == "note" || kind == "start" => "",
                What::World { .. } | What::Unreceived { .. } => "world",
            };
            let words = source.words(event);
            let (x, short, whole) = (self.notes_x(), escaped(&cut(&words, NOTE_CHARS_MAX)), escaped(&words));
            let y = y + 4;
            self.add(format_args!(
                r#"<text class="{class}" x="{x}" y="{y}">{short}<title>{whole}</title></text>"#
            ));
        }
    }

    /// The dot of a step, with the letter of a new role.
    fn step(&mut self, event: &Event, step: &Step, y: usize, role: Option<char>) {
        let effects = step.effects.iter().map(|effect| format!("\n⇒ {effect}"));
        let state = step.state.iter().map(|(name, value)| format!("\n{name}: {value}"));
        let tooltip = escaped(&(self.source.words(event) + &effects.chain(state).collect::<String>()));
        let (x, radius) = (self.x(step.node), if role.is_some() { 7 } else { 3 });
        self.add(format_args!(
            r#"<circle class="step" cx="{x}" cy="{y}" r="{radius}"><title>{tooltip}</title></circle>"#
        ));
        if let Some(role) = role {
            let role = escaped(&role.to_string());
            self.add(format_args!(r#"<text class="role" x="{x}" y="{}">{role}</text>"#, y + 3));
        }
    }

    fn messages(&mut self) {
        let source = self.source;
        let mut sent = BTreeMap::new();
        for (row, event) in source.events.iter().enumerate() {
            let (id, end) = match &event.what {
                What::Step(step) => {
                    sent.extend(step.sends.iter().map(|id| (*id, row)));
                    (step.cause, None)
                }
                What::Unreceived { message, end } => (Some(*message), Some(end)),
                What::World { .. } => continue,
            };
            if let Some((id, message)) = id.and_then(|id| source.messages.get_key_value(&id)) {
                self.message(*id, message, (y(sent.get(id).copied().unwrap_or(row)), y(row)), end);
            }
        }
    }

    fn message(&mut self, id: u64, message: &Message, (y1, y2): (usize, usize), end: Option<&End>) {
        let (x1, x2) = (self.x(message.from) as f64, self.x(message.to) as f64);
        let back = if x2 >= x1 { -1.0 } else { 1.0 };
        // A message that is not received ends on its way.
        let x = if end.is_some() { x2 + back * LANE as f64 / 3.0 } else { x2 + back * 4.0 };
        let x = x.round();
        let (class, fate) = match end {
            None => ("message", "delivered"),
            Some(End::Dropped(_)) => ("lost", "dropped"),
            Some(End::Blocked(_)) => ("lost", "blocked"),
            Some(End::InFlight) => ("open", "in flight"),
        };
        // Each row has one end of a message, so labels beside the ends never cover each other.
        let text = if message.kind == "message" { &message.text } else { &message.kind };
        let (text, anchor) = (escaped(&cut(text, LABEL_CHARS_MAX)), if back < 0.0 { "end" } else { "start" });
        let (label_x, label_y) = (x + back * 12.0, y2 - 4);
        let label = format!(
            r#"<text class="label" text-anchor="{anchor}" x="{label_x}" y="{label_y}">{text}</text>"#
        );
        let (title, mark) = (escaped(&message.text), mark(end, x, y2, back));
        let line = format!(r#"<line class="{class}" x1="{x1}" y1="{y1}" x2="{x}" y2="{y2}"/>"#);
        self.add(format_args!(
            r#"<g data-fate="{fate}"><title>m{id} {title}</title>{line}{mark}{label}</g>"#
        ));
    }
}

/// The end of a message's line. `back` is the direction of the sender, 1 or -1.
fn mark(end: Option<&End>, x: f64, y: usize, back: f64) -> String {
    let (top, bottom, left, right) = (y - 4, y + 4, x - 4.0, x + 4.0);
    match end {
        None => format!(r#"<path class="message" d="M{0} {top} L{x} {y} L{0} {bottom}"/>"#, x + back * 7.0),
        Some(End::Dropped(_)) => {
            format!(
                r#"<path class="end" d="M{left} {top} L{right} {bottom} M{left} {bottom} L{right} {top}"/>"#
            )
        }
        Some(End::Blocked(_)) => format!(r#"<path class="end" d="M{x} {} v12"/>"#, y - 6),
        Some(End::InFlight) => format!(r#"<circle class="open" cx="{x}" cy="{y}" r="4"/>"#),
    }
}

fn cut(text: &str, chars_max: usize) -> String {
    if text.chars().count() <= chars_max {
        return text.to_owned();
    }
    text.chars().take(chars_max - 1).chain(['…']).collect()
}
