//! Writes an image in the layout of the Open Container Initiative, without a container engine.
//!
//! Its one layer has the program, the system's libraries that it needs, and the public certificate
//! authorities. There is no shell. The user and the folders are those of `deploy/Dockerfile`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::Context as _;
use serde_json::{Value, json};
use synod_test_cluster::command::{output, run, words};

use super::{Release, tar, write};

/// The user and the group of the program.
const USER: u32 = 65532;
/// The working directory, which has the default data directory. A new volume gets its owner.
/// Group 0 may write there too, because some platforms choose any user in that group.
const DATA: &str = "var/lib/synod";
/// A backup in S3 needs these.
pub(super) const AUTHORITIES: &str = "etc/ssl/certs/ca-certificates.crt";
/// The public authorities. The host's own bundle may also have private ones, such as a proxy's.
const PUBLIC_AUTHORITIES: &str = "/usr/share/ca-certificates/mozilla";
/// Links with the names of etcd's programs, at the same paths as in etcd's image.
const ETCD_PROGRAMS: [&str; 3] = ["usr/local/bin/etcd", "usr/local/bin/etcdctl", "usr/local/bin/etcdutl"];
/// Debian's packages from which the image has files, and whose terms go with it.
const PACKAGES: [&str; 3] = ["libc6", "libgcc-s1", "ca-certificates"];
/// The licences to which those terms refer.
const LICENCES: [&str; 3] = ["GPL-2", "GPL-3", "LGPL-2.1"];

/// Writes the image as one archive. `installed` is the folder `usr` of the packages.
pub fn write_archive(release: &Release, installed: &Path, archive: &Path) -> anyhow::Result<()> {
    let scratch = tempfile::tempdir()?;
    let root = scratch.path().join("root");
    let layer = scratch.path().join("layer.tar");
    let layout = scratch.path().join("layout");
    write_root(release, installed, &root)?;
    write_layer(&root, &layer)?;

    let configuration = json!({
        "architecture": release.architecture.name(),
        "os": "linux",
        "config": {
            "User": format!("{USER}:{USER}"),
            "Entrypoint": ["synod"],
            "Env": ["PATH=/usr/local/bin:/usr/bin", "LD_LIBRARY_PATH=/lib"],
            "WorkingDir": format!("/{DATA}"),
            "Labels": { "org.opencontainers.image.version": release.version },
        },
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{}", sha256(&layer)?)] },
    });
    run(words("gzip --no-name").arg(&layer))?;
    let layer = Blob::add(&layout, "layer.v1.tar+gzip", &fs::read(layer.with_added_extension("gz"))?)?;
    let configuration = Blob::add(&layout, "config.v1+json", configuration.to_string().as_bytes())?;
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": media_type("manifest.v1+json"),
        "config": configuration.descriptor(),
        "layers": [layer.descriptor()],
    });
    let manifest = Blob::add(&layout, "manifest.v1+json", manifest.to_string().as_bytes())?;

    let name = format!("synod:{}", release.version);
    let mut listed = manifest.descriptor();
    listed["platform"] = json!({ "architecture": release.architecture.name(), "os": "linux" });
    listed["annotations"] = json!({
        "org.opencontainers.image.ref.name": release.version,
        // containerd takes the name from here, in the form to which Kubernetes expands `name`.
        "io.containerd.image.name": format!("docker.io/library/{name}"),
    });
    let write_json =
        |file: &str, value: Value| write(&layout.join(file), value.to_string().as_bytes(), 0o644);
    write_json("oci-layout", json!({ "imageLayoutVersion": "1.0.0" }))?;
    write_json("index.json", json!({ "schemaVersion": 2, "manifests": [listed] }))?;
    // `docker load` reads this file.
    let for_docker = json!({ "Config": configuration.path(), "RepoTags": [name], "Layers": [layer.path()] });
    write_json("manifest.json", json!([for_docker]))?;
    let files = ["oci-layout", "index.json", "manifest.json", "blobs"];
    run(tar(0).arg("--create").arg("--file").arg(archive).args(files).current_dir(&layout))
}

