//! The steps, with their lanes, the programs that they need, and the files that they depend on.

use crate::needs::{
    APT, AUTHORITIES, BUBBLEWRAP, CARGO_DENY, CHROMIUM, CHRONY, CURL, CXX, ETCD, ETCDCTL, FAKETIME,
    GSS_SAMPLES, IP, JAVA, KADMIN, KDC, KINIT, LINUX_ARM64, MACOS_ARM64, MDBOOK, MKFS, NODE, Need, OPENSSL,
    PYTHON, S3_SERVER, SEMVER_CHECKS, STRACE, SYSUSERS, UMOCI, WASM,
};

/// Placeholder for the path of `synod` in a step's command.
pub const PROGRAM: &str = "<synod>";

/// The steps of a lane run one after the other, and beside those of the other lanes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// It begins at once, and builds the programs. The other lanes wait for that.
    Tests,
    /// Its steps start real processes, and mostly wait for them.
    Processes,
    /// Its steps only compute. They have the lowest priority, so they take the time that is left.
    Computing,
    /// Its steps need the machine for themselves, so it begins when the others have ended.
    Last,
}

/// One check.
pub struct Step {
    pub name: &'static str,
    pub lane: Lane,
    /// A bound for hangs. It includes the time that the other lanes take from the step.
    pub minutes_max: u64,
    pub what: &'static str,
    /// The command line. The programs `xtask`, `torture` and `synod` are those that the step `test`
    /// has built, and [`PROGRAM`] stands for the path of `synod`.
    pub command: &'static str,
    /// What the command needs beside Rust's tools, a C compiler and those of every Linux.
    pub needs: &'static [Need],
    /// If there are any, the short form has the step only when a changed path contains one of them.
    pub paths: &'static [&'static str],
}

const fn step(lane: Lane, name: &'static str, minutes_max: u64, what: &'static str) -> Step {
    Step { name, lane, minutes_max, what, command: "", needs: &[], paths: &[] }
}

impl Step {
    const fn runs(self, command: &'static str) -> Step {
        Step { command, ..self }
    }

    const fn needs(self, needs: &'static [Need]) -> Step {
        Step { needs, ..self }
    }

    const fn after_changes(self, paths: &'static [&'static str]) -> Step {
        Step { paths, ..self }
    }
}

use Lane::{Computing, Last, Processes, Tests};

