//! Debian's packages, unpacked without installing them: etcd 3.5, and a foreign C library.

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
        let wanted =
            Wanted { packages: "etcd-server etcd-client", release: Some(RELEASE), architecture: None };
        fetch(&cache, &wanted).context("cannot download Debian's etcd 3.5; name an etcd with --etcd PATH")?;
    }
    Ok(folder)
}

/// The root of the C library's files and of GCC's runtime, for an architecture such as `arm64`.
/// They are downloaded each time, so that they have the newest security updates.
pub fn c_libraries(architecture: &str) -> anyhow::Result<PathBuf> {
    let cache = crate::repository::target().join(format!("libc-{architecture}"));
    if cache.exists() {
        fs::remove_dir_all(&cache)?;
    }
    let wanted = Wanted { packages: "libc6 libgcc-s1", release: None, architecture: Some(architecture) };
    fetch(&cache, &wanted)
        .with_context(|| format!("cannot download Debian's C library for {architecture}"))?;
    Ok(cache.join("unpacked"))
}

/// Packages to download. `None` stands for the system's own release or architecture.
struct Wanted<'a> {
    /// Their names, separated by spaces.
    packages: &'a str,
    release: Option<&'a str>,
    architecture: Option<&'a str>,
}

/// Downloads packages with a copy of the system's sources. Lists and archives go below `cache`, so
/// the system's stay as they are.
fn fetch(cache: &Path, wanted: &Wanted) -> anyhow::Result<()> {
    for folder in ["lists/partial", "cache/archives/partial", "unpacked"] {
        fs::create_dir_all(cache.join(folder))?;
    }
    let sources = SOURCES
        .iter()
        .find(|path| Path::new(path).exists())
        .context("this machine has no list of Debian's sources")?;
    let mut text = fs::read_to_string(sources)?;
    if let Some(release) = wanted.release {
        text = text.replace("bookworm", release);
    }
    let copy = cache.join(Path::new(sources).file_name().context("a path of a file has its name")?);
    fs::write(&copy, text)?;
    let mut options = vec![
        format!("Dir::Etc::sourcelist={}", copy.display()),
        "Dir::Etc::sourceparts=-".to_owned(),
        format!("Dir::State::lists={}", cache.join("lists").display()),
        format!("Dir::Cache={}", cache.join("cache").display()),
    ];
    if let Some(architecture) = wanted.architecture {
        options.push(format!("APT::Architecture={architecture}"));
        options.push(format!("APT::Architectures={architecture}"));
    }
    for line in ["apt-get update", &format!("apt-get download {}", wanted.packages)] {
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
