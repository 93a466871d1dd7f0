//! The file `CURRENT`, which names the live generation, and the directories of generations.
//!
//! It has one line, such as `generation 7 format 3`, and no checksum. An *original* is an earlier
//! generation that the live one keeps after damage (`originals.rs`).

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use super::{
    KvError,
    errors::{failure, io_failure, is_bad_sector},
    original_marks::marked,
    removal::{GenerationProof, remove_generation},
};

/// The file's name.
pub const CURRENT: &str = "CURRENT";
/// The name of a generation's directory, before its number.
pub const GENERATION_PREFIX: &str = "generation-";
/// The format with all values in the tables.
const FORMAT_WHOLE: &str = "format 3";
/// The format with value files. Older programs refuse it, and their error quotes this text.
const FORMAT_SEPARATED: &str = "format 4, for Synod 0.1.3 or later";
/// This text and the next replace those of formats 3 and 4 while the live generation has originals.
/// Older programs refuse them, and would otherwise remove the originals.
const FORMAT_WHOLE_WITH_ORIGINALS: &str = "format 5, for Synod 0.1.5 or later until repaired (then 3)";
const FORMAT_SEPARATED_WITH_ORIGINALS: &str = "format 5, for Synod 0.1.5 or later until repaired (then 4)";
const FORMATS: [&str; 4] =
    [FORMAT_WHOLE, FORMAT_SEPARATED, FORMAT_WHOLE_WITH_ORIGINALS, FORMAT_SEPARATED_WITH_ORIGINALS];
/// The whole text while the first generation is being created.
const CREATING: &str = "creating\n";
/// A format with a higher number and an unknown text is that of a later version.
const FORMAT_NUMBER_MAX: u32 = 4;
/// An error quotes this much of a damaged file.
const FOUND_CHARS_MAX: usize = 80;

/// The content of `CURRENT`.
pub enum Current {
    /// The file does not exist.
    Missing,
    /// The first generation was being created.
    Creating,
    /// It has this text, which no version writes. The text is empty if a bad sector hides it.
    Damaged(String),
    /// The live generation. `separates_values` says that it has format 4, with value files.
    Generation { number: u64, separates_values: bool },
}

pub fn read_current(directory: &Path) -> Result<Current, KvError> {
    let path = directory.join(CURRENT);
    match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Current::Missing),
        Err(error) if is_bad_sector(&error) => Ok(Current::Damaged(String::new())),
        text => parse_current(&path, &text.map_err(io_failure("reading", &path))?),
    }
}

/// Parses the content of the file at `path`. Only the format of a later version is an error.
pub fn parse_current(path: &Path, text: &[u8]) -> Result<Current, KvError> {
    let text = String::from_utf8_lossy(text);
    if text == CREATING {
        return Ok(Current::Creating);
    }
    Ok(match generation_and_format(&text) {
        Some((number, FORMAT_WHOLE | FORMAT_WHOLE_WITH_ORIGINALS)) => {
            Current::Generation { number, separates_values: false }
        }
        Some((number, FORMAT_SEPARATED | FORMAT_SEPARATED_WITH_ORIGINALS)) => {
            Current::Generation { number, separates_values: true }
        }
        Some((_, format)) if is_later(format) => {
            let cause =
                format!("expected a format of this version, found {format:?}; use the version that wrote it");
            return Err(failure(format!("reading {}", path.display()), cause));
        }
        _ => Current::Damaged(text.chars().take(FOUND_CHARS_MAX).collect()),
    })
}

fn generation_and_format(text: &str) -> Option<(u64, &str)> {
    let line = text.strip_prefix("generation ")?.strip_suffix('\n')?;
    let (number, format) = line.split_once(' ')?;
    Some((number.parse().ok()?, format))
}

