//! `cargo xtask deb`: makes the Debian package.
//!
//! `program/synod/Cargo.toml` lists its files, and `cargo deb` puts it together. The program itself
//! writes the manual pages and the completion scripts first.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;
use synod_test_cluster::command::{cargo, output, run, words};
use synod_test_cluster::{Program, ServerKind, repository};

/// The scripts' names, by shell.
const COMPLETIONS: [(&str, &str); 3] = [("bash", "synod.bash"), ("zsh", "_synod"), ("fish", "synod.fish")];

/// Make the Debian package, with `cargo deb`
#[derive(clap::Args)]
pub struct Deb {
    /// The program; built from this tree if it is not named
    #[arg(long, value_name = "PROGRAM")]
    program: Option<PathBuf>,
}

impl Deb {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<()> {
        output(&mut cargo("deb --version")).context("`cargo deb` is missing: `cargo install cargo-deb`")?;
        let program = Program::find(ServerKind::Synod, self.program)?;
        // The manifest says `target/release`, which `cargo deb` takes for the real folder.
        let folder = repository::target().join("release/package");
        if folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        fs::create_dir_all(&folder)?;
        write_files(&program.path, &folder)?;
        run(&mut cargo("deb --no-build --package synod"))
    }
}

/// Puts the program, its pages and its scripts into the folder.
fn write_files(program: &Path, folder: &Path) -> anyhow::Result<()> {
    fs::copy(program, folder.join("synod"))?;
    let pages = folder.join("man");
    run(Command::new(program).arg("man").arg(&pages))?;
    run(words("gzip -9 --no-name --recursive").arg(&pages))?;
    for (shell, name) in COMPLETIONS {
        let script = fs::File::create(folder.join(name))?;
        run(Command::new(program).args(["completions", shell]).stdout(script))?;
    }
    Ok(())
}
