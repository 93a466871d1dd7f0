//! Exports to an SVG space-time diagram: one line for each node, time running down, and each
//! message with its fate.
//!
//! Everything that colour shows is also shown by a shape or a word. Each event has a row of the
//! same height, with its time on the left.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use synod_machine::{Fate, NodeId, SendId};
use synod_sim::{Shown, Timeline, TimelineEvent};

use super::{TooLarge, loss, messages};

/// The most rows of a picture that is still readable.
const ROWS_MAX: usize = 5_000;
const ROW: usize = 18;
const LANE: usize = 130;
const LEFT: usize = 110;
const TOP: usize = 64;
const NOTE_CHARS_MAX: usize = 60;

const STYLE: &str = "\
text{font:11px ui-monospace,monospace;fill:#39424b}.head{font-size:13px;font-weight:bold}.title{font-size:14px}\
.time{text-anchor:end;fill:#6b7680}.life{stroke:#c3cad0}.down{stroke:#c3cad0;stroke-dasharray:1 5}\
.message{stroke:#0531d0;fill:none}.lost{stroke:#b3128c;fill:none;stroke-dasharray:5 3}.open{stroke:#7a858f;fill:none;stroke-dasharray:2 3}\
.end{stroke:#b3128c;stroke-width:2;fill:none}.step{fill:#39424b}.world{fill:#94700a}.violation{fill:#b3128c;font-weight:bold}";

pub(super) fn export(timeline: &Timeline, title: &str) -> Result<String, TooLarge> {
    let found = timeline.events().len();
    if found > ROWS_MAX {
        return Err(TooLarge { form: "svg", what: "events", most: ROWS_MAX, found });
    }
    Ok(Picture::of(timeline).draw(title))
}

struct Picture<'a> {
    timeline: &'a Timeline,
    /// The row of each event. The fate of a message shares the row of its receipt.
    rows: Vec<usize>,
    body: String,
}

impl<'a> Picture<'a> {
    fn of(timeline: &'a Timeline) -> Self {
        let mut rows = Vec::with_capacity(timeline.events().len());
        let mut row = 0;
        for (index, event) in timeline.events().iter().enumerate() {
            let received = matches!(&event.shown, Shown::Step { cause: Some(_), .. });
            let fate_before = index > 0
                && matches!(&timeline.events()[index - 1].shown, Shown::Fate { fate, .. } if loss(fate).is_none());
            if index > 0 && !(received && fate_before) {
                row += 1;
            }
            rows.push(row);
        }
        Picture { timeline, rows, body: String::new() }
    }

