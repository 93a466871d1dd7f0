//! `synod kdc` with MIT's clients.

use std::io::{Read as _, Write as _};
use std::net::{TcpStream, UdpSocket};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::ensure;
use synod_test_cluster::{Cluster, Process, Program, ServerKind};

use super::stage::{Stage, port, stop, until};

pub const REALM: &str = "EXAMPLE.TEST";
pub const PASSWORD: &str = "correct-horse-ß";
const TYPES: [&str; 4] = [
    "aes128-cts-hmac-sha1-96",
    "aes256-cts-hmac-sha1-96",
    "aes128-cts-hmac-sha256-128",
    "aes256-cts-hmac-sha384-192",
];

/// Writes a `krb5.conf` for the servers on these ports.
pub fn configure(stage: &Stage, ports: &[u16], defaults: &str) -> anyhow::Result<()> {
    let kdcs: String = ports.iter().map(|port| format!("kdc = 127.0.0.1:{port}\n")).collect();
    let local = "dns_lookup_kdc = false\ndns_canonicalize_hostname = false\nqualify_shortname = \"\"";
    let text = format!(
        "[libdefaults]\ndefault_realm = {REALM}\n{local}\n{defaults}\n[realms]\n{REALM} = {{\n{kdcs}}}\n"
    );
    stage.write("krb5.conf", &text)
}

fn start(stage: &Stage, options: &str) -> anyhow::Result<(Process, u16)> {
    let port = port()?;
    let line = format!("synod kdc serve --realm {REALM} --listen 127.0.0.1:{port} {options}");
    Ok((stage.start(&format!("kdc-{port}"), &line, "[realms]")?, port))
}

/// Starts a realm with the user `ann`, and the service `HTTP/localhost` with its keys in `keytab`.
pub fn realm(stage: &Stage, options: &str) -> anyhow::Result<(Process, u16)> {
    let started = start(stage, options)?;
    stage.run("cp kdc.data/krb5.conf .", "")?;
    stage.run(&format!("echo {PASSWORD} | synod kdc add ann"), "Added the user")?;
    stage.run(
        "synod kdc add HTTP/localhost --random-key && synod kdc keytab HTTP/localhost keytab",
        "version 1",
    )?;
    Ok(started)
}

pub fn kinit(options: &str) -> String {
    format!("echo {PASSWORD} | kinit {options}")
}

/// The line of a conversation with MIT's sample service, which has the keys in `keytab`.
fn conversation(keytab: &str, options: &str) -> anyhow::Result<String> {
    let port = port()?;
    let client = format!("gss-client -port {port} {options} 127.0.0.1 HTTP@localhost hello");
    Ok(format!(
        "KRB5_KTNAME={keytab} timeout 20 gss-server -once -port {port} HTTP@localhost & \
         until grep -q ':{port:04X} .* 0A ' /proc/net/tcp; do kill -0 $! || exit; sleep 0.01; done; \
         {client}; code=$?; wait; exit $code"
    ))
}

pub fn tickets(stage: &Stage) -> anyhow::Result<String> {
    let (server, port) = realm(stage, "")?;
    stage.run(&format!("{} && kvno HTTP/localhost && klist", kinit("ann")), "HTTP/localhost@EXAMPLE.TEST")?;
    for (kind, transport) in TYPES.into_iter().zip(["udp_preference_limit = 1", ""].into_iter().cycle()) {
        configure(stage, &[port], &format!("permitted_enctypes = {kind}\n{transport}"))?;
        stage.run(&format!("synod kdc change HTTP/localhost --random-key --enctypes {kind}"), "Changed")?;
        stage.run(&format!("synod kdc keytab HTTP/localhost keytab && {}", kinit("-f ann")), "")?;
        stage.run(&conversation("keytab", "-d")?, "Signature verified")?;
        stage.run("klist -e", &format!("{kind}, {kind}"))?;
    }
    configure(stage, &[port], "")?;
    stage.run("klist -k keytab && kvno -k keytab HTTP/localhost", "kvno = 5, keytab entry valid")?;
    stage.run("kinit -l 1h -k -t keytab HTTP/localhost && klist -f", "Flags: IA")?;
    stage.run(&format!("{} && klist", kinit("-l 1h -r 2h ann")), "renew until")?;
    stage.run(&format!("synod kdc change krbtgt/{REALM} --random-key --keep-old"), "version 2")?;
    stage.run("kinit -R && kvno HTTP/localhost && klist -f", "Flags: RIA")?;
    stage.run(&format!("kvno krbtgt/{REALM}"), "kvno = 2")?;
    // The realm survives a crash, and the commands work without a server.
    drop(server);
    stage.run("synod kdc list", "ann@EXAMPLE.TEST")?;
    let (_server, port) = start(stage, "")?;
    configure(stage, &[port], "")?;
    stage.run("kinit -R", "")?;
    Ok("four types over UDP and TCP, forwarding, renewal, key versions and key tables".to_owned())
}

