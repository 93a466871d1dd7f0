//! The run that `synod lab run` shows of each mechanism, as a reader sees it.

use synod_lab::catalogue::{ENTRIES, entry};
use synod_lab::entry::Entry;
use synod_lab::replay::{ReplayOptions, Replayed};
use synod_lab::report::COLUMNS_MAX;
use synod_sim::{Diagram, Shown, Timeline};

/// Mechanisms whose types still print as the compiler derives it.
const DERIVED: &[&str] = &[];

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

/// The rows of a diagram, and its legend.
fn parts(picture: &str) -> (Vec<&str>, &str) {
    let (rows, legend) = picture.split_once(" legend").expect("a legend");
    (rows.lines().skip(1).collect(), legend)
}

/// The signs in the margin and in the columns of a diagram, and those between its words.
fn signs(picture: &str) -> Vec<char> {
    let head = picture.lines().next().expect("a head");
    let chart = head.find('n').expect("a node")..head.len() + 1;
    let rows = parts(picture).0.into_iter().take_while(|row| !row.contains("not shown"));
    let signs = rows.flat_map(|row| {
        let chart = if row.contains('⋮') { 0..0 } else { chart.clone() };
        let is_sign = move |(at, c): &(usize, char)| *at == 0 || chart.contains(at) || matches!(c, '⇒' | '⋮');
        row.chars().enumerate().filter(is_sign).map(|(_, c)| if c == '◀' { '▶' } else { c })
    });
    signs.filter(|c| !matches!(c, ' ' | '─')).collect()
}

#[track_caller]
fn assert_explained(name: &str, picture: &str) {
    let legend = parts(picture).1;
    for sign in signs(picture) {
        assert!(legend.contains(&format!("  {sign} ")), "{name}: the legend lacks {sign}\n{picture}");
    }
    assert!(!legend.contains("a role"), "{name}: a role has no name\n{picture}");
}

#[test]
fn the_legend_explains_every_sign_and_every_node_is_named() {
    for entry in ENTRIES {
        let replayed = story(*entry);
        let (name, picture) = (entry.name(), &replayed.picture);
        assert_explained(name, picture);
        let head = picture.lines().next().expect("a head");
        let left_out = picture.split_once("not shown").map_or("", |(_, rest)| rest);
        for node in &replayed.timeline().nodes {
            let is_named = [head, left_out].iter().any(|text| text.contains(&node.to_string()));
            assert!(is_named || left_out.contains("other nodes"), "{name}: where is {node}?\n{picture}");
        }
    }
}

#[test]
fn a_calm_story_shows_a_whole_round_of_work() {
    for (name, round) in [
        ("raft", &["candidate", "leader", "⇒ proposed", " append ", " appended ", " committed "][..]),
        ("primary-backup", &["command write", " replicate ", " ack ", "⇒ written"]),
        ("quorum", &["command write", " store ", " stored", "⇒ written"]),
    ] {
        let picture = story(entry(name).expect("it is in the catalogue")).picture;
        let mut rows = parts(&picture).0.into_iter().peekable();
        for part in round {
            while rows.next_if(|row| !row.contains(part)).is_some() {}
            assert!(rows.peek().is_some(), "{name}: `{part}` is missing or out of order\n{picture}");
        }
        assert!(!picture.contains("not the leader"), "{picture}");
    }
}

/// The sentence and the decisive rows of the first run that a weakness breaks. It is not shrunk.
fn broken(name: &str, weakness: &str) -> (String, Vec<String>) {
    let entry = entry(name).expect("it is in the catalogue");
    let weakness = entry.about().weakness(weakness).expect("it is known");
    let settings = entry.settings().showing(weakness);
    let mut plans = (1..100).map(|seed| entry.plan(seed, &settings));
    let plan = plans.find(|plan| weakness.explains(&entry.run(plan.clone(), &settings).unwrap()));
    let replayed =
        entry.replay(plan.expect("a seed shows it"), &settings, &ReplayOptions::default(), None).unwrap();
    assert_explained(name, &replayed.picture);
    let decisive = replayed.picture.lines().filter(|row| row.starts_with('!')).map(str::to_owned).collect();
    (replayed.run.found.expect("it is violated").violation.sentence, decisive)
}

/// The word after a text in a sentence.
fn word_after<'a>(sentence: &'a str, text: &str) -> &'a str {
    let (_, rest) = sentence.split_once(text).unwrap_or_else(|| panic!("no `{text}` in: {sentence}"));
    rest.split([' ', ',']).next().expect("a word")
}

#[test]
fn a_stale_read_is_drawn_with_the_newer_read_and_the_write() {
    let (sentence, rows) = broken("quorum", "no-write-back");
    let stale = word_after(&sentence, "read → ");
    let values: Vec<&str> =
        rows.iter().filter(|row| row.contains("⇒ value ")).map(|row| word_after(row, "⇒ value ")).collect();
    assert!(matches!(values[..], [newer, last] if last == stale && newer != stale), "{sentence}\n{rows:#?}");
    let is_write = |row: &String| row.contains("command write") && row.contains(&format!(" {} ", values[0]));
    assert!(rows.iter().any(is_write), "{sentence}\n{rows:#?}");
}

#[test]
fn a_lost_write_is_drawn_with_the_write_that_replaces_it() {
    let (sentence, rows) = broken("primary-backup", "asynchronous");
    let writes = rows.iter().filter(|row| row.contains("command write")).count();
    assert!(writes >= 2 && rows.iter().any(|row| row.contains("⇒ written")), "{sentence}\n{rows:#?}");
}