pub const STEPS: &[Step] = &[
    step(Tests, "format", 2, "the code is formatted").runs("cargo fmt --all --check"),
    step(Tests, "test", 55, "the tests pass, including the tidy rules").runs("cargo test --workspace"),
    step(Tests, "slow", 120, "every planted bug is found, and the other slow tests pass")
        .runs("cargo test --workspace --tests --no-fail-fast -- --ignored")
        .needs(&[CURL, NODE, PYTHON, S3_SERVER])
        .after_changes(&[
            "lib/machine/",
            "lib/raft/",
            "lib/estimators/",
            "lib/protocols/",
            "lib/kerberos/",
            "lib/sim/",
            "lib/check/",
            "lib/storage/",
            "lab/lab",
            "lib/guard/",
            "lib/run/",
            "lib/live/",
            "lib/trial/",
            "lab/check-",
            "available",
            "database/database/",
            "database/datadir/",
            "test/template/",
            "lib/cli-support/",
            "database/server/",
            "program/",
            "Cargo.lock",
        ]),
    step(Computing, "lint", 40, "clippy has no warnings")
        .runs("cargo clippy --workspace --all-targets -- -D warnings"),
    step(Computing, "simulate", 40, "simulated runs repeat exactly, and reveal no bug")
        .runs("synod lab hunt database --seed 1000 --runs 50"),
    step(Computing, "small", 40, "the program builds without the laboratory")
        .runs("cargo clippy -p synod --no-default-features -- -D warnings")
        .after_changes(&["program/synod/", "Cargo.toml"]),
    step(Computing, "generate", 40, "the API's code matches its protocol files")
        .runs("xtask generate --check")
        .after_changes(&["database/api/", "generate/"]),
    step(Computing, "docs", 40, "the documentation of the crates has no dead links")
        .runs("env RUSTDOCFLAGS=-Dwarnings cargo doc --workspace --no-deps --lib --keep-going")
        .after_changes(&["lib/", "database/", "lab/"]),
    step(Computing, "outside", 40, "the fuzz targets and the benchmarks compile")
        .runs("xtask compile outside")
        .needs(&[CXX])
        .after_changes(&["test/fuzz/", "test/benches/", "lib/", "database/"]),
    step(Computing, "targets", 40, "the program compiles for arm64, with Linux and macOS")
        .runs("xtask compile targets")
        .needs(&[LINUX_ARM64, MACOS_ARM64])
        .after_changes(&["Cargo.lock", "xtask/src/compile.rs", "lib/", "database/", "lab/", "program/"]),
    step(Computing, "packages", 60, "each crate builds from its package")
        .runs("xtask compile packages")
        .after_changes(&["Cargo.toml", "build.rs"]),
    step(Computing, "api", 90, "the crates have every released item")
        .runs("xtask released --program <synod>")
        .needs(&[SEMVER_CHECKS])
        .after_changes(&["xtask/src/released/", "lib/", "database/", "lab/lab/", "lab/available/"]),
    step(Processes, "types", 5, "the scripts of the pages match their types")
        .runs("xtask browser --types")
        .needs(&[NODE]),
    step(Processes, "scripts", 8, "the linters and mypy accept the scripts")
        .runs("xtask scripts")
        .needs(&[NODE, PYTHON]),
    step(Processes, "deny", 8, "the dependencies have allowed licences and sources")
        .runs("cargo deny --log-level error check bans licenses sources")
        .needs(&[CARGO_DENY])
        .after_changes(&["Cargo.lock", "deny.toml"]),
    step(Processes, "advisories", 8, "no dependency has an advisory in RustSec's database")
        .runs("cargo deny --log-level error check advisories")
        .needs(&[CARGO_DENY])
        .after_changes(&["Cargo.lock", "deny.toml"]),
    step(Processes, "released", 2, "all released flags exist")
        .runs("xtask released --commands-only --program <synod>"),
    step(Processes, "interop", 6, "etcdctl gets the same results as from etcd")
        .runs("xtask interop --short --suites none --program <synod>")
        .needs(&[ETCD, ETCDCTL]),
    step(Processes, "clients", 25, "the test suites of public etcd clients pass")
        .runs("xtask interop --short --program <synod>")
        .needs(&[ETCD, ETCDCTL, IP, PYTHON])
        .after_changes(&["database/", "lib/grpc/", "lib/storage/", "xtask/src/interop/"]),
    step(Processes, "torture", 8, "real faults lose no write")
        .runs("torture torture --short --backup --program <synod>")
        .needs(&[IP, MKFS, STRACE])
        .after_changes(&[
            "database/",
            "lib/raft/",
            "lib/storage/",
            "lib/transport/",
            "lib/grpc/",
            "lib/trial/",
            "test/test-cluster/",
            "test/torture/",
        ]),
    step(Processes, "services", 6, "chrony, MIT Kerberos and Java agree with ours")
        .runs("xtask services --program <synod>")
        .needs(&[CHRONY, CURL, FAKETIME, GSS_SAMPLES, IP, JAVA, KADMIN, KDC, KINIT])
        .after_changes(&["ntp", "kdc", "kerberos", "lib/run/", "xtask/src/services/"]),
    step(Processes, "live", 6, "every mechanism runs as real processes")
        .runs("xtask live --program <synod>")
        .after_changes(&[
            "lib/live/",
            "lib/trial/",
            "lab/lab",
            "lib/guard/",
            "lib/run/",
            "lib/protocols/src/",
            "lib/sim/src/",
            "xtask/src/live.rs",
        ]),
    step(Processes, "nodes", 20, "the assignments and the workloads judge nodes in Python and JavaScript")
        .runs("cargo test --workspace --test nodes -- --ignored")
        .needs(&[NODE, PYTHON])
        .after_changes(&["lab/external/"]),
    step(Processes, "shards", 6, "etcdctl also works on ten shards")
        .runs("xtask interop --short --shards --suites none --program <synod>")
        .needs(&[ETCD, ETCDCTL])
        .after_changes(&["shard", "xtask/src/interop/"]),
    step(Processes, "manual", 2, "the manual's first cluster starts")
        .runs("xtask new-cluster --program <synod>")
        .needs(&[IP, OPENSSL])
        .after_changes(&["new-cluster.md", "database/startup/", "xtask/src/new_cluster/"]),
    step(Processes, "etcdctl", 10, "flags and output match etcd's programs")
        .runs("xtask compare-cli <synod>")
        .needs(&[APT])
        .after_changes(&[
            "database/ctl/",
            "database/client/",
            "program/synod/src/",
            "database/startup/",
            "xtask/src/compare_cli/",
        ]),
    step(Processes, "sweep", 4, "damaged files cost nothing")
        .runs("torture torture --sweep --short --seed 1 --program <synod>")
        .needs(&[IP, MKFS, STRACE])
        .after_changes(&["lib/storage/", "database/datadir/", "repair", "test/torture/src/sweep.rs"]),
    step(Processes, "dist", 10, "the package starts the manual's first cluster, and the image a backup")
        .runs("xtask dist --program <synod>")
        .needs(&[AUTHORITIES, BUBBLEWRAP, IP, OPENSSL, SYSUSERS, UMOCI])
        .after_changes(&["deploy/", "new-cluster.md", "xtask/src/dist/", "xtask/src/manual.rs"]),
    step(Last, "move", 8, "the manual's move from a running etcd works")
        .runs("torture move --short --program <synod>")
        .needs(&[ETCD, ETCDCTL, IP])
        .after_changes(&[
            "/moving",
            "/move_",
            "engine/source/",
            "/follow.rs",
            "/mirror.rs",
            "etcd_files/",
            "live-move.md",
        ]),
    step(Last, "move-faults", 45, "a move survives killed leaders, and each cure of the manual works")
        .runs("torture move --program <synod>")
        .needs(&[APT, ETCD, ETCDCTL, IP, OPENSSL])
        .after_changes(&["src/moving/", "engine/source/", "/move_state/", "/mirror.rs", "live-move.md"]),
    step(Last, "standby", 8, "a standby keeps the history of a primary with real faults")
        .runs("torture torture --short --standby --only kill,pause --slowdown 4 --program <synod>")
        .needs(&[IP, MKFS, STRACE])
        .after_changes(&["src/moving/", "engine/source/", "/move_state/", "/mirror.rs", "/standby.rs"]),
    step(Last, "browser", 8, "the web pages work in a browser")
        .runs("xtask browser --program <synod>")
        .needs(&[CHROMIUM, NODE, PYTHON])
        .after_changes(&["lib/web/", "pictures", "lab/lab/src/", "-pages/", "browser/", "check/src/page"]),
    step(Last, "site", 45, "the static site runs the course, and searches the manual")
        .runs("xtask browser --site --program <synod>")
        .needs(&[CHROMIUM, MDBOOK, NODE, PYTHON, WASM])
        .after_changes(&[
            "lab/site/",
            "lab/lab-pages/",
            "lab/check-pages/",
            "lib/web/src/",
            "sim/src/panics.rs",
            "pages/lib/",
            "pages/local/",
            "xtask/src/site/",
            "xtask/src/manual.rs",
            "/manual.test.js",
            "docs/README.md",
            "docs/build/libraries.md",
            "/site.test.js",
        ]),
    step(Last, "upgrade", 90, "every release can be upgraded under load")
        .runs("torture upgrade --slowdown 4 --program <synod>")
        .after_changes(&[
            "/level.rs",
            "wire",
            "codec",
            "database/datadir/",
            "/upgrade.rs",
            "test-cluster/src/released.rs",
        ]),
];
