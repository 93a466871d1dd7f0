//! `cargo xtask interop`: stock clients against Synod, with etcd as the oracle.
//!
//! One script for `etcdctl` runs on three etcd members, on `synod dev`, and on three `synod serve`
//! processes. The output must be equal after [`Names`] has replaced ids, terms and remaining
//! seconds, which differ between clusters. Revisions *are* equal, since all clusters begin empty.
//! Tables about the cluster itself must have the right shape. Then `check` must pass, a cluster's
//! data is moved from etcd to Synod and back ([`files`]), and the test suites of public clients run
//! ([`suites`]).
//!
//! `etcd` and `etcdctl` are those in `PATH`, of version 3.4 or 3.5; missing ones are Debian's.
//! The time until the servers are ready is printed. Synod has a limit for it.

mod files;
mod normalize;
mod steps;
mod suites;
mod tables;

use std::ffi::OsString;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use clap::Args;
use synod_testing::free_ports;

use crate::cluster::{Cluster, POLL, Place, Process, Program, READY_WAIT_MAX, ServerKind};
use crate::etcdctl::{self, Output, Stop};
use normalize::Names;
use steps::{Expected, STEPS, Step};
use suites::Selection;

/// How long Synod may take from its start until it is ready.
const READY_PROMISE: Duration = Duration::from_secs(2);
/// Timeout of one command.
const COMMAND_MAX: Duration = Duration::from_secs(20);
/// Timeout of `check`, which measures for a minute.
const CHECK_MAX: Duration = Duration::from_secs(120);

/// Drive stock clients against Synod and compare with etcd.
#[derive(Args, Debug)]
pub struct Interop {
    /// Leave out `check perf` and `check datascale`, which take a minute for each cluster
    #[arg(long)]
    short: bool,
    /// Which server is compared with etcd
    #[arg(long, value_enum, default_value_t = ServerKind::Synod)]
    server: ServerKind,
    /// Which test suites of public clients run with both servers
    #[arg(long, value_enum, default_value_t = Selection::Short)]
    suites: Selection,
    /// The server's program, if it is not the one that is built here or installed
    #[arg(long)]
    program: Option<PathBuf>,
}

impl Interop {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<()> {
        etcdctl::install(&[etcdctl::CLIENT, etcdctl::SERVER])?;
        let program = Program::find(self.server, self.program.clone())?;
        let directory = tempfile::Builder::new().prefix("synod-interop-").tempdir()?;
        println!("{}", etcdctl::version());
        let oracle = Program::find(ServerKind::Etcd, None)?;
        let server = Server::serve(oracle.clone(), &directory.path().join("oracle"), "etcd")?;
        println!("{}: ready to serve clients after {:.2} s", server.name, server.ready.as_secs_f32());
        let expected = run_script(&server)?;
        drop(server);

        let mut failures = 0;
        if self.server == ServerKind::Synod {
            let server = Server::dev(&program, &directory.path().join("dev"))?;
            failures += self.compare(server, &expected)?;
        }
        let server = Server::serve(program.clone(), &directory.path().join("serve"), "synod serve")?;
        failures += self.compare(server, &expected)?;
        if self.server == ServerKind::Synod {
            failures += files::round_trip(&program, &directory.path().join("files"))?;
        }
        failures += suites::compare(self.suites, &oracle, &program, &directory.path().join("suites"))?;
        if failures > 0 {
            bail!("{failures} demands of stock clients were not met");
        }
        println!("\nStock clients are served as by etcd.");
        Ok(())
    }

    /// Runs the script on a server, prints the results, and returns the number of failures.
    fn compare(&self, server: Server, expected: &[Output]) -> anyhow::Result<usize> {
        let Server { name, ready, .. } = server;
        println!("\n{name}: ready to serve clients after {:.2} s", ready.as_secs_f32());
        let mut failures = 0;
        if self.server == ServerKind::Synod && ready > READY_PROMISE {
            failures += 1;
            println!("  FAIL  it was to be ready within {READY_PROMISE:?}");
        }
        let found = run_script(&server)?;
        for ((step, expected), found) in STEPS.iter().zip(expected).zip(&found) {
            match judge(step, expected, found) {
                Ok(()) => println!("  ok    {}", step.command),
                Err(message) => {
                    failures += 1;
                    println!("  FAIL  {}\n        {}", step.command, message.replace('\n', "\n        "));
                }
            }
        }
        if !self.short {
            failures += usize::from(!check("perf", &server.endpoints)?);
            // It asks one member how much memory it has.
            let first = server.endpoints.split(',').next().unwrap_or_default();
            failures += usize::from(!check("datascale", first)?);
        }
        Ok(failures)
    }
}

/// A running server.
struct Server {
    name: &'static str,
    endpoints: String,
    ready: Duration,
    /// Killed when this is dropped.
    _processes: Vec<Process>,
}

impl Server {
    /// Three `serve` processes.
    fn serve(program: Program, directory: &Path, name: &'static str) -> anyhow::Result<Self> {
        let mut cluster = Cluster::new(program, directory, Place::on_loopback(3)?)?;
        let ready = cluster.start_all()?;
        let endpoints = cluster.endpoints().join(",");
        let processes = cluster.members.into_iter().filter_map(|member| member.process);
        Ok(Self { name, endpoints, ready, _processes: processes.collect() })
    }

