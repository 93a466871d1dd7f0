//! Which crates may depend on which, checked in the manifests.
//!
//! ARCHITECTURE.md has the same map in words. A dependency that contradicts it is found even before
//! it is used.

use std::collections::BTreeSet;

use crate::source::{Finding, Source};

/// The crates of this workspace that each crate may use when it ships. A crate that is not listed
/// may use all.
const MAY_USE: &[(&str, &[&str])] = &[
    ("machine", &[]),
    ("raft", &["machine"]),
    ("estimators", &["machine"]),
    ("kerberos", &["machine"]),
    ("protocols", &["machine", "raft", "estimators", "kerberos"]),
    ("sim", &["machine"]),
    ("guard", &["machine"]),
    ("run", &["machine", "guard", "storage"]),
    ("replicated", &["machine", "raft", "protocols", "run"]),
    ("live", &["machine", "sim", "run", "trial"]),
    ("template", &["machine", "sim", "live"]),
    ("check", &[]),
    ("storage", &[]),
    ("transport", &[]),
    ("test-support", &[]),
    ("trial", &[]),
    ("grpc", &[]),
    ("lrpc", &[]),
    ("api", &[]),
    ("test-cluster", &["test-support", "trial"]),
    ("web", &["machine", "transport"]),
    ("load", &["api", "check"]),
    ("database", &["machine", "raft", "estimators", "storage"]),
    ("available", &["machine", "protocols", "storage", "sim", "check"]),
    ("datadir", &["machine", "storage", "transport", "api", "database"]),
    (
        "server",
        &[
            "machine",
            "raft",
            "estimators",
            "storage",
            "transport",
            "grpc",
            "api",
            "database",
            "datadir",
            "kerberos",
        ],
    ),
    ("lab", &["machine", "guard", "raft", "estimators", "protocols", "sim", "check", "storage", "database"]),
    ("cli-support", &[]),
    ("client", &["cli-support", "api", "grpc", "transport", "kerberos"]),
    ("ntp", &["cli-support", "machine", "protocols", "run"]),
    ("kdc", &["cli-support", "machine", "kerberos", "run", "api", "client", "ctl", "startup"]),
    ("ctl", &["cli-support", "client", "api", "grpc", "check", "load", "trial", "database"]),
    ("backup", &["cli-support", "client", "ctl", "api", "database", "datadir", "storage", "transport"]),
    ("startup", &["cli-support", "client", "transport", "server"]),
    ("proxy", &["cli-support", "client", "ctl", "startup", "transport", "server"]),
    (
        "cluster-pages",
        &["cli-support", "client", "startup", "api", "transport", "server", "web", "machine", "raft"],
    ),
    ("check-pages", &["check", "web"]),
    ("check-cli", &["cli-support", "check", "check-pages"]),
    ("lab-pages", &["lab", "sim", "web"]),
    ("site", &["check-pages", "lab-pages", "sim", "web"]),
    (
        "available-server",
        &["cli-support", "available", "machine", "run", "sim", "storage", "check", "transport", "trial"],
    ),
    ("external", &["machine", "sim", "check"]),
    ("lab-cli", &["cli-support", "check-cli", "external", "lab", "lab-pages", "live", "sim", "web"]),
    ("test-servers", &["api", "grpc", "server", "trial"]),
    ("dev", &["cli-support", "startup", "cluster-pages", "web"]),
    (
        "synod",
        &[
            "cli-support",
            "dev",
            "client",
            "ctl",
            "backup",
            "startup",
            "proxy",
            "cluster-pages",
            "check-cli",
            "lab-cli",
            "available-server",
            "ntp",
            "kdc",
            "database",
            "server",
            "web",
        ],
    ),
    ("torture", &["api", "check", "test-cluster", "load", "test-support", "trial"]),
];
/// Crates that also build without the standard library. The compiler then proves that they reach no
/// clock, disk or network.
const WITHOUT_STD: &[&str] = &["machine", "raft", "estimators", "kerberos", "protocols", "guard"];
/// The crates that cannot take the workspace's lints, because they forbid `unsafe`.
const WITH_OWN_LINTS: &[&str] = &["lrpc", "site", "synod"];
/// The only files that may have `unsafe`.
const WITH_UNSAFE: &[&str] =
    &["lib/lrpc/src/stack.rs", "program/synod/src/allocator.rs", "lab/site/src/lib.rs"];

