//! Measures how stale reads are, in versions and in time.

use synod_machine::NodeId;
use synod_protocols::replication::quorum::{Tag, VersionedValue, cost};
use synod_sim::Stream;

use super::delays::{FORM, Mixture};
use crate::entry::*;
use crate::mechanism::shorthand::*;

parameters! {
    /// Copies (N).
    const COPIES = integer("copies", 3, 1..=64);
    /// Copies that a read waits for (R).
    const READ = integer("read", 1, 1..=64);
    /// Copies that a write reaches (W).
    const WRITE = integer("write", 1, 1..=64);
}

const STALE: Expected =
    Expected::is("stale reads", 0.0, Tolerance::Exact, "Gifford 1979, section 2: R + W > N");

const fn within(value: f64) -> Expected {
    Expected::is("P(within k versions)", value, Tolerance::Absolute(0.005), "Bailis et al. 2012, section 3.1")
}

pub(super) const STALENESS: Experiment = Experiment {
    name: "quorum-staleness",
    sentence: "How often a read misses the latest complete write, if each write reaches exactly W random copies. Uses the mechanism's own copies and merges, without a network.",
    parameters: parameters![
        COPIES,
        READ,
        WRITE,
        /// A read within k versions sees one of the last k writes.
        integer("k", 1, 1..=1_000),
        /// Reads in a run.
        integer("reads", 10_000, 1..=1_000_000_000),
    ],
    runs: 100,
    rows: &[
        row(&[("k", "1")], &[within(1.0 / 3.0)]),
        row(&[("k", "2")], &[within(5.0 / 9.0)]),
        row(&[("k", "3")], &[within(19.0 / 27.0)]),
        row(&[("read", "2"), ("write", "2")], &[STALE]),
        row(&[("read", "1"), ("write", "3")], &[STALE]),
        row(&[("copies", "5"), ("read", "3"), ("write", "3")], &[STALE]),
    ],
    run: staleness,
};

fn sizes(settings: &Settings) -> Result<(usize, usize, usize), String> {
    let size = |name| settings.integer(name) as usize;
    let (copies, read, write) = (size("copies"), size("read"), size("write"));
    if read > copies || write > copies {
        return Err(format!("expected quorums of at most {copies} copies, found R = {read} and W = {write}"));
    }
    Ok((copies, read, write))
}

fn staleness(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let (copies, read, write) = sizes(trial.settings)?;
    let (k, reads) = (trial.settings.integer("k"), trial.settings.integer("reads"));
    let (mut stale, mut old) = (0, 0);
    trial.each(
        |_, draw| {
            let mut all = Replicated::new(copies);
            (0..k).for_each(|_| all.write(write, draw));
            let mut missed = (0, 0);
            for _ in 0..reads {
                all.write(write, draw);
                let behind = all.read(read, draw);
                missed = (missed.0 + u64::from(behind > 0), missed.1 + u64::from(behind >= k));
            }
            missed
        },
        |_, missed| (stale, old) = (stale + missed.0, old + missed.1),
    );
    let all = trial.runs * reads;
    let quorum = |name| trial.settings.integer(name);
    let formula = cost::within_versions(quorum("copies"), quorum("read"), quorum("write"), k as u32);
    Ok(vec![
        Measured::share("P(within k versions)", all - old, all),
        Measured::exact("by the formula", formula),
        Measured::exact("stale reads", stale as f64),
        Measured::exact("reads", all as f64),
    ])
}

/// The copies of one key.
struct Replicated {
    copies: Vec<VersionedValue>,
    order: Vec<usize>,
    written: u64,
}

impl Replicated {
    fn new(copies: usize) -> Self {
        Replicated { copies: vec![VersionedValue::Nothing; copies], order: (0..copies).collect(), written: 0 }
    }

    /// Writes the next version to `write` copies.
    fn write(&mut self, write: usize, draw: &mut Stream) {
        self.written += 1;
        let tag = Tag { counter: self.written, node: NodeId(1), nonce: 0 };
        let copy = VersionedValue::Tagged { tag, value: bytes::Bytes::new() };
        draw.shuffle(&mut self.order);
        for index in &self.order[..write] {
            self.copies[*index].merge(&copy);
        }
    }

