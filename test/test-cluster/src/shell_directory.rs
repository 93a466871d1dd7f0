//! A temporary directory in which shell scripts run the program under test.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tempfile::TempDir;

/// A directory with links to a program in its folder `bin`. It is removed when this is dropped.
#[derive(Debug)]
pub struct ShellDirectory {
    directory: TempDir,
}

impl ShellDirectory {
    /// Makes the directory, with a link to `program` under each of `names`.
    pub fn new(program: &Path, names: &[&str]) -> anyhow::Result<Self> {
        let directory = TempDir::new()?;
        let links = directory.path().join("bin");
        fs::create_dir(&links)?;
        for name in names {
            symlink(program, links.join(name))?;
        }
        Ok(Self { directory })
    }

    /// The path of the directory itself.
    pub fn root(&self) -> &Path {
        self.directory.path()
    }

    /// The path of a file in it.
    pub fn path(&self, name: &str) -> PathBuf {
        self.root().join(name)
    }

    /// The command `sh FLAGS SCRIPT` in this directory, without input, and with the links first in
    /// its `PATH`. It inherits no other variable, because none of the user's settings may point a
    /// program at a real realm, cluster or proxy.
    pub fn shell(&self, flags: &str, script: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args([flags, script]).current_dir(self.root()).stdin(Stdio::null()).env_clear();
        let inherited = std::env::var("PATH").unwrap_or_default();
        // Debian has its servers in a folder that only root has in `PATH`.
        shell.env("PATH", format!("{}:{inherited}:/usr/sbin", self.path("bin").display()));
        shell
    }
}
