//! The programs and targets that checks need beside Rust's own tools, and where each comes from.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use synod_test_cluster::command::{cargo, output, run, words};

/// Something that a machine may lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Need {
    /// The program or the target.
    name: &'static str,
    /// A shell command that succeeds if it is there. Without one, `name` must be in `PATH`.
    probe: Option<&'static str>,
    source: Source,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    /// A package of Debian.
    Debian(&'static str),
    /// A crate with its version, and any further flags of `cargo install`.
    Cargo(&'static str),
    /// rustup has the standard library of this target.
    Rustup,
    /// Advice for a person.
    ByHand(&'static str),
}

const fn debian(name: &'static str, package: &'static str) -> Need {
    Need { name, probe: None, source: Source::Debian(package) }
}

const fn target(name: &'static str) -> Need {
    Need { name, probe: None, source: Source::Rustup }
}

pub const BUBBLEWRAP: Need = debian("bwrap", "bubblewrap");
pub const CHRONY: Need = debian("chronyd", "chrony");
pub const CURL: Need = debian("curl", "curl");
pub const CXX: Need = debian("c++", "g++");
pub const ETCD: Need = debian("etcd", "etcd-server");
pub const ETCDCTL: Need = debian("etcdctl", "etcd-client");
pub const FAKETIME: Need = debian("faketime", "faketime");
pub const GSS_SAMPLES: Need = debian("gss-client", "krb5-gss-samples");
pub const IP: Need = debian("ip", "iproute2");
pub const JAVA: Need = debian("javac", "default-jdk-headless");
pub const KADMIN: Need = debian("kadmin.local", "krb5-admin-server");
pub const KDC: Need = debian("krb5kdc", "krb5-kdc");
pub const KINIT: Need = debian("kinit", "krb5-user");
pub const MKFS: Need = debian("mkfs.ext4", "e2fsprogs");
pub const OPENSSL: Need = debian("openssl", "openssl");
pub const STRACE: Need = debian("strace", "strace");
pub const SYSUSERS: Need = debian("systemd-sysusers", "systemd");
pub const UMOCI: Need = debian("umoci", "umoci");

/// The programs that a step does not get unless it declares them.
const WITHHELD: [Need; 20] = [
    BUBBLEWRAP,
    CHROMIUM,
    CHRONY,
    CURL,
    CXX,
    ETCD,
    ETCDCTL,
    FAKETIME,
    GSS_SAMPLES,
    IP,
    JAVA,
    KADMIN,
    KDC,
    KINIT,
    MDBOOK,
    MKFS,
    OPENSSL,
    STRACE,
    SYSUSERS,
    UMOCI,
];

pub const AUTHORITIES: Need = Need {
    probe: Some("test -d /usr/share/ca-certificates/mozilla"),
    ..debian("ca-certificates", "ca-certificates")
};
pub const CHROMIUM: Need = Need {
    probe: Some("command -v chromium || command -v chromium-browser || command -v google-chrome"),
    ..debian("chromium", "chromium")
};
pub const PYTHON: Need =
    Need { probe: Some("python3 -c 'import ensurepip'"), ..debian("Python with venv", "python3-venv") };
pub const NODE: Need = Need {
    name: "Node.js 26 with npm",
    probe: Some("command -v npm && node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)'"),
    source: Source::ByHand("install it from nodejs.org, since Debian's is too old"),
};
pub const S3_SERVER: Need = Need {
    name: "weed",
    probe: Some("command -v weed || command -v micromamba"),
    source: Source::ByHand("install SeaweedFS, or micromamba, with which the test fetches it"),
};
/// For the steps that download the packages of another Debian release, and do not install them.
pub const APT: Need = Need {
    name: "apt-get",
    probe: Some("command -v apt-get && command -v dpkg-deb"),
    source: Source::ByHand("use Debian, from whose archive etcd 3.5 is downloaded"),
};
/// The version must support the rustdoc format of the toolchain.
pub const SEMVER_CHECKS: Need = Need {
    name: "cargo-semver-checks",
    probe: Some("cargo semver-checks --version"),
    source: Source::Cargo("cargo-semver-checks@0.51.0 --no-default-features"),
};
pub const CARGO_DENY: Need =
    Need { name: "cargo-deny", probe: None, source: Source::Cargo("cargo-deny@0.22.3") };
pub const MDBOOK: Need = Need { name: "mdbook", probe: None, source: Source::Cargo("mdbook@0.5.4") };

pub const LINUX_ARM64: Need = target("aarch64-unknown-linux-gnu");
pub const MACOS_ARM64: Need = target("aarch64-apple-darwin");
pub const WASM: Need = target("wasm32-unknown-unknown");
pub const LINUX_AMD64: Need = target("x86_64-unknown-linux-gnu");

pub const ARM64_COMPILER: Need = debian("aarch64-linux-gnu-gcc", "crossbuild-essential-arm64");
pub const ARM64_EMULATOR: Need = debian("qemu-aarch64-static", "qemu-user-static");
pub const AMD64_COMPILER: Need = debian("x86_64-linux-gnu-gcc", "crossbuild-essential-amd64");
pub const AMD64_EMULATOR: Need = debian("qemu-x86_64-static", "qemu-user-static");

impl Need {
    /// The program's or the target's name.
    pub fn name(&self) -> &'static str {
        self.name
    }

    fn is_met(&self) -> bool {
        let probe = match (self.probe, self.source) {
            (Some(probe), _) => probe.to_owned(),
            (None, Source::Rustup) => {
                format!("test -d \"$(rustc --print target-libdir --target {})\"", self.name)
            }
            (None, _) => format!("command -v {}", self.name),
        };
        output(Command::new("sh").args(["-c", &probe]).env("PATH", search_path())).is_ok()
    }

    fn advice(&self) -> String {
        let action = match self.source {
            Source::Debian(package) => format!("install Debian's package {package}"),
            Source::Cargo(package) => format!("run `cargo install --locked {package}`"),
            Source::Rustup => format!("run `rustup target add {}`", self.name),
            Source::ByHand(advice) => advice.to_owned(),
        };
        format!("{} is missing: {action}", self.name)
    }
}

/// Installs what is missing if `CI=true` allows that, and then [checks](check) the needs.
pub fn provide(needs: &[Need]) -> anyhow::Result<()> {
    if std::env::var_os("CI").is_some_and(|value| value == "true") {
        install(&missing(needs));
    }
    check(needs)
}

/// Fails with advice for each need that is not met.
pub fn check(needs: &[Need]) -> anyhow::Result<()> {
    let advice = Vec::from_iter(missing(needs).iter().map(Need::advice));
    ensure!(advice.is_empty(), "{}", advice.join("\n"));
    Ok(())
}

fn missing(needs: &[Need]) -> BTreeSet<Need> {
    let mut missing = BTreeSet::from_iter(needs.iter().copied());
    missing.retain(|need| !need.is_met());
    missing
}

/// Goes on after a failure, which the check then reports as a missing need.
fn install(needs: &BTreeSet<Need>) {
    let mut packages = Vec::new();
    let mut commands = Vec::new();
    for need in needs {
        match need.source {
            Source::Debian(package) => packages.push(package),
            Source::Cargo(package) => commands.push(cargo(&format!("install --quiet --locked {package}"))),
            Source::Rustup => commands.push(words(&format!("rustup target add {}", need.name))),
            Source::ByHand(_) => continue,
        }
        println!("installing {}", need.name);
    }
    if !packages.is_empty() {
        let sudo = if rustix::process::geteuid().is_root() { "" } else { "sudo" };
        let apt = format!("{sudo} env DEBIAN_FRONTEND=noninteractive apt-get -qq");
        let mut install = words(&format!("{apt} install -y --no-install-recommends"));
        install.args(packages).stdout(Stdio::null());
        commands.extend([words(&format!("{apt} update")), install]);
    }
    for command in &mut commands {
        if let Err(error) = run(command) {
            println!("{error:#}");
        }
    }
}

/// `PATH`, with the folder in which Debian keeps servers.
fn search_path() -> OsString {
    let mut path = std::env::var_os("PATH").unwrap_or_default();
    path.push(":/usr/sbin");
    path
}

/// A `PATH` in which only the `declared` ones of the optional programs work. So a step that has
/// forgotten one fails on every machine, and not only on a bare one. `folder` gets the stand-ins.
pub fn path_with_only(declared: &[Need], folder: &Path) -> anyhow::Result<OsString> {
    for need in WITHHELD.iter().filter(|need| !declared.contains(need)) {
        let name = need.name;
        let script = format!(
            "#!/bin/sh\necho 'add {name} to the needs of this step in xtask/src/ci/steps.rs' >&2\nexit 127\n"
        );
        let stand_in = folder.join(name);
        fs::write(&stand_in, script)?;
        fs::set_permissions(&stand_in, fs::Permissions::from_mode(0o755))?;
    }
    let rest = search_path();
    let folders = std::iter::once(PathBuf::from(folder)).chain(std::env::split_paths(&rest));
    std::env::join_paths(folders).context("the temporary folder has a colon in its name")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_program_is_named_with_its_source() {
        let needs = [debian("sh", "dash"), debian("no-such-program", "its-package")];
        let error = check(&needs).unwrap_err().to_string();
        assert_eq!(error, "no-such-program is missing: install Debian's package its-package");
    }

    #[test]
    fn a_step_gets_only_the_programs_that_it_declares() {
        let folder = tempfile::tempdir().unwrap();
        let path = path_with_only(&[OPENSSL], folder.path()).unwrap();
        let error = output(words("sh -c curl").env("PATH", path)).unwrap_err().to_string();
        assert!(error.contains("add curl to the needs"), "{error}");
        assert!(!folder.path().join("openssl").exists());
    }
}
