//! A directory with certificates and a link named `etcd`, in which shell scripts start members.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustix::process::{Pid, Signal, kill_process};
use synod_testing::free_ports;
use tempfile::TempDir;

const SYNOD: &str = env!("CARGO_BIN_EXE_synod");
/// Timeout of every wait. Only a machine that is stuck takes this long.
const PATIENCE: Duration = Duration::from_secs(60);
const PORTS: [&str; 6] = ["CLIENT", "PEER", "METRICS", "EXTRA", "CLIENT2", "PEER2"];

/// Scripts on it get the variables of README.md, `SYNOD`, and two more ports.
pub struct Machine {
    directory: TempDir,
    ports: Vec<u16>,
}

impl Machine {
    pub fn new() -> Machine {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let machine = Machine { directory, ports: free_ports(PORTS.len()).expect("free ports") };
        std::os::unix::fs::symlink(SYNOD, machine.path("etcd")).expect("a link");
        machine.make_certificates().expect("certificates");
        machine
    }

    fn make_certificates(&self) -> Result<(), Box<dyn std::error::Error>> {
        let mut authority = CertificateParams::default();
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        authority.distinguished_name.push(DnType::CommonName, "authority");
        let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate()?)?;
        let key = KeyPair::generate()?;
        let mut member = CertificateParams::new(["127.0.0.1".to_owned(), "localhost".to_owned()])?;
        member.distinguished_name.push(DnType::CommonName, "member");
        for (name, text) in [
            ("ca.crt", authority.pem()),
            ("member.crt", member.signed_by(&key, &authority)?.pem()),
            ("member.key", key.serialize_pem()),
            ("jwt.key", key.serialize_pem()),
            ("jwt.pub", key.public_key_pem()),
        ] {
            fs::write(self.path(name), text)?;
        }
        Ok(())
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// The port in a variable.
    pub fn port(&self, name: &str) -> u16 {
        self.ports[PORTS.iter().position(|port| *port == name).expect("one of the ports")]
    }

    fn shell(&self, script: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-euc", script]).current_dir(&self.directory).stdin(Stdio::null()).env_clear();
        shell.envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        shell.envs(PORTS.iter().zip(&self.ports).map(|(name, port)| (name, port.to_string())));
        shell.env("SYNOD", SYNOD).env("ETCD", self.path("etcd"));
        shell.env("DATA", self.path("data")).env("PKI", self.directory.path());
        shell
    }

    /// Runs a script to its end.
    pub fn run(&self, script: &str) -> Output {
        self.shell(script).output().expect("a shell")
    }

    /// Runs a client command until it succeeds, and returns its output.
    pub fn ask(&self, endpoint: &str, command: &str) -> String {
        let has_tls = endpoint.starts_with("https") || endpoint.starts_with("unixs");
        let tls = if has_tls { "--cacert ca.crt --cert member.crt --key member.key" } else { "" };
        wait_for(|| {
            let output = self.run(&format!("\"$SYNOD\" --endpoints {endpoint} {tls} {command}"));
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            output.status.success().then_some(text).ok_or_else(|| format!("{command}: {output:?}"))
        })
    }

    /// Starts a script that ends with `exec` of a member.
    pub fn start(&self, script: &str) -> Member {
        let (log, path) =
            tempfile::NamedTempFile::new_in(&self.directory).expect("a log").keep().expect("kept");
        let copy = File::try_clone(&log).expect("a second handle");
        Member { process: self.shell(script).stdout(log).stderr(copy).spawn().expect("a shell"), log: path }
    }
}

/// A process that is killed when this is dropped.
pub struct Member {
    process: Child,
    log: PathBuf,
}

impl Member {
    /// Its standard output and standard error.
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).expect("its log")
    }

    pub fn wait_for_words(&mut self, words: &str) {
        wait_for(|| {
            let has_ended = self.process.try_wait().expect("it is ours").is_some();
            let log = self.log();
            assert!(log.contains(words) || !has_ended, "it has ended without {words:?}: {log}");
            log.contains(words).then_some(()).ok_or_else(|| format!("no {words:?}: {log}"))
        });
    }

    pub fn wait_until_ready(&mut self) {
        self.wait_for_words("ready to serve client requests");
    }

    /// Waits for its end, and returns the exit code.
    pub fn wait(&mut self) -> Option<i32> {
        wait_for(|| self.process.try_wait().expect("it is ours").ok_or_else(|| self.log())).code()
    }

    pub fn stop(mut self) {
        kill_process(Pid::from_child(&self.process), Signal::TERM).expect("it runs");
        assert_eq!(self.wait(), Some(0), "{}", self.log());
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // It has ended already if it was stopped.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Polls until `attempt` succeeds, or fails with its last problem.
fn wait_for<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(problem) => assert!(began.elapsed() < PATIENCE, "{problem}"),
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}
