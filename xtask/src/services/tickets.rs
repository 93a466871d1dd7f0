//! Logins at the database with the tickets of `synod kdc` and of MIT's `krb5kdc`.

use std::net::TcpListener;
use std::time::Duration;

use anyhow::Context as _;
use synod_test_cluster::Process;

use super::kdc::{self, PASSWORD, REALM, kinit};
use super::stage::{Stage, port};

const PUT: &str = r#"/v3/kv/put -d '{"key":"YXBwL2s=","value":"dg=="}'"#;
const CURL: &str = "curl -sS -w ' %{http_code} %header{www-authenticate}.'";
/// The ends of what [`CURL`] prints if a ticket is missing, and if it is refused.
const CHALLENGED: &str = " 401 Negotiate.";
const REJECTED: &str = " 401 Negotiate oQcwBaADCgEC.";
/// The lifetime of a ticket that a check sees expire. It allows six requests on a busy machine.
const SHORT_LIFE: Duration = Duration::from_secs(20);

/// Starts MIT's server with the principals of [`kdc::realm`].
pub fn mit(stage: &Stage) -> anyhow::Result<(Process, u16)> {
    let (port, folder) = (port()?, stage.path("").display().to_string());
    kdc::configure(stage, &[port], "")?;
    stage.write(
        "kdc.conf",
        &format!(
            "[realms]\n{REALM} = {{\nkdc_listen = 127.0.0.1:{port}\nkdc_tcp_listen = 127.0.0.1:{port}\n\
             database_name = {folder}principals\nkey_stash_file = {folder}stash\ndefault_principal_flags = +preauth\n\
             disable_last_success = true\ndisable_lockout = true\n}}\n[logging]\ndefault = FILE:{folder}mit-file.log\n"
        ),
    )?;
    stage.run("kdb5_util create -s -P master", "")?;
    for command in [
        &format!("addprinc -pw {PASSWORD} ann"),
        "addprinc -randkey HTTP/localhost",
        "ktadd -k keytab HTTP/localhost",
    ] {
        stage.run(&format!("kadmin.local -p root {command}"), "")?;
    }
    let process = stage.start("mit", "krb5kdc -n", "starting")?;
    stage.eventually(&format!("{} && echo ready", kinit("ann")), "ready")?;
    Ok((process, port))
}

pub fn of_synod(stage: &Stage) -> anyhow::Result<String> {
    let _server = kdc::realm(stage, "")?;
    check(stage, "", "synod kdc change --lifetime")
}

pub fn of_mit(stage: &Stage) -> anyhow::Result<String> {
    let _server = mit(stage)?;
    stage.write("jwt.key", "a secret that signs the tokens of this check")?;
    check(
        stage,
        "--auth-token jwt,sign-method=HS256,priv-key=jwt.key",
        "kadmin.local -p root modprinc -maxlife",
    )
}

