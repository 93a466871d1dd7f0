//! [`Focus`]: the rows that a violation is about.
//!
//! A violation has only its nodes and its sentence, so the sentence is the link to the run. It can
//! name steps (`e12`), requests (`request 3330`), and things that the rows name too: a transaction
//! (`n3.10`), a value (`y=1`), a position (`lsn 8`). A checker can add the requests of its witness.

use std::collections::BTreeSet;

use synod_machine::{NodeId, RequestId, Weight};

use super::rows::{Kind, Row};
use crate::Violation;
use crate::proof::named_events;

/// A name that more rows have says little about any one of them.
const MENTIONS_MAX: usize = 16;
/// Of such a name, this many of the first rows are taken: they show where it comes from.
const FIRST_MENTIONS: usize = 3;
/// If a name is the result of at most this many steps, the last of them is decisive.
const RESULTS_MAX: usize = 3;

/// The rows that a violation is about, by their places.
#[derive(Debug, Default)]
pub(super) struct Focus {
    /// The steps that contradict the property. None if the violation is a lack of progress.
    pub decisive: BTreeSet<usize>,
    /// Further rows with the things that the sentence names, the rarest things first.
    pub related: Vec<usize>,
}

impl Focus {
    /// `requests` are those that the checker holds against the run.
    pub(super) fn of(rows: &[Row], violation: &Violation, requests: &[RequestId]) -> Self {
        let mut focus = Focus::default();
        if violation.property == "liveness" || violation.property == "bounded work" {
            return focus;
        }
        let words = words(&violation.sentence);
        let steps = named_events(&violation.sentence);
        let named =
            words.windows(2).filter(|pair| pair[0] == "request").filter_map(|pair| pair[1].parse().ok());
        let requests: Vec<RequestId> = named.map(RequestId).chain(requests.iter().copied()).collect();
        let is_named = |row: &Row| {
            row.step.is_some_and(|(number, _)| steps.contains(&number))
                || row.requests.iter().any(|request| requests.contains(request))
        };
        focus.decisive.extend((0..rows.len()).filter(|place| is_named(&rows[*place])));
        if focus.decisive.is_empty() {
            focus.decisive.extend(last_steps(rows, violation));
        }
        let named = focus.decisive.clone();
        let mentions = mentions_by_name(rows, &words);
        let results: BTreeSet<usize> = mentions.iter().flat_map(|found| found.results.clone()).collect();
        for Mentions { rows: places, results } in mentions {
            // Several requests are both sides of the conflict already.
            if requests.len() < 2 && results.len() <= RESULTS_MAX {
                focus.decisive.extend(results.into_iter().rfind(|place| !named.contains(place)));
            }
            let count = if places.len() > MENTIONS_MAX { FIRST_MENTIONS } else { places.len() };
            focus.related.extend(places[..count].iter().rev());
        }
        focus.add_other_sides(rows, &words, &results);
        focus
    }

    /// A conflict has two sides: adds a step of each named node that has none yet. That is the last
    /// of the `results` there, or else the node's last change of role, or else its last reply.
    fn add_other_sides(&mut self, rows: &[Row], words: &[&str], results: &BTreeSet<usize>) {
        for node in words.iter().filter_map(|word| node(word)) {
            let is_there = |place: &usize| rows[*place].step.is_some_and(|(_, at)| at == node);
            if !self.decisive.iter().any(is_there) {
                let last = |is: fn(&Row) -> bool| {
                    (0..rows.len()).rfind(|place| is_there(place) && is(&rows[*place]))
                };
                let result = results.iter().copied().rfind(is_there);
                let role = || last(|row| row.weight == Weight::Role);
                let reply = || last(|row| row.matters() && row.outcome.contains('⇒'));
                self.decisive.extend(result.or_else(role).or_else(reply));
            }
        }
    }
}

/// The rows that have one name of a sentence.
struct Mentions {
    /// All of them, without repetitions.
    rows: Vec<usize>,
    /// The steps that reply with it or announce it.
    results: Vec<usize>,
}