pub fn refusals(stage: &Stage) -> anyhow::Result<String> {
    let (_server, port) = realm(stage, "")?;
    stage.fails("echo wrong | kinit ann", "Password incorrect")?;
    let trace = stage.run(&format!("export KRB5_TRACE=/dev/stdout; {}", kinit("ann")), "Received answer")?;
    ensure!(!trace.contains("DNS"), "expected no query of DNS with the printed krb5.conf, found {trace}");
    stage.fails(&kinit("nobody"), "Client 'nobody@EXAMPLE.TEST' not found in Kerberos database")?;
    stage.fails(&kinit("-s 1h ann"), "KDC can't fulfill requested option")?;
    stage.run(&kinit("-l 1h ann"), "")?;
    stage.fails("kvno HTTP/nowhere", "Server HTTP/nowhere@EXAMPLE.TEST not found in Kerberos database")?;
    for name in [r"$(printf 'zo\353')", "a/b/c/d/e/f/g/h/i"] {
        stage.fails(&kinit(name), "not found in Kerberos database")?;
    }
    stage.fails("kvno a/b/c/d/e/f/g/h/i", "Server a/b/c/d/e/f/g/h/i@EXAMPLE.TEST not found")?;
    stage.eventually(&format!("cat kdc-{port}.log"), r"found zo\xeb@EXAMPLE.TEST")?;
    stage.fails("kvno ann", "Server principal valid for user2user only")?;
    stage.fails("kinit -R", "KDC can't fulfill requested option")?;
    stage.fails("faketime -f +10m kvno HTTP/localhost", "Clock skew too great")?;

    stage.run("kvno HTTP/localhost && synod kdc change HTTP/localhost --random-key", "")?;
    stage.run("synod kdc keytab HTTP/localhost new.keytab", "")?;
    stage.fails(&conversation("new.keytab", "")?, "kvno 1 not found in keytab")?;
    stage.fails("kinit -k -t keytab -c other HTTP/localhost", "Preauthentication failed")?;
    stage.run(&format!("{} && synod kdc change krbtgt/{REALM} --random-key", kinit("ann")), "")?;
    stage.fails("kvno HTTP/localhost", "Key version is not available")?;
    // The KDC counts this second. One that the client counted could end before its request arrives.
    stage.run(&format!("synod kdc change ann --lifetime 1s && {}", kinit("-r 1h ann")), "")?;
    stage.eventually("klist -s || kvno HTTP/localhost", "Ticket expired")?;
    stage.run("synod kdc change ann --lifetime 1h", "")?;

    stage.run(&format!("{} && synod kdc change ann --disable", kinit("ann")), "")?;
    stage.fails("kvno HTTP/localhost", "Client's credentials have been revoked")?;
    stage.run("echo other | synod kdc change ann --enable --new-password && echo other | kinit ann", "")?;
    stage.fails(&kinit("ann"), "Password incorrect")?;
    configure(stage, &[port], "kdc_timesync = 0")?;
    stage.fails("echo other | faketime -f +10m kinit ann", "Clock skew too great")?;
    configure(stage, &[port], "permitted_enctypes = camellia256-cts-cmac")?;
    stage.fails("echo other | kinit ann", "KDC has no support for encryption type")?;
    stage.run("synod kdc remove ann", "Removed")?;
    stage.fails("echo other | kinit ann", "not found in Kerberos database")?;
    Ok("MIT's usual message for each".to_owned())
}

