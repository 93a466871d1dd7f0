//! Sorts more entries than fit into memory.
//!
//! Entries are collected until they reach a limit, sorted, and written to a temporary file as a
//! *run*. All runs are then merged. A small set never leaves memory.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use bytes::Bytes;

use crate::free_space::free_bytes;

/// A key and its value.
type Entry = (Bytes, Bytes);

/// The memory that an entry takes besides its bytes.
const ENTRY_BYTES: usize = 160;
/// In a run, each entry begins with the lengths of its key and its value.
const LENGTHS_BYTES: usize = 2 * size_of::<u32>();
/// How much of each run is read at once.
const READ_BYTES: usize = 128 << 10;
/// This much of the disk stays free. A member whose log finds no room would stop.
const FREE_BYTES_MIN: u64 = 512 << 20;

/// Takes entries in any order.
pub struct Sorter {
    /// The directory of the temporary file.
    directory: PathBuf,
    memory_bytes_max: usize,
    entries: Vec<Entry>,
    /// The memory that `entries` takes.
    bytes: usize,
    file: Option<File>,
    /// Where each run ends in the file.
    ends: Vec<u64>,
}

impl Sorter {
    pub fn new(directory: PathBuf, memory_bytes_max: usize) -> Self {
        Sorter { directory, memory_bytes_max, entries: Vec::new(), bytes: 0, file: None, ends: Vec::new() }
    }

    pub fn push(&mut self, key: Bytes, value: Bytes) -> io::Result<()> {
        self.bytes += key.len() + value.len() + ENTRY_BYTES;
        self.entries.push((key, value));
        if self.bytes < self.memory_bytes_max { Ok(()) } else { self.write_run() }
    }

    pub fn finish(mut self) -> Sorted {
        self.entries.sort_unstable();
        Sorted { entries: self.entries, file: self.file, ends: self.ends }
    }

    fn write_run(&mut self) -> io::Result<()> {
        let free = free_bytes(&self.directory)?;
        if free < FREE_BYTES_MIN + self.bytes as u64 {
            let text = format!(
                "sorting the keys needs more than the {} MB that are free. Synod's own format needs no room",
                free / 1_000_000
            );
            return Err(io::Error::new(io::ErrorKind::StorageFull, text));
        }
        let file = match &mut self.file {
            Some(file) => file,
            // It has no name, so that nothing is left of it whatever happens.
            none => none.insert(tempfile::tempfile_in(&self.directory)?),
        };
        self.entries.sort_unstable();
        let mut out = BufWriter::with_capacity(READ_BYTES, &*file);
        let mut end = self.ends.last().copied().unwrap_or(0);
        for (key, value) in self.entries.drain(..) {
            out.write_all(&(key.len() as u32).to_le_bytes())?;
            out.write_all(&(value.len() as u32).to_le_bytes())?;
            out.write_all(&key)?;
            out.write_all(&value)?;
            end += (LENGTHS_BYTES + key.len() + value.len()) as u64;
        }
        out.flush()?;
        self.ends.push(end);
        self.bytes = 0;
        Ok(())
    }
}

/// Entries in the order of their keys. They can be read several times.
pub struct Sorted {
    /// The last run, which has stayed in memory.
    entries: Vec<Entry>,
    file: Option<File>,
    ends: Vec<u64>,
}

impl Sorted {
    /// Passes each entry to `visit`.
    pub fn visit<E: From<io::Error>>(
        &self,
        mut visit: impl FnMut(Bytes, Bytes) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut in_memory = self.entries.iter();
        let mut runs: Vec<Run<'_>> = Vec::new();
        if let Some(file) = &self.file {
            let mut start = 0;
            for &end in &self.ends {
                runs.push(Run(BufReader::with_capacity(READ_BYTES, Section { file, at: start, end })));
                start = end;
            }
        }
        // The run in memory has the last number.
        let mut next_of = |number: usize| match runs.get_mut(number) {
            Some(run) => run.next(),
            None => Ok(in_memory.next().cloned()),
        };

        // The heap has the next entry of each run, the lowest on top.
        let mut next = BinaryHeap::new();
        for number in 0..=self.ends.len() {
            if let Some(entry) = next_of(number)? {
                next.push(Reverse((entry, number)));
            }
        }
        while let Some(Reverse(((key, value), number))) = next.pop() {
            if let Some(entry) = next_of(number)? {
                next.push(Reverse((entry, number)));
            }
            visit(key, value)?;
        }
        Ok(())
    }
}

struct Run<'f>(BufReader<Section<'f>>);

impl Run<'_> {
    fn next(&mut self) -> io::Result<Option<Entry>> {
        if self.0.get_ref().is_read() && self.0.buffer().is_empty() {
            return Ok(None);
        }
        let key_bytes = self.read_length()?;
        let value_bytes = self.read_length()?;
        let mut entry = vec![0; key_bytes + value_bytes];
        self.0.read_exact(&mut entry)?;
        let mut key = Bytes::from(entry);
        let value = key.split_off(key_bytes);
        Ok(Some((key, value)))
    }

    fn read_length(&mut self) -> io::Result<usize> {
        let mut length = [0; size_of::<u32>()];
        self.0.read_exact(&mut length)?;
        Ok(u32::from_le_bytes(length) as usize)
    }
}

/// A part of a file that several readers share.
struct Section<'f> {
    file: &'f File,
    at: u64,
    end: u64,
}

impl Section<'_> {
    fn is_read(&self) -> bool {
        self.at == self.end
    }
}

impl Read for Section<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = buffer.len().min((self.end - self.at) as usize);
        let read = self.file.read_at(&mut buffer[..wanted], self.at)?;
        self.at += read as u64;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn entries_are_sorted_whatever_the_memory(
            mut entries: Vec<(Vec<u8>, Vec<u8>)>, memory_bytes_max in prop_oneof![Just(300usize), Just(1_000), Just(1 << 20)],
        ) {
            let mut sorter = Sorter::new(std::env::temp_dir(), memory_bytes_max);
            for (key, value) in &entries {
                sorter.push(key.clone().into(), value.clone().into()).unwrap();
            }
            let sorted = sorter.finish();
            entries.sort();
            for _ in 0..2 {
                let mut found = Vec::new();
                let visited = sorted.visit(|key, value| {
                    found.push((key.to_vec(), value.to_vec()));
                    Ok::<(), io::Error>(())
                });
                visited.unwrap();
                prop_assert_eq!(&found, &entries);
            }
        }
    }
}
