//! Reads the files of certificates, keys and revocation lists, up to a limit. A wrong name can be
//! that of a disk image, a device or an endless pipe.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// The size of the largest such file. All authorities of a system take some hundred kilobytes.
const CREDENTIALS_BYTES_MAX: u64 = 32 << 20;

/// Reads a whole file of certificates, keys or revocation lists.
///
/// # Errors
/// The file cannot be read, or has more than 32 MiB.
pub fn read_credentials(path: &Path) -> io::Result<Vec<u8>> {
    let (file, mut bytes) = (File::open(path)?, Vec::new());
    // Pipes and devices do not know their size.
    if file.metadata()?.len() <= CREDENTIALS_BYTES_MAX
        && file.take(CREDENTIALS_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 <= CREDENTIALS_BYTES_MAX
    {
        return Ok(bytes);
    }
    let problem = format!("the file is larger than the limit of {} MiB", CREDENTIALS_BYTES_MAX >> 20);
    Err(io::Error::new(io::ErrorKind::FileTooLarge, problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_huge_or_endless_file_is_refused() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        file.as_file().set_len(CREDENTIALS_BYTES_MAX + 1).expect("a sparse file");
        for path in [file.path(), Path::new("/dev/zero")] {
            let error = read_credentials(path).map(drop).expect_err("too large");
            assert_eq!(error.to_string(), "the file is larger than the limit of 32 MiB");
        }
    }
}
