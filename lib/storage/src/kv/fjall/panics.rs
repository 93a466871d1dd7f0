//! Turns a panic of fjall, while it opens files, into an error that names them.
//!
//! Catching the panic is not enough. If fjall holds a lock at that moment, its destructor panics
//! again, and the process aborts before the panic reaches the caller. So a panic hook prints the
//! error first. It calls the hook that was there before, and adds nothing to other panics.

use std::{
    cell::RefCell,
    io::{self, Write as _},
    panic::{self, AssertUnwindSafe},
    path::{Path, PathBuf},
    sync::{Once, mpsc},
    thread,
    time::Duration,
};

use super::{KvError, errors::disk_damage};

/// How long a panic waits for its error to be written.
const PRINT_TIME_MAX: Duration = Duration::from_secs(5);

thread_local! {
    /// The file or directory that this thread is opening.
    static OPENING: RefCell<Option<PathBuf>> = const { RefCell::new(None) };
}

/// Runs `open`, which reads `path`, and reports a panic as damage of `path`. Whatever `open` has
/// changed must not be used after a panic.
pub fn catch_panic<T>(path: &Path, open: impl FnOnce() -> T) -> Result<T, KvError> {
    static HOOK: Once = Once::new();
    // A thread that is unwinding may not change the hook.
    if !thread::panicking() {
        HOOK.call_once(install_hook);
    }
    OPENING.set(Some(path.to_owned()));
    let opened = panic::catch_unwind(AssertUnwindSafe(open));
    OPENING.set(None);
    opened.map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        refusal(path, text.or(panic.downcast_ref::<&str>().copied()))
    })
}

fn install_hook() {
    let earlier = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        earlier(panic);
        // Taken, because a second panic only follows from the first.
        if let Ok(Some(path)) = OPENING.try_with(RefCell::take) {
            print(refusal(&path, panic.payload_as_str()));
        }
    }));
}

/// Writes to standard error from another thread, because that output may be blocked.
fn print(error: KvError) {
    let line = error.to_string();
    // Nothing is sent. The wait ends when the thread drops the sender.
    let (printing, printed) = mpsc::channel::<()>();
    let _ = thread::Builder::new().spawn(move || {
        let _ = writeln!(io::stderr(), "{line}");
        drop(printing);
    });
    let _ = printed.recv_timeout(PRINT_TIME_MAX);
}

fn refusal(path: &Path, message: Option<&str>) -> KvError {
    let message = message.unwrap_or("no message");
    disk_damage(path, format!("expected files that the engine can read, found that it panics ({message})"))
}

#[cfg(test)]
mod tests {
    use std::{env, fs, process::Command};

    use super::*;
    use crate::kv::fjall::{FjallOptions, Format, Generation};

    #[test]
    fn a_panic_becomes_an_error_with_path_and_message() {
        let error = catch_panic(Path::new("some/table"), || panic!("out of range")).unwrap_err().to_string();
        assert!(error.starts_with("some/table is damaged") && error.contains("out of range"), "{error}");
    }

    /// `Generation::open` alone does not check the files, so fjall meets the folder.
    #[test]
    fn a_panic_that_aborts_the_process_is_explained_first() {
        const GENERATION: &str = "GENERATION_THAT_ABORTS";
        let format = Format::new(Path::new("unused"), 1, false).into();
        if let Some(path) = env::var_os(GENERATION) {
            let error = Generation::open(path.into(), &FjallOptions::default(), &format).err();
            panic!("expected an abort, found {:?}", error.map(|_| "an error"));
        }
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("generation");
        Generation::open(path.clone(), &FjallOptions::default(), &format).unwrap().keep_files();
        fs::create_dir(path.join("keyspaces/1/tables/folder")).unwrap();
        let output = Command::new("sh")
            .args(["-c", r#"ulimit -c 0; exec "$0" "$@""#])
            .arg(env::current_exe().unwrap())
            .args(["a_panic_that_aborts_the_process_is_explained_first", "--nocapture"])
            .env(GENERATION, &path)
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), None, "expected a signal: {said}");
        assert!(said.contains(&format!("{} is damaged", path.display())), "{said}");
        assert!(said.contains("check the disk"), "{said}");
    }
}