impl Mentions {
    fn of(rows: &[Row], name: &str) -> Self {
        let has = |row: &Row| {
            let is_event = !row.is_silent && !matches!(row.kind, Kind::Violation | Kind::World);
            is_event && row.words().iter().any(|text| mentions(text, name))
        };
        let mut places: Vec<usize> = (0..rows.len()).filter(|place| has(&rows[*place])).collect();
        let is_result =
            |row: &Row| row.step.is_some() && (mentions(&row.events, name) || mentions(&row.outcome, name));
        let results = places.iter().copied().filter(|place| is_result(&rows[*place])).collect();
        let mut seen = BTreeSet::new();
        places.retain(|place| {
            let row = &rows[*place];
            let words = if row.kind == Kind::Loss { row.shape() } else { row.words().concat() };
            row.matters() && seen.insert((row.mark.nodes(), words))
        });
        Mentions { rows: places, results }
    }
}

/// The mentions of each name in a sentence, the rarest name first.
fn mentions_by_name(rows: &[Row], words: &[&str]) -> Vec<Mentions> {
    let mut names = BTreeSet::new();
    let mut found = Vec::new();
    for (place, word) in words.iter().enumerate() {
        let number = word.parse::<u64>().ok();
        let name = match number {
            Some(_) if place > 0 => format!("{} {word}", words[place - 1]),
            None if is_identifier(word) => (*word).to_owned(),
            _ => continue,
        };
        if !names.insert(name.clone()) {
            continue;
        }
        let mentions = Mentions::of(rows, &name);
        // The rows may have another word for a number: `append 8` for `index 8`. That does not work
        // for the smallest numbers, which are everywhere, or for counts, as in `14 operations`.
        let is_count = words.get(place + 1).is_some_and(|next| next.len() > 3 && next.ends_with('s'));
        if mentions.rows.is_empty() && number > Some(2) && !is_count {
            found.extend(Some(Mentions::of(rows, word)).filter(|bare| bare.rows.len() <= MENTIONS_MAX));
        } else {
            found.push(mentions);
        }
    }
    found.sort_by_key(|mentions| mentions.rows.len());
    found
}

/// The step after which the violation was found, or else the last steps of its nodes. A step that
/// repeats an earlier one is left out: it only gave the check an occasion to notice a standstill.
fn last_steps(rows: &[Row], violation: &Violation) -> Vec<usize> {
    let found = rows.last().map(|row| row.time);
    let mut last = match rows.iter().rposition(|row| row.step.is_some()) {
        Some(last) if Some(rows[last].time) == found => vec![last],
        _ => last_work(rows, &violation.nodes),
    };
    last.retain(|place| {
        let before = rows[..*place].iter().rfind(|row| row.step.is_some());
        before.is_none_or(|before| before.words() != rows[*place].words())
    });
    last
}

/// The last step of each node that was not routine.
pub(super) fn last_work(rows: &[Row], nodes: &[NodeId]) -> Vec<usize> {
    let last =
        |node| rows.iter().rposition(|row| row.matters() && row.step.is_some_and(|(_, at)| at == node));
    nodes.iter().copied().filter_map(last).collect()
}

/// The words of a sentence, without the punctuation around them.
fn words(sentence: &str) -> Vec<&str> {
    let words = sentence.split_whitespace().map(|word| word.trim_matches(|c: char| !c.is_alphanumeric()));
    words.filter(|word| !word.is_empty()).collect()
}

fn node(word: &str) -> Option<NodeId> {
    word.strip_prefix('n')?.parse().ok().map(NodeId)
}

/// Whether a word names one thing of a run, as `n3.10` and `y=1` do, and is no node.
fn is_identifier(word: &str) -> bool {
    word.contains(|c: char| c.is_ascii_digit()) && node(word).is_none()
}

/// Whether a text has the name as a whole: `n3.1` is neither in `n3.10` nor in `n3.1#2`.
fn mentions(text: &str, name: &str) -> bool {
    text.match_indices(name).any(|(start, _)| {
        let mut after = text[start + name.len()..].chars();
        let goes_on = match after.next() {
            Some('.' | '#' | ':' | '/' | '@') => after.next().is_some_and(char::is_alphanumeric),
            next => next.is_some_and(char::is_alphanumeric),
        };
        !goes_on
            && !text[..start]
                .ends_with(|c: char| c.is_alphanumeric() || matches!(c, '.' | '#' | ':' | '/' | '@'))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_names_are_mentions() {
        for text in ["commit n3.1", "request n3.1: 1(2)", "n3.1, yes"] {
            assert!(mentions(text, "n3.1"), "{text}");
        }
        for text in ["commit n3.10", "request n3.1#2", "5.n3.1"] {
            assert!(!mentions(text, "n3.1"), "{text}");
        }
    }
}
