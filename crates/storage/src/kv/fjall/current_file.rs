//! The file `CURRENT`, which names the live generation, and the directories of generations.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use super::{
    KvError,
    errors::{damage, failed},
};

/// The file's name.
pub const CURRENT: &str = "CURRENT";
/// The name of a generation's directory, before its number.
pub const GENERATION_PREFIX: &str = "generation-";
/// The format of a generation. Others are refused.
const FORMAT: &str = "format 3";

/// The content of `CURRENT`.
pub enum Current {
    /// The file does not exist.
    Missing,
    /// The first generation was being created.
    Creating,
    /// The number of the live generation.
    Generation(u64),
}

pub fn read_current(directory: &Path) -> Result<Current, KvError> {
    let path = directory.join(CURRENT);
    let text = match fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Current::Missing),
        result => result.map_err(failed("reading", &path))?,
    };
    if text == "creating\n" {
        return Ok(Current::Creating);
    }
    let number = text.strip_prefix("generation ").and_then(|rest| rest.strip_suffix('\n'));
    let number = number.and_then(|rest| rest.strip_suffix(FORMAT)?.strip_suffix(' '));
    let unknown = || damage(&path, format!("expected `generation`, a number and `{FORMAT}`, found {text:?}"));
    number.and_then(|number| number.parse().ok()).map(Current::Generation).ok_or_else(unknown)
}

/// Names the live generation, atomically and durably.
pub fn point_to(directory: &Path, number: u64) -> Result<(), KvError> {
    write_current(directory, &format!("generation {number} {FORMAT}\n"))
}

/// Records that the first generation is being created.
pub fn point_to_none(directory: &Path) -> Result<(), KvError> {
    write_current(directory, "creating\n")
}

fn write_current(directory: &Path, text: &str) -> Result<(), KvError> {
    let path = directory.join(CURRENT);
    replace_file(&path, text.as_bytes()).map_err(failed("writing", &path))
}

/// Replaces the content of a file, atomically and durably.
pub fn replace_file(path: &Path, content: &[u8]) -> io::Result<()> {
    let fresh = path.with_extension("new");
    let mut file = File::create(&fresh)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&fresh, path)?;
    path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}

pub fn sync_directory(directory: &Path) -> Result<(), KvError> {
    File::open(directory).and_then(|opened| opened.sync_all()).map_err(failed("syncing", directory))
}

pub fn generation_path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{GENERATION_PREFIX}{number}"))
}

pub fn generations(directory: &Path) -> Result<Vec<u64>, KvError> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(directory).map_err(failed("listing", directory))? {
        let name = entry.map_err(failed("listing", directory))?.file_name();
        let number: Option<u64> =
            name.to_str().and_then(|name| name.strip_prefix(GENERATION_PREFIX)?.parse().ok());
        numbers.extend(number);
    }
    numbers.sort_unstable();
    Ok(numbers)
}

pub fn remove_generations(directory: &Path, but: Option<u64>) -> Result<(), KvError> {
    for number in generations(directory)? {
        if Some(number) != but {
            let path = generation_path(directory, number);
            fs::remove_dir_all(&path).map_err(failed("removing", &path))?;
        }
    }
    Ok(())
}
