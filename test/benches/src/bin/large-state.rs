//! Three processes replicate a state of 1 GB, overwrite all of it, and replace a member. This
//! prints their elections and their peak memory.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write, stdin};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use synod_benches::{Outcome, free_addresses};
use synod_replicated::{Config, StateMachine};
use synod_trial::Child;

const VALUES: u64 = 250_000;
const VALUE_BYTES: usize = 4_000;
const CLIENTS: u64 = 32;

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Map(BTreeMap<u64, String>);

impl StateMachine for Map {
    type Command = (u64, String);
    type Output = ();

    fn apply(&mut self, (key, value): (u64, String)) {
        self.0.insert(key, value);
    }
}

fn serve(number: u32, data: &str, peers: &[String]) -> Outcome<()> {
    let config = Config::new("bench", number, data).listen(peers[number as usize - 1].parse()?);
    let node = &config.seeds(peers).found(3).timeout(Duration::from_secs(600)).start(Map::default())?;
    let client = |first: u64| {
        (first..VALUES).step_by(CLIENTS as usize).try_fold(Duration::ZERO, |longest, key| {
            let began = Instant::now();
            node.call((key, "v".repeat(VALUE_BYTES))).map(|()| longest.max(began.elapsed()))
        })
    };
    // Member 3 is replaced later, which would cause an election if it led.
    node.hand_over(1)?;
    for line in stdin().lines() {
        let (began, clients) = (Instant::now(), if line? == "write" { CLIENTS } else { 0 });
        let longest = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..clients).map(|first| scope.spawn(move || client(first))).collect();
            threads.into_iter().map(|thread| thread.join().expect("no panic")).collect::<Result<Vec<_>, _>>()
        })?;
        let (values, status) = (node.read(|map| map.0.len())?, std::fs::read_to_string("/proc/self/status")?);
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB"));
        println!(
            "{values} values after {:.1?}, longest put {:.1?}, term {}, {} snapshots, peak memory {} MB",
            began.elapsed(),
            longest.into_iter().max().unwrap_or_default(),
            node.status()?.term,
            node.counters().get("replicated.snapshots_taken").unwrap_or(&0),
            peak.ok_or("no peak")?.parse::<u64>()? * 1024 / 1_000_000,
        );
    }
    Ok(())
}

fn main() -> Outcome<()> {
    if let [number, data, peers @ ..] = &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        return serve(number.parse()?, data, peers);
    }
    let (folder, addresses) = (tempfile::tempdir()?, free_addresses(3)?);
    let start = |number: &str, disk: &str| -> Outcome<Child> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(number).arg(folder.path().join(disk)).args(addresses.iter().map(ToString::to_string));
        Ok(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?.into())
    };
    let ask = |node: &mut Child, order: &str, label: &str| -> Outcome<()> {
        writeln!(node.stdin.as_mut().ok_or("no input")?, "{order}")?;
        let line = BufReader::new(node.stdout.as_mut().ok_or("no output")?).lines().next();
        println!("{label:<22}{}", line.ok_or("a node has ended")??);
        Ok(())
    };
    let [mut first, mut second, mut third] = [start("1", "1")?, start("2", "2")?, start("3", "3")?];
    ask(&mut first, "read", "1 at the start")?;
    ask(&mut first, "write", "1 fills the state")?;
    ask(&mut first, "write", "1 overwrites it")?;
    ask(&mut third, "read", "3")?;
    drop(third);
    ask(&mut start("3", "new")?, "read", "3 on an empty disk")?;
    ask(&mut first, "read", "1")?;
    ask(&mut second, "read", "2")
}
