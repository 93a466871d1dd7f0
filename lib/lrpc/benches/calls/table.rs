//! The rounds of measurements, and their table.
//!
//! Each round measures every cell once, so that a disturbance reaches all peers alike.

use std::time::{Duration, Instant};

use bytes::Bytes;
use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};

use crate::peers::{self, Calls, Outcome};

const ROUNDS: usize = 21;
const SLICE: Duration = Duration::from_millis(20);
const SIZES: [(&str, usize); 3] = [("null call", 0), ("200 bytes", 200), ("64 kB", 64_000)];
/// In the order of [`peers::start`].
const TRANSPORTS: [&str; 5] = ["shared memory", "shared memory, no spinning", "Unix socket", "TCP", "tonic"];
const TCP: usize = 3;
const TONIC: usize = 4;

/// A client, and the mean microseconds of its calls in each round, for each size.
struct Row {
    calls: Calls,
    samples: [Vec<f64>; SIZES.len()],
}

impl Row {
    fn new(calls: Calls) -> Row {
        Row { calls, samples: Default::default() }
    }

    fn measure(&mut self, size: usize, payload: &Bytes) -> Outcome<()> {
        // The first calls wake the server and warm the caches.
        (self.calls)(payload, 20)?;
        let (start, mut count) = (Instant::now(), 0);
        while start.elapsed() < SLICE {
            let batch = 8 + count / 4;
            (self.calls)(payload, batch)?;
            count += batch;
        }
        self.samples[size].push(start.elapsed().as_secs_f64() * 1e6 / f64::from(count));
        Ok(())
    }

    /// The sample that this many quarters of all samples lie below.
    fn quartile(&self, size: usize, quarters: usize) -> f64 {
        let mut samples = self.samples[size].clone();
        samples.sort_by(f64::total_cmp);
        samples[(samples.len() - 1) * quarters / 4]
    }

    fn median(&self, size: usize) -> f64 {
        self.quartile(size, 2)
    }
}

pub fn print() -> Outcome<()> {
    let (all, mut one) = (sched_getaffinity(None)?, CpuSet::new());
    one.set(sched_getcpu());
    let mut placements = Vec::new();
    for cores in [all, one] {
        sched_setaffinity(None, &cores)?;
        let (server, clients) = peers::start()?;
        placements.push((cores, clients.map(Row::new), server));
    }
    let mut marshalling = [Row::new(Box::new(peers::xdr_alone)), Row::new(Box::new(peers::prost_alone))];
    let payloads = SIZES.map(|(_, bytes)| (0..bytes).map(|at| at as u8).collect::<Bytes>());
    for _ in 0..ROUNDS {
        for (size, payload) in payloads.iter().enumerate() {
            for (cores, rows, _) in &mut placements {
                sched_setaffinity(None, cores)?;
                rows.iter_mut().try_for_each(|row| row.measure(size, payload))?;
            }
            marshalling.iter_mut().try_for_each(|row| row.measure(size, payload))?;
        }
    }

    println!("Median of {ROUNDS} rounds. Marshalling is XDR, and prost for tonic; it is timed apart.\n");
    println!(
        "| call      | cores | transport                  |      µs |     quartiles | of TCP | marshalling |"
    );
    println!("|---|--:|---|--:|--:|--:|--:|");
    for (size, (call, _)) in SIZES.iter().enumerate() {
        for (cores, rows, _) in &placements {
            for (index, (transport, row)) in TRANSPORTS.iter().zip(rows).enumerate() {
                let time = row.median(size);
                let quartiles = format!("{:.2}-{:.2}", row.quartile(size, 1), row.quartile(size, 3));
                let ratio = time / rows[TCP].median(size);
                let share = 100.0 * marshalling[usize::from(index == TONIC)].median(size) / time;
                println!(
                    "| {call:9} | {:5} | {transport:26} | {time:7.2} | {quartiles:>13} | {ratio:6.2} | {share:10.1}% |",
                    cores.count()
                );
            }
        }
    }
    Ok(())
}
