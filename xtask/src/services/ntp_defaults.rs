//! `synod ntp serve` beside chronyd, both with their default settings. They follow the same
//! sources, which gain on this host's clock as they would on a drifting quartz.

use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, ensure};
use synod_test_cluster::Process;

use super::ntp;
use super::stage::{Stage, until};

const DRIFT: f64 = 80e-6;
const STARTS: usize = 36;
const FIRST_TIME_MAX: Duration = Duration::from_secs(15);
const MINUTE: Duration = Duration::from_secs(60);
const SECONDS_FROM_1900_TO_1970: u128 = 2_208_988_800;

/// Starts one of the two programs with these sources.
type Start = fn(&Stage, &[&Source]) -> anyhow::Result<(Process, u16)>;
const PROGRAMS: [(&str, Start); 2] = [("Synod", synod), ("chronyd", chronyd)];

fn synod(stage: &Stage, sources: &[&Source]) -> anyhow::Result<(Process, u16)> {
    ntp::serve(stage, &Vec::from_iter(sources.iter().map(|source| source.0.to_string())).join(" "))
}

fn chronyd(stage: &Stage, sources: &[&Source]) -> anyhow::Result<(Process, u16)> {
    let line = |Source(address): &&Source| format!("server {} port {} iburst", address.ip(), address.port());
    ntp::start_chronyd(stage, 0.0, &Vec::from_iter(sources.iter().map(line)))
}

/// The true time of a check, since 1970.
#[derive(Clone, Copy)]
struct Truth(SystemTime);

impl Truth {
    fn now(self) -> Duration {
        let elapsed = self.0.elapsed().unwrap_or_default();
        self.0.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default() + elapsed.mul_f64(1.0 + DRIFT)
    }
}

fn stamp(time: Duration) -> u64 {
    (((time.as_nanos() + SECONDS_FROM_1900_TO_1970 * 1_000_000_000) << 32) / 1_000_000_000) as u64
}

/// A server of stratum 1 that answers until it is dropped.
struct Source(Arc<SocketAddr>);

impl Source {
    /// chronyd wants another `host` for each source.
    fn start(host: u8, truth: Truth, ahead: Duration) -> anyhow::Result<Source> {
        let socket = UdpSocket::bind(SocketAddr::from(([127, 0, 0, host], 0)))?;
        socket.set_read_timeout(Some(Duration::from_secs(1)))?;
        let source = Source(Arc::new(socket.local_addr()?));
        let (owner, mut request) = (Arc::downgrade(&source.0), [0; 48]);
        thread::spawn(move || {
            while owner.strong_count() > 0 {
                let Ok((_, client)) = socket.recv_from(&mut request) else { continue };
                let now = stamp(truth.now() + ahead).to_be_bytes();
                let head = [0x24, 1, request[2], (-20_i8).cast_unsigned()];
                let answer = [&head[..], &[0; 8], b"TEST", &now, &request[40..], &now, &now].concat();
                _ = socket.send_to(&answer, client);
            }
        });
        Ok(source)
    }
}

/// What a server says, in seconds.
struct Probe {
    off: f64,
    stated: f64,
    round_trip: f64,
}

/// The fastest of so many exchanges; `None` if the server gives no time.
fn probe(port: u16, truth: Truth, exchanges: usize) -> anyhow::Result<Option<Probe>> {
    let (socket, mut answer, mut probes) = (UdpSocket::bind("127.0.0.1:0")?, [0; 48], Vec::new());
    socket.set_read_timeout(Some(Duration::from_secs(1)))?;
    for _ in 0..exchanges {
        let sent = stamp(truth.now());
        socket.send_to(&[&[0x23][..], &[0; 39], &sent.to_be_bytes()].concat(), ("127.0.0.1", port))?;
        if socket.recv(&mut answer).is_err() || answer[0] >> 6 == 3 {
            return Ok(None);
        }
        let since_sent = |time: u64| time.wrapping_sub(sent).cast_signed() as f64 / 2_f64.powi(32);
        let back = since_sent(stamp(truth.now()));
        let [received, left] = [4, 5].map(|at| since_sent(u64::from_be_bytes(answer.as_chunks().0[at])));
        let [delay, dispersion] =
            [1, 2].map(|at| f64::from(u32::from_be_bytes(answer.as_chunks().0[at])) / 65_536.0);
        let (off, round_trip) = ((received + left - back).abs() / 2.0, back - (left - received));
        probes.push(Probe { off, stated: delay / 2.0 + dispersion, round_trip });
    }
    Ok(probes.into_iter().min_by(|one, other| one.round_trip.total_cmp(&other.round_trip)))
}

