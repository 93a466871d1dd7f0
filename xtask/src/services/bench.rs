//! The CPU time of `synod ntp serve` and `synod kdc` beside chronyd and krb5kdc. The two servers get
//! the same requests in short turns, so that a drift in the machine's speed affects both.

use std::fs;
use std::hash::{BuildHasher as _, RandomState};
use std::net::UdpSocket;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, ensure};
use synod_kerberos::wire::exchange::{Exchange, Wish};
use synod_kerberos::wire::{EncryptionType, Key, Name};
use synod_test_cluster::Process;

use super::kdc::{self, PASSWORD, REALM};
use super::stage::Stage;
use super::{ntp, tickets};

const TURNS: usize = 6;
/// The requests that are under way at a time.
const WINDOWS: [usize; 2] = [1, 32];

pub fn ntp(stage: &Stage) -> anyhow::Result<String> {
    let servers = [ntp::serve(stage, "--local")?, ntp::chronyd(stage, 0.0, "local stratum 1")?];
    let requests = || {
        (0..20_000_u64).map(|number| [&[0x23][..], &[0; 39], &(number + 1).to_be_bytes()].concat()).collect()
    };
    compare(&servers, "chronyd", requests, |answer| answer.len() == 48 && answer[1] == 1)
}

pub fn kdc(stage: &Stage) -> anyhow::Result<String> {
    let servers = [kdc::realm(stage, "")?, tickets::mit(stage)?];
    let client = Name::parse("ann", REALM).map_err(anyhow::Error::msg)?;
    let key = Key::from_password(EncryptionType::Aes256Sha1, PASSWORD.as_bytes(), client.salt().as_bytes());
    let wish = Wish::new(Name::granting(REALM).context("the realm is too long")?);
    // Every request is new, because krb5kdc has a cache of its replies.
    let request = |_| {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Exchange::log_in(&client, &key, wish.clone(), now, &mut || RandomState::new().hash_one(0)).request()
    };
    // The tag of an AS reply.
    compare(&servers, "krb5kdc", || (0..1_000).map(request).collect(), |reply| reply[0] == 0x6b)
}

fn compare(
    servers: &[(Process, u16); 2],
    peer: &str,
    requests: impl Fn() -> Vec<Vec<u8>>,
    is_right: impl Fn(&[u8]) -> bool,
) -> anyhow::Result<String> {
    let mut report = "requests for a second of CPU time".to_owned();
    for window in WINDOWS {
        let (mut seconds, mut count) = ([0.0; 2], 0.0);
        for _ in 0..TURNS {
            let requests = requests();
            for ((process, port), seconds) in servers.iter().zip(&mut seconds) {
                let before = cpu_seconds(process)?;
                load(*port, &requests, window, &is_right)?;
                *seconds += cpu_seconds(process)? - before;
            }
            count += requests.len() as f64;
        }
        let [ours, theirs] = seconds.map(|seconds| count / seconds);
        report += &format!(
            "\n        {window:>2} at a time: Synod {ours:.0}, {peer} {theirs:.0} ({:.2})",
            ours / theirs
        );
    }
    Ok(report)
}

fn load(
    port: u16,
    requests: &[Vec<u8>],
    window: usize,
    is_right: impl Fn(&[u8]) -> bool,
) -> anyhow::Result<()> {
    let (socket, mut buffer) = (UdpSocket::bind("127.0.0.1:0")?, [0; 4_096]);
    socket.connect(("127.0.0.1", port))?;
    socket.set_read_timeout(Some(Duration::from_secs(10)))?;
    for turn in 0..requests.len() + window {
        if turn >= window {
            let bytes = socket.recv(&mut buffer).context("expected an answer")?;
            ensure!(is_right(&buffer[..bytes]), "a wrong answer: {}", buffer[..bytes].escape_ascii());
        }
        requests.get(turn).map(|request| socket.send(request)).transpose()?;
    }
    Ok(())
}

/// The time of all present threads, which the scheduler counts in nanoseconds.
fn cpu_seconds(process: &Process) -> anyhow::Result<f64> {
    let of_thread = |thread: fs::DirEntry| {
        fs::read_to_string(thread.path().join("schedstat")).ok()?.split(' ').next()?.parse::<f64>().ok()
    };
    Ok(fs::read_dir(format!("/proc/{}/task", process.id()))?.flatten().filter_map(of_thread).sum::<f64>()
        / 1e9)
}