pub fn wrong_packets(stage: &Stage) -> anyhow::Result<String> {
    let (server, port) = realm(stage, "--trace trace.jsonl")?;
    let nested = (0..15_000).fold(Vec::new(), |inner, _| {
        [&[0x6a, 0x82][..], &(inner.len() as u16).to_be_bytes(), &inner].concat()
    });
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    for packet in [&[][..], &[0x6a], &[0x6a, 0x84, 0xff, 0xff, 0xff, 0xff], &[0x6a, 0x80, 0, 0], &nested] {
        socket.send_to(packet, ("127.0.0.1", port))?;
    }
    let idle = (0..300).map(|_| TcpStream::connect(("127.0.0.1", port))).collect::<Result<Vec<_>, _>>()?;
    let (mut stream, mut reply) = (TcpStream::connect(("127.0.0.1", port))?, Vec::new());
    stream.set_read_timeout(Some(Duration::from_secs(30)))?;
    stream.write_all(&[0xff; 4])?;
    stream.read_to_end(&mut reply)?;
    ensure!(String::from_utf8_lossy(&reply).contains("too long"), "expected an error, found {reply:?}");
    for defaults in ["udp_preference_limit = 1", ""] {
        configure(stage, &[port], defaults)?;
        stage.run(&format!("{} && kvno HTTP/localhost", kinit("ann")), "kvno = 1")?;
    }
    socket.set_nonblocking(true)?;
    ensure!(socket.recv(&mut [0; 1]).is_err(), "expected no reply to wrong datagrams");
    drop(idle);
    stop(server)?;

    let (log, trace) = (stage.read(&format!("kdc-{port}.log")), stage.read("trace.jsonl"));
    ensure!(
        log.contains("malformed requests: 5") && trace.contains("TGS-REP"),
        "expected both to tell the story"
    );
    stage.run("synod kdc keytab ann ann.keytab", "")?;
    stage.run("grep -rqa principals/ann kdc.data/store", "")?;
    let listed = stage.run("klist -kK keytab; klist -kK ann.keytab", "(0x")?;
    for key in listed.split("(0x").skip(1).map(|rest| &rest[..16]) {
        let bytes: Vec<_> =
            (0..4).map(|at| u8::from_str_radix(&key[2 * at..][..2], 16).unwrap_or(0)).collect();
        let list = format!("{bytes:?}").replace(']', "");
        for secret in [key, PASSWORD, &list, &list.replace(' ', "")] {
            let (code, _) = stage.try_run(&format!("grep -rqaF '{secret}' kdc.data *.log trace.jsonl"))?;
            ensure!(code == 1, "{secret} has leaked");
        }
    }
    let open = stage.run("find kdc.data keytab trace.jsonl -perm /077", "")?;
    ensure!(open.is_empty(), "expected private files, found {open}");
    Ok("silence or an error, and no key in the log, the trace or the store".to_owned())
}

pub fn cluster(stage: &Stage) -> anyhow::Result<String> {
    let program =
        Program::find_or_build(ServerKind::Synod, Some(stage.path("bin/synod").canonicalize()?), "")?;
    let mut cluster = Cluster::temporary(&program, 3)?;
    cluster.start_all()?;
    let shared = format!("--endpoints {} --master-key master.key", cluster.endpoints().join(","));
    let ((first, one), (_second, two)) =
        (start(stage, &shared)?, start(stage, &format!("{shared} --stale-after 5s"))?);
    stage.run(
        &format!("synod kdc add ann --random-key {shared} && synod kdc keytab ann keytab {shared}"),
        "",
    )?;
    stage.run("head -c 32 /dev/urandom > other.key && chmod 600 other.key", "")?;
    stage.fails(
        &format!("synod kdc list {}", shared.replace("master.key", "other.key")),
        "is not the master key",
    )?;
    configure(stage, &[one, two], "")?;

    let (logins, is_over) = (AtomicUsize::new(0), AtomicBool::new(false));
    let client = |number: usize| {
        while !is_over.load(Ordering::Relaxed) {
            stage.run(
                &format!("kinit -k -t keytab -c {number}.cache ann && kvno -c {number}.cache ann"),
                "kvno = 1",
            )?;
            logins.fetch_add(1, Ordering::Relaxed);
        }
        anyhow::Ok(())
    };
    std::thread::scope(|scope| {
        let clients = [1, 2, 3].map(|number| scope.spawn(move || client(number)));
        let reach = |count| until("more logins", || Ok(logins.load(Ordering::Relaxed) >= count));
        let reached = reach(50).and_then(|()| {
            drop(first);
            cluster.members[0].kill();
            reach(logins.load(Ordering::Relaxed) + 50)
        });
        is_over.store(true, Ordering::Relaxed);
        clients.into_iter().try_for_each(|client| client.join().expect("no client panics")).and(reached)
    })?;
    ensure!(
        [one, two].iter().all(|port| stage.read(&format!("kdc-{port}.log")).contains("issued")),
        "one was idle"
    );

    stage.eventually(&format!("synod kdc change ann --disable {shared}"), "Changed")?;
    stage.eventually("kinit -k -t keytab ann", "revoked")?;
    cluster.members[1].kill();
    stage.eventually("sleep 0.3; kinit -k -t keytab ann", "service is not available")?;
    cluster.start(0)?;
    stage.eventually("sleep 0.3; kinit -k -t keytab ann", "revoked")?;
    Ok(format!("{} logins without a failure; a server without its store says so", logins.into_inner()))
}