/// Whether a text names the format of a later version, and is not just a known text with one
/// flipped bit.
fn is_later(format: &str) -> bool {
    let is_flipped = |known: &&str| {
        let bits = known.bytes().zip(format.bytes()).map(|(one, other)| (one ^ other).count_ones());
        known.len() == format.len() && bits.sum::<u32>() == 1
    };
    let number = format.strip_prefix("format ").and_then(|rest| rest.split(',').next()?.parse::<u32>().ok());
    number.is_some_and(|number| number > FORMAT_NUMBER_MAX) && !FORMATS.iter().any(is_flipped)
}

/// Names the live generation and its format, atomically and durably.
pub fn point_to(directory: &Path, number: u64, separates_values: bool) -> Result<(), KvError> {
    write_current(directory, &text_for(directory, number, separates_values)?)
}

/// As [`point_to`], but only if the file says something else, as it does when the last original
/// has gone.
pub fn update_current(directory: &Path, number: u64, separates_values: bool) -> Result<(), KvError> {
    let text = text_for(directory, number, separates_values)?;
    if fs::read(directory.join(CURRENT)).is_ok_and(|found| found == text.as_bytes()) {
        return Ok(());
    }
    write_current(directory, &text)
}

fn text_for(directory: &Path, number: u64, separates_values: bool) -> Result<String, KvError> {
    let has_originals = !marked(&generation_path(directory, number))?.is_empty();
    let format = match (separates_values, has_originals) {
        (false, false) => FORMAT_WHOLE,
        (true, false) => FORMAT_SEPARATED,
        (false, true) => FORMAT_WHOLE_WITH_ORIGINALS,
        (true, true) => FORMAT_SEPARATED_WITH_ORIGINALS,
    };
    Ok(format!("generation {number} {format}\n"))
}

/// Records that the first generation is being created.
pub fn point_to_none(directory: &Path) -> Result<(), KvError> {
    write_current(directory, CREATING)
}

fn write_current(directory: &Path, text: &str) -> Result<(), KvError> {
    let path = directory.join(CURRENT);
    replace_file(&path, text.as_bytes()).map_err(io_failure("writing", &path))
}

/// Replaces the content of a file, atomically and durably.
pub fn replace_file(path: &Path, content: &[u8]) -> io::Result<()> {
    replace_file_through(&path.with_extension("new"), path, content)
}

/// As [`replace_file`], with `fresh` as the temporary file.
pub fn replace_file_through(fresh: &Path, path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::create(fresh)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(fresh, path)?;
    match path.parent() {
        Some(directory) => File::open(directory)?.sync_all(),
        None => Ok(()),
    }
}

pub fn sync_directory(directory: &Path) -> Result<(), KvError> {
    File::open(directory).and_then(|opened| opened.sync_all()).map_err(io_failure("syncing", directory))
}

pub fn generation_path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{GENERATION_PREFIX}{number}"))
}

/// A number after that of each generation in `directory`, and after `used`.
pub fn unused_generation(directory: &Path, used: u64) -> Result<u64, KvError> {
    Ok(generations(directory)?.last().map_or(used, |last| used.max(*last)) + 1)
}

/// The numbers of all generations in `directory`, ascending.
pub fn generations(directory: &Path) -> Result<Vec<u64>, KvError> {
    let mut numbers = Vec::new();
    if !directory.try_exists().map_err(io_failure("listing", directory))? {
        return Ok(numbers);
    }
    for entry in fs::read_dir(directory).map_err(io_failure("listing", directory))? {
        let name = entry.map_err(io_failure("listing", directory))?.file_name();
        let number: Option<u64> =
            name.to_str().and_then(|name| name.strip_prefix(GENERATION_PREFIX)?.parse().ok());
        numbers.extend(number);
    }
    numbers.sort_unstable();
    Ok(numbers)
}

/// Removes all generations but the `needed` ones. One that cannot be removed, as can happen with a
/// damaged file, is tried again at the next opening.
pub fn remove_generations(directory: &Path, needed: &BTreeSet<u64>) -> Result<(), KvError> {
    for number in generations(directory)? {
        if !needed.contains(&number) {
            let path = generation_path(directory, number);
            let _ = remove_generation(&path, GenerationProof::NotNeeded(needed));
        }
    }
    Ok(())
}
