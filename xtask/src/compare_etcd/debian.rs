//! Debian's etcd 3.5, unpacked from its packages without installing them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail};

/// The release that has etcd 3.5.
const RELEASE: &str = "trixie";
const SOURCES: &[&str] = &["/etc/apt/sources.list.d/debian.sources", "/etc/apt/sources.list"];
const PACKAGES: [&str; 2] = ["etcd-server", "etcd-client"];

/// The server's path. Downloads it the first time.
pub fn etcd() -> anyhow::Result<PathBuf> {
    Ok(folder()?.join("etcd"))
}

/// The folder with etcd, etcdctl and etcdutl. Downloads them the first time.
pub fn folder() -> anyhow::Result<PathBuf> {
    let cache = crate::repository::target().join("etcd-3.5");
    let folder = cache.join("unpacked/usr/bin");
    if !["etcd", "etcdctl"].iter().all(|program| folder.join(program).exists()) {
        fetch(&cache).context("Debian's etcd 3.5 cannot be fetched; name an etcd with --etcd PATH")?;
    }
    Ok(folder)
}

/// Downloads the packages with a copy of the system's sources for the other release. Lists and
/// archives go below `cache`, so the system's stay as they are.
fn fetch(cache: &Path) -> anyhow::Result<()> {
    for folder in ["lists/partial", "cache/archives/partial", "unpacked"] {
        fs::create_dir_all(cache.join(folder))?;
    }
    let sources =
        SOURCES.iter().find(|path| Path::new(path).exists()).context("no sources of Debian's are here")?;
    let text = fs::read_to_string(sources)?;
    let copy = cache.join(Path::new(sources).file_name().context("a path of a file has its name")?);
    fs::write(&copy, text.replace("bookworm", RELEASE))?;
    let options = [
        format!("Dir::Etc::sourcelist={}", copy.display()),
        "Dir::Etc::sourceparts=-".to_owned(),
        format!("Dir::State::lists={}", cache.join("lists").display()),
        format!("Dir::Cache={}", cache.join("cache").display()),
    ];
    for words in [&["update"][..], &["download", PACKAGES[0], PACKAGES[1]]] {
        let mut apt = Command::new("apt-get");
        apt.current_dir(cache).args(options.iter().flat_map(|option| ["-o", option])).args(words);
        succeed(&mut apt)?;
    }
    for entry in fs::read_dir(cache)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "deb") {
            succeed(Command::new("dpkg").arg("-x").arg(path).arg(cache.join("unpacked")))?;
        }
    }
    Ok(())
}

fn succeed(command: &mut Command) -> anyhow::Result<()> {
    let status = command.stdout(Stdio::null()).status()?;
    if status.success() { Ok(()) } else { bail!("{:?} ended with {status}", command.get_program()) }
}
