//! Opens what is left of a damaged engine, and leaves its directory as it is.
//!
//! The engine runs in a scratch directory, with copies of the small files and links to the large.

use std::{fs, io, os::unix::fs::symlink, path::Path};

use super::{
    CheckedStore, FjallKv, FjallOptions, KvError,
    current_file::replace_file,
    errors::failed,
    spare_manifest,
    tree_format::{TREE_POINTER, encode_pointer, without_table},
};

impl FjallKv {
    /// Opens the content of `directory` in the empty directory `scratch`, without background
    /// threads. Also returns the errors of the tables that cannot be opened. These are left out, so
    /// their keys are missing, have older values, or are back after their deletion.
    ///
    /// # Errors
    /// When it is unknown which tables count, or a file cannot be read or written.
    #[doc(hidden)]
    pub fn open_remains(directory: &Path, scratch: &Path) -> Result<(Self, Vec<KvError>), KvError> {
        mirror(directory, scratch).map_err(failed("copying", directory))?;
        let mut left_out = Vec::new();
        loop {
            let error = match CheckedStore::of(scratch) {
                Ok(checked) => return Ok((checked.open_with(FjallOptions::default(), true)?, left_out)),
                Err(error) => error,
            };
            let KvError::Damaged { what, cause } = error else { return Err(error) };
            let original = Path::new(&what).strip_prefix(scratch).map(|name| directory.join(name));
            let error = KvError::Damaged {
                what: original.map_or(what.clone(), |path| path.display().to_string()),
                cause,
            };
            if leave_out(Path::new(&what)).is_none() {
                return Err(error);
            }
            left_out.push(error);
        }
    }
}

fn mirror(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (path, copy) = (entry.path(), to.join(entry.file_name()));
        if path.is_dir() {
            mirror(&path, &copy)?;
        } else if from.ends_with("tables") || from.ends_with("values") {
            symlink(std::path::absolute(path)?, copy)?;
        } else if path.extension().is_none_or(|extension| extension != "jnl") {
            replace_file(&copy, &fs::read(path)?)?;
        }
    }
    Ok(())
}

/// Removes a table from its tree. `None` if the path is of another file.
fn leave_out(table: &Path) -> Option<()> {
    let tree = table.parent().filter(|tables| tables.ends_with("tables"))?.parent()?;
    let id = table.file_name()?.to_str()?.parse().ok()?;
    if let Some((path, content, _)) = spare_manifest::mend(tree) {
        replace_file(&path, &content).ok()?;
    }
    let version = u64::from_le_bytes(*fs::read(tree.join(TREE_POINTER)).ok()?.first_chunk()?);
    let path = tree.join(format!("v{version}"));
    let manifest = without_table(&fs::read(&path).ok()?, id)?;
    replace_file(&tree.join(TREE_POINTER), &encode_pointer(version, &manifest)).ok()?;
    replace_file(&path, &manifest).ok()
}