    /// The number of versions that a read of `read` copies is behind.
    fn read(&mut self, read: usize, draw: &mut Stream) -> u64 {
        draw.shuffle(&mut self.order);
        let mut newest = VersionedValue::Nothing;
        for index in &self.order[..read] {
            newest.merge(&self.copies[*index]);
        }
        self.written - newest.tag().counter
    }
}

const SSD: &str = "0.9122 pareto(0.235,10) else exp(1.66)";
const DISK: &str = "0.38 pareto(1.05,1.51) else exp(0.183)";
const YAMMER_WRITE: &str = "0.939 pareto(3,3.35) else exp(0.0028)";
const YAMMER: &str = "0.982 pareto(1.5,3.8) else exp(0.0217)";

const fn delay(name: &'static str, sentence: &'static str) -> Parameter {
    Parameter::text(name, SSD, FORM, |text| Mixture::read(text).is_some(), sentence)
}

const fn fresh(share: f64) -> Expected {
    Expected::is("P(t=0)", share, Tolerance::Absolute(0.01), "Bailis et al. 2012, section 5.6")
}

/// A row of the paper's table: the slowest reads and writes, and the time until reads are fresh.
/// The paper scans that time with 50,000 reads at each step, and takes the first that is fresh
/// enough. By chance that is up to a sixth too early where the tail is heavy, and the tail is known
/// to a thirtieth.
const fn table([read, write, time]: [f64; 3]) -> [Expected; 3] {
    const TABLE: &str = "Bailis et al. 2012, table 4";
    [
        Expected::is("read, 99.9 %, ms", read, Tolerance::Relative(0.05), TABLE),
        Expected::is("write, 99.9 %, ms", write, Tolerance::Relative(0.05), TABLE),
        Expected::is("t to 99.9 %, ms", time, Tolerance::Relative(0.2), TABLE),
    ]
}

/// A row of the table: its settings, its three figures and any others.
macro_rules! row {
    (yammer [$($name:literal = $value:expr),*], $($rest:tt)*) => {
        row!(
            ["delay-w" = YAMMER_WRITE, "delay-a" = YAMMER, "delay-r" = YAMMER, "delay-s" = YAMMER $(, $name = $value)*],
            $($rest)*
        )
    };
    ([$($name:literal = $value:expr),*], $figures:expr $(, $also:expr)?) => {{
        const TABLE: [Expected; 3] = table($figures);
        Row { settings: &[$(($name, $value)),*], expected: &[TABLE[0], TABLE[1], TABLE[2] $(, $also)?] }
    }};
}

pub(super) const WARS: Experiment = Experiment {
    name: "pbs-wars",
    sentence: "The probability that a read sees a write that has just completed, the time until that probability is 99.9 %, and the latencies of reads and writes. Uses the WARS model, without a network: a write goes to all copies.",
    parameters: &[
        COPIES,
        READ,
        WRITE,
        delay("delay-w", "Delay of a write on its way to a copy (W)."),
        delay("delay-a", "Delay of its acknowledgement (A)."),
        delay("delay-r", "Delay of a read on its way to a copy (R)."),
        delay("delay-s", "Delay of the response (S)."),
        Parameter::number(
            "wan",
            0.0,
            0.0..=10_000.0,
            "The extra delay between data centres, in ms. Each copy is in a data centre of its own, and each read and write begins in a random one.",
        ),
        Parameter::integer("reads", 10_000, 1..=100_000_000, "Reads in a run."),
    ],
    runs: 100,
    rows: &[
        row!([], [0.66, 0.66, 1.85], fresh(0.974)),
        row!(["write" = "2"], [0.66, 1.63, 1.79]),
        row!(["read" = "2"], [1.63, 0.65, 0.0]),
        row!(["delay-w" = DISK], [0.66, 10.99, 45.5], fresh(0.439)),
        row!(["delay-w" = DISK, "write" = "2"], [0.65, 20.97, 43.3]),
        row!(["delay-w" = DISK, "read" = "2"], [1.63, 10.9, 13.6]),
        row!(yammer [], [5.58, 10.83, 1364.0], fresh(0.893)),
        row!(yammer["write" = "2"], [5.61, 427.12, 1352.0]),
        row!(yammer["read" = "2"], [32.6, 10.73, 202.0]),
        row!(["delay-w" = DISK, "wan" = "75"], [3.4, 55.12, 113.0], fresh(0.33)),
        row!(["delay-w" = DISK, "wan" = "75", "write" = "2"], [3.4, 167.64, 0.0]),
        row!(["delay-w" = DISK, "wan" = "75", "read" = "2"], [151.3, 56.36, 30.2]),
        row!(["delay-w" = DISK, "wan" = "75", "read" = "2", "write" = "2"], [151.31, 167.72, 0.0]),
        row!(["delay-w" = DISK, "wan" = "75", "read" = "3"], [153.86, 55.19, 0.0]),
        row!(["delay-w" = DISK, "wan" = "75", "write" = "3"], [3.44, 241.55, 0.0]),
    ],
    run: wars,
};

