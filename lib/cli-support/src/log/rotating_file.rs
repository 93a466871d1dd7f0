//! A log file that is renamed when it is full: `etcd.log` becomes
//! `etcd-2026-12-21T22-08-41.123.log`, as with etcd.

use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::thread;

use flate2::Compression;
use flate2::write::GzEncoder;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime as _, SystemTime as TimeFormat};

use super::rotation::Rotation;

/// The length of `2026-12-21T22:08:41.123`.
const TIME_LEN: usize = 23;

/// A file to append to, with a limit on its size.
pub struct RotatingFile {
    path: PathBuf,
    rotation: Rotation,
    current: Current,
}

struct Current {
    file: File,
    bytes: u64,
}

impl Current {
    fn open(path: &Path) -> io::Result<Current> {
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        let bytes = file.metadata()?.len();
        Ok(Current { file, bytes })
    }
}

impl RotatingFile {
    /// Appends to the file if it exists.
    pub fn open(path: &Path, rotation: Rotation) -> io::Result<RotatingFile> {
        Ok(RotatingFile { path: path.to_owned(), rotation, current: Current::open(path)? })
    }

    fn rotate(&self) -> io::Result<Current> {
        let mut time = String::new();
        TimeFormat.format_time(&mut Writer::new(&mut time)).map_err(io::Error::other)?;
        let time = time.get(..TIME_LEN).unwrap_or(&time).replace(':', "-");
        let (stem, extension) = parts(&self.path);
        let mut full = self.path.with_file_name(format!("{stem}-{time}{extension}"));
        let mut number = 1;
        while full.exists() {
            number += 1;
            full = self.path.with_file_name(format!("{stem}-{time}-{number:03}{extension}"));
        }
        // On a full disk, the last attempt may have renamed the file without creating the next.
        if self.path.exists() {
            fs::rename(&self.path, &full)?;
        }
        let fresh = Current::open(&self.path)?;
        let (path, rotation) = (self.path.clone(), self.rotation);
        // Compressing takes seconds. Without a thread the next rotation does it.
        let _ = thread::Builder::new().name("synod-rotate".into()).spawn(move || tidy(&path, rotation));
        Ok(fresh)
    }
}

impl Write for RotatingFile {
    /// Appends a line, to a new file if this one would become too large.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if self.current.bytes > 0 && self.current.bytes + line.len() as u64 > self.rotation.bytes_max {
            // If there can be no new file, the old one grows: no line is lost.
            if let Ok(fresh) = self.rotate() {
                self.current = fresh;
            }
        }
        let written = self.current.file.write(line)?;
        self.current.bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// `etcd` and `.log`.
fn parts(path: &Path) -> (String, String) {
    let text = |part: Option<&OsStr>| part.unwrap_or_default().to_string_lossy().into_owned();
    let extension = path.extension().map(|extension| format!(".{}", extension.to_string_lossy()));
    (text(path.file_stem()), extension.unwrap_or_default())
}

/// Deletes and compresses old files. After an error the next rotation tries again.
fn tidy(path: &Path, rotation: Rotation) {
    for (age, old) in old_files(path).into_iter().rev().enumerate() {
        let modified = fs::metadata(&old).and_then(|found| found.modified());
        let is_old = rotation.age_max.is_some_and(|age_max| {
            modified.is_ok_and(|modified| modified.elapsed().is_ok_and(|elapsed| elapsed > age_max))
        });
        if is_old || rotation.files_max.is_some_and(|files_max| age >= files_max) {
            let _ = fs::remove_file(&old);
        } else if rotation.is_compressed && old.extension() != Some(OsStr::new("gz")) {
            let _ = compress(&old);
        }
    }
}

/// The full files of a log, the oldest first.
fn old_files(path: &Path) -> Vec<PathBuf> {
    let (stem, extension) = parts(path);
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let time_in = |name: &str| {
        let name = name.strip_suffix(".gz").unwrap_or(name);
        let time = name.strip_prefix(&stem)?.strip_prefix('-')?.strip_suffix(&extension)?;
        let is_time = time.len() >= TIME_LEN && time.chars().all(|c| c.is_ascii_digit() || "T-.".contains(c));
        is_time.then(|| time.to_owned())
    };
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut old: Vec<(String, PathBuf)> =
        entries.filter_map(|entry| Some((time_in(entry.file_name().to_str()?)?, entry.path()))).collect();
    old.sort();
    old.into_iter().map(|(_, path)| path).collect()
}

fn compress(path: &Path) -> io::Result<()> {
    let mut name = path.as_os_str().to_owned();
    name.push(".gz");
    let compressed = PathBuf::from(name);
    // The file has a temporary name until it is complete.
    let unfinished = compressed.with_extension("gz-unfinished");
    let mut encoder = GzEncoder::new(File::create(&unfinished)?, Compression::default());
    io::copy(&mut File::open(path)?, &mut encoder)?;
    encoder.finish()?.sync_all()?;
    fs::rename(&unfinished, &compressed)?;
    fs::remove_file(path)
}

#[cfg(test)]
mod tests {

    use flate2::read::GzDecoder;

    use super::*;

    fn read(path: &Path) -> String {
        let mut text = String::new();
        let file = File::open(path).expect("it is listed");
        let is_compressed = path.extension().is_some_and(|extension| extension == "gz");
        let mut file: Box<dyn io::Read> =
            if is_compressed { Box::new(GzDecoder::new(file)) } else { Box::new(file) };
        file.read_to_string(&mut text).expect("text");
        text
    }

    #[test]
    fn full_files_are_renamed_and_no_line_is_lost() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("etcd.log");
        fs::write(&path, "0\n").expect("a log from before");
        fs::write(folder.path().join("etcd-notes.log"), "").expect("another file");
        let rotation = Rotation { bytes_max: 10, age_max: None, files_max: None, is_compressed: false };
        let mut file = RotatingFile::open(&path, rotation).expect("it can be opened");
        for number in 1..=9 {
            file.write_all(format!("{number}\n").as_bytes()).expect("written");
        }
        file.write_all(b"a line longer than the limit\n").expect("written");
        file.write_all(b"10\n").expect("written");
        let old = old_files(&path);
        let texts: Vec<String> = old.iter().chain([&path]).map(|path| read(path)).collect();
        assert_eq!(texts, ["0\n1\n2\n3\n4\n", "5\n6\n7\n8\n9\n", "a line longer than the limit\n", "10\n"]);

        let rotation = Rotation { files_max: Some(2), is_compressed: true, ..rotation };
        tidy(&path, rotation);
        tidy(&path, rotation);
        let left = old_files(&path);
        let texts: Vec<String> = left.iter().map(|path| read(path)).collect();
        assert_eq!(texts, ["5\n6\n7\n8\n9\n", "a line longer than the limit\n"], "{left:?}");
        assert!(left.iter().all(|path| path.extension() == Some(OsStr::new("gz"))), "{left:?}");
        assert!(folder.path().join("etcd-notes.log").exists(), "another file was deleted");
    }
}
