//! `cargo xtask new-cluster`: follows `docs/operate/new-cluster.md` on three machines and a
//! workstation.
//!
//! The command starts itself again as the workstation, with a network, mounts and process ids of
//! its own. So it changes nothing on the real machine, and the members end with it. A member's
//! machine is a network namespace on a bridge, with its own `/etc` and `/var/lib`.

mod page;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use synod_test_cluster::command::{run, words};
use synod_test_cluster::{Program, READY_LINE, ServerKind, repository};

use page::{Place, Step};

const PAGE: &str = "docs/operate/new-cluster.md";
const STAND_INS: &str = include_str!("stand_ins.sh");
/// The names and addresses of the page.
const MEMBERS: [(&str, &str); 3] = [("n1", "10.0.0.1"), ("n2", "10.0.0.2"), ("n3", "10.0.0.3")];
const WORKSTATION: &str = "10.0.0.254";
/// The line that the reader adjusts for each machine.
const OWN_VALUES: &str = "name=n1 address=10.0.0.1";
/// Holds the program, and a folder for each address.
const MACHINES: &str = "/run/machines";
const REQUIREMENTS: &str = "this check needs root, network namespaces and OpenSSL 3; without them, \
                            leave it out with `.ci/run --skip manual`";

/// Run the commands of docs/operate/new-cluster.md in network namespaces; needs root
#[derive(clap::Args)]
pub struct NewCluster {
    /// The program; built from this tree if it is not named
    #[arg(long, value_name = "PROGRAM")]
    program: Option<PathBuf>,
    /// Install this Debian package where no other process sees it, and use its files
    #[arg(long, value_name = "FILE", conflicts_with = "program")]
    package: Option<PathBuf>,
    /// This process is the workstation
    #[arg(long, hide = true)]
    inside: bool,
}

impl NewCluster {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<()> {
        ensure!(rustix::process::geteuid().is_root(), "{REQUIREMENTS}");
        let (flag, file) = match &self.package {
            Some(package) => ("--package", std::path::absolute(package)?),
            None => (
                "--program",
                Program::find_or_build(ServerKind::Synod, self.program, "--no-default-features")?.path,
            ),
        };
        if !self.inside {
            let mut again = words("unshare --net --mount --pid --fork --mount-proc --kill-child");
            again.arg(std::env::current_exe()?).args(["new-cluster", "--inside", flag]);
            return run(again.arg(file)).context(REQUIREMENTS);
        }
        ensure!(std::process::id() == 1, "--inside would change the real machine's network and mounts");
        all(&format!("mount -t tmpfs -o mode=755 tmpfs /run\ninstall -d {MACHINES}"))?;
        let debian = |name| repository::root().join("deploy/debian").join(name);
        set_up(&match self.package {
            Some(_) => install(&file)?,
            None => [file, debian("synod.service"), debian("synod.default")],
        })?;
        let page = fs::read_to_string(repository::root().join(PAGE))?;
        let steps = page::steps(&page)?;
        for step in &steps {
            perform(step).with_context(|| format!("{PAGE}:\n{}", step.commands))?;
        }
        println!("All {} steps of {PAGE} work.", steps.len());
        Ok(())
    }
}

fn all(lines: &str) -> anyhow::Result<()> {
    lines.lines().try_for_each(|line| run(&mut words(line)))
}

/// Installs a package into overlays in memory. Returns its program, its unit and its settings.
fn install(package: &Path) -> anyhow::Result<[PathBuf; 3]> {
    for folder in ["/usr", "/etc", "/var"] {
        let (upper, work) = (format!("/run/upper{folder}"), format!("/run/work{folder}"));
        all(&format!(
            "install -d {upper} {work}
             mount -t overlay -o lowerdir={folder},upperdir={upper},workdir={work} overlay {folder}"
        ))?;
    }
    // The settings of a member on this machine could lead to its data.
    all("rm -f /etc/default/synod")?;
    run(words("dpkg --force-confmiss --force-confnew --install").arg(package))?;
    run(&mut words("id synod"))?;
    Ok(["/usr/bin/synod", "/usr/lib/systemd/system/synod.service", "/etc/default/synod"].map(PathBuf::from))
}

/// Connects the machines, and gives each these files of the Debian package.
fn set_up([program, unit, settings]: &[PathBuf; 3]) -> anyhow::Result<()> {
    fs::copy(unit, format!("{MACHINES}/unit"))?;
    all(&format!(
        "install -d {MACHINES}/{WORKSTATION}/home
         touch {MACHINES}/synod {MACHINES}/variables
         ip link add name bridge up type bridge
         ip address add {WORKSTATION}/24 dev bridge"
    ))?;
    // The members' user may have no access to the folder of the program.
    run(words("mount --bind").arg(program).arg(format!("{MACHINES}/synod")))?;
    for (name, address) in MEMBERS {
        let folder = format!("{MACHINES}/{address}");
        all(&format!(
            "ip netns add {name}
             ip link add {name} up master bridge type veth peer name eth0 netns {name}
             ip -n {name} address add {address}/24 dev eth0
             ip -n {name} link set eth0 up
             ip -n {name} link set lo up
             install -d {folder}/home {folder}/lib {folder}/etc {folder}/etc/default"
        ))?;
        fs::write(format!("{folder}/etc/passwd"), "synod:x:999:999::/var/lib/synod:\n")?;
        fs::write(format!("{folder}/etc/group"), "synod:x:999:\n")?;
        fs::copy(settings, format!("{folder}/etc/default/synod"))?;
    }
    Ok(())
}

fn perform(step: &Step<'_>) -> anyhow::Result<()> {
    let commands = step.commands;
    if step.place == Place::Workstation {
        // Exported variables last from step to step, as in one shell.
        let script = format!(". {MACHINES}/variables\n{commands}\nexport -p >{MACHINES}/variables");
        return shell(words("env"), WORKSTATION, &script, step);
    }
    // At the same time, because no member is ready before a second one has started.
    std::thread::scope(|scope| {
        let machines = MEMBERS.map(|(name, address)| {
            let commands = commands.replace(OWN_VALUES, &format!("name={name} address={address}"));
            let script = format!("mount --bind ../etc /etc\nmount --bind ../lib /var/lib\n{commands}");
            scope.spawn(move || shell(words(&format!("ip netns exec {name}")), address, &script, step))
        });
        machines.into_iter().try_for_each(|machine| machine.join().expect("the thread does not panic"))
    })
}

/// Runs a step's script in the home directory of a machine, which `enter` leads to.
fn shell(mut enter: Command, address: &str, script: &str, step: &Step<'_>) -> anyhow::Result<()> {
    let ended = enter
        .args(["bash", "-ec", &format!("exec 2>&1\n{STAND_INS}\n{script}")])
        .current_dir(format!("{MACHINES}/{address}/home"))
        .env_clear()
        .env("PATH", format!("{MACHINES}:{}", std::env::var("PATH")?))
        .envs([("MACHINES", MACHINES), ("READY_LINE", READY_LINE)])
        .env("UNIT", format!("{MACHINES}/unit"))
        .output()?;
    let output = String::from_utf8_lossy(&[ended.stdout, ended.stderr].concat()).into_owned();
    step.judge(ended.status.success(), &output).with_context(|| format!("at {address}"))
}
