//! `synod ntp` with chronyd as its client and its server.

use std::net::UdpSocket;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use synod_test_cluster::Process;
use synod_test_support::manual;

use super::stage::{Stage, port, stop};

const KEYS: &str = "\
1 MD5 ASCII:first-secret-of-the-check
2 SHA1 HEX:000102030405060708090a0b0c0d0e0f10111213
3 SHA256 HEX:202122232425262728292a2b2c2d2e2f303132333435363738393a3b3c3d3e3f
4 AES128 HEX:404142434445464748494a4b4c4d4e4f
5 AES256 HEX:505152535455565758595a5b5c5d5e5f606162636465666768696a6b6c6d6e6f
";
const SAMPLES: usize = 1_000;
/// The largest difference between our offset and chrony's, in seconds.
const APART_MAX: f64 = 100e-6;
/// `-x` leaves the clock alone, and the rest keeps chronyd inside the directory.
const CHRONYD: &str = "chronyd -x -U -u $(id -un) 'cmdport 0' 'bindcmdaddress /' \"keyfile $PWD/keys\"";

/// Starts chronyd as a server, with a clock that is so many seconds ahead.
pub fn chronyd(stage: &Stage, ahead: f64, source: &str) -> anyhow::Result<(Process, u16)> {
    let (process, port) = start_chronyd(stage, ahead, &[source.to_owned()])?;
    stage.eventually(&format!("synod ntp query 127.0.0.1:{port} --samples 1 --timeout 50ms"), "is used")?;
    Ok((process, port))
}

/// The same, without waiting until it gives the time.
pub fn start_chronyd(stage: &Stage, ahead: f64, sources: &[String]) -> anyhow::Result<(Process, u16)> {
    stage.write("keys", KEYS)?;
    let port = port()?;
    // `faketime` itself would leave its child behind when it is killed.
    let shifted = format!("env LD_PRELOAD=$(faketime -f +0 printenv LD_PRELOAD) FAKETIME=+{ahead}s");
    let line = format!(
        "{} {CHRONYD} -4 -d 'port {port}' 'bindaddress 127.0.0.1' 'allow 127.0.0.1' \"pidfile $PWD/{port}.pid\" '{}'",
        if ahead == 0.0 { "" } else { &shifted },
        sources.join("' '")
    );
    Ok((stage.start(&format!("chronyd-{port}"), &line, "starting")?, port))
}

pub fn serve(stage: &Stage, arguments: &str) -> anyhow::Result<(Process, u16)> {
    let port = port()?;
    let line = format!("synod ntp serve --listen 127.0.0.1:{port} {arguments}");
    Ok((stage.start(&format!("synod-{port}"), &line, "Serving the time")?, port))
}

fn query(stage: &Stage, arguments: &str) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(&stage.run(&format!("synod ntp query --json {arguments}"), "")?)?)
}

/// The line that makes chronyd measure this host's clock against a server.
fn measuring(port: u16, options: &str, seconds: u32) -> String {
    let server = format!("server 127.0.0.1 port {port} minpoll -4 maxpoll -4 maxsamples 8 {options}");
    format!("{CHRONYD} -Q -t {seconds} \"pidfile $PWD/client.pid\" '{server}'")
}

fn chronys_offset(stage: &Stage, port: u16, options: &str) -> anyhow::Result<f64> {
    let output = stage.run(&measuring(port, options, 20), "wrong by ")?;
    Ok(output
        .split("wrong by ")
        .nth(1)
        .and_then(|rest| rest.split(' ').next())
        .context("no offset")?
        .parse()?)
}

fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or(f64::NAN)
}

