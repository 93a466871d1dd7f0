//! Debian's etcd 3.5, unpacked from its packages without installing them.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use crate::command::{output, words};

/// The release that has etcd 3.5.
const RELEASE: &str = "trixie";
const SOURCES: &[&str] = &["/etc/apt/sources.list.d/debian.sources", "/etc/apt/sources.list"];

/// The folder with etcd, etcdctl and etcdutl. Downloads them the first time.
pub fn folder() -> anyhow::Result<PathBuf> {
    let cache = crate::repository::target().join("etcd-3.5");
    let folder = cache.join("unpacked/usr/bin");
    if !["etcd", "etcdctl"].iter().all(|program| folder.join(program).exists()) {
        fetch(&cache).context("cannot download Debian's etcd 3.5; name an etcd with --etcd PATH")?;
    }
    Ok(folder)
}

/// Downloads the packages with a copy of the system's sources for the other release. Lists and
/// archives go below `cache`, so the system's stay as they are.
fn fetch(cache: &Path) -> anyhow::Result<()> {
    for folder in ["lists/partial", "cache/archives/partial", "unpacked"] {
        fs::create_dir_all(cache.join(folder))?;
    }
    let sources = SOURCES
        .iter()
        .find(|path| Path::new(path).exists())
        .context("this machine has no list of Debian's sources")?;
    let text = fs::read_to_string(sources)?;
    let copy = cache.join(Path::new(sources).file_name().context("a path of a file has its name")?);
    fs::write(&copy, text.replace("bookworm", RELEASE))?;
    let options = [
        format!("Dir::Etc::sourcelist={}", copy.display()),
        "Dir::Etc::sourceparts=-".to_owned(),
        format!("Dir::State::lists={}", cache.join("lists").display()),
        format!("Dir::Cache={}", cache.join("cache").display()),
    ];
    for line in ["apt-get update", "apt-get download etcd-server etcd-client"] {
        output(words(line).current_dir(cache).args(options.iter().flat_map(|option| ["-o", option])))?;
    }
    for entry in fs::read_dir(cache)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "deb") {
            output(words("dpkg -x").arg(path).arg(cache.join("unpacked")))?;
        }
    }
    Ok(())
}
