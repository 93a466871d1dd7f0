//! The server program under test.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail};

use super::{Member, Origin};
use crate::etcdctl;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum ServerKind {
    /// This repository's.
    Synod,
    /// The etcd in `PATH`: to try the tests on a server that is known.
    Etcd,
}

#[derive(Clone, Debug)]
pub struct Program {
    kind: ServerKind,
    path: PathBuf,
}

impl Program {
    /// The program at `named`, else the one that is built here or installed.
    pub fn find(kind: ServerKind, named: Option<PathBuf>) -> anyhow::Result<Self> {
        Self::find_or_build(kind, named, &["--release"])
    }

    /// The same, but a program that is built here has overflow checks.
    pub fn find_checked(kind: ServerKind, named: Option<PathBuf>) -> anyhow::Result<Self> {
        Self::find_or_build(kind, named, &["--profile", "checked", "--no-default-features"])
    }

    fn find_or_build(kind: ServerKind, named: Option<PathBuf>, how: &[&str]) -> anyhow::Result<Self> {
        let path = match (named, kind) {
            (Some(path), _) => path,
            (None, ServerKind::Synod) => build_synod(how)?,
            (None, ServerKind::Etcd) => etcdctl::find("etcd").context("there is no etcd in PATH")?,
        };
        // Members run in other directories and namespaces, so the path must be absolute.
        let path = path.canonicalize().with_context(|| format!("there is no program {}", path.display()))?;
        Ok(Self { kind, path })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn kind(&self) -> ServerKind {
        self.kind
    }

    /// The arguments that run a member: etcd's, after `serve` for Synod.
    pub fn serve_arguments(&self, member: &Member, origin: &Origin, token: &str) -> Vec<OsString> {
        let command = (self.kind == ServerKind::Synod).then(|| "serve".into());
        command.into_iter().chain(Self::flags(member, origin, token)).collect()
    }

    /// The flags that describe a member.
    pub fn flags(member: &Member, origin: &Origin, token: &str) -> Vec<OsString> {
        let client = format!("http://{}", member.place.client);
        let peer = format!("http://{}", member.place.peer);
        let advertised_peer = member.place.peer_url();
        let mut arguments: Vec<OsString> = Vec::new();
        let flags = [
            ("--name", member.name.as_str()),
            ("--listen-client-urls", &client),
            ("--advertise-client-urls", &client),
            ("--listen-peer-urls", &peer),
            ("--initial-advertise-peer-urls", &advertised_peer),
            ("--initial-cluster", &origin.initial_cluster),
            ("--initial-cluster-token", token),
            ("--initial-cluster-state", if origin.joined { "existing" } else { "new" }),
        ];
        for (flag, value) in flags {
            arguments.extend([flag.into(), value.into()]);
        }
        arguments.extend(["--data-dir".into(), member.data.clone().into_os_string()]);
        arguments
    }
}

/// Builds `synod` and returns its path.
fn build_synod(how: &[&str]) -> anyhow::Result<PathBuf> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(cargo)
        .args(["build", "--package", "synod", "--message-format=json-render-diagnostics"])
        .args(how)
        .stderr(std::process::Stdio::inherit())
        .output()
        .context("cargo does not run")?;
    if !output.status.success() {
        bail!("the server does not build");
    }
    let messages = String::from_utf8(output.stdout).context("cargo's messages are text")?;
    executable_of(&messages).context("cargo built no program named synod")
}

/// The path of the built program in cargo's messages. Only one is built, so the last one is it.
fn executable_of(messages: &str) -> Option<PathBuf> {
    const FIELD: &str = "\"executable\":\"";
    messages.lines().rev().find_map(|line| {
        let rest = &line[line.find(FIELD)? + FIELD.len()..];
        Some(PathBuf::from(&rest[..rest.find('"')?]))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_that_was_built_is_found_in_the_messages() {
        let messages = "{\"reason\":\"compiler-artifact\",\"executable\":null}\n\
                        {\"reason\":\"compiler-artifact\",\"executable\":\"/t/release/synod\",\"fresh\":true}\n\
                        {\"reason\":\"build-finished\",\"success\":true}\n";
        assert_eq!(executable_of(messages), Some(PathBuf::from("/t/release/synod")));
        assert_eq!(executable_of("{}"), None);
    }
}
