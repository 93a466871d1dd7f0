//! Tries an image: umoci unpacks it, and bubblewrap runs a member and a backup in its files alone.

use std::fs::{self, File};
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use synod_test_cluster::Process;
use synod_test_cluster::command::{output, run, words};
use synod_test_support::{Wait, free_ports};

use super::Release;
use super::image::AUTHORITIES;

/// The longest wait for a step. An emulator makes the program many times slower.
const WAIT_MAX: Duration = Duration::from_secs(120);
/// The place of an emulator in the container, whose root has no mount point for it.
const EMULATOR: &str = "/dev/emulator";
/// The bit of a file's mode that lets its group write.
const GROUP_MAY_WRITE: u32 = 0o020;

/// An unpacked image, and one volume for its working directory.
struct Container {
    root: PathBuf,
    volume: PathBuf,
    /// The process as the runtime's configuration describes it.
    process: Value,
    emulator: Option<PathBuf>,
}

/// Runs a member from the image, backs it up, and restores the backup. Needs root.
pub fn run_all(release: &Release, archive: &Path) -> anyhow::Result<()> {
    let scratch = tempfile::tempdir()?;
    let container = Container::unpack(release, archive, scratch.path())?;
    let ports = free_ports(2)?;
    // A name makes the program use the resolver of the image's C library.
    let endpoints = format!("--endpoints=localhost:{}", ports[0]);
    let client_url = format!("http://127.0.0.1:{}", ports[0]);
    let serve = format!(
        "serve --listen-client-urls={client_url} --advertise-client-urls={client_url} \
         --listen-peer-urls=http://127.0.0.1:{}",
        ports[1]
    );

    let log = scratch.path().join("log");
    let with_log = |error: anyhow::Error| error.context(fs::read_to_string(&log).unwrap_or_default());
    let _member = container.start(&serve, &log)?;
    container.repeat(&format!("put greeting hello {endpoints}")).map_err(with_log)?;
    let _writer = container.start(&format!("backup run backup {endpoints}"), &log)?;
    container.repeat("snapshot restore backup --to 2 --data-dir restored").map_err(with_log)?;
    container.check_authorities()?;
    container.check_authorities_are_public()?;
    println!("A member and its backup run from {}.", archive.display());
    Ok(())
}

impl Container {
    fn unpack(release: &Release, archive: &Path, scratch: &Path) -> anyhow::Result<Container> {
        let layout = scratch.join("layout");
        let bundle = scratch.join("bundle");
        fs::create_dir(&layout)?;
        run(words("tar --extract --file").arg(archive).current_dir(&layout))?;
        let image = format!("{}:{}", layout.display(), release.version);
        run(words("umoci unpack --image").arg(image).arg(&bundle))?;
        let mut configuration: Value = serde_json::from_slice(&fs::read(bundle.join("config.json"))?)?;
        let process = configuration["process"].take();

        let root = bundle.join("rootfs");
        let directory = process["cwd"].as_str().context("the image has no working directory")?;
        let data = fs::metadata(root.join(directory.trim_start_matches('/')))?;
        let owner = data.uid();
        let user = &process["user"]["uid"];
        ensure!(owner != 0 && *user == owner, "expected the user {user} to own {directory}, found {owner}");
        let is_shared = data.gid() == 0 && data.mode() & GROUP_MAY_WRITE != 0;
        ensure!(is_shared, "expected that group 0 may write in {directory}");
        let etcdctl = fs::canonicalize(root.join("usr/local/bin/etcdctl"))?;
        ensure!(etcdctl.ends_with("usr/bin/synod"), "expected etcdctl to be a link to the program");
        // A runtime adds this file.
        fs::write(root.join("etc/hosts"), "127.0.0.1 localhost\n")?;
        let volume = scratch.join("volume");
        fs::create_dir(&volume)?;
        Ok(Container { root, volume, process, emulator: release.architecture.emulator()? })
    }

    /// A command that runs the image's entry point with some arguments, on a read-only root.
    fn command(&self, variables: &[&str], arguments: &str) -> Command {
        let texts =
            |name: &str| self.process[name].as_array().into_iter().flatten().filter_map(Value::as_str);
        let directory = self.process["cwd"].as_str().unwrap_or("/");
        let mut command = words("bwrap --die-with-parent --unshare-pid --cap-drop ALL --clearenv");
        command.arg("--ro-bind").arg(&self.root).arg("/");
        command.args(["--dev", "/dev", "--proc", "/proc", "--tmpfs", "/tmp"]);
        command.arg("--bind").arg(&self.volume).args([directory, "--chdir", directory]);
        let variables = texts("env").chain(variables.iter().copied());
        for (name, value) in variables.filter_map(|variable| variable.split_once('=')) {
            command.args(["--setenv", name, value]);
        }
        match &self.emulator {
            // The emulator does not search `PATH`.
            Some(emulator) => {
                command.arg("--ro-bind").arg(emulator).args([EMULATOR, EMULATOR, "/usr/bin/synod"])
            }
            None => command.args(texts("args")),
        };
        command.args(arguments.split_whitespace());
        command
    }

    fn start(&self, arguments: &str, log: &Path) -> anyhow::Result<Process> {
        let log = File::options().create(true).append(true).open(log)?;
        Process::spawn(self.command(&[], arguments).stdout(log.try_clone()?).stderr(log))
    }

    /// Runs a command until it succeeds.
    fn repeat(&self, arguments: &str) -> anyhow::Result<()> {
        Wait::up_to(WAIT_MAX).retry(|| output(&mut self.command(&[], arguments))).map(drop)
    }

    /// Checks that each authority is one of Debian's package. The host may trust private ones too.
    fn check_authorities_are_public(&self) -> anyhow::Result<()> {
        let packaged = output(&mut words("dpkg-query --listfiles ca-certificates"))?;
        let files = packaged.lines().filter(|file| file.starts_with("/usr/share/") && file.ends_with(".crt"));
        let public = files.map(fs::read_to_string).collect::<Result<String, _>>()?;
        let bundle = fs::read_to_string(self.root.join(AUTHORITIES))?;
        for certificate in bundle.split("-----BEGIN").map(str::trim) {
            ensure!(public.contains(certificate), "the image trusts a private authority: {certificate}");
        }
        Ok(())
    }

    /// Checks that the client of S3 connects over TLS, which it refuses without any authority.
    fn check_authorities(&self) -> anyhow::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        listener.set_nonblocking(true)?;
        let endpoint = format!("AWS_ENDPOINT_URL=https://{}", listener.local_addr()?);
        let variables = [&endpoint, "AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b", "AWS_REGION=us-east-1"];
        let mut client = Process::spawn(&mut self.command(&variables, "backup list s3://bucket/prefix"))?;
        let mut has_connected = false;
        Wait::up_to(WAIT_MAX).until(|| {
            has_connected = listener.accept().is_ok();
            anyhow::Ok(has_connected || client.exit_status().is_some())
        })?;
        ensure!(has_connected, "the program in the image does not connect to S3 over TLS");
        Ok(())
    }
}