fn check(stage: &Stage, flags: &str, set_lifetime: &str) -> anyhow::Result<String> {
    let ports = synod_test_support::free_ports(9)?;
    let (clients, peers, pages) = (&ports[..3], &ports[3..6], &ports[6..]);
    let peer = |index: usize| format!("http://127.0.0.1:{}", peers[index]);
    let start = |index: usize| {
        let line = format!(
            "synod serve --name n{index} --listen-client-urls http://127.0.0.1:{0} --advertise-client-urls \
             http://127.0.0.1:{0} --listen-peer-urls {1} --initial-advertise-peer-urls {1} --initial-cluster \
             n0={2},n1={3},n2={4} --web-listen http://127.0.0.1:{5} --bcrypt-cost 4 --kerberos-keytab keytab {flags}",
            clients[index],
            peer(index),
            peer(0),
            peer(1),
            peer(2),
            pages[index]
        );
        stage.start(&format!("n{index}"), &line, "")
    };
    let start_all = || {
        let members = (0..3).map(start).collect::<Result<Vec<_>, _>>()?;
        let healthy = |port| stage.eventually(&format!("{CURL} http://localhost:{port}/health"), " 200");
        clients.iter().try_for_each(healthy).map(|()| members)
    };
    let members = start_all()?;
    let (synod, gateway) =
        (format!("synod --endpoints 127.0.0.1:{}", clients[0]), format!("http://localhost:{}", clients[1]));
    let negotiate = format!("{CURL} --negotiate -u :");
    stage.fails(&format!("kdestroy; {synod} --kerberos get k"), "run kinit")?;
    stage.run(&format!("{} && {synod} --kerberos put k v", kinit("ann")), "OK")?;
    stage.run(&format!("{negotiate} {gateway}{PUT}"), " 200")?;
    for command in [
        "user add root:r",
        "role add app",
        "role grant-permission app readwrite app/ --prefix",
        "auth enable",
    ] {
        stage.run(&format!("{synod} {command}"), "")?;
    }
    stage.fails(&format!("{synod} --kerberos get app/k"), "which is no user")?;
    stage.run(&format!("{negotiate} {gateway}{PUT}"), REJECTED)?;
    let site = format!("http://localhost:{}", pages[2]);
    let page_login = format!("-H 'Origin: {site}' -X POST {site}/api/login/negotiate");
    stage.run(&format!("{CURL} {page_login}"), CHALLENGED)?;
    stage.run(&format!("{negotiate} {page_login}"), REJECTED)?;
    stage.run(&format!("{synod} --user root:r user add ann --no-password && {synod} --user root:r user grant-role ann app"), "")?;

    // The first command fetches its own ticket, and the last finds the one of curl in the cache.
    stage.run(&format!("{} && {synod} --kerberos put app/k v", kinit("ann")), "OK")?;
    stage.run(&format!("{CURL} {gateway}{PUT}"), CHALLENGED)?;
    stage.run(
        &format!("{negotiate} -H 'Origin: http://elsewhere.test' {gateway}{PUT}"),
        r#"invalid auth token"} 401 Bearer"#,
    )?;
    let told = stage.run(&format!("{negotiate} -v {gateway}{PUT}"), " 200")?;
    told.to_lowercase().find("www-authenticate: negotiate o").context("expected the member's proof")?;
    stage.fails(&format!("{synod} --kerberos put other v"), "permission denied")?;
    cached_tickets(stage, &synod, set_lifetime)?;

    // A token and a cookie work at first, and end with their ticket although they are in use.
    stage.run(&kinit(&format!("-l {}s ann", SHORT_LIFE.as_secs())), "")?;
    let login = stage.run(&format!("{negotiate} -X POST {gateway}/v3/auth/authenticate"), " 200")?;
    let token = login.split('"').nth(3).context("expected a token")?;
    let with_token = |expected| {
        let line = |port| format!("{CURL} -H 'Authorization: {token}' http://localhost:{port}{PUT}");
        clients.iter().try_for_each(|port| stage.run(&line(port), expected).map(drop))
    };
    with_token(" 200")?;
    stage.run(&format!("{negotiate} -c jar {page_login}"), " 200")?;
    stage.run(&format!("{CURL} -b jar {site}/api/login"), r#""user":"ann""#)?;
    stage.eventually_after(
        SHORT_LIFE,
        &format!("sleep 0.3; {CURL} -b jar {site}/api/keys"),
        " 401 Cookie",
    )?;
    with_token(CHALLENGED)?;
    // A client whose clock is behind still shows the ticket.
    stage.run(&format!("faketime -f -1m {negotiate} {gateway}{PUT}"), "the ticket has expired")?;
    stage.run(&format!("{} && kvno HTTP/localhost", kinit("ann")), "")?;

    let sent = told.lines().filter_map(|line| line.trim().strip_prefix("> Authorization: ")).next_back();
    let sent = sent.context("expected that curl shows its ticket")?;
    let replay = || {
        let line = |port| format!("{CURL} -H 'Authorization: {sent}' http://localhost:{port}{PUT}");
        clients.iter().try_for_each(|port| stage.run(&line(port), "is a replay").map(drop))
    };
    replay()?;
    drop(members);
    let mut members = start_all()?;
    replay()?;
    with_token(CHALLENGED)?;
    members.pop();
    stage.eventually(&format!("{synod} --kerberos put app/k v"), "OK")?;
    let skewed = format!("faketime -f +10m {negotiate} {gateway}{PUT}");
    stage.run(&skewed, "the clocks are too far apart")?;
    Ok("the gateway, the pages and --kerberos; no replay and no token beyond its ticket, at any member and after a restart".to_owned())
}

/// A cached ticket that ends soon serves while no KDC is in reach. Otherwise it is replaced, as the
/// member may see it as expired. The command `set_lifetime` takes a time and a principal.
fn cached_tickets(stage: &Stage, synod: &str, set_lifetime: &str) -> anyhow::Result<()> {
    let cache_ticket = |life| {
        let (set, fetch) = (|life| format!("{set_lifetime} {life} HTTP/localhost"), "kvno HTTP/localhost");
        stage.run(&format!("{} && {} && {fetch} && {}", set(life), kinit("ann"), set("10h")), "")
    };
    cache_ticket("4m")?;
    stage.run(&format!("KRB5_CONFIG=/dev/null {synod} --kerberos put app/k v"), "OK")?;
    let silent = (0..3).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
    let lines = silent.iter().map(|kdc| Ok(format!("kdc = {}\n", kdc.local_addr()?)));
    let lines = lines.collect::<anyhow::Result<String>>()?;
    stage.write("silent.conf", &format!("[realms]\n{REALM} = {{\n{lines}}}\n"))?;
    stage.run(&format!("KRB5_CONFIG=silent.conf {synod} --kerberos put app/k v"), "OK")?;
    let was_asked = |kdc: &&TcpListener| kdc.set_nonblocking(true).and_then(|()| kdc.accept()).is_ok();
    let asked = silent.iter().filter(was_asked).count();
    anyhow::ensure!(asked == 2, "expected a wait for 2 silent KDCs, found one for {asked}");
    cache_ticket("2s")?;
    stage.run(&format!("sleep 2; faketime -f -2m {synod} --kerberos put app/k v"), "OK")?;
    Ok(())
}
