//! `cargo xtask dist`: makes the archive, the Debian package and the image, with their checksums.
//!
//! The first two have the same files below `usr`. The package adds those of `deploy/debian/`.

mod architecture;
mod image;
mod image_trial;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;
use synod_test_cluster::command::{find, output, run, words};
use synod_test_cluster::repository;

use self::architecture::Architecture;
use crate::{manual, needs, notices};

/// The completion scripts, by shell.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "share/bash-completion/completions/synod"),
    ("zsh", "share/zsh/vendor-completions/_synod"),
    ("fish", "share/fish/vendor_completions.d/synod.fish"),
];

/// The files of `deploy/debian/`, with their places in the package and their modes.
const DEBIAN: [(&str, &str, u32); 7] = [
    ("synod.default", "etc/default/synod", 0o644),
    ("synod.service", "usr/lib/systemd/system/synod.service", 0o644),
    ("synod.sysusers", "usr/lib/sysusers.d/synod.conf", 0o644),
    ("copyright", "usr/share/doc/synod/copyright", 0o644),
    ("postinst", "DEBIAN/postinst", 0o755),
    ("prerm", "DEBIAN/prerm", 0o755),
    ("postrm", "DEBIAN/postrm", 0o755),
];

/// Make the archive, the Debian package and the OCI image in target/dist; as root, also try them
#[derive(clap::Args)]
pub struct Dist {
    /// A program for this machine; built from this tree if it is not named
    #[arg(long, value_name = "PROGRAM")]
    program: Option<PathBuf>,
    /// The processors to build for [default: this machine's]
    #[arg(long, value_delimiter = ',', value_name = "NAME", conflicts_with = "program")]
    arch: Vec<Architecture>,
}

/// A built program.
struct Release {
    program: PathBuf,
    version: String,
    architecture: Architecture,
}

impl Dist {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<()> {
        let architectures = if self.arch.is_empty() { vec![Architecture::own()?] } else { self.arch };
        let is_debian = find("dpkg-deb").is_some();
        let is_root = rustix::process::geteuid().is_root();
        let mut needed = Vec::from_iter(architectures.iter().flat_map(|it| it.needs()));
        if is_debian {
            needed.push(needs::AUTHORITIES);
        }
        if is_debian && is_root {
            needed.extend([needs::BUBBLEWRAP, needs::IP, needs::OPENSSL, needs::SYSUSERS, needs::UMOCI]);
        }
        needs::provide(&needed)?;

        let folder = repository::target().join("dist");
        if folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        fs::create_dir_all(&folder)?;
        for architecture in architectures {
            let release = Release::of(architecture, self.program.as_deref())?;
            let stage = tempfile::tempdir()?;
            release.write_files(&stage.path().join("usr"))?;
            release.make_archive(stage.path(), &folder)?;
            if !is_debian {
                continue;
            }
            let image = folder.join(format!("{}.oci.tar", release.name()));
            image::write_archive(&release, &stage.path().join("usr"), &image)?;
            let package = release.make_package(stage.path(), &folder)?;
            if is_root {
                image_trial::run_all(&release, &image)?;
            }
            if is_root && architecture.is_own() {
                run(Command::new(std::env::current_exe()?).args(["new-cluster", "--package"]).arg(package))?;
            }
        }

        let sums = output(words("sh -c").arg("sha256sum *").current_dir(&folder))?;
        fs::write(folder.join("SHA256SUMS"), &sums)?;
        print!("{} has these files:\n{sums}", folder.display());
        if !is_debian {
            println!("There is no package and no image, because they need Debian or a system like it.");
        } else if !is_root {
            println!("The package and the image were not tried, because that needs root.");
        }
        Ok(())
    }
}

