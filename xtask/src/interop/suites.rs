//! Test suites of public clients: a test that passes with etcd must pass with the server.
//!
//! The packages are installed by name and version in a temporary folder. The suites call members
//! on etcd's own ports, and some pause members that they find by name, so each run has a network
//! and process ids of its own (`unshare`). There `pifpaf`, which the suites' authors use too,
//! starts the program that is called `etcd`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{File, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use clap::ValueEnum;
use synod_test_cluster::{Process, Program, repository};

use super::shards::{self, Boundaries};

/// Time limit of all installations, and of each run.
const TIME_MAX: Duration = Duration::from_secs(1200);

/// Which suites run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Selection {
    /// Run no suite, for machines without Python
    None,
    /// Run the suites that take about a minute
    Short,
    /// Also run the long suites, which need protoc and about ten minutes
    All,
}

/// A public package whose tests are run.
struct Suite {
    name: &'static str,
    registry: &'static str,
    version: &'static str,
    /// Shell commands that install it in a folder that the suites share. `$VERSION` is the version.
    install: &'static str,
    /// Shell commands that start servers and run the tests, in the same folder. The command
    /// `prepared` divides the keyspace if that is wanted, and then runs its arguments.
    run: &'static str,
    /// The boundaries for `--shards`; `None` if the suite needs a cluster of one member.
    boundaries: Option<Boundaries>,
    /// Reads the name and the result of a test in a line of the output.
    read: fn(&str) -> Option<(&str, bool)>,
    is_long: bool,
}

/// Installs the packages that several suites need.
const INSTALL: &str = "python3 -m venv venv
    pip install -q pifpaf==3.4.0 pytest==9.0.3 pytest-asyncio==1.3.0 pytest-mock==3.15.1";

/// The command `prepared`.
const PREPARED: &str = "#!/bin/sh\neval \"$PREPARE\" && exec \"$@\"\n";

/// The tests that cannot pass with `--shards`, and why.
const EXCUSED: (&[&str], &str) = (
    &["::test_get_key_with_serializable", "::test_get_key_serializable", "::test_get_prefix_serializable"],
    "it pauses the only replica of its keys",
);

const SUITES: &[Suite] = &[
    Suite {
        name: "aetcd",
        registry: "PyPI",
        version: "1.0.0",
        install: "pip install -q aetcd==$VERSION
            pip download -q --no-deps --no-binary aetcd aetcd==$VERSION
            tar xzf aetcd-$VERSION.tar.gz",
        run: "cd aetcd-$VERSION
            pifpaf run etcd --cluster -- prepared pytest -c /dev/null --rootdir . -o asyncio_mode=auto \
                -p no:cacheprovider -rpfE --with-cluster tests/integration",
        boundaries: Some("/inrange2 /key /key1 /key2 /key3 /key4 /notinrange /test_key key"),
        read: pytest,
        is_long: false,
    },
    Suite {
        name: "etcd3gw",
        registry: "PyPI",
        version: "2.8.0",
        install: "pip install -q etcd3gw==$VERSION oslotest==6.2.0",
        run: "pifpaf run etcd --cluster -- prepared \
            pytest -p no:cacheprovider -rpfE --pyargs etcd3gw.tests.test_etcd3gw",
        boundaries: Some("/4 /a /doot/thing8 /doot1/range1 /doot1/range3 /locks/ foo1 foo2 some_key_8"),
        read: pytest,
        is_long: false,
    },
    Suite {
        // Its own tests need no server.
        name: "patroni",
        registry: "PyPI",
        version: "4.1.5",
        install: "pip install -q patroni[etcd3]==$VERSION psycopg2-binary==2.9.13",
        run: "pifpaf run etcd --cluster -- prepared pytest -p no:cacheprovider -rpfE $TESTS/test_patroni.py",
        boundaries: Some(
            "/service/test_a_deleted_cluster_is_empty/leader \
            /service/test_a_leader_that_resigns_wakes_the_others/m \
            /service/test_members_come_and_go/members/b /service/test_members_come_and_go/members/c \
            /service/test_one_of_three_initialises/initialize \
            /service/test_one_of_three_leads_and_keeps_it/leader \
            /service/test_one_of_three_leads_and_keeps_it/status \
            /service/test_values_are_written_by_version/failover \
            /service/test_values_are_written_by_version/sync",
        ),
        read: pytest,
        is_long: false,
    },
    Suite {
        name: "etcd3",
        registry: "PyPI",
        version: "0.12.0",
        // The suite is installed with package versions of its own time.
        install: "pip download -q --no-deps --no-binary etcd3 etcd3==$VERSION
            tar xzf etcd3-$VERSION.tar.gz
            python3 -m venv old
            old/bin/pip install -q etcd3==$VERSION 'protobuf<3.21' tenacity==6.1.0 'hypothesis<5' \
                'pytest<8' mock",
        run: "cd etcd3-$VERSION
            export TEST_ETCD_VERSION=v3.5.16
            pifpaf run etcd --cluster -- prepared ../old/bin/pytest -p no:cacheprovider -rpfE tests",
        boundaries: Some(
            "/doot/b /doot/key2 /doot/range2 /doot/range4 /doot/txn2 /doot/watch/prefix/1 \
            /doot/watch/prefix/callback/2 /foo/2 /locks/lock-5",
        ),
        read: pytest,
        is_long: true,
    },
    Suite {
        name: "etcd-client",
        registry: "crates.io",
        version: "0.21.1",
        install: "cargo init -q --lib --name suite --vcs none
            cargo add -q etcd-client@=$VERSION
            cargo vendor -q
            cd vendor/etcd-client
            cargo test -q --no-run --target-dir target",
        run: "cd vendor/etcd-client
            export ETCD_AUTH_TOKEN_TTL=2
            pifpaf run etcd -- sh -c 'etcdctl user add root --new-user-password=rootpwd
                etcdctl user grant-role root root
                cargo test --offline --no-fail-fast --target-dir target'",
        boundaries: None,
        read: cargo_test,
        is_long: true,
    },
];

