//! The picture as an HTML page: one file with style, program and data that loads nothing else.

use std::fmt::Display;
use std::time::Duration;

use super::markup::escaped;
use super::picture::{Kind, Picture};
use crate::format::json::Quoted;
use crate::words::joined;

// The Check page of the web interface draws with the same two files of the timeline.
const STYLE: &str = concat!(include_str!("page.css"), include_str!("timeline.css"));
const PROGRAM: &str = concat!(include_str!("timeline.js"), include_str!("page.js"));
const BODY: &str = include_str!("page.html");

/// Makes the page. Its content security policy allows its own style and program, and nothing
/// external.
pub fn html(picture: &Picture) -> String {
    // In a script, `<` could end the script or start a comment.
    let data = json(picture).replace('<', "\\u003c");
    let (title, verdict) = (escaped(&picture.title), escaped(&picture.verdict));
    let mut page =
        String::with_capacity(data.len() + BODY.len() + STYLE.len() + PROGRAM.len() + verdict.len());
    // Inserted text is not searched for placeholders, since it may contain braces.
    let mut rest = BODY;
    while let Some((before, after)) = rest.split_once("{{") {
        let (name, after) = after.split_once("}}").expect("the page closes its braces");
        page.push_str(before);
        page.push_str(match name {
            "title" => &title,
            "style" => STYLE,
            "program" => PROGRAM,
            "verdict" => &verdict,
            "data" => &data,
            other => panic!("expected a part of the page, found {other}"),
        });
        rest = after;
    }
    page.push_str(rest);
    page
}

/// The picture as the JSON that `timeline.js` draws. It is stored by column, so that a hundred
/// thousand operations take a few megabytes.
pub fn json(picture: &Picture) -> String {
    let Picture { lanes, bars, bands, problems, .. } = picture;
    let micros = |time: Option<Duration>| time.map_or(-1.0, |time| time.as_secs_f64() * 1e6);
    let kind = |kind| match kind {
        Kind::Returned => 0,
        Kind::Failed => 1,
        Kind::Open => 2,
    };
    let members = [
        ("lanes", list(lanes, |lane| Quoted(&lane.clients.join(", ")).to_string())),
        ("width", format!("{:.0}", picture.width)),
        ("lane", list(bars, |bar| bar.lane)),
        ("from", list(bars, |bar| tenths(bar.from))),
        ("to", list(bars, |bar| tenths(bar.to))),
        ("point", list(bars, |bar| tenths(bar.point.unwrap_or(-1.0)))),
        ("line", list(bars, |bar| bar.line)),
        ("kind", list(bars, |bar| kind(bar.kind))),
        ("invoked", list(bars, |bar| tenths(micros(bar.invoked)))),
        ("took", list(bars, |bar| tenths(micros(bar.took)))),
        ("client", list(bars, |bar| Quoted(&bar.client))),
        ("label", list(bars, |bar| Quoted(&bar.label))),
        ("problems", list(problems, |problem| problem.bar)),
        ("why", list(problems, |problem| Quoted(&problem.why))),
        ("mark", Quoted(picture.mark).to_string()),
        ("core", list(&picture.core, |bar| bar)),
        ("orders", list(&picture.orders, |order| list(order, |bar| bar))),
        ("bandFrom", list(bands, |band| tenths(band.from))),
        ("bandTo", list(bands, |band| tenths(band.to))),
        ("bandWhat", list(bands, |band| Quoted(&band.what))),
    ];
    format!("{{{}}}", joined(members.iter().map(|(name, value)| format!("\"{name}\":{value}")), ","))
}

/// An array of JSON with one value of each item.
fn list<'a, T, V: Display>(items: &'a [T], value: impl Fn(&'a T) -> V) -> String {
    format!("[{}]", joined(items.iter().map(&value), ","))
}

fn tenths(value: f64) -> f64 {
    (value * 10.0).round() / 10.0
}
