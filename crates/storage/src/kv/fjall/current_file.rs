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
/// The format with all values in the tables.
const FORMAT_WHOLE: &str = "format 3";
/// The format with value files. Older programs refuse it, and their error quotes this text.
const FORMAT_SEPARATED: &str = "format 4, for Synod 0.1.3 or later";

/// The content of `CURRENT`.
pub enum Current {
    /// The file does not exist.
    Missing,
    /// The first generation was being created.
    Creating,
    /// The live generation.
    Generation { number: u64, separates_values: bool },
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
    let parse = || {
        let (number, format) = text.strip_prefix("generation ")?.strip_suffix('\n')?.split_once(' ')?;
        let separates_values =
            [FORMAT_WHOLE, FORMAT_SEPARATED].iter().position(|known| *known == format)? == 1;
        Some(Current::Generation { number: number.parse().ok()?, separates_values })
    };
    let expected = format!("expected `generation`, a number and `{FORMAT_WHOLE}` or `{FORMAT_SEPARATED}`");
    parse().ok_or_else(|| damage(&path, format!("{expected}, found {text:?}")))
}

/// Names the live generation and its format, atomically and durably.
pub fn point_to(directory: &Path, number: u64, separates_values: bool) -> Result<(), KvError> {
    let format = if separates_values { FORMAT_SEPARATED } else { FORMAT_WHOLE };
    write_current(directory, &format!("generation {number} {format}\n"))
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
