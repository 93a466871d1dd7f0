//! The server program under test.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::Context as _;

use crate::command;

/// An implementation of the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum ServerKind {
    /// The server of this repository
    Synod,
    /// The etcd in `PATH`, to try the tests themselves on a known server
    Etcd,
}

/// A server program.
#[derive(Clone, Debug)]
pub struct Program {
    /// The kind of server.
    pub kind: ServerKind,
    /// The path is absolute, because members run in other directories and namespaces.
    pub path: PathBuf,
}

impl Program {
    /// The program at `named`, or else the one that is built here or installed.
    pub fn find(kind: ServerKind, named: Option<PathBuf>) -> anyhow::Result<Self> {
        Self::find_or_build(kind, named, "--release")
    }

    /// Like [`Program::find`], but a program that is built here has overflow checks.
    pub fn find_checked(kind: ServerKind, named: Option<PathBuf>) -> anyhow::Result<Self> {
        Self::find_or_build(kind, named, "--profile checked --no-default-features")
    }

    /// Like [`Program::find`], with these flags for `cargo build`.
    pub fn find_or_build(kind: ServerKind, named: Option<PathBuf>, flags: &str) -> anyhow::Result<Self> {
        let path = match (named, kind) {
            (Some(path), _) => path,
            (None, ServerKind::Etcd) => command::find("etcd").context("there is no etcd in PATH")?,
            (None, ServerKind::Synod) => {
                let build = format!("build --package synod --message-format=json-render-diagnostics {flags}");
                let messages = command::output(command::cargo(&build).stderr(Stdio::inherit()))?;
                executable_of(&messages).context("cargo built no program")?
            }
        };
        let path = path.canonicalize().with_context(|| format!("there is no program {}", path.display()))?;
        Ok(Self { kind, path })
    }
}

/// The path of the built program in cargo's messages. Only one is built, so the last one is it.
fn executable_of(messages: &str) -> Option<PathBuf> {
    Some(messages.rsplit_once("\"executable\":\"")?.1.split_once('"')?.0.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_that_was_built_is_found_in_the_messages() {
        let messages = r#"{"executable":null} {"executable":"/t/synod","fresh":true} {"executable":null}"#;
        assert_eq!(executable_of(messages), Some(PathBuf::from("/t/synod")));
        assert_eq!(executable_of("{}"), None);
    }
}
