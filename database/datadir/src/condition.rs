//! The file that says that a member has lost data. A sound member has none.
//!
//! It is apart from the file `lives`, because it exists before the directory has an identity, and
//! because an older program that runs in between must not drop it.

use std::fs;
use std::io;
use std::path::Path;

use synod_database::guard::Condition;

use crate::checked_file;
use crate::config::{StartError, directory_error};
use crate::removal::{self, Proof};

const FILE: &str = removal::CONDITION;
const RECOVERING: &str = "recovering";
const DIVERGED: &str = "diverged";

/// The condition of the member in this directory. `copy` is the condition in the file `lives`, and
/// counts if this file is missing or damaged. Damage that the copy does not explain counts as the
/// worst condition, which is diverged.
pub fn read(directory: &Path, copy: Condition) -> Result<Condition, StartError> {
    let path = directory.join(FILE);
    Ok(match checked_file::read(&path).map_err(directory_error(&path))? {
        None => copy,
        Some(text) if checked_file::verify(&text) == Some(RECOVERING) => Condition::Recovering,
        Some(text) if checked_file::verify(&text).is_none() && copy != Condition::Sound => copy,
        Some(_) => Condition::Diverged,
    })
}

/// Saves a condition, durably.
pub fn write(directory: &Path, condition: Condition) -> Result<(), StartError> {
    match condition {
        Condition::Sound => remove(directory).map_err(directory_error(directory)),
        Condition::Recovering => checked_file::write(directory, FILE, RECOVERING),
        _ => checked_file::write(directory, FILE, DIVERGED),
    }
}

fn remove(directory: &Path) -> io::Result<()> {
    match removal::remove(&directory.join(FILE), Proof::HoldsNoData) {
        Ok(()) => fs::File::open(directory)?.sync_all(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}
