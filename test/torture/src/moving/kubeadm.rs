//! Runs the manual's commands for kubeadm. Each node has a directory and two addresses on the
//! loopback interface. A stand-in for the kubelet runs the command of each manifest.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;
use synod_test_cluster::{Process, repository};
use tokio::process::Command;

use super::certificates;
use super::clients::Clients;
use super::manual::{MACHINES, PAGE, blocks};
use super::pair::{GRACE, Setting};
use crate::journal::Shared;
use crate::waiting::{output, until};

const MANIFESTS: &str = "/etc/kubernetes/manifests";
const KUBELET_PAUSE: Duration = Duration::from_millis(500);
/// The lines of a manifest that matter here. The election timeout suits a busy machine.
const MANIFEST: &str = "\
metadata:
  name: etcd
spec:
  containers:
  - command:
    - etcd
    - --name=NODE
    - --data-dir=/var/lib/etcd
    - --advertise-client-urls=https://HOST:2379
    - --listen-client-urls=https://127.0.0.1:2379,https://HOST:2379
    - --listen-metrics-urls=http://127.0.0.1:2381
    - --listen-peer-urls=https://HOST:2380
    - --initial-advertise-peer-urls=https://HOST:2380
    - --initial-cluster=n1=https://10.0.0.1:2380,n2=https://10.0.0.2:2380,n3=https://10.0.0.3:2380
    - --client-cert-auth=true
    - --cert-file=/etc/kubernetes/pki/etcd/server.crt
    - --key-file=/etc/kubernetes/pki/etcd/server.key
    - --trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
    - --peer-client-cert-auth=true
    - --peer-cert-file=/etc/kubernetes/pki/etcd/server.crt
    - --peer-key-file=/etc/kubernetes/pki/etcd/server.key
    - --peer-trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
    - --snapshot-count=10000
    - --election-timeout=3000
    image: etcd:3
    startupProbe:
      failureThreshold: 24
  volumes:
  - hostPath:
      path: /var/lib/etcd
";

pub async fn run(setting: &Setting) -> anyhow::Result<()> {
    let nodes: Vec<_> = (1..=MACHINES).map(|number| Node { setting, number }).collect();
    let adapted = |text: &str| nodes.iter().map(|node| node.adapt(text)).collect::<Vec<_>>();
    let (mut shared, directory) = (Shared::new(adapted("https://127.0.0.1:2379")), &setting.directory);
    for folder in adapted(MANIFESTS) {
        fs::create_dir_all(folder)?;
    }
    let hosts = [adapted("HOST"), adapted("127.0.0.1")].concat();
    (shared.access.tls, shared.access.grace) = (Some(certificates::make(directory, &hosts)?), GRACE);
    for ending in ["crt", "key"] {
        symlink(format!("root.{ending}"), directory.join(format!("healthcheck-client.{ending}")))?;
    }
    for program in ["etcd", "synod"] {
        symlink(fs::canonicalize(&setting.synod.path)?, directory.join(program))?;
    }
    for node in &nodes {
        fs::write(node.adapt(MANIFESTS) + "/etcd.yaml", node.adapt(MANIFEST))?;
    }
    tokio::select! {
        result = kubelets(&nodes) => result,
        result = steps(&nodes, &shared) => result,
    }
}

