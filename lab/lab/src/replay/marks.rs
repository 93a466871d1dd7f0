//! [`Marks`]: hashes at points of a run, which show where a run of another build differs.

/// The most marks of a run. In longer runs, only every second, fourth and so on is kept.
pub const MARKS_MAX: usize = 256;

/// Hashes of a run, each with the number of records before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marks {
    every: u64,
    seen: u64,
    marks: Vec<(u64, u32)>,
}

impl Default for Marks {
    fn default() -> Self {
        Marks { every: 1, seen: 0, marks: Vec::new() }
    }
}

/// Where a run differs from the marks of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parting {
    /// Up to this record both are equal.
    pub same_to: u64,
    /// The record at which they differ.
    pub differs_by: u64,
}

impl Marks {
    /// Notes the hash after this number of records.
    pub fn note(&mut self, records: u64, fingerprint: u64) {
        if self.marks.last().is_some_and(|(last, _)| *last == records) {
            return;
        }
        self.seen += 1;
        if !(self.seen - 1).is_multiple_of(self.every) {
            return;
        }
        self.marks.push((records, (fingerprint >> 32) as u32));
        if self.marks.len() > MARKS_MAX {
            self.every *= 2;
            let mut index = 0;
            self.marks.retain(|_| {
                index += 1;
                index % 2 == 1
            });
        }
    }

    /// Whether there are no marks.
    pub fn is_empty(&self) -> bool {
        self.marks.is_empty()
    }

    /// Parses marks.
    pub fn read(text: &str) -> Option<Marks> {
        let mark = |word: &str| {
            let (records, hash) = word.split_once(':')?;
            Some((records.parse().ok()?, u32::from_str_radix(hash, 16).ok()?))
        };
        let marks: Option<Vec<(u64, u32)>> = text.split_whitespace().map(mark).collect();
        Some(Marks { marks: marks?, ..Marks::default() })
    }

    /// The marks as text, several in a line.
    pub fn lines(&self) -> Vec<String> {
        let words: Vec<String> =
            self.marks.iter().map(|(records, hash)| format!("{records}:{hash:08x}")).collect();
        words.chunks(5).map(|chunk| chunk.join(" ")).collect()
    }
}

/// Compares a run with the marks of another while it runs.
#[derive(Debug)]
pub struct Comparison<'a> {
    marks: &'a [(u64, u32)],
    same_to: u64,
    parting: Option<Parting>,
}

impl<'a> Comparison<'a> {
    /// A comparison with these marks.
    pub fn with(marks: &'a Marks) -> Self {
        Comparison { marks: &marks.marks, same_to: 0, parting: None }
    }

    /// Compares the hash after this number of records.
    pub fn note(&mut self, records: u64, fingerprint: u64) {
        if self.parting.is_some() {
            return;
        }
        if let Some(((at, hash), rest)) = self.marks.split_first()
            && *at <= records
        {
            self.marks = rest;
            if *at == records && *hash == (fingerprint >> 32) as u32 {
                self.same_to = records;
            } else {
                self.parting = Some(Parting { same_to: self.same_to, differs_by: *at });
            }
        }
    }

    /// Ends the comparison. Returns where the runs differ, if they do.
    pub fn end(self) -> Option<Parting> {
        // If the run ends before a mark, it differs there.
        let early = self.marks.first().map(|(at, _)| Parting { same_to: self.same_to, differs_by: *at });
        self.parting.or(early)
    }
}
