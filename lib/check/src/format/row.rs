//! The members of one record.
//!
//! Nearly all records of a file have the same names in the same order. So a row keeps each name
//! that it has seen, with its spelling and its meaning, and is filled again for each record. A
//! known name then costs one comparison.

use super::cursor::Cursor;
use super::datum::Datum;
use super::members::{Meaning, Members, meaning, named};

/// The number of names that are looked for by their spelling, and kept from record to record.
const NAMES_KEPT_MAX: usize = 48;

/// The members of a record, in the order in which they were written.
#[derive(Debug, Default)]
pub(super) struct Row {
    names: Vec<Name>,
    /// Each member: the index of its name, and its value.
    members: Vec<(usize, Datum)>,
}

/// The name of a member.
#[derive(Debug)]
pub(super) struct Name {
    pub datum: Datum,
    /// `None` if the name is not a text or a word.
    pub meaning: Option<Meaning>,
    spelling: Option<Spelling>,
}

/// The bytes of a short name in the file and the byte after them, which shows that the name ends
/// there. They are compared as one number.
#[derive(Debug)]
struct Spelling {
    bytes: u128,
    mask: u128,
    length: usize,
}

impl Spelling {
    fn of(text: &str) -> Option<Self> {
        let (mut bytes, mut mask, length) = ([0; 16], [0; 16], text.len());
        bytes.get_mut(..length)?.copy_from_slice(text.as_bytes());
        mask[..length].fill(0xff);
        Some(Self { bytes: u128::from_le_bytes(bytes), mask: u128::from_le_bytes(mask), length })
    }
}

impl Row {
    /// The members by their roles.
    pub fn by_role(&self) -> Members<'_> {
        let mut members = Members::default();
        for (name, value) in self.members() {
            if let Some(meaning) = name.meaning {
                members.add(meaning, value, None);
            }
        }
        members
    }

    /// Begins the next record.
    pub fn clear(&mut self) {
        self.members.clear();
        self.names.truncate(NAMES_KEPT_MAX);
    }

    /// Consumes a name if it comes next in a known spelling, with the byte after it.
    #[inline]
    pub fn known_name(&self, cursor: &mut Cursor<'_>) -> Option<usize> {
        let (text, known) =
            (u128::from_le_bytes(*cursor.buffered().first_chunk()?), self.names.len().min(NAMES_KEPT_MAX));
        let likely = self.members.last().map_or(0, |(last, _)| last + 1).min(known);
        for index in likely..likely + known {
            let index = if index < known { index } else { index - known };
            if let Some(spelling) = &self.names[index].spelling
                && text & spelling.mask == spelling.bytes
            {
                cursor.advance(spelling.length);
                return Some(index);
            }
        }
        None
    }

    /// The index of a name. `spell` gives its usual spelling in the file, if it has one.
    pub fn name(&mut self, datum: &Datum, spell: fn(&Datum) -> Option<String>) -> usize {
        self.names.iter().take(NAMES_KEPT_MAX).position(|known| known.datum == *datum).unwrap_or_else(|| {
            let spelling = spell(datum).and_then(|text| Spelling::of(&text));
            self.names.push(Name { datum: datum.clone(), meaning: named(datum).map(meaning), spelling });
            self.names.len() - 1
        })
    }

    /// Adds a member.
    #[inline]
    pub fn push(&mut self, name: usize, value: Datum) {
        self.members.push((name, value));
    }

    /// Replaces the members by those of a map.
    pub fn fill(&mut self, map: &[(Datum, Datum)]) {
        self.clear();
        for (name, value) in map {
            let name = self.name(name, |_| None);
            self.push(name, value.clone());
        }
    }

    /// The names and the values.
    pub fn members(&self) -> impl ExactSizeIterator<Item = (&Name, &Datum)> + Clone {
        self.members.iter().map(|(name, value)| (&self.names[*name], value))
    }

    /// The first value with this name.
    #[inline]
    pub fn get(&self, name: &str) -> Option<&Datum> {
        self.members().find(|(known, _)| known.datum.as_name() == Some(name)).map(|(_, value)| value)
    }
}
