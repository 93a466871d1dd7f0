//! The processors for which the program is built, and the tools for one that is not this machine's.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;
use synod_test_cluster::command::{cargo, find, run};
use synod_test_cluster::{debian, repository};

use crate::needs::{self, Need};

/// A processor, by its name in Debian and in images.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Architecture {
    Amd64,
    Arm64,
}

/// What it takes to build and run the program on another architecture.
struct CrossTools {
    target: Need,
    compiler: Need,
    emulator: Need,
}

impl Architecture {
    /// That of this machine.
    pub fn own() -> anyhow::Result<Architecture> {
        let own = [Architecture::Amd64, Architecture::Arm64].into_iter().find(|it| it.is_own());
        own.with_context(|| format!("expected Linux on x86_64 or aarch64, found {}", std::env::consts::ARCH))
    }

    /// Whether this machine runs its programs without an emulator.
    pub fn is_own(self) -> bool {
        cfg!(target_os = "linux") && self.machine() == std::env::consts::ARCH
    }

    /// Its name in Debian and in images.
    pub fn name(self) -> &'static str {
        match self {
            Architecture::Amd64 => "amd64",
            Architecture::Arm64 => "arm64",
        }
    }

    /// Its name in Rust and in `uname -m`.
    pub fn machine(self) -> &'static str {
        match self {
            Architecture::Amd64 => "x86_64",
            Architecture::Arm64 => "aarch64",
        }
    }

    /// The path at which its programs expect the dynamic loader, without the first slash.
    pub fn loader(self) -> &'static Path {
        Path::new(match self {
            Architecture::Amd64 => "lib64/ld-linux-x86-64.so.2",
            Architecture::Arm64 => "lib/ld-linux-aarch64.so.1",
        })
    }

    /// What this machine needs to build and run its programs.
    pub fn needs(self) -> Vec<Need> {
        self.cross_tools().map_or(Vec::new(), |tools| vec![tools.target, tools.compiler, tools.emulator])
    }

    /// Builds the program as it is released, and returns its path.
    pub fn build(self) -> anyhow::Result<PathBuf> {
        let mut build = cargo("build --locked --package synod --profile shipped");
        let mut folder = repository::target();
        if let Some(tools) = self.cross_tools() {
            let target = tools.target.name();
            let linker = format!("target.{target}.linker='{}'", tools.compiler.name());
            build.args(["--target", target, "--config", &linker]);
            folder.push(target);
        }
        run(build.current_dir(repository::root()))?;
        Ok(folder.join("shipped/synod"))
    }

    /// The folder with Debian's C library for it. That of a cross compiler gets no security updates.
    pub fn libraries(self) -> anyhow::Result<PathBuf> {
        let root = if self.is_own() { PathBuf::from("/") } else { debian::c_libraries(self.name())? };
        // Debian 13 has moved them below `usr`.
        let folders = ["lib", "usr/lib"].map(|lib| root.join(format!("{lib}/{}-linux-gnu", self.machine())));
        folders.into_iter().find(|folder| folder.join("libc.so.6").exists()).context("there is no C library")
    }

    /// The emulator that runs its programs, unless this machine does.
    pub fn emulator(self) -> anyhow::Result<Option<PathBuf>> {
        let Some(tools) = self.cross_tools() else { return Ok(None) };
        let name = tools.emulator.name();
        find(name).map(Some).with_context(|| format!("{name} is not in PATH"))
    }

    /// A command that runs one of its programs on this machine.
    pub fn command(self, program: &Path) -> anyhow::Result<Command> {
        let Some(emulator) = self.emulator()? else { return Ok(Command::new(program)) };
        let mut command = Command::new(emulator);
        // Debian keeps the libraries of a cross compiler there.
        command.arg("-L").arg(format!("/usr/{}-linux-gnu", self.machine())).arg(program);
        Ok(command)
    }

    fn cross_tools(self) -> Option<CrossTools> {
        match self {
            _ if self.is_own() => None,
            Architecture::Amd64 => Some(CrossTools {
                target: needs::LINUX_AMD64,
                compiler: needs::AMD64_COMPILER,
                emulator: needs::AMD64_EMULATOR,
            }),
            Architecture::Arm64 => Some(CrossTools {
                target: needs::LINUX_ARM64,
                compiler: needs::ARM64_COMPILER,
                emulator: needs::ARM64_EMULATOR,
            }),
        }
    }
}