/// Finds dependencies that break the map. Those of tests and examples are free, since they do not
/// ship.
pub fn forbidden_dependencies(source: &Source) -> Vec<Finding> {
    let Some((name, may_use)) = MAY_USE.iter().find(|(name, _)| package_of(source) == Some(name)) else {
        return Vec::new();
    };
    let table: toml::Table = source.text.parse().unwrap_or_else(|error| panic!("{}: {error}", source.path));
    let used = ours(&table);
    let forbidden = used.iter().filter(|other| !may_use.contains(&other.as_str()));
    forbidden
        .map(|other| {
            let at = source.text.find(&format!("synod-{other}")).unwrap_or(0);
            source.finding(at, format!("{name} must not know {other}: move what it needs, or hand it in"))
        })
        .collect()
}

/// Finds pure crates without `no_std`.
pub fn missing_no_std(source: &Source) -> Vec<Finding> {
    let is_root = WITHOUT_STD.iter().any(|name| source.path == format!("lib/{name}/src/lib.rs"));
    if !is_root
        || source.code.contains("#![no_std]")
        || source.code.contains("#![cfg_attr(not(test), no_std)]")
    {
        return Vec::new();
    }
    vec![
        source
            .finding(0, "this crate is #![no_std] with alloc: the compiler then proves that it does no I/O"),
    ]
}

/// Finds manifests without the workspace's lints.
pub fn missing_lints(source: &Source) -> Vec<Finding> {
    let is_member = package_of(source).is_some() || source.path == "xtask/Cargo.toml";
    let has_own = WITH_OWN_LINTS.iter().any(|name| package_of(source) == Some(name))
        && source.text.contains("unsafe_code = \"deny\"");
    if !is_member || has_own || source.text.contains("[lints]\nworkspace = true") {
        return Vec::new();
    }
    vec![source.finding(0, "a member of the workspace needs `[lints] workspace = true`")]
}

/// Finds `unsafe` outside the files that may have it.
pub fn stray_unsafe(source: &Source) -> Vec<Finding> {
    let found = source.words("unsafe").filter(|_| !WITH_UNSAFE.contains(&source.path.as_str()));
    let files = WITH_UNSAFE.join(", ");
    found.map(|at| source.finding(at, format!("only {files} may have this: use safe code"))).collect()
}

/// The name of the crate whose manifest this is, if it lies in one of the folders of crates.
fn package_of(source: &Source) -> Option<&str> {
    match source.path.split('/').collect::<Vec<_>>()[..] {
        [_, name, "Cargo.toml"] if !["benches", "fuzz"].contains(&name) => Some(name),
        _ => None,
    }
}

/// This workspace's crates in `dependencies` and `build-dependencies`, also those for one platform.
fn ours(table: &toml::Table) -> BTreeSet<String> {
    let mut used = BTreeSet::new();
    for kind in ["dependencies", "build-dependencies"] {
        let names = table.get(kind).and_then(toml::Value::as_table).into_iter().flat_map(toml::Table::keys);
        used.extend(names.filter_map(|name| name.strip_prefix("synod-")).map(str::to_owned));
    }
    let platforms =
        table.get("target").and_then(toml::Value::as_table).into_iter().flat_map(toml::Table::values);
    used.extend(platforms.filter_map(toml::Value::as_table).flat_map(ours));
    used
}

#[test]
fn forbidden_dependencies_are_found() {
    let depending = |name: &str, table: &str| {
        let text = format!("[package]\nname = \"x\"\n[{table}]\nsynod-torture.workspace = true\n");
        forbidden_dependencies(&Source::new(&format!("lib/{name}/Cargo.toml"), &text)).len()
    };
    for (name, _) in MAY_USE {
        assert_eq!(depending(name, "dependencies"), 1, "{name}");
        assert_eq!(depending(name, "target.'cfg(unix)'.dependencies"), 1, "{name}");
        assert_eq!(depending(name, "dev-dependencies"), 0, "{name}");
    }
    assert_eq!(depending("unlisted", "dependencies"), 0);
}

#[test]
fn missing_no_std_is_found() {
    let of = |text| missing_no_std(&Source::new("lib/machine/src/lib.rs", text)).len();
    assert_eq!([of("//! x\n#![no_std]\n"), of("//! #![no_std]\n"), of("")], [0, 1, 1]);
}

#[test]
fn missing_lints_are_found() {
    assert_eq!(missing_lints(&Source::new("lib/a/Cargo.toml", "[package]\n")).len(), 1);
    assert_eq!(missing_lints(&Source::new("lib/a/Cargo.toml", "[lints]\nworkspace = true\n")), []);
}

#[test]
fn stray_unsafe_is_found() {
    let of = |path| stray_unsafe(&Source::new(path, "fn a() { unsafe { b() } }")).len();
    assert_eq!([of("lib/lrpc/src/client.rs"), of(WITH_UNSAFE[0])], [1, 0]);
}