async fn steps(nodes: &[Node<'_>], shared: &Shared) -> anyhow::Result<()> {
    let page = fs::read_to_string(repository::root().join(PAGE))?;
    let [shell, port, shadow, address, switch, finish, rename] = blocks(&page, "With kubeadm")?;
    let run = async |node: &Node<'_>, block: &str| {
        let (folder, shell) = (node.setting.directory.display(), shell.replace("10.0.0.1", "HOST"));
        let script = format!("PATH='{folder}':$PATH\n{}", node.adapt(&format!("{shell}\n{block}")));
        output(Command::new("sh").arg("-c").arg(script)).await
    };
    let health = "synod endpoint health --cluster --endpoints=https://$IP:2379";
    until("a healthy etcd", async || run(&nodes[0], health).await).await?;
    let mut clients = Clients::start(shared, nodes[0].setting.seed).await?;
    for block in [port, shadow, address] {
        for node in nodes {
            run(node, block).await?;
        }
    }
    run(&nodes[0], "grep 'failureThreshold: 2400$' synod.yaml").await?;
    ensure!(run(&nodes[0], rename).await.is_err(), "expected that the last step needs a finished move");
    let all: Vec<_> = nodes.iter().map(|node| node.adapt("https://HOST:12379")).collect();
    let all = [&shared.endpoints()[..], &all].concat();
    // The restarts have failed requests. With the window, the last of those ends.
    clients.judge(&all).await?;
    clients.resume();
    shared.journal().forbids_failures = true;
    for block in [switch, &switch.replace("switch", "back"), switch, finish] {
        print!("  {}", run(&nodes[0], block).await?);
        clients.progress().await?;
    }
    shared.journal().forbids_failures = false;
    for node in nodes {
        run(node, rename).await?;
        run(node, "grep 'failureThreshold: 24$' etcd.yaml").await?;
        ensure!(shared.connect(&node.adapt("https://HOST:12379")).await.is_err(), "etcd still runs");
        ensure!(run(node, rename).await.is_err(), "expected that the last step cannot be repeated");
    }
    clients.progress().await?;
    clients.judge(&shared.endpoints()).await.map(drop)
}

/// Runs one process for each manifest, and replaces it when the manifest changes.
async fn kubelets(nodes: &[Node<'_>]) -> anyhow::Result<()> {
    let mut pods = BTreeMap::<PathBuf, (String, Process)>::new();
    loop {
        pods.retain(|path, (text, _)| fs::read_to_string(path).is_ok_and(|now| now == *text));
        for (path, (_, process)) in &mut pods {
            ensure!(process.exit_status().is_none(), "the pod of {} has ended", path.display());
        }
        for (node, name) in nodes.iter().flat_map(|node| [(node, "etcd.yaml"), (node, "synod.yaml")]) {
            let path = PathBuf::from(node.adapt(MANIFESTS)).join(name);
            let text = fs::read_to_string(&path).unwrap_or_default();
            let program = match text.split_once("image: ").filter(|_| !pods.contains_key(&path)) {
                Some((_, image)) if image.starts_with("etcd:") => node.setting.etcd.path.clone(),
                Some(_) => node.setting.directory.join("etcd"),
                None => continue,
            };
            let flags = text.lines().filter_map(|line| line.strip_prefix("    - ")).skip(1).map(Into::into);
            let words: Vec<_> = [program.into()].into_iter().chain(flags).collect();
            let process = Process::start(&words, &path.with_extension("log"))?;
            pods.insert(path, (text, process));
        }
        tokio::time::sleep(KUBELET_PAUSE).await;
    }
}

struct Node<'s> {
    setting: &'s Setting,
    number: usize,
}

impl Node<'_> {
    /// Puts this node's name, addresses and paths into a text.
    fn adapt(&self, text: &str) -> String {
        // The ports are fixed, so each run has a network of its own.
        let [.., high, low] = std::process::id().to_be_bytes();
        let (network, number) = (format!("127.{}.{low}.", high | 128), self.number);
        let folder = self.setting.directory.display().to_string();
        text.replace("NODE", &format!("n{number}"))
            .replace("127.0.0.1", &format!("10.0.0.1{number}"))
            .replace("HOST", &format!("10.0.0.{number}"))
            .replace("10.0.0.", &network)
            .replace("/var/lib", &format!("{folder}/n{number}"))
            .replace("/etc/kubernetes/pki/etcd", &folder)
            .replace("/etc/kubernetes", &format!("{folder}/n{number}"))
    }
}
