//! Numbers distinct values in the order of their first occurrence.

use std::hash::Hash;

use crate::hashing::hash_of;

/// A set whose members have the numbers 0, 1, 2 and so on.
#[derive(Clone, Debug)]
pub(crate) struct Numbering<T> {
    values: Vec<T>,
    /// An open-addressing hash table of hashes and numbers. It is empty while the list is short.
    table: Vec<(u32, u32)>,
}

/// Lists up to this length are searched linearly.
const UNHASHED_MAX: usize = 12;
/// An empty cell of the table.
const VACANT: (u32, u32) = (0, u32::MAX);

impl<T> Default for Numbering<T> {
    fn default() -> Self {
        Self { values: Vec::new(), table: Vec::new() }
    }
}

impl<T: Eq + Hash> Numbering<T> {
    /// The values, by number.
    pub fn values(&self) -> &[T] {
        &self.values
    }

    /// Moves the values into `list`, and starts anew with the memory of that list.
    pub fn drain_into(&mut self, list: &mut Vec<T>) {
        std::mem::swap(&mut self.values, list);
        self.clear();
    }

    pub fn clear(&mut self) {
        self.values.clear();
        self.table.clear();
    }

    /// Adds a value that is known to be new.
    #[inline]
    pub fn push(&mut self, value: T) {
        if self.values.len() < UNHASHED_MAX {
            self.values.push(value);
        } else {
            self.number(value);
        }
    }

    /// The number of a value, which is added if it is new.
    #[inline]
    pub fn number(&mut self, value: T) -> u32 {
        let next = self.values.len() as u32;
        if self.values.len() < UNHASHED_MAX {
            if let Some(known) = self.values.iter().position(|known| *known == value) {
                return known as u32;
            }
        } else {
            if self.values.len() * 2 >= self.table.len() {
                self.grow();
            }
            let hash = hash_of(&value) as u32;
            let cell = find(&self.table, hash, |number| self.values[number as usize] == value);
            if self.table[cell] != VACANT {
                return self.table[cell].1;
            }
            self.table[cell] = (hash, next);
        }
        self.values.push(value);
        next
    }

    #[cold]
    fn grow(&mut self) {
        let mut cells: Vec<(u32, u32)> = self.table.drain(..).filter(|cell| *cell != VACANT).collect();
        if cells.is_empty() {
            cells.extend(self.values.iter().map(|value| hash_of(value) as u32).zip(0..));
        }
        self.table.resize((cells.len() * 4).next_power_of_two(), VACANT);
        for cell in cells {
            let vacant = find(&self.table, cell.0, |_| false);
            self.table[vacant] = cell;
        }
    }
}

/// The cell of the value with this hash that `is_wanted` accepts, or the vacant cell for it.
#[inline]
fn find(table: &[(u32, u32)], hash: u32, is_wanted: impl Fn(u32) -> bool) -> usize {
    let last = table.len() - 1;
    let mut cell = hash as usize & last;
    while table[cell] != VACANT && !(table[cell].0 == hash && is_wanted(table[cell].1)) {
        cell = (cell + 1) & last;
    }
    cell
}