fn wars(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let (copies, read, write) = sizes(trial.settings)?;
    let reads = trial.settings.integer("reads");
    let mixture =
        |name| Mixture::read(&trial.settings.text(name)).ok_or_else(|| format!("{name}: expected {FORM}"));
    let model = Wars {
        copies,
        read,
        write,
        delays: [mixture("delay-w")?, mixture("delay-a")?, mixture("delay-r")?, mixture("delay-s")?],
        wan: trial.settings.number("wan"),
    };
    let (mut needed, mut at_once) = (Sample::default(), 0);
    let (mut read, mut write) = (Sample::default(), Sample::default());
    trial.each(
        |_, draw| (0..reads).map(|_| model.draw(draw)).collect::<Vec<Drawn>>(),
        |_, all| {
            at_once += all.iter().filter(|drawn| drawn.needed <= 0.0).count() as u64;
            needed.extend(all.iter().map(|drawn| drawn.needed));
            read.extend(all.iter().map(|drawn| drawn.read));
            write.extend(all.iter().map(|drawn| drawn.write));
        },
    );
    let all = needed.len() as u64;
    Ok(vec![
        Measured::share("P(t=0)", at_once, all),
        needed.quantile_as("t to 99.9 %, ms", 0.999),
        read.quantile_as("read, 99.9 %, ms", 0.999),
        write.quantile_as("write, 99.9 %, ms", 0.999),
    ])
}

/// The WARS model: a write, and a read that begins some time after it.
struct Wars {
    copies: usize,
    read: usize,
    write: usize,
    /// W, A, R, S.
    delays: [Mixture; 4],
    /// The extra delay to or from another data centre.
    wan: f64,
}

/// A write and a read, in milliseconds.
struct Drawn {
    /// The time after the write's completion from which on a read sees it.
    needed: f64,
    /// How long the read takes.
    read: f64,
    /// How long the write takes.
    write: f64,
}

impl Wars {
    fn draw(&self, draw: &mut Stream) -> Drawn {
        let mut begin = || if self.wan > 0.0 { draw.below(self.copies as u64) as usize } else { 0 };
        let (writer, reader) = (begin(), begin());
        let far = |copy: usize, begun: usize| if copy == begun { 0.0 } else { self.wan };
        let drawn: Vec<[f64; 4]> = (0..self.copies)
            .map(|copy| {
                let [w, a, r, s] = self.delays.each_ref().map(|delay| delay.draw(draw));
                let (to_writer, to_reader) = (far(copy, writer), far(copy, reader));
                [w + to_writer, a + to_writer, r + to_reader, s + to_reader]
            })
            .collect();
        let mut complete: Vec<f64> = drawn.iter().map(|[w, a, ..]| w + a).collect();
        complete.sort_by(f64::total_cmp);
        let complete = complete[self.write - 1];
        let mut answers: Vec<(f64, f64)> =
            drawn.iter().map(|[w, _, r, s]| (r + s, w - r - complete)).collect();
        answers.sort_by(|(one, _), (other, _)| one.total_cmp(other));
        // A read uses the first answers. One copy that had the write when the request arrived is
        // enough.
        let first = &answers[..self.read];
        let needed = first.iter().map(|(_, needed)| *needed).fold(f64::INFINITY, f64::min).max(0.0);
        Drawn { needed, read: first[self.read - 1].0, write: complete }
    }
}
