//! `cargo xtask dist`: makes the archive and the Debian package, with their checksums.
//!
//! Both have the same files below `usr`. The package adds those of `deploy/debian/`.

mod manual;
mod notices;

use std::env::consts::{ARCH, OS};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;
use synod_test_cluster::command::{find, output, run, words};
use synod_test_cluster::{Program, ServerKind, repository};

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

/// Make the archive and the Debian package in target/dist; as root, also try the package
#[derive(clap::Args)]
pub struct Dist {
    /// The program; built from this tree if it is not named
    #[arg(long, value_name = "PROGRAM")]
    program: Option<PathBuf>,
}

impl Dist {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<()> {
        let program = Program::find(ServerKind::Synod, self.program)?.path;
        let version = output(Command::new(&program).arg("--version"))?;
        let version = version.split_whitespace().last().context("the program prints no version")?;
        let (folder, stage) = (repository::target().join("dist"), tempfile::tempdir()?);
        if folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        fs::create_dir_all(&folder)?;
        write_files(&program, &stage.path().join("usr"))?;
        run(words("chmod -R u=rwX,go=rX").arg(stage.path()))?;

        let name = format!("synod-{version}-{OS}-{ARCH}");
        let mut tar = words(&format!("tar --owner=0 --group=0 --sort=name --transform=s/^usr/{name}/ -czf"));
        run(tar.arg(folder.join(format!("{name}.tar.gz"))).arg("usr").current_dir(&stage))?;
        let package = find("dpkg-deb").map(|_| make_package(stage.path(), version, &folder)).transpose()?;
        let sums = output(words("sh -c").arg("sha256sum *").current_dir(&folder))?;
        fs::write(folder.join("SHA256SUMS"), &sums)?;
        print!("{} has these files:\n{sums}", folder.display());
        match package {
            None => println!("There is no Debian package, because dpkg-deb is missing."),
            Some(package) if rustix::process::geteuid().is_root() => {
                run(Command::new(std::env::current_exe()?).args(["new-cluster", "--package"]).arg(package))?
            }
            Some(_) => println!("The package was not tried, because that needs root."),
        }
        Ok(())
    }
}

/// Writes the program, its pages, its scripts and its manual below `prefix`.
fn write_files(program: &Path, prefix: &Path) -> anyhow::Result<()> {
    write(&prefix.join("bin/synod"), &fs::read(program)?, 0o755)?;
    run(words("strip").arg(prefix.join("bin/synod")))?;
    let pages = prefix.join("share/man/man1");
    run(Command::new(program).arg("man").arg(&pages))?;
    run(words("gzip -9 --no-name --recursive").arg(&pages))?;
    for (shell, name) in COMPLETIONS {
        write(
            &prefix.join(name),
            output(Command::new(program).args(["completions", shell]))?.as_bytes(),
            0o644,
        )?;
    }
    let documents = prefix.join("share/doc/synod");
    manual::files()?.iter().try_for_each(|(name, content)| write(&documents.join(name), content, 0o644))?;
    write(&documents.join("NOTICES"), notices::text()?.as_bytes(), 0o644)
}

/// Adds Debian's files to `stage`, and packs it into `folder`. Returns the package's path.
fn make_package(stage: &Path, version: &str, folder: &Path) -> anyhow::Result<PathBuf> {
    let debian = repository::root().join("deploy/debian");
    for (name, place, mode) in DEBIAN {
        write(&stage.join(place), &fs::read(debian.join(name))?, mode)?;
    }
    let last_word = |command: &mut Command| {
        anyhow::Ok(output(command)?.split_whitespace().last().unwrap_or_default().to_owned())
    };
    let architecture = last_word(&mut words("dpkg --print-architecture"))?;
    let control = fs::read_to_string(debian.join("control"))?
        .replace("@VERSION@", version)
        .replace("@ARCHITECTURE@", &architecture)
        .replace("@LIBC@", &last_word(&mut words("getconf GNU_LIBC_VERSION"))?);
    write(&stage.join("DEBIAN/control"), control.as_bytes(), 0o644)?;
    write(&stage.join("DEBIAN/conffiles"), b"/etc/default/synod\n", 0o644)?;
    run(words("chmod -R u=rwX,go=rX").arg(stage))?;
    let package = folder.join(format!("synod_{version}-1_{architecture}.deb"));
    output(words("dpkg-deb --root-owner-group -Zgzip --build").arg(stage).arg(&package))?;
    Ok(package)
}

fn write(path: &Path, content: &[u8], mode: u32) -> anyhow::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(path, content).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(fs::set_permissions(path, fs::Permissions::from_mode(mode))?)
}
