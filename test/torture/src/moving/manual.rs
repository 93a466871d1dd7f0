//! Runs the steps of the manual. Its commands are read from the page, and get addresses on the
//! loopback interface and temporary directories. The restarts that it describes in words are here.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, anyhow, ensure};
use synod_check::specification::key_value::Span;
use synod_test_cluster::{Member, Process, repository};
use synod_test_support::free_ports;
use tokio::process::Command;

use super::clients::Clients;
use super::pair::{Pair, Setting, is_fenced};
use crate::waiting::{output, refused, start, stop, until};

pub const PAGE: &str = "docs/operate/live-move.md";
pub const MACHINES: usize = 3;

pub async fn run(setting: &Setting) -> anyhow::Result<()> {
    let page = std::fs::read_to_string(repository::root().join(PAGE))?;
    let [check, serve, status, switch, back, finish] = blocks(&page, "The steps")?;
    let mut pair = Pair::new(setting, MACHINES, MACHINES)?;
    // An election on a busy machine would fail requests, also without a move.
    pair.etcd.flags = "--election-timeout=3000";
    let machines = Machines::new(&pair, &setting.synod.path)?;
    start(&mut pair.etcd).await?;
    let mut clients = Clients::start(&pair.shared, setting.seed).await?;
    clients.progress().await?;
    let revision = clients.judge(&pair.all()).await?;
    clients.compact(&pair.etcd.endpoints()[0], revision / 2).await?;
    clients.resume();

    machines.run(0, check).await?;
    for index in 0..MACHINES {
        machines.restart_etcd(&mut pair, index, "http://10.0.0.1:2379,http://10.0.0.1:12379").await?;
    }
    for (index, member) in pair.synod.members.iter_mut().enumerate() {
        machines.serve(index, serve, member)?;
    }
    machines.wait_for_status(0, status).await?;
    clients.progress().await?;
    refused(pair.order("switch").await, "other clients")?;
    for index in 0..MACHINES {
        machines.restart_etcd(&mut pair, index, "http://10.0.0.1:12379").await?;
        let (etcd, synod) = (&mut pair.etcd.members[index], &mut pair.synod.members[index]);
        synod.place.client = etcd.place.client;
        etcd.place.client = machines.adapt(index, "10.0.0.1:12379")?.parse()?;
        stop(synod).await?;
        machines.serve(index, &serve.replace(":3379", ":2379"), synod)?;
        machines.wait_for_status(index, &status.replace(":3379", ":2379")).await?;
    }
    // The restarts have failed requests. With the window, the last of those ends.
    clients.judge(&pair.all()).await?;
    clients.resume();
    pair.shared.journal().forbids_failures = true;

    let forgotten = pair.at_etcd().await?.watch(&Span::key("silent"), 0).await?;
    refused(machines.run(0, switch).await, "other clients")?;
    drop(forgotten);
    for (block, phase) in [(switch, "leading"), (back, "following"), (switch, "leading")] {
        print!("  {}", machines.run(0, block).await?);
        pair.in_step(phase).await?;
        clients.progress().await?;
    }
    clients.judge(&pair.all()).await?;
    clients.resume();
    clients.progress().await?;
    print!("  {}", machines.run(0, finish).await?);
    ensure!(is_fenced(&pair.at_etcd().await?).await?, "etcd has no fence after the move");
    pair.etcd.members.iter_mut().for_each(Member::kill);
    clients.judge(&pair.all()).await.map(drop)
}

/// The blocks of commands under a heading.
pub fn blocks<'p, const N: usize>(page: &'p str, heading: &str) -> anyhow::Result<[&'p str; N]> {
    let section = page.split("\n#").find(|it| it.trim_start_matches(['#', ' ']).starts_with(heading));
    let section = section.with_context(|| format!("{PAGE} has no heading {heading:?}"))?;
    let blocks: Vec<_> =
        section.split("```").filter_map(|it| Some(it.strip_prefix("sh\n")?.trim())).collect();
    blocks.try_into().map_err(|found| anyhow!("expected {N} blocks of commands in {PAGE}, found {found:?}"))
}

/// The machines of the example.
struct Machines<'p> {
    program: &'p Path,
    /// The real address for each one of the page.
    addresses: BTreeMap<String, String>,
}

impl<'p> Machines<'p> {
    fn new(pair: &Pair, program: &'p Path) -> anyhow::Result<Self> {
        let mut addresses = BTreeMap::new();
        for (index, private) in free_ports(MACHINES)?.into_iter().enumerate() {
            let (etcd, synod) = (&pair.etcd.members[index].place, &pair.synod.members[index].place);
            let ports = [etcd.client.port(), private, synod.client.port(), synod.peer.port()];
            for (shown, port) in [2379, 12379, 3379, 3380].into_iter().zip(ports) {
                addresses.insert(format!("10.0.0.{}:{shown}", index + 1), format!("127.0.0.1:{port}"));
            }
        }
        Ok(Machines { program, addresses })
    }

    /// Adapts a text for the first machine to the one with this index. Lists of all machines stay.
    fn adapt(&self, index: usize, text: &str) -> anyhow::Result<String> {
        let (host, name) = (format!("10.0.0.{}:", index + 1), format!("=n{}", index + 1));
        let own = |word: &str| match word {
            "synod" => format!("exec '{}'", self.program.display()),
            list if list.contains("10.0.0.2") => list.to_owned(),
            _ => word.replace("10.0.0.1:", &host).replace("=n1", &name),
        };
        let own = text.split(' ').map(own).collect::<Vec<_>>().join(" ");
        let real = self.addresses.iter().fold(own.clone(), |text, (shown, real)| text.replace(shown, real));
        ensure!(
            real != own && !real.contains("10.0.0."),
            "expected the addresses of the example in `{text}`"
        );
        Ok(real)
    }

    async fn run(&self, index: usize, block: &str) -> anyhow::Result<String> {
        output(Command::new("sh").arg("-c").arg(self.adapt(index, block)?)).await
    }

    fn serve(&self, index: usize, block: &str, member: &mut Member) -> anyhow::Result<()> {
        const DATA: &str = "/var/lib/synod";
        ensure!(block.contains(DATA), "expected the directory {DATA} in `{block}`");
        let line = self.adapt(index, block)?.replace(DATA, &format!("'{}'", member.data.display()));
        // The time limits of a move follow from it, and the machine may be busy.
        let line = format!("{} --election-timeout=2000", line.trim_end());
        member.process = Some(Process::start(&["sh", "-c", &line].map(Into::into), &member.log)?);
        Ok(())
    }

    async fn wait_for_status(&self, index: usize, block: &str) -> anyhow::Result<()> {
        let status = until("a status with the exit code 0", async || self.run(index, block).await).await?;
        ensure!(status.contains("following: etcd leads"), "expected the phase following, found:\n{status}");
        Ok(())
    }

    async fn restart_etcd(&self, pair: &mut Pair, index: usize, urls: &str) -> anyhow::Result<()> {
        let member = &mut pair.etcd.members[index];
        stop(member).await?;
        member.arguments = vec![format!("--listen-client-urls={}", self.adapt(index, urls)?).into()];
        start(&mut pair.etcd).await
    }
}
