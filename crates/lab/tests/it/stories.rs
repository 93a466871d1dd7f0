//! The run that `synod lab run` shows of each mechanism, as a reader sees it.

use synod_lab::catalogue::ENTRIES;
use synod_lab::entry::Entry;
use synod_lab::replay::{ReplayOptions, Replayed};
use synod_lab::report::COLUMNS_MAX;
use synod_sim::{Diagram, Shown, Timeline};

/// Mechanisms whose types still print as the compiler derives it.
const DERIVED: &[&str] = &[];

/// Mechanisms whose roles have letters without names; see `Ensemble::ROLES`.
const UNNAMED: &[&str] = &[];

/// The most events that `synod lab run` shows by default.
const EVENTS_MAX: usize = 32;
/// The lines of a screen that are left for the diagram, with its head, folds and legend.
const LINES_MAX: usize = 40;

/// The widest text of a message, command, timer, reply, event or write. Most are much shorter.
const CHARS_MAX: usize = 40;

fn story(entry: &dyn Entry) -> Replayed {
    let settings = entry.settings();
    let diagram = Diagram { lines_max: EVENTS_MAX, ..Diagram::default() };
    let options = ReplayOptions { moments_max: usize::MAX, diagram, ..ReplayOptions::default() };
    let told = entry.replay(entry.story(1, &settings), &settings, &options, None);
    told.unwrap_or_else(|error| panic!("the story of {}: {error}", entry.name()))
}

/// The texts of all messages, commands, timers, replies, events and writes.
fn texts(timeline: &Timeline) -> impl Iterator<Item = &str> {
    timeline.events().iter().flat_map(|event| match &event.shown {
        Shown::Step { input, effects, .. } => {
            effects.iter().chain([input]).map(String::as_str).collect::<Vec<_>>()
        }
        Shown::Fate { .. } | Shown::World { .. } => Vec::new(),
    })
}

/// Whether a text has a part that only a derived `Debug` prints: `Name {`, `Name(` or `field: `.
fn is_derived(text: &str) -> bool {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    text.char_indices().any(|(end, c)| {
        let before = &text[..end];
        let name = before.rsplit(|c| !is_name(c)).next().unwrap_or_default();
        let is_type = name.len() > 1 && name.starts_with(|c: char| c.is_ascii_uppercase());
        let is_field = !name.is_empty() && name.chars().all(|c| c.is_ascii_lowercase() || c == '_');
        match c {
            '(' => is_type,
            ' ' => is_type && text[end..].starts_with(" {"),
            ':' => is_field && text[end..].starts_with(": ") && !before.contains('"'),
            _ => false,
        }
    })
}

#[test]
fn a_derived_form_is_told_from_words() {
    for derived in ["Grant", "Grant(3)", "Vote { term: 3 }", "Some(4)", "vote term: 3"] {
        assert!(derived == "Grant" || is_derived(derived), "{derived}");
    }
    for words in ["prepare 1.n1", "part n1/2: 40", "call 1(17) maybe", "word C 5, V {n1:2}", "3: X"] {
        assert!(!is_derived(words), "{words}");
    }
}

/// The first texts of a story that are not short words, or messages whose kind does not come first.
fn problems(entry: &dyn Entry) -> Vec<String> {
    let replayed = story(entry);
    let timeline = replayed.timeline();
    let long = |text: &&str| text.chars().count() > CHARS_MAX + "after 100 send n1 ".len();
    let mut problems: Vec<String> =
        texts(timeline).filter(|text| is_derived(text) || long(text)).map(str::to_owned).collect();
    for event in timeline.events() {
        let Shown::Step { sends, .. } = &event.shown else { continue };
        let unnamed = sends.iter().filter(|sent| !sent.text.starts_with(sent.kind));
        problems.extend(unnamed.map(|sent| format!("{} is the kind of `{}`", sent.kind, sent.text)));
    }
    problems.sort();
    problems.dedup();
    problems.truncate(5);
    problems
}

#[test]
fn everything_prints_in_short_words() {
    let mut wrong = Vec::new();
    for entry in ENTRIES {
        let (name, problems) = (entry.name(), problems(*entry));
        match (DERIVED.contains(&name), problems.is_empty()) {
            (false, false) => wrong.push(format!("{name} prints\n    {}", problems.join("\n    "))),
            (true, true) => wrong.push(format!("{name} prints in short words: take it off the list")),
            _ => {}
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_story_fits_on_a_screen() {
    for entry in ENTRIES {
        let picture = story(*entry).picture;
        let is_narrow = picture.lines().all(|line| line.chars().count() <= COLUMNS_MAX);
        assert!(is_narrow && picture.lines().count() <= LINES_MAX, "{}\n{picture}", entry.name());
    }
}

/// The letters in the columns of nodes.
fn letters(picture: &str) -> Vec<char> {
    let mut lines = picture.lines();
    let head = lines.next().expect("a head");
    let columns: Vec<usize> = head.char_indices().filter(|(_, c)| *c == 'n').map(|(at, _)| at).collect();
    let rows = lines.take_while(|line| !line.starts_with(" legend")).filter(|line| !line.contains('⋮'));
    let letters = rows.flat_map(|row| {
        let row: Vec<char> = row.chars().collect();
        columns.iter().filter_map(|column| row.get(*column).copied()).collect::<Vec<_>>()
    });
    letters.filter(|c| !matches!(c, ' ' | '·' | '│' | '─')).collect()
}

#[test]
fn the_legend_explains_every_letter() {
    let mut wrong = Vec::new();
    for entry in ENTRIES {
        let (name, picture) = (entry.name(), story(*entry).picture);
        let legend = &picture[picture.find(" legend").expect("a legend")..];
        let is_unknown = |letter: &char| !legend.contains(&format!("  {letter} "));
        match (UNNAMED.contains(&name), letters(&picture).into_iter().find(is_unknown)) {
            (false, Some(letter)) => {
                wrong.push(format!("{name}: the legend does not explain {letter}\n{picture}"));
            }
            (true, None) => wrong.push(format!("{name} names its roles: take it off the list")),
            _ => {}
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