    /// One `dev` process with three members.
    fn dev(program: &Program, directory: &Path) -> anyhow::Result<Self> {
        std::fs::create_dir_all(directory)?;
        let log = directory.join("dev.log");
        let ports = free_ports(6)?;
        let endpoint = |port: u16| format!("{}:{port}", Ipv4Addr::LOCALHOST);
        let data = directory.join("data").into_os_string();
        let listen = OsString::from(endpoint(ports[0]));
        let arguments = ["dev".into(), "--data".into(), data, "--listen".into(), listen];
        let began = Instant::now();
        let mut process = Process::start(program.path(), &arguments, None, &[], &log)?;
        loop {
            let output = std::fs::read_to_string(&log)?;
            if output.contains("ready to serve client requests") {
                break;
            }
            if let Some(status) = process.exit_status() {
                bail!("`dev` ended by itself with {status}:\n{output}");
            }
            if began.elapsed() > READY_WAIT_MAX {
                bail!("`dev` did not serve clients within {READY_WAIT_MAX:?}:\n{output}");
            }
            std::thread::sleep(POLL);
        }
        // Client ports are two apart. The endpoints have no scheme here and `http://` for `serve`:
        // clients send the two forms differently, and users write both.
        let endpoints = [0, 2, 4].map(|index| endpoint(ports[index])).join(",");
        Ok(Self { name: "synod dev", endpoints, ready: began.elapsed(), _processes: vec![process] })
    }
}

/// Runs the script on a server, and returns the normalized output of each step.
fn run_script(server: &Server) -> anyhow::Result<Vec<Output>> {
    let mut names = Names::new(&server.endpoints);
    let mut outputs = Vec::with_capacity(STEPS.len());
    for step in STEPS {
        let words: Vec<String> = step.command.split(' ').map(|word| names.expand(word)).collect();
        let stop = match step.expected {
            Expected::SameUntil(words) => Stop::AtOutput(words),
            Expected::Effect(command, words) => Stop::AtOutputOf(command, words),
            _ => Stop::Never,
        };
        let began = Instant::now();
        let output = loop {
            let output = etcdctl(&server.endpoints, &words, step.stdin, stop, COMMAND_MAX)
                .with_context(|| format!("{}: {}", server.name, step.command));
            // etcd wants its members to have been in touch with a new leader for five seconds.
            let is_early = output.as_ref().is_ok_and(|output| output.error.contains("unhealthy cluster"));
            if !is_early || began.elapsed() > COMMAND_MAX {
                break output;
            }
            std::thread::sleep(POLL);
        };
        // A command that hangs is a failed step, not the end of the run.
        let output =
            output.unwrap_or_else(|error| Output { stdout: format!("{error:#}"), ..Output::default() });
        names.note(&output.stdout);
        outputs.push(Output {
            stdout: names.normalize(&output.stdout),
            error: names.normalize(&output.error),
            ..output
        });
    }
    Ok(outputs)
}

/// Checks the result of a step against etcd's.
fn judge(step: &Step, expected: &Output, found: &Output) -> Result<(), String> {
    let differs = |what: &str, expected: &dyn std::fmt::Debug, found: &dyn std::fmt::Debug| {
        Err(format!("{what}: etcd has {expected:?},\n{:width$}  this has {found:?}", "", width = what.len()))
    };
    if let Expected::Shape(right) = step.expected {
        right(&expected.stdout).map_err(|message| format!("etcd itself: {message}\n{}", expected.stdout))?;
        return right(&found.stdout).map_err(|message| format!("{message}\n{}", found.stdout));
    }
    if expected.succeeded != found.succeeded {
        let error = format!("{}\n{}{}", found.succeeded, found.stdout, found.error);
        return differs("success", &expected.succeeded, &error);
    }
    if expected.stdout != found.stdout {
        return differs("output", &expected.stdout, &found.stdout);
    }
    if matches!(step.expected, Expected::SameRefusal) {
        if expected.error != found.error {
            return differs("complaint", &expected.error, &found.error);
        }
        if expected.error.is_empty() {
            return Err("etcd itself does not refuse it".to_owned());
        }
    } else if !expected.succeeded {
        return Err(format!("etcd itself fails: {}", expected.error));
    }
    Ok(())
}

fn etcdctl(
    endpoints: &str,
    words: &[String],
    stdin: &str,
    stop: Stop<'_>,
    time_max: Duration,
) -> anyhow::Result<Output> {
    etcdctl::run(Path::new("etcdctl"), endpoints, words, stdin, stop, time_max)
}

/// Runs `etcdctl check perf` or `datascale`, and returns whether it passes.
fn check(what: &str, endpoints: &str) -> anyhow::Result<bool> {
    let words = ["check", what, "--load=s"].map(str::to_owned);
    let output = etcdctl(endpoints, &words, "", Stop::Never, CHECK_MAX)?;
    // The progress bar is in the same stream.
    let lines = output.stdout.split(['\n', '\r']).map(str::trim);
    let verdicts: Vec<&str> =
        lines.filter(|line| line.starts_with("PASS") || line.starts_with("FAIL")).collect();
    let passed = output.succeeded && verdicts.last().is_some_and(|verdict| verdict.starts_with("PASS"));
    println!("  {}  check {what} --load=s", if passed { "ok  " } else { "FAIL" });
    for verdict in &verdicts {
        println!("        {verdict}");
    }
    if !passed && verdicts.is_empty() {
        println!("        {}", output.error);
    }
    Ok(passed)
}