/// The median and the highest value.
fn spread(values: impl Iterator<Item = f64>) -> (f64, f64) {
    let mut values: Vec<_> = values.collect();
    values.sort_by(f64::total_cmp);
    (values[values.len() / 2], values[values.len() - 1])
}

pub fn first_time(stage: &Stage) -> anyhow::Result<String> {
    let truth = Truth(SystemTime::now());
    let (source, mut seen) = (Source::start(2, truth, Duration::ZERO)?, Vec::new());
    for (name, start) in PROGRAMS {
        let seconds = |turn: usize| {
            // All at once, they would mostly measure how fast this machine starts processes.
            thread::sleep(Duration::from_millis(100) * turn as u32);
            let began = Instant::now();
            let (_server, port) = start(stage, &[&source])?;
            until("the first time", || Ok(probe(port, truth, 1)?.is_some()))?;
            anyhow::Ok(began.elapsed().as_secs_f64())
        };
        let times: anyhow::Result<Vec<_>> = thread::scope(|scope| {
            let threads = Vec::from_iter((0..STARTS).map(|turn| scope.spawn(move || seconds(turn))));
            threads.into_iter().map(|thread| thread.join().expect("it returns its errors")).collect()
        });
        let (median, worst) = spread(times?.into_iter());
        ensure!(name != "Synod" || worst <= FIRST_TIME_MAX.as_secs_f64(), "a start took {worst:.1} s");
        seen.push(format!("{name} {median:.1} s, at worst {worst:.1} s"));
    }
    Ok(format!("median of {STARTS} starts: {}", seen.join("; ")))
}

/// Takes 20 minutes. A second pair of servers loses its two right sources after the first minute.
pub fn drift(stage: &Stage) -> anyhow::Result<String> {
    let truth = Truth(SystemTime::now());
    let right = |host| Source::start(host, truth, Duration::ZERO);
    let (lasting, passing) = ([right(2)?, right(3)?, right(4)?], [right(5)?, right(6)?]);
    let (wrong, mut servers) = (Source::start(7, truth, 60 * MINUTE)?, Vec::new());
    for (case, sources) in
        [("three sources", lasting.each_ref()), ("a falseticker", [&passing[0], &passing[1], &wrong])]
    {
        for (name, start) in PROGRAMS {
            servers.push((name, case, start(stage, &sources)?, Vec::new()));
        }
    }
    thread::sleep(MINUTE);
    drop(passing);
    thread::sleep(9 * MINUTE);
    for _ in 0..120 {
        for (name, case, (_, port), probes) in &mut servers {
            probes
                .push(probe(*port, truth, 8)?.with_context(|| format!("{name} with {case} gives no time"))?);
        }
        thread::sleep(MINUTE / 12);
    }
    let mut report = "error from minute 10 to 20 in ms, as median / worst".to_owned();
    for (name, case, _, probes) in &servers {
        let (median, worst) = spread(probes.iter().map(|probe| probe.off * 1e3));
        let (stated, most) = spread(probes.iter().map(|probe| probe.stated * 1e3));
        let beyond = probes.iter().filter(|probe| probe.off > probe.stated + probe.round_trip / 2.0).count();
        report += &format!(
            "\n        {name} with {case}: {median:.3} / {worst:.3}, stated {stated:.3} / {most:.3}, exceeded {beyond} times"
        );
        let limit = if *case == "three sources" { 1.0 } else { 100.0 };
        ensure!(*name != "Synod" || (median < limit && beyond == 0), "{report}");
    }
    Ok(report)
}