    fn draw(mut self, title: &str) -> String {
        let height = TOP + (self.rows.last().copied().unwrap_or(0) + 2) * ROW + 40;
        let width = LEFT + self.timeline.nodes.len() * LANE + NOTE_CHARS_MAX * 7;
        self.lifelines(height - 50);
        self.events();
        self.messages();
        let mut svg = format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" viewBox=\"0 0 {width} {height}\" role=\"img\">\n\
             <title>{0}</title>\n<style>{STYLE}</style>\n<rect width=\"100%\" height=\"100%\" fill=\"#fff\"/>\n\
             <text class=\"title\" x=\"12\" y=\"22\">{0}</text>\n",
            escaped(title)
        );
        svg += &self.body;
        let _ = writeln!(
            svg,
            "<text x=\"12\" y=\"{}\">legend: → delivered, dashed with ✕ lost, dotted with ○ in flight at the end, ● step; each row is one event</text>\n</svg>",
            height - 14
        );
        svg
    }

    fn x(&self, node: NodeId) -> usize {
        let lane = self.timeline.nodes.iter().position(|known| *known == node).unwrap_or(0);
        LEFT + LANE / 2 + lane * LANE
    }

    fn y(&self, index: usize) -> usize {
        TOP + (self.rows[index] + 1) * ROW
    }

    /// The lines of the nodes, solid while up and dotted while down.
    fn lifelines(&mut self, bottom: usize) {
        for node in self.timeline.nodes.clone() {
            let x = self.x(node);
            let _ = writeln!(
                self.body,
                "<text class=\"head\" x=\"{x}\" y=\"{}\" text-anchor=\"middle\">{node}</text>",
                TOP - 10
            );
            let (mut from, mut class) = (TOP, "down");
            for (index, event) in self.timeline.events().iter().enumerate() {
                let next = match &event.shown {
                    Shown::World { node: Some(at), kind: "crash" | "lost", .. } if *at == node => "down",
                    Shown::World { node: Some(at), kind: "start", .. } if *at == node => "life",
                    // It was up before the timeline began.
                    Shown::Step { node: at, .. } if *at == node => "life",
                    _ => continue,
                };
                if next != class {
                    let to = self.y(index);
                    let _ = writeln!(
                        self.body,
                        "<line class=\"{class}\" x1=\"{x}\" y1=\"{from}\" x2=\"{x}\" y2=\"{to}\"/>"
                    );
                    (from, class) = (to, next);
                }
            }
            let _ = writeln!(
                self.body,
                "<line class=\"{class}\" x1=\"{x}\" y1=\"{from}\" x2=\"{x}\" y2=\"{bottom}\"/>"
            );
        }
    }

    fn events(&mut self) {
        let note_x = LEFT + self.timeline.nodes.len() * LANE + 10;
        let mut last_row = None;
        for (index, event) in self.timeline.events().iter().enumerate() {
            let y = self.y(index);
            if last_row != Some(self.rows[index]) {
                let millis = event.time.since_start().as_secs_f64() * 1e3;
                let _ = writeln!(
                    self.body,
                    "<text class=\"time\" x=\"{}\" y=\"{}\">{millis:.3} ms</text>",
                    LEFT - 30,
                    y + 4
                );
            }
            last_row = Some(self.rows[index]);
            let (class, note) = match &event.shown {
                Shown::Step { node, .. } => {
                    let x = self.x(*node);
                    let _ = writeln!(
                        self.body,
                        "<circle class=\"step\" cx=\"{x}\" cy=\"{y}\" r=\"3\"><title>{}</title></circle>",
                        escaped(&tooltip(event))
                    );
                    ("", event.words())
                }
                Shown::World { kind: "violation", what, .. } => ("violation", what.clone()),
                Shown::World { .. } => ("world", event.words()),
                Shown::Fate { fate, .. } if loss(fate).is_some() => ("", event.words()),
                Shown::Fate { .. } => continue,
            };
            let short: String = note.chars().take(NOTE_CHARS_MAX).collect();
            let _ = writeln!(
                self.body,
                "<text class=\"{class}\" x=\"{note_x}\" y=\"{}\">{}<title>{}</title></text>",
                y + 4,
                escaped(&short),
                escaped(&note)
            );
        }
    }

    fn messages(&mut self) {
        let timeline = self.timeline;
        let messages = messages(timeline);
        let sends: BTreeMap<SendId, usize> =
            messages.iter().filter_map(|(id, message)| Some((*id, message.sent?.0))).collect();
        for (index, event) in timeline.events().iter().enumerate() {
            let Shown::Fate { id, from, to, fate } = &event.shown else { continue };
            let (x1, x2, y2) = (self.x(*from), self.x(*to), self.y(index));
            let y1 = sends.get(id).map_or(y2, |index| self.y(*index));
            let kind = messages.get(id).map_or("message", |message| message.kind);
            // A lost message ends halfway.
            let way = |part: f64| x1 as f64 + (x2 as f64 - x1 as f64) * part;
            let turn = if x2 >= x1 { -1.0 } else { 1.0 };
            let (top, bottom) = (y2 - 4, y2 + 4);
            let (class, end_x, end) = match fate {
                Fate::Delivered(_) | Fate::Duplicated(_) => {
                    let (x, back) = (x2 as f64 + turn * 4.0, x2 as f64 + turn * 11.0);
                    let arrow = format!("M{back} {top} L{x} {y2} L{back} {bottom}");
                    ("message", x, format!("<path class=\"message\" d=\"{arrow}\"/>"))
                }
                Fate::InFlight => {
                    let x = way(0.6);
                    ("open", x, format!("<circle class=\"open\" cx=\"{x}\" cy=\"{y2}\" r=\"4\"/>"))
                }
                Fate::Dropped(_) | Fate::Blocked(_) => {
                    let x = way(0.6);
                    let (left, right) = (x - 4.0, x + 4.0);
                    let cross = format!("M{left} {top} L{right} {bottom} M{left} {bottom} L{right} {top}");
                    ("lost", x, format!("<path class=\"end\" d=\"{cross}\"/>"))
                }
            };
            let label_y = (y1 + y2) / 2 - 3;
            let title = escaped(&format!("{id} {}", messages.get(id).map_or(kind, |message| message.text)));
            let _ = writeln!(
                self.body,
                "<g><title>{title}</title><line class=\"{class}\" x1=\"{x1}\" y1=\"{y1}\" x2=\"{end_x}\" y2=\"{y2}\"/>{end}<text x=\"{}\" y=\"{label_y}\" text-anchor=\"middle\">{}</text></g>",
                way(0.35),
                escaped(kind)
            );
        }
    }
}

fn tooltip(event: &TimelineEvent) -> String {
    match &event.shown {
        Shown::Step { effects, state, .. } => {
            let state = state.iter().map(|(name, value)| format!("\n{name}: {value}")).collect::<String>();
            let effects = effects.iter().map(|effect| format!("\n⇒ {effect}")).collect::<String>();
            format!("{}{effects}{state}", event.words())
        }
        _ => event.words(),
    }
}

fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => escaped += "&amp;",
            '<' => escaped += "&lt;",
            '>' => escaped += "&gt;",
            '"' => escaped += "&quot;",
            // XML allows no other control characters.
            c if c.is_control() && c != '\n' => escaped.push('\u{fffd}'),
            c => escaped.push(c),
        }
    }
    escaped
}