pub fn both_directions(stage: &Stage) -> anyhow::Result<String> {
    let (_chronyd, theirs) = chronyd(stage, 0.0, "local stratum 1")?;
    let (server, ours) = serve(stage, "--local --key-file keys --trace server.jsonl")?;
    for options in ["", "version 3", "key 1", "key 2", "key 3", "key 3 version 4", "key 4", "key 5"] {
        let offset = chronys_offset(stage, ours, options)?;
        ensure!(offset.abs() < 0.01, "chronyd with {options:?}: expected no offset, found {offset}");
    }
    for key in ["", "/1", "/2", "/3", "/4", "/5"] {
        let found = query(stage, &format!("127.0.0.1:{theirs}{key} --key-file keys --interval 1ms"))?;
        ensure!(number(&found["offset"]).abs() <= number(&found["error"]), "with key {key}: {found}");
    }
    stop(server)?;
    let trace = stage.read("server.jsonl");
    ensure!(trace.contains("key 4") && !trace.contains("secret"), "expected a trace with the keys' ids only");

    let (_server, ours) = serve(stage, "--local --key-file keys")?;
    chronys_offset(stage, ours, "key 1")?;
    stage.write("keys", "1 MD5 another-secret-of-the-check")?;
    stage.fails(&measuring(ours, "key 1", 1), "Timeout reached")?;
    let wrong = format!("synod ntp query 127.0.0.1:{theirs}/1 --key-file keys --timeout 100ms");
    stage.fails(&wrong, "does not have this key")?;
    Ok("versions 3 and 4, five types of keys, and a wrong one".to_owned())
}

pub fn falseticker(stage: &Stage) -> anyhow::Result<String> {
    let servers = [0.0, 2.5, 0.0, 0.0].map(|ahead| chronyd(stage, ahead, "local stratum 1"));
    let servers = servers.into_iter().collect::<Result<Vec<_>, _>>()?;
    let addresses: Vec<_> = servers.iter().map(|(_, port)| format!("127.0.0.1:{port}")).collect();
    let (all, two) = (addresses.join(" "), addresses[..2].join(" "));
    let found = query(stage, &format!("{all} --interval 10ms"))?;
    let statuses = [0, 1, 2, 3].map(|index| found["servers"][index]["status"] == "falseticker");
    ensure!(statuses == [false, true, false, false] && number(&found["offset"]).abs() < 0.01, "{found}");
    let last_is_wrong = [0, 2, 3, 1].map(|index| &*addresses[index]).join(" ");
    let table =
        stage.run(&format!("synod ntp query {last_is_wrong} --interval 10ms"), "s ahead of the majority")?;
    let shown = manual::shown("docs/teach/ntp.md", "$ synod ntp query");
    manual::compare(&shown, &table, &["ahead", "behind"]).map_err(anyhow::Error::msg)?;
    stage.fails(&format!("synod ntp query {two} --interval 10ms"), "No majority")?;

    let (_server, ours) = serve(stage, &format!("{all} --poll 250ms"))?;
    let (_misled, misled) = serve(stage, &format!("{} --poll 250ms", addresses[1]))?;
    for (port, expected) in [(ours, 0.0), (misled, 2.5)] {
        stage.eventually(&format!("synod ntp query 127.0.0.1:{port} --samples 1"), "is used")?;
        let offset = chronys_offset(stage, port, "")?;
        ensure!((offset - expected).abs() < 0.01, "expected that chronyd sees {expected} s, found {offset}");
    }
    Ok("query and serve reject the one that is 2.5 s off".to_owned())
}

