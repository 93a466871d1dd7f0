//! 200 members of SWIM on UDP sockets, beside the simulator's prediction and the crate foca:
//! `swim [simulator|synod|synod-sealed|foca|foca-sealed]...`.

mod peer;
mod synod;

use std::time::{Duration, Instant};

use synod_benches::{Outcome, cpu_time, free_addresses};

const NODES: usize = 200;
const KILLS: usize = 8;
const PERIOD: Duration = Duration::from_secs(1);
/// Members start evenly over one period, so that they do not probe in step.
const STAGGER: Duration = Duration::from_millis(5);
/// By then the suspicions of members that started late are refuted.
const SETTLING: Duration = Duration::from_secs(15);
const IDLE: Duration = Duration::from_secs(30);
const LIMIT: Duration = Duration::from_secs(120);

/// Running members.
trait Group {
    /// The UDP payload that the members have sent, also those that were killed.
    fn bytes(&self) -> u64;
    /// Stops the last member without notice, and blocks until all others consider it failed.
    fn kill(&mut self) -> Outcome<()>;
}

fn main() -> Outcome<()> {
    let mut names: Vec<String> = std::env::args().skip(1).collect();
    if names.is_empty() {
        names = ["simulator", "synod", "synod-sealed", "foca", "foca-sealed"].map(String::from).into();
    }
    let addresses = free_addresses(NODES)?;
    for name in names {
        match &*name {
            "simulator" => print_times(&name, &(1..=5).flat_map(synod::predict).collect::<Vec<_>>()),
            "synod" | "synod-sealed" => measure(&name, synod::Members::start(&addresses, name != "synod")?)?,
            "foca" | "foca-sealed" => measure(&name, peer::Members::start(&addresses, name != "foca")?)?,
            _ => return Err("usage: swim [simulator|synod|synod-sealed|foca|foca-sealed]...".into()),
        }
    }
    Ok(())
}

fn measure(name: &str, mut group: impl Group) -> Outcome<()> {
    std::thread::park_timeout(SETTLING);
    costs(name, "idle", &mut group, |_| Ok(std::thread::park_timeout(IDLE)))?;
    let mut times = Vec::new();
    costs(name, "with failures", &mut group, |group| {
        for _ in 0..KILLS {
            let start = Instant::now();
            group.kill()?;
            times.push(start.elapsed());
        }
        Ok(())
    })?;
    print_times(name, &times);
    Ok(())
}

fn costs<G: Group>(
    name: &str,
    phase: &str,
    group: &mut G,
    run: impl FnOnce(&mut G) -> Outcome<()>,
) -> Outcome<()> {
    let (start, cpu, bytes) = (Instant::now(), cpu_time(std::process::id())?, group.bytes());
    run(group)?;
    let shares = start.elapsed().as_secs_f64() * NODES as f64;
    let micros = (cpu_time(std::process::id())? - cpu).as_secs_f64() * 1e6 / shares;
    let bytes = (group.bytes() - bytes) as f64 / shares;
    println!("{name}, {phase}: {micros:.0} µs of CPU and {bytes:.0} bytes for each member and second");
    Ok(())
}

fn print_times(name: &str, times: &[Duration]) {
    let mean = times.iter().sum::<Duration>() / times.len() as u32;
    let [least, most] =
        [times.iter().min(), times.iter().max()].map(|time| time.copied().unwrap_or_default());
    println!(
        "{name}: all know of a failure after {mean:.1?} ({least:.1?} to {most:.1?}, {} kills)",
        times.len()
    );
}
