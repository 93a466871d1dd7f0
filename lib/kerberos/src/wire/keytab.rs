//! MIT's key table, in version 2: the file in which a service has its keys.

use alloc::vec::Vec;
use core::time::Duration;

use super::binary::Input;
use super::{Key, Name};

/// The first bytes of a key table, and all of an empty one.
pub const MAGIC: &[u8] = &[5, 2];

/// A key of a principal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The principal.
    pub name: Name,
    /// The key's version.
    pub version: u32,
    /// The key.
    pub key: Key,
}

/// The entries of a file that have AES keys, and the length of the file without the zeros that may
/// follow them. `None` if the file is no key table, or is cut.
pub fn decode(file: &[u8]) -> Option<(Vec<Entry>, usize)> {
    let (mut input, mut entries) = (Input(file.strip_prefix(MAGIC)?), Vec::new());
    loop {
        let used = file.len() - input.0.len();
        let length = if input.0.is_empty() { 0 } else { input.number(4)?.cast_signed() };
        let mut record = Input(input.take(length.unsigned_abs() as usize)?);
        match length {
            0 => return Some((entries, used)),
            // A removed entry.
            ..0 => continue,
            _ => {}
        }
        let name = record.name(2)?;
        let _kind_and_time = record.take(8)?;
        let (short_version, key) =
            (record.number(1)?, Key::new(record.number(2)?.into(), record.counted(2)?));
        let version = record.number(4).filter(|version| *version != 0).unwrap_or(short_version);
        entries.extend(name.zip(key).map(|(name, key)| Entry { name, version, key }));
    }
}

impl Entry {
    /// An entry.
    pub fn new(name: Name, version: u32, key: Key) -> Entry {
        Entry { name, version, key }
    }

    /// Appends the entry to a file, as written at `now`.
    pub fn encode(&self, now: Duration, file: &mut Vec<u8>) {
        let counted = |bytes: &[u8]| [&(bytes.len() as u16).to_be_bytes(), bytes].concat();
        let Entry { name, version, key } = self;
        let mut record = Vec::from((name.components().len() as u16).to_be_bytes());
        record.extend(counted(name.realm().as_bytes()));
        record.extend(name.components().iter().flat_map(|part| counted(part.as_bytes())));
        record.extend([name.kind().into(), now.as_secs() as u32].into_iter().flat_map(u32::to_be_bytes));
        record.extend([*version as u8, 0, key.kind() as u8]);
        record.extend(counted(key.secret()));
        record.extend(version.to_be_bytes());
        file.extend((record.len() as u32).to_be_bytes());
        file.extend(record);
    }
}