/// Whether each test of a suite passed, by its name.
type Results = BTreeMap<String, bool>;

/// Runs the suites with etcd and the server at the same time, and returns how many tests pass with
/// etcd alone.
pub fn compare(
    selection: Selection,
    etcd: &Program,
    server: &Program,
    is_divided: bool,
    directory: &Path,
) -> anyhow::Result<usize> {
    if selection == Selection::None {
        println!("\ntest suites of public clients: left out, as --suites none says");
        return Ok(0);
    }
    println!("\ntest suites of public clients, with etcd and with this server:");
    std::fs::create_dir_all(logs())?;
    for (name, program) in [("etcd", etcd), ("server", server)] {
        std::fs::create_dir_all(directory.join(name))?;
        symlink(&program.path, directory.join(name).join("etcd"))?;
    }
    let selected = SUITES.iter().filter(|suite| selection == Selection::All || !suite.is_long);
    let suites: Vec<&Suite> = selected.filter(|suite| !is_divided || suite.boundaries.is_some()).collect();
    std::fs::write(directory.join("prepared"), PREPARED)?;
    std::fs::set_permissions(directory.join("prepared"), Permissions::from_mode(0o755))?;
    let began = Instant::now();
    install(&suites, directory)?;
    println!("  installed after {:.0} s", began.elapsed().as_secs_f32());
    let divides = is_divided.then_some(&*server.path);
    let runs = suites.iter().flat_map(|suite| [(*suite, "etcd", None), (*suite, "server", divides)]);
    let mut results: Vec<Results> = std::thread::scope(|scope| {
        let threads: Vec<_> = runs
            .map(|(suite, server, divides)| scope.spawn(move || suite.run(directory, server, divides)))
            .collect();
        let results = threads.into_iter().map(|thread| thread.join().expect("a run does not panic"));
        results.collect::<anyhow::Result<_>>()
    })?;
    if is_divided {
        let is_excused = |test: &String, _: &mut bool| EXCUSED.0.iter().any(|name| test.ends_with(name));
        for (test, _) in results.iter_mut().step_by(2).flat_map(|etcd| etcd.extract_if(.., is_excused)) {
            println!("  left out, since {}: {test}", EXCUSED.1);
        }
    }
    let pairs = suites.iter().zip(results.chunks(2));
    let failures: usize = pairs.map(|(suite, pair)| suite.judge(&pair[0], &pair[1])).sum();
    println!("  done after {:.0} s; the output is in {}", began.elapsed().as_secs_f32(), logs().display());
    Ok(failures)
}

fn install(suites: &[&Suite], directory: &Path) -> anyhow::Result<()> {
    let scripts = suites.iter().map(|suite| format!("(VERSION={}\n{})", suite.version, suite.install));
    let scripts: Vec<String> = std::iter::once(INSTALL.to_owned()).chain(scripts).collect();
    let log = logs().join("install.log");
    let needed = "python3 with venv and pip; the long ones need protoc and its files too";
    ensure!(
        shell(directory, &[], &scripts.join("\n"), &log)?,
        "the suites cannot be installed, see {}. They need {needed}. `--suites none` leaves them out",
        log.display()
    );
    Ok(())
}