/// Writes the files that a container sees.
fn write_root(release: &Release, installed: &Path, root: &Path) -> anyhow::Result<()> {
    let copy = |from: &Path, to: &Path, mode| {
        let content = fs::read(from).with_context(|| format!("cannot read {}", from.display()))?;
        write(&root.join(to), &content, mode)
    };
    let program = installed.join("bin/synod");
    copy(&program, Path::new("usr/bin/synod"), 0o755)?;
    fs::create_dir_all(root.join("usr/local/bin"))?;
    for link in ETCD_PROGRAMS {
        symlink("../../bin/synod", root.join(link))?;
    }

    let libraries = release.architecture.libraries()?;
    let loader = release.architecture.loader();
    let loader_name = loader.file_name().and_then(|name| name.to_str()).context("the loader has a name")?;
    copy(&libraries.join(loader_name), loader, 0o755)?;
    let dynamic_section = output(words("readelf --dynamic").arg(&program).env("LC_ALL", "C"))?;
    for name in needed_libraries(&dynamic_section).filter(|name| *name != loader_name) {
        copy(&libraries.join(name), &Path::new("lib").join(name), 0o755)?;
    }
    write(&root.join(AUTHORITIES), bundle(Path::new(PUBLIC_AUTHORITIES))?.as_bytes(), 0o644)?;

    for name in ["NOTICES", "LICENSE-APACHE", "LICENSE-MIT"] {
        let file = Path::new("share/doc/synod").join(name);
        copy(&installed.join(&file), &Path::new("usr").join(file), 0o644)?;
    }
    let terms = PACKAGES.map(|package| format!("doc/{package}/copyright"));
    let licences = LICENCES.map(|name| format!("common-licenses/{name}"));
    for name in terms.into_iter().chain(licences) {
        let file = Path::new("usr/share").join(name);
        copy(&Path::new("/").join(&file), &file, 0o644).context("the image is made of Debian's files")?;
    }

    let account = format!("synod:x:{USER}:{USER}::/{DATA}:/nonexistent\n");
    write(&root.join("etc/passwd"), account.as_bytes(), 0o644)?;
    write(&root.join("etc/group"), format!("synod:x:{USER}:\n").as_bytes(), 0o644)?;
    write(&root.join("etc/nsswitch.conf"), b"hosts: files dns\n", 0o644)?;
    for folder in [DATA, "dev", "proc", "tmp"] {
        fs::create_dir_all(root.join(folder))?;
    }
    run(words("chmod -R u=rwX,go=rX").arg(root))?;
    run(words("chmod 775").arg(root.join(DATA)))?;
    run(words("chmod 1777").arg(root.join("tmp")))
}

/// The certificates of a folder as one file, in the order of their names.
fn bundle(folder: &Path) -> anyhow::Result<String> {
    let entries = fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))?;
    let mut files = entries.map(|entry| Ok(entry?.path())).collect::<anyhow::Result<Vec<_>>>()?;
    files.sort();
    let mut bundle = String::new();
    for file in files {
        bundle += fs::read_to_string(file)?.trim_end();
        bundle.push('\n');
    }
    Ok(bundle)
}

/// Packs the files. Only root could change their owners on the disk, so tar sets them.
fn write_layer(root: &Path, layer: &Path) -> anyhow::Result<()> {
    let data = format!("./{DATA}");
    run(tar(0).args(["--exclude", &data, "--create", "--file"]).arg(layer).arg(".").current_dir(root))?;
    run(tar(USER).args(["--group=0", "--append", "--file"]).arg(layer).arg(data).current_dir(root))
}

/// The names of the libraries in the output of `readelf --dynamic`.
fn needed_libraries(dynamic_section: &str) -> impl Iterator<Item = &str> {
    let lines = dynamic_section.lines().filter(|line| line.contains("(NEEDED)"));
    lines.filter_map(|line| line.split_once('[')?.1.strip_suffix(']'))
}

/// A file of an image, which is named after its hash.
struct Blob {
    media_type: String,
    sha256: String,
    bytes: usize,
}

impl Blob {
    fn add(layout: &Path, kind: &str, content: &[u8]) -> anyhow::Result<Blob> {
        let unnamed = layout.join("blobs/sha256/new");
        write(&unnamed, content, 0o644)?;
        let blob = Blob { media_type: media_type(kind), sha256: sha256(&unnamed)?, bytes: content.len() };
        fs::rename(unnamed, layout.join(blob.path()))?;
        Ok(blob)
    }

    fn path(&self) -> String {
        format!("blobs/sha256/{}", self.sha256)
    }

    fn descriptor(&self) -> Value {
        json!({ "mediaType": self.media_type, "digest": format!("sha256:{}", self.sha256), "size": self.bytes })
    }
}

fn media_type(kind: &str) -> String {
    format!("application/vnd.oci.image.{kind}")
}

fn sha256(file: &Path) -> anyhow::Result<String> {
    let line = output(words("sha256sum").stdin(fs::File::open(file)?))?;
    Ok(line.split(' ').next().unwrap_or_default().to_owned())
}

#[test]
fn the_image_has_the_user_and_the_folder_of_the_dockerfile() {
    let dockerfile = include_str!("../../../deploy/Dockerfile");
    assert!(dockerfile.contains(&format!("\nWORKDIR /{DATA}\nUSER {USER}:{USER}\n")));
}

#[test]
fn a_bundle_has_each_certificate_on_lines_of_its_own() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    fs::write(folder.path().join("b.crt"), "second\n")?;
    fs::write(folder.path().join("a.crt"), "first")?;
    assert_eq!(bundle(folder.path())?, "first\nsecond\n");
    Ok(())
}
