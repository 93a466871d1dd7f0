//! Text files with a checksum, which are replaced as a whole and durably.

use std::fs;
use std::io;
use std::path::Path;

use super::config::{StartError, directory_error};

/// Stands between the text and its checksum.
const CHECKSUM: &str = " checksum ";

pub fn write(directory: &Path, name: &str, text: &str) -> Result<(), StartError> {
    let failed = directory_error(directory);
    let fresh = directory.join(format!("{name}.new"));
    fs::write(&fresh, with_checksum(text)).map_err(failed)?;
    fs::File::open(&fresh).and_then(|file| file.sync_all()).map_err(failed)?;
    fs::rename(&fresh, directory.join(name)).map_err(failed)?;
    fs::File::open(directory).and_then(|directory| directory.sync_all()).map_err(failed)
}

/// The content of a file; `None` if it is missing.
pub fn read(path: &Path) -> io::Result<Option<String>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        content => Ok(Some(String::from_utf8_lossy(&content?).into_owned())),
    }
}

/// The content of a file with this text.
pub fn with_checksum(text: &str) -> String {
    format!("{text}{CHECKSUM}{}\n", checksum(text))
}

/// The text in a file's content; `None` if it is damaged.
pub fn verify(content: &str) -> Option<&str> {
    let (text, found) = content.trim_end().rsplit_once(CHECKSUM)?;
    (found == checksum(text)).then_some(text)
}

fn checksum(text: &str) -> String {
    format!("{:08x}", crc32fast::hash(text.as_bytes()))
}
