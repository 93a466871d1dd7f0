//! The program in the place of etcdctl and of etcd's proxy: under its own name and through links,
//! against members of its own.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use synod_testing::free_ports;
use tempfile::TempDir;

/// Ends the process when the test ends.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The links to the program, and the ports of a member that may not run yet.
struct Site {
    directory: TempDir,
    ports: Vec<u16>,
}

/// The exit code, the standard output and the standard error.
type Outcome = (i32, String, String);

impl Site {
    fn new() -> Site {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let site = Site { directory, ports: free_ports(2).expect("ports for clients and members") };
        for name in ["synod", "etcd", "etcdctl", "etcdutl"] {
            std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_synod"), site.path(name)).expect("a link");
        }
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn endpoint(&self) -> String {
        format!("127.0.0.1:{}", self.ports[0])
    }

    /// A command line that begins with the name of a link. `''` is an empty word.
    fn command(&self, line: &str) -> Command {
        let mut words = line.split(' ').map(|word| word.trim_matches('\''));
        let mut command = Command::new(self.path(words.next().expect("a program")));
        command.args(words).env_clear().env("ETCDCTL_ENDPOINTS", self.endpoint());
        command
            .current_dir(&self.directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    fn fed(&self, line: &str, input: &str) -> Outcome {
        let mut process = self.command(line).spawn().expect("it starts");
        // A command need not read its input.
        let _ = process.stdin.take().expect("a pipe").write_all(input.as_bytes());
        let output = process.wait_with_output().expect("it ends");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (output.status.code().expect("no signal"), text(&output.stdout), text(&output.stderr))
    }

    fn run(&self, line: &str) -> Outcome {
        self.fed(line, "")
    }

    /// The output of a command that must succeed.
    fn ok(&self, line: &str) -> String {
        let (code, output, errors) = self.run(line);
        assert_eq!(code, 0, "{line}: {errors}");
        output
    }

    /// Starts the member. Its first request waits for it, as scripts expect of etcdctl.
    fn serve(&self) -> Running {
        let (client, peer) = (self.endpoint(), self.ports[1]);
        let mut command = self.command(&format!(
            "synod serve --data-dir=data --bcrypt-cost=4 --listen-client-urls=http://{client} \
             --advertise-client-urls=http://{client} --listen-peer-urls=http://127.0.0.1:{peer}"
        ));
        let member = Running(command.stderr(Stdio::null()).spawn().expect("it starts"));
        self.ok("etcdctl get a --command-timeout=60s");
        member
    }

    fn enable_users(&self) {
        for line in ["synod user add root:r", "synod user add ann:a", "synod auth enable"] {
            self.ok(line);
        }
    }
}

/// The whole answer to a request such as `GET /health`.
fn http(address: &str, request: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("it listens");
    let head = format!("{request} HTTP/1.0\r\nHost: localhost\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).expect("sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    answer
}

#[test]
fn a_link_has_the_version_and_the_help_of_its_namesake() {
    let site = Site::new();
    assert_eq!(site.ok("etcdctl version"), "etcdctl version: 3.5.16\nAPI version: 3.5\n");
    assert_eq!(site.ok("etcdutl version"), "etcdutl version: 3.5.16\nAPI version: 3.5\n");
    assert!(site.ok("etcdctl").contains("make-mirror"));
    assert!(!site.ok("etcdutl help").contains("make-mirror"));
    assert!(site.ok("synod help make-mirror").contains("--dest-user"));
    assert!(site.ok("etcdctl completion bash").contains("_etcdctl"));
}

#[test]
fn exit_codes_depend_on_the_name() {
    let site = Site::new();
    let compare = |table: &[(&str, i32, i32)]| {
        for (line, own, of_etcdctl) in table {
            let code = |program: &str| site.run(&format!("{program} {line}")).0;
            assert_eq!((code("synod"), code("etcdctl")), (*own, *of_etcdctl), "{line}");
        }
    };
    compare(&[
        ("get", 64, 128),
        ("get a --frobnicate", 64, 1),
        ("get a -w yaml", 64, 4),
        ("get a -w table", 64, 4),
        ("get a b --prefix", 64, 128),
        ("member remove xyz", 64, 128),
        ("txn", 64, 3),
        ("watch -i", 64, 3),
        ("get a --command-timeout=10ms", 69, 1),
        ("get a --user=a:b --dial-timeout=10ms", 69, 2),
        ("endpoint status --command-timeout=10ms", 69, 1),
    ]);
    assert!(site.run("etcdctl get a --command-timeout=10ms").2.contains("context deadline exceeded"));
    let _member = site.serve();
    compare(&[("lease keep-alive --once 1f", 1, 2), ("lease revoke 1f", 1, 1), ("lock l /bin/false", 1, 1)]);
}

#[test]
fn an_endpoint_is_healthy_without_rights_and_unhealthy_with_an_alarm() {
    let site = Site::new();
    let _member = site.serve();
    let body = r#"{"action":"ACTIVATE","memberID":"7","alarm":"NOSPACE"}"#;
    let answer = http(&site.endpoint(), "POST /v3/maintenance/alarm", body);
    assert!(answer.contains("200 OK"), "{answer}");
    let complaint =
        "is unhealthy: failed to commit proposal: Active Alarm(s): NOSPACE \nError: unhealthy cluster\n";
    assert_eq!(
        site.run("synod endpoint health"),
        (1, String::new(), format!("{} {complaint}", site.endpoint()))
    );
    site.ok("synod alarm disarm");
    site.enable_users();
    assert!(site.ok("synod endpoint health --user ann:a").contains(" is healthy: "));
    assert_eq!(site.fed("synod endpoint health --user ann", "a\n").0, 0, "the password is piped");
}

#[test]
fn messages_are_those_of_etcdctl() {
    let site = Site::new();
    let _member = site.serve();
    let prompts = "compares:\nsuccess requests (get, put, del):\nfailure requests (get, put, del):\n";
    assert_eq!(site.fed("synod txn -i", "\nput a 1\n\n\n").1, format!("{prompts}SUCCESS\n\nOK\n"));
    assert_eq!(site.ok("synod del a b --range --dial-timeout=0"), "1\n");
    site.ok("synod role add r");
    site.ok("synod role grant r read '' --from-key");
    let revoked = site.ok("synod role revoke r '' --from-key");
    assert_eq!(revoked, "Permission of range [, <open ended> is revoked from role r\n");
    let has_revision =
        |program| site.ok(&format!("{program} endpoint hashkv -w json")).contains("hash_revision");
    assert_eq!(["synod", "etcdctl"].map(has_revision), [true, false]);
}

#[test]
fn a_mirror_logs_in_at_its_destination_and_again_when_its_token_is_refused() {
    let (source, destination) = (Site::new(), Site::new());
    let _members = [source.serve(), destination.serve()];
    source.ok("synod put m/1 one");
    destination.enable_users();
    let watch = destination.command("synod watch --prefix m/ --rev 1 --user root:r").spawn();
    let mut watch = Running(watch.expect("it starts"));
    let mut lines = BufReader::new(watch.0.stdout.take().expect("a pipe")).lines();
    let mut event = || lines.by_ref().take(3).collect::<Result<Vec<_>, _>>().expect("text");
    destination.ok("synod user grant-role ann root --user root:r");
    let line = format!("synod make-mirror --dest-user ann --dest-password a {}", destination.endpoint());
    let mut mirror = Running(source.command(&line).spawn().expect("it starts"));
    // If the mirror fails, the watch ends too, instead of waiting for ever.
    let errors = BufReader::new(mirror.0.stderr.take().expect("a pipe"));
    let ending = std::thread::spawn(move || {
        errors.lines().map_while(Result::ok).for_each(|line| eprintln!("{line}"));
        drop(watch);
    });
    assert_eq!(event(), ["PUT", "m/1", "one"]);
    assert_eq!(destination.fed("synod user passwd ann --interactive=false --user root:r", "a\n").0, 0);
    source.ok("synod put m/2 two");
    assert_eq!(event(), ["PUT", "m/2", "two"]);
    drop(mirror);
    ending.join().expect("the watch is ended");
}

#[test]
fn a_proxy_ends_tls_follows_the_member_list_and_serves_metrics_without_keys() {
    let site = Site::new();
    let _member = site.serve();
    let ports = free_ports(2).expect("ports for clients and metrics");
    let [clients, metrics] = [0, 1].map(|index| format!("127.0.0.1:{}", ports[index]));
    let line = format!(
        "etcd grpc-proxy start --endpoints={} --listen-addr={clients} --metrics-addr=http://{metrics} \
         --auto-tls --endpoints-auto-sync-interval=10ms --advertise-client-url=",
        site.endpoint()
    );
    let mut proxy = Running(site.command(&line).spawn().expect("it starts"));
    let mut log = BufReader::new(proxy.0.stderr.take().expect("a pipe")).lines().map_while(Result::ok);
    assert!(log.any(|line| line == format!("the endpoints are http://{}", site.endpoint())));
    site.ok(&format!("synod put a 1 --endpoints={clients} --cacert=default.proxy/fixtures/proxy/cert.pem"));
    assert_eq!(site.ok("synod get a"), "a\n1\n");
    assert!(http(&metrics, "GET /metrics", "").contains("etcd_server_has_leader 1"));
    assert!(http(&metrics, "POST /v3/kv/range", "").contains("404 Not Found"));
    assert_eq!(site.run(&format!("synod get a --endpoints={metrics}")).0, 69);
}

#[test]
fn a_proxy_refuses_a_common_name_and_flags_that_would_change_answers() {
    let site = Site::new();
    let signed = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    std::fs::write(site.path("named.pem"), signed.cert.pem()).expect("written");
    for (flags, reason) in [
        ("--cert named.pem", "cert has non empty Common Name"),
        ("--namespace a/", "--namespace is not supported"),
        ("--trusted-ca-file named.pem", "needs both --cert-file and --key-file"),
    ] {
        let (code, _, errors) =
            site.run(&format!("etcd grpc-proxy start --endpoints={} {flags}", site.endpoint()));
        assert!(code == 64 && errors.contains(reason), "{flags}: {errors}");
    }
}
