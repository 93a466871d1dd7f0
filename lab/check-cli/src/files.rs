//! Opens the files of a history: one file, standard input, or a report of etcd's robustness tests.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

use synod_check::format::{self, EtcdReport, HISTORY_BYTES_MAX, Log};
use synod_cli_support::Failure;
use synod_cli_support::progress::ProgressLine;

/// The file in which etcd's robustness tests save the operations of one client.
const OPERATIONS: &str = "operations.json";

/// Reads the history in these files and folders.
pub fn read(paths: &[PathBuf]) -> Result<Log, Failure> {
    if let [file] = paths
        && !file.is_dir()
    {
        return read_file(file);
    }
    let mut report = EtcdReport::default();
    for path in paths {
        let files = if path.is_dir() { files_of_report(path)? } else { vec![path.clone()] };
        for file in files {
            let folder = file.parent().and_then(Path::file_name).filter(|_| file.ends_with(OPERATIONS));
            let label = folder.or(file.file_name()).unwrap_or_default().to_string_lossy();
            report.add(&label, open(&file)?).map_err(|error| {
                let hint = "only the files of etcd's robustness tests can be checked together";
                Failure::usage(format!("{}: {error}; {hint}", name_of(&file)))
            })?;
        }
    }
    report.finish().map_err(|error| Failure::usage(format!("{}: {error}", name(paths))))
}

/// The name of a history in messages.
pub fn name(paths: &[PathBuf]) -> String {
    match paths {
        [only] => name_of(only),
        _ => format!("{} files", paths.len()),
    }
}

fn name_of(file: &Path) -> String {
    if file.as_os_str() == "-" { "standard input".to_owned() } else { file.display().to_string() }
}

fn read_file(file: &Path) -> Result<Log, Failure> {
    let mut progress = ProgressLine::new();
    let log = format::read(open(file)?, |operations| {
        if progress.is_terminal && progress.is_due() {
            progress.show(&format!("Reading: {operations} operations"));
        }
    });
    progress.clear();
    log.map_err(|error| Failure::usage(format!("{}: {error}", name_of(file))))
}

fn open(file: &Path) -> Result<Box<dyn BufRead>, Failure> {
    if file.as_os_str() == "-" {
        return Ok(Box::new(io::stdin().lock()));
    }
    let opened = File::open(file).map_err(|error| unreadable(file, &error))?;
    // The reader has the same limit, but would reach it only after minutes.
    let bytes = opened.metadata().map_or(0, |metadata| metadata.len());
    if bytes > HISTORY_BYTES_MAX {
        return Err(Failure::usage(format!(
            "{}: expected a history of at most {} GiB, found {bytes} bytes; check a part of it",
            name_of(file),
            HISTORY_BYTES_MAX >> 30
        )));
    }
    Ok(Box::new(BufReader::new(opened)))
}

/// The `operations.json` of a folder and of the folders in it.
fn files_of_report(folder: &Path) -> Result<Vec<PathBuf>, Failure> {
    let mut files = vec![folder.join(OPERATIONS)];
    for entry in folder.read_dir().map_err(|error| unreadable(folder, &error))? {
        files.push(entry.map_err(|error| unreadable(folder, &error))?.path().join(OPERATIONS));
    }
    files.retain(|file| file.is_file());
    files.sort();
    if files.is_empty() {
        return Err(Failure::usage(format!(
            "cannot read {}: expected a history file, or a report of etcd's robustness tests with \
             client-*/{OPERATIONS}, found a folder without them",
            folder.display()
        )));
    }
    Ok(files)
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::usage(format!("cannot read {}: {error}", name_of(path)))
}
