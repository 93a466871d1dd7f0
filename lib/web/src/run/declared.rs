//! The pictures and sentences that the header of a trace declares.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::line::Header;
use super::pattern::Pattern;

/// The most pictures of a trace, the most slots of a picture, and the most sentences.
const PICTURES_MAX: usize = 8;
const SLOTS_MAX: usize = 24;
const SENTENCES_MAX: usize = 128;
/// The longest text in a declaration, in bytes.
const TEXT_BYTES_MAX: usize = 400;

/// The declarations of a trace, as far as they are within the limits.
#[derive(Default)]
pub(super) struct Declared {
    pub pictures: Vec<Picture>,
    pub sentences: Vec<Sentence>,
    pub weakness: Option<Weakness>,
    /// The number of declarations that are malformed or beyond a limit.
    pub omitted: usize,
}

#[derive(Deserialize, Serialize)]
pub(super) struct Picture {
    kind: String,
    title: String,
    slots: Vec<Vec<String>>,
}

pub(super) struct Sentence {
    pub when: Condition,
    pub text: Pattern,
    pub is_turning_point: bool,
}

/// The weakness that a run is meant to show.
pub(super) struct Weakness {
    pub text: String,
    /// The properties that it can violate.
    pub violates: Vec<String>,
    /// The steps that have the bug, if it is one.
    pub when: Vec<Condition>,
}

impl Declared {
    pub(super) fn read(Header { pictures, says, weakness, .. }: &Header) -> Declared {
        let is_short = |text: &str| text.len() <= TEXT_BYTES_MAX;
        let fits = |Picture { kind, title, slots }: &Picture| {
            slots.len() <= SLOTS_MAX
                && slots.iter().all(|slot| slot.len() <= 5)
                && [kind, title].into_iter().chain(slots.iter().flatten()).all(|text| is_short(text))
        };
        let sentence = |it: &Value| {
            let text = |field: &str| it[field].as_str().filter(|text| is_short(text));
            let (when, text) = (Condition::parse(text("when")?), Pattern::parse(text("text")?));
            Some(Sentence { when, text, is_turning_point: it["turning"] == true })
        };
        let [pictures, says] = [pictures, says].map(|list| list.as_array().map_or(&[][..], Vec::as_slice));
        let given = pictures.len() + says.len();
        let pictures = pictures.iter().filter_map(|it| Picture::deserialize(it).ok());
        let mut pictures: Vec<_> = pictures.filter(fits).take(PICTURES_MAX).collect();
        let sentences: Vec<_> = says.iter().filter_map(sentence).take(SENTENCES_MAX).collect();
        let omitted = given - pictures.len() - sentences.len();
        let texts = |field: &str| {
            let texts = weakness[field].as_array().into_iter().flatten().filter_map(Value::as_str);
            texts.filter(|text| is_short(text)).take(SENTENCES_MAX)
        };
        pictures.sort_by_key(|picture| weakness["picture"] != picture.title);
        let weakness = weakness["text"].as_str().filter(|text| is_short(text)).map(|text| Weakness {
            text: text.to_owned(),
            violates: texts("violates").map(str::to_owned).collect(),
            when: texts("when").map(Condition::parse).collect(),
        });
        Declared { pictures, sentences, weakness, omitted }
    }

    /// Whether the sentences choose the moments of the story.
    pub(super) fn has_turning_points(&self) -> bool {
        self.sentences.iter().any(|sentence| sentence.is_turning_point)
    }
}

/// Terms that must all hold.
#[derive(Debug)]
pub(super) struct Condition(pub Vec<Term>);

#[derive(Debug)]
pub(super) struct Term {
    pub is_negated: bool,
    pub verb: String,
    pub pattern: Pattern,
    /// The name of the entry, if the pattern has no gap in it.
    pub entry: Option<String>,
}

impl Condition {
    pub(super) fn parse(text: &str) -> Condition {
        let term = |text: &str| {
            let (is_negated, text) = text.strip_prefix("not ").map_or((false, text), |rest| (true, rest));
            let (verb, pattern) = text.split_once(' ').unwrap_or((text, "*"));
            let entry =
                pattern.split_once('=').map(|(name, _)| name).filter(|name| !name.contains(['*', '{']));
            Term {
                is_negated,
                verb: verb.to_owned(),
                pattern: Pattern::parse(pattern),
                entry: entry.map(str::to_owned),
            }
        };
        Condition(text.split(" & ").filter(|text| !text.is_empty()).map(term).collect())
    }
}
