//! Pages of keys in a temporary file. It has no name, so no signal can leave the keys behind.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::path::Path;

use synod_cli_support::Failure;
use synod_database::codec::Codec;
use synod_storage::mvcc::KeyValue;

/// An iterator that reads the pages back, in the order in which they were written.
pub struct Spool {
    file: File,
    /// The length in bytes of each page that is not read yet.
    lengths: std::vec::IntoIter<usize>,
}

impl Spool {
    pub fn write(
        directory: &Path,
        pages: impl Iterator<Item = Result<Vec<KeyValue>, Failure>>,
    ) -> Result<Spool, Failure> {
        let failed = |error: io::Error| {
            let directory = directory.display();
            Failure::usage(format!("{directory}: {error}; expected room for the keys in --directory"))
        };
        let mut file = tempfile::tempfile_in(directory).map_err(failed)?;
        let mut lengths = Vec::new();
        for page in pages {
            let bytes = page?.to_bytes();
            file.write_all(&bytes).map_err(failed)?;
            lengths.push(bytes.len());
        }
        file.rewind().map_err(failed)?;
        Ok(Spool { file, lengths: lengths.into_iter() })
    }

    fn read(&mut self, length: usize) -> io::Result<Vec<KeyValue>> {
        let mut bytes = vec![0; length];
        self.file.read_exact(&mut bytes)?;
        Codec::from_bytes(bytes.into()).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }
}

impl Iterator for Spool {
    type Item = Result<Vec<KeyValue>, Failure>;

    fn next(&mut self) -> Option<Self::Item> {
        let length = self.lengths.next()?;
        let failed = |error| Failure::internal(format!("cannot read a temporary file: {error}"));
        Some(self.read(length).map_err(failed))
    }
}