impl Release {
    /// Takes the `named` program, or builds one.
    fn of(architecture: Architecture, named: Option<&Path>) -> anyhow::Result<Release> {
        let program = match named {
            Some(path) => {
                path.canonicalize().with_context(|| format!("there is no program {}", path.display()))?
            }
            None => architecture.build()?,
        };
        let version = last_word(architecture.command(&program)?.arg("--version"))?;
        Ok(Release { program, version, architecture })
    }

    /// What the names of the archive and the image begin with.
    fn name(&self) -> String {
        format!("synod-{}-linux-{}", self.version, self.architecture.machine())
    }

    /// Writes the program, its pages, its scripts and its manual below `prefix`.
    fn write_files(&self, prefix: &Path) -> anyhow::Result<()> {
        let synod = || self.architecture.command(&self.program);
        write(&prefix.join("bin/synod"), &fs::read(&self.program)?, 0o755)?;
        if self.architecture.is_own() {
            // A program that was named may have symbols.
            run(words("strip").arg(prefix.join("bin/synod")))?;
        }

        let pages = prefix.join("share/man/man1");
        run(synod()?.arg("man").arg(&pages))?;
        run(words("gzip -9 --no-name --recursive").arg(&pages))?;
        for (shell, name) in COMPLETIONS {
            let script = output(synod()?.args(["completions", shell]))?;
            write(&prefix.join(name), script.as_bytes(), 0o644)?;
        }

        let documents = prefix.join("share/doc/synod");
        for file in manual::files()? {
            write(&documents.join(file.path), &file.content, 0o644)?;
        }
        let target = format!("{}-unknown-linux-gnu", self.architecture.machine());
        let notices = notices::text("The program synod", "synod", &target)?;
        write(&documents.join("NOTICES"), notices.as_bytes(), 0o644)?;
        run(words("chmod -R u=rwX,go=rX").arg(prefix))
    }

    /// Packs the folder `usr` of `stage` into `folder`.
    fn make_archive(&self, stage: &Path, folder: &Path) -> anyhow::Result<()> {
        let name = self.name();
        let mut tar = tar(0);
        tar.arg(format!("--transform=s/^usr/{name}/")).args(["--create", "--gzip", "--file"]);
        run(tar.arg(folder.join(format!("{name}.tar.gz"))).arg("usr").current_dir(stage))
    }

    /// Adds Debian's files to `stage`, and packs it into `folder`. Returns the package's path.
    fn make_package(&self, stage: &Path, folder: &Path) -> anyhow::Result<PathBuf> {
        let debian = repository::root().join("deploy/debian");
        for (name, place, mode) in DEBIAN {
            write(&stage.join(place), &fs::read(debian.join(name))?, mode)?;
        }
        let architecture = self.architecture.name();
        let control = fs::read_to_string(debian.join("control"))?
            .replace("@VERSION@", &self.version)
            .replace("@ARCHITECTURE@", architecture)
            .replace("@LIBC@", &last_word(&mut words("getconf GNU_LIBC_VERSION"))?);
        write(&stage.join("DEBIAN/control"), control.as_bytes(), 0o644)?;
        write(&stage.join("DEBIAN/conffiles"), b"/etc/default/synod\n", 0o644)?;
        run(words("chmod -R u=rwX,go=rX").arg(stage))?;
        let package = folder.join(format!("synod_{}-1_{architecture}.deb", self.version));
        output(words("dpkg-deb --root-owner-group -Zgzip --build").arg(stage).arg(&package))?;
        Ok(package)
    }
}

/// A command of tar that gives all files this user and group.
fn tar(owner: u32) -> Command {
    words(&format!("tar --numeric-owner --owner={owner} --group={owner} --sort=name"))
}

fn last_word(command: &mut Command) -> anyhow::Result<String> {
    let printed = output(command)?;
    Ok(printed.split_whitespace().last().context("expected a version, found no output")?.to_owned())
}

fn write(path: &Path, content: &[u8], mode: u32) -> anyhow::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(path, content).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(fs::set_permissions(path, fs::Permissions::from_mode(mode))?)
}
