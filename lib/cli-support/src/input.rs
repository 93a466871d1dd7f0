//! Reads files that a user names, up to a limit. A wrong name can be that of a disk image, a device
//! or an endless pipe.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// Reads a whole file of at most `bytes_max` bytes. `what` names its content, as in "a scenario".
pub fn read_file(path: &Path, what: &str, bytes_max: u64) -> io::Result<Vec<u8>> {
    read_rest(&File::open(path)?, Vec::new(), what, bytes_max)
}

/// As [`read_file`], for an open file whose first `bytes` have been read already.
pub fn read_rest(file: &File, mut bytes: Vec<u8>, what: &str, bytes_max: u64) -> io::Result<Vec<u8>> {
    // Pipes and devices do not know their size.
    let size = file.metadata()?.len();
    if size <= bytes_max {
        bytes.try_reserve_exact((size as usize).saturating_sub(bytes.len()))?;
        file.take((bytes_max + 1).saturating_sub(bytes.len() as u64)).read_to_end(&mut bytes)?;
        if bytes.len() as u64 <= bytes_max {
            return Ok(bytes);
        }
    }
    let found = if size > bytes_max { format!("{size} bytes") } else { "more".to_owned() };
    let problem = format!("expected {what} of at most {} MiB, found {found}", bytes_max >> 20);
    Err(io::Error::new(io::ErrorKind::FileTooLarge, problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_only_up_to_the_limit() {
        let read = |path: &Path| {
            read_file(path, "a text", 1 << 20).map(|bytes| bytes.len()).map_err(|it| it.to_string())
        };
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        let of_size = |bytes| {
            file.as_file().set_len(bytes).expect("a sparse file");
            read(file.path())
        };
        assert_eq!(of_size(1 << 20), Ok(1 << 20));
        assert_eq!(
            of_size(1 << 30),
            Err("expected a text of at most 1 MiB, found 1073741824 bytes".to_owned())
        );
        assert_eq!(
            read(Path::new("/dev/zero")),
            Err("expected a text of at most 1 MiB, found more".to_owned())
        );
    }
}