impl Suite {
    /// Runs the tests with the program that is called `etcd` in the folder `server`. If there is a
    /// program that `divides`, it divides the keyspace first.
    fn run(&self, directory: &Path, server: &str, divides: Option<&Path>) -> anyhow::Result<Results> {
        let log = logs().join(format!("{}-{server}.log", self.name));
        let prepare = divides.zip(self.boundaries).map(|(synod, keys)| shards::script(synod, keys));
        let script = format!(
            "ip link set lo up\nPATH=$PWD/{server}:$PWD:$PATH\nexport PREPARE='{}'\nVERSION={}\n{}",
            prepare.unwrap_or_default().replace('\'', r"'\''"),
            self.version,
            self.run
        );
        // It fails if a test does.
        shell(directory, &isolated(), &script, &log)?;
        let mut results = Results::new();
        for (test, passed) in String::from_utf8_lossy(&std::fs::read(&log)?).lines().filter_map(self.read) {
            // A test may pass, and fail when it cleans up.
            *results.entry(test.to_owned()).or_insert(true) &= passed;
        }
        let passes = results.values().any(|passed| *passed);
        ensure!(passes, "no test of {} passes with {server}: see {}", self.name, log.display());
        Ok(results)
    }

    /// Prints the differences, and returns how many tests pass with etcd alone.
    fn judge(&self, expected: &Results, found: &Results) -> usize {
        let (known, broken): (Vec<&String>, Vec<_>) = expected.keys().partition(|test| expected[*test]);
        let lost: Vec<_> = known.iter().filter(|test| found.get(**test) != Some(&true)).collect();
        let Self { name, version, registry, .. } = self;
        let verdict = if lost.is_empty() { "ok  " } else { "FAIL" };
        let passed = known.len() - lost.len();
        println!("  {verdict}  {name} {version} from {registry}: {passed} of {} tests", known.len());
        lost.iter().for_each(|test| println!("        passes with etcd alone: {test}"));
        broken.iter().for_each(|test| println!("        fails with etcd too: {test}"));
        lost.len()
    }
}

/// Runs a script in a folder, with the command prefix `wrapper`, and returns whether it succeeded.
/// Its output goes to `log`.
fn shell(folder: &Path, wrapper: &[OsString], script: &str, log: &Path) -> anyhow::Result<bool> {
    let script = format!(
        "set -e\ncd '{}'\nunset CARGO_TARGET_DIR\nTESTS='{}'\nPATH=$PWD/venv/bin:$PATH\n{script}",
        folder.display(),
        repository::root().join("xtask/src/interop").display(),
    );
    File::create(log)?;
    let mut process = Process::start(&[wrapper, &["sh".into(), "-c".into(), script.into()]].concat(), log)?;
    let status = process.wait_for_exit(TIME_MAX);
    Ok(status.with_context(|| format!("not done within {TIME_MAX:?}: see {}", log.display()))?.success())
}

/// The words that give a command a network and process ids of its own.
fn isolated() -> Vec<OsString> {
    let as_root: &[&str] = if rustix::process::geteuid().is_root() { &[] } else { &["--map-root-user"] };
    let words = ["unshare", "--net", "--pid", "--fork", "--mount-proc", "--kill-child"];
    words.iter().chain(as_root).map(OsString::from).collect()
}

/// The folder for the suites' output.
fn logs() -> PathBuf {
    repository::target().join("interop")
}

/// Reads a line of pytest's short summary, such as `FAILED tests/test_a.py::test_b - assert False`.
fn pytest(line: &str) -> Option<(&str, bool)> {
    let (result, test) = line.split_once(' ')?;
    let test = test.split(" - ").next()?;
    match result {
        "PASSED" => Some((test, true)),
        "FAILED" | "ERROR" => Some((test, false)),
        _ => None,
    }
}

/// Reads a line such as `test tests::a ... ok`.
fn cargo_test(line: &str) -> Option<(&str, bool)> {
    let (test, result) = line.strip_prefix("test ")?.split_once(" ... ")?;
    match result {
        "ok" => Some((test, true)),
        "FAILED" => Some((test, false)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_read_from_what_the_test_runners_print() {
        assert_eq!(pytest("PASSED tests/a.py::test_b"), Some(("tests/a.py::test_b", true)));
        assert_eq!(pytest("ERROR a.py::b - TypeError: x - y"), Some(("a.py::b", false)));
        assert_eq!(pytest("tests/a.py ....F"), None);
        assert_eq!(cargo_test("test a::b ... FAILED"), Some(("a::b", false)));
        assert_eq!(cargo_test("test a::b ... ignored, needs a cluster"), None);
    }

    #[test]
    fn what_passes_with_etcd_alone_is_counted() {
        let results = |pairs: &[(&str, bool)]| -> Results {
            pairs.iter().map(|(test, passed)| ((*test).to_owned(), *passed)).collect()
        };
        let expected = results(&[("a", true), ("b", true), ("c", true), ("d", false)]);
        let found = results(&[("a", true), ("b", false), ("d", false)]);
        assert_eq!(SUITES[0].judge(&expected, &found), 2);
        assert_eq!(SUITES[0].judge(&expected, &expected), 0);
    }
}
