//! A directory with certificates and links to the program, in which shell scripts run it.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use synod_test_cluster::{Process, READY_LINE, ShellDirectory, Signal};
use synod_test_support::{PATIENCE, free_ports};
pub use synod_test_support::{wait_for, wait_until};
use tempfile::NamedTempFile;

/// The exit code, the standard output and the standard error of a script.
pub type Outcome = (i32, String, String);

const PORTS: [&str; 8] = ["CLIENT", "PEER", "METRICS", "EXTRA", "CLIENT2", "PEER2", "CLIENT3", "PEER3"];

/// Its scripts get the variables of `setups/README.md` and four more ports. The links `synod`,
/// `etcd`, `etcdctl` and `etcdutl` are in their `PATH`, and connect to the port `CLIENT` by
/// default.
pub struct Machine {
    directory: ShellDirectory,
    ports: Vec<u16>,
}

impl Machine {
    pub fn new() -> Machine {
        let program = Path::new(env!("CARGO_BIN_EXE_synod"));
        let names = ["synod", "etcd", "etcdctl", "etcdutl"];
        let directory = ShellDirectory::new(program, &names).expect("a temporary directory");
        let machine = Machine { directory, ports: free_ports(PORTS.len()).expect("free ports") };
        machine.make_certificates().expect("certificates");
        machine
    }

    fn make_certificates(&self) -> Result<(), Box<dyn std::error::Error>> {
        let mut authority = CertificateParams::default();
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        authority.distinguished_name.push(DnType::CommonName, "authority");
        let authority =
            CertifiedIssuer::self_signed(authority, KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)?;
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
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
        self.directory.path(name)
    }

    /// The port in a variable.
    pub fn port(&self, name: &str) -> u16 {
        self.ports[PORTS.iter().position(|port| *port == name).expect("one of the ports")]
    }

    pub fn endpoint(&self) -> String {
        format!("127.0.0.1:{}", self.port("CLIENT"))
    }

    pub fn shell(&self, script: &str) -> Command {
        let mut shell = self.directory.shell("-euc", script);
        shell.envs(PORTS.iter().zip(&self.ports).map(|(name, port)| (name, port.to_string())));
        shell.env("ETCDCTL_ENDPOINTS", self.endpoint()).env("ETCD", self.path("bin/etcd"));
        shell.env("DATA", self.path("data")).env("PKI", self.directory.root());
        shell
    }

    /// Runs a script to its end.
    pub fn run(&self, script: &str) -> Outcome {
        let output = self.shell(script).output().expect("a shell");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (output.status.code().expect("no signal"), text(&output.stdout), text(&output.stderr))
    }

    /// The output of a script that must succeed.
    pub fn ok(&self, script: &str) -> String {
        let (code, output, errors) = self.run(script);
        assert_eq!(code, 0, "{script}: {errors}");
        output
    }

    /// Checks that a script ends with this code and this error, and without output.
    pub fn fails(&self, script: &str, code: i32, error: &str) {
        let found = self.run(script);
        let is_explained = !found.2.is_empty() && found.2.contains(error);
        assert!(found.0 == code && found.1.is_empty() && is_explained, "{script}: {found:?}");
    }

    /// The whole response to a request such as `GET /health`.
    pub fn http(&self, port: &str, request: &str, body: &str) -> String {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port(port))).expect("it listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let head = format!("{request} HTTP/1.0\r\nHost: localhost\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).expect("sent");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a response");
        response
    }

    /// Listens as a service manager for scripts that begin with [`NOTIFY`].
    pub fn service_manager(&self) -> ServiceManager {
        let socket = UnixDatagram::bind(self.path("notify")).expect("a socket");
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        ServiceManager(socket)
    }

    /// Starts a cluster of one after the commands `before`, and waits until it is ready.
    pub fn serve(&self, before: &str, flags: &str) -> Member {
        let mut member = self.start(&format!("{before}\n{}", serve("a", PLAIN, PEER, flags)));
        member.wait_until_ready();
        member
    }

    /// Runs a client command until it succeeds, and returns its output.
    pub fn ask(&self, endpoint: &str, command: &str) -> String {
        let has_tls = endpoint.starts_with("https") || endpoint.starts_with("unixs");
        let tls = if has_tls { "--cacert ca.crt --cert member.crt --key member.key" } else { "" };
        wait_for(|| {
            let (code, output, errors) = self.run(&format!("synod --endpoints {endpoint} {tls} {command}"));
            if code == 0 { Ok(output) } else { Err(format!("{command}: {errors}")) }
        })
    }

    /// Starts a script that ends with `exec` of a member.
    pub fn start(&self, script: &str) -> Member {
        let file = NamedTempFile::new_in(self.directory.root()).expect("a log");
        let log = file.into_temp_path().keep().expect("kept");
        let process = Process::spawn_with_log(&mut self.shell(script), &log).expect("a shell");
        Member { process, log }
    }
}

pub const PLAIN: &str = "http://127.0.0.1:$CLIENT";
pub const PEER: &str = "http://127.0.0.1:$PEER";
pub const NOTIFY: &str = "export NOTIFY_SOCKET=$PKI/notify";

/// The script for a member that listens at these URLs, and advertises the one for clients.
pub fn serve(name: &str, client: &str, peer: &str, flags: &str) -> String {
    format!(
        "exec synod serve --name {name} --listen-client-urls {client} --advertise-client-urls {client} \
         --listen-peer-urls {peer} {flags}"
    )
}

pub struct ServiceManager(UnixDatagram);

impl ServiceManager {
    /// Waits for a notification with this beginning.
    pub fn wait_for(&self, beginning: &str) {
        let mut received = [0; 200];
        while !received.starts_with(beginning.as_bytes()) {
            self.0.recv(&mut received).unwrap_or_else(|error| panic!("no {beginning}: {error}"));
        }
    }
}

/// A process that is killed when this is dropped.
pub struct Member {
    process: Process,
    log: PathBuf,
}

impl Member {
    /// Its standard output and standard error. Each has a thread of its own, so their lines can
    /// overtake each other.
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).expect("its log")
    }

    pub fn wait_for_words(&mut self, words: &str) {
        self.process.wait_for_words(&self.log, words, PATIENCE).unwrap_or_else(|error| panic!("{error:#}"));
    }

    pub fn wait_until_ready(&mut self) {
        self.wait_for_words(READY_LINE);
    }

    /// Waits for its end, and returns the exit code.
    pub fn wait(&mut self) -> Option<i32> {
        let status = self.process.wait_for_exit(PATIENCE);
        status.unwrap_or_else(|| panic!("it still runs: {}", self.log())).code()
    }

    pub fn has_ended(&mut self) -> bool {
        self.process.exit_status().is_some()
    }

    pub fn terminate(&self) {
        self.process.signal(Signal::TERM).expect("it runs");
    }

    pub fn stop(mut self) {
        let stopped = self.process.stop(PATIENCE);
        stopped.unwrap_or_else(|error| panic!("{error:#}: {}", self.log()));
    }
}