pub fn strata(stage: &Stage) -> anyhow::Result<String> {
    let (_first, first) = serve(stage, "--local --local-error 10ms")?;
    let (_second, second) =
        chronyd(stage, 0.0, &format!("server 127.0.0.1 port {first} minpoll -4 maxpoll -4"))?;
    let (_third, third) = serve(stage, &format!("127.0.0.1:{second} --poll 250ms"))?;
    stage.eventually(&format!("synod ntp query 127.0.0.1:{third} --samples 1"), "is used")?;
    let found =
        query(stage, &format!("127.0.0.1:{first} 127.0.0.1:{second} 127.0.0.1:{third} --interval 10ms"))?;
    let mut distances = Vec::new();
    for (stratum, server) in (1..).zip(found["servers"].as_array().context("no servers")?) {
        let distance = number(&server["root_delay"]) / 2.0 + number(&server["root_dispersion"]);
        // The first stratum's error is in all of them, and each hop adds its round trip.
        let is_right =
            (0.01..0.05).contains(&distance) && (number(&server["root_delay"]) > 0.0) == (stratum > 1);
        ensure!(server["stratum"] == stratum && is_right, "stratum {stratum}: {found}");
        distances.push(format!("{:.3} ms", distance * 1e3));
    }
    Ok(format!("Synod, chronyd and Synod have root distances of {}", distances.join(", ")))
}

pub fn bound(stage: &Stage) -> anyhow::Result<String> {
    let (_chronyd, port) = chronyd(stage, 0.0, "local stratum 1")?;
    let measure = |_| {
        let ours = number(&query(stage, &format!("127.0.0.1:{port} --samples 8 --interval 60ms"))?["offset"]);
        anyhow::Ok((ours - chronys_offset(stage, port, "")?).abs())
    };
    // The median of five, because a busy machine spoils single measurements.
    let mut apart = (0..5).map(measure).collect::<Result<Vec<_>, _>>()?;
    apart.sort_by(f64::total_cmp);
    let apart = apart[2];
    ensure!(apart <= APART_MAX, "expected offsets within {APART_MAX} s of each other, found {apart}");
    // Both programs have the same clock, so the true offset is zero.
    let one = format!("echo $(synod ntp query --json --samples 1 --timeout 20s 127.0.0.1:{port})");
    let batches =
        (0..SAMPLES / 100).map(|_| stage.run(&format!("seq 100 | xargs -P 2 -I _ sh -c '{one}'"), ""));
    let mut errors = Vec::new();
    for sample in batches.collect::<Result<String, _>>()?.lines() {
        let sample: Value = serde_json::from_str(sample)?;
        ensure!(number(&sample["offset"]).abs() <= number(&sample["error"]), "outside its bound: {sample}");
        errors.push(number(&sample["error"]));
    }
    ensure!(errors.len() == SAMPLES, "expected {SAMPLES} samples, found {}", errors.len());
    errors.sort_by(f64::total_cmp);
    let (apart, median) = (apart * 1e6, errors[SAMPLES / 2] * 1e6);
    Ok(format!(
        "{apart:.0} µs from chronyd's offset; {SAMPLES} samples within a median bound of {median:.0} µs"
    ))
}

pub fn limits(stage: &Stage) -> anyhow::Result<String> {
    let (_server, port) = serve(stage, "--local --rate-limit 1")?;
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    socket.connect(("127.0.0.1", port))?;
    let request = |first: u8, number: u8, bytes: usize| {
        [&[first][..], &[0; 46], &[number], &[0; 4_000]].concat()[..bytes].to_vec()
    };
    // Cut, oversized, with an unknown key, a server's, a control message, and a later version.
    for (first, bytes) in
        [(0x23, 0), (0x23, 47), (0x23, 4_000), (0x23, 68), (0x24, 48), (0x26, 48), (0x2b, 48)]
    {
        socket.send(&request(first, 0, bytes))?;
    }
    socket.set_read_timeout(Some(Duration::from_secs(10)))?;
    let (mut answer, mut answered) = ([0; 100], 0);
    while answer[12..16] != *b"RATE" {
        answered += 1;
        socket.send(&request(0x23, answered, 48))?;
        let bytes = socket.recv(&mut answer)?;
        ensure!(
            bytes == 48 && answer[31] == answered && answered < 100,
            "answer {answered} is {:?}",
            &answer[..bytes]
        );
    }
    ensure!(answered > 64, "expected a burst of 64 answers, found a kiss code at request {answered}");
    Ok(format!("silence for wrong packets, and the kiss code RATE at request {answered}"))
}
