//! Text files with a checksum, which are replaced as a whole and durably.

use std::fs;
use std::io::{self, Read};
use std::path::Path;

use synod_storage::wal::is_bad_sector;

use crate::config::{StartError, directory_error};

/// Stands between the text and its checksum.
const CHECKSUM: &str = " checksum ";

/// Replaces the file `name`. A crash leaves the old text or the new one.
pub fn write(directory: &Path, name: &str, text: &str) -> Result<(), StartError> {
    let failed = directory_error(directory);
    let fresh = directory.join(format!("{name}.new"));
    fill(&fresh, with_checksum(text).as_bytes()).map_err(failed)?;
    fs::rename(&fresh, directory.join(name)).map_err(failed)?;
    fs::File::open(directory).and_then(|directory| directory.sync_all()).map_err(failed)
}

/// Creates a file without a checksum, durably but not atomically.
pub fn create(path: &Path, content: impl Read) -> io::Result<()> {
    fill(path, content)?;
    if let Some(directory) = path.parent() {
        fs::File::open(directory)?.sync_all()?;
    }
    Ok(())
}

/// Writes a file and syncs it. The sync is made on the descriptor that wrote. Some file systems
/// report a failed write only there or at its close, whose result is lost (close(2)).
fn fill(path: &Path, mut content: impl Read) -> io::Result<()> {
    let mut file = fs::File::create(path)?;
    io::copy(&mut content, &mut file)?;
    file.sync_all()
}

/// The content of a file; `None` if it is missing. A file with a bad sector reads as empty, and so
/// counts as damaged.
pub fn read(path: &Path) -> io::Result<Option<String>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) if is_bad_sector(&error) => Ok(Some(String::new())),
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
