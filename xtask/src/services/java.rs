//! `synod kdc` with Java, which rejects replies that MIT's clients tolerate.

use anyhow::ensure;

use super::kdc::{self, PASSWORD, REALM, kinit};
use super::stage::{Stage, stop};

/// What Debian's package `krb5-config` has in `[libdefaults]`, without its realm.
const DEBIAN: &str = "kdc_timesync = 1\nccache_type = 4\nforwardable = true\nproxiable = true\nrdns = false\n\
                      fcc-mit-ticketflags = true";
const PLAIN: &str = "login ticket context of ann@EXAMPLE.TEST";
const RENEWED: &str = "login renewal ticket context of ann@EXAMPLE.TEST";

/// Runs `Judge.java` with each of these settings, beside those of the realm's own `krb5.conf`.
fn judge(stage: &Stage, cases: &[(&str, &str)]) -> anyhow::Result<()> {
    stage.write("Judge.java", include_str!("Judge.java"))?;
    stage.write("password", PASSWORD)?;
    let mut line = "java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC Judge.java".to_owned();
    for (number, (defaults, _)) in cases.iter().enumerate() {
        let text = stage.read("krb5.conf").replace("[realms]", &format!("{defaults}\n[realms]"));
        stage.write(&format!("{number}.conf"), &text)?;
        line += &format!(" {number}.conf");
    }
    let seen = stage.run(&line, "")?;
    for (number, (defaults, expected)) in cases.iter().enumerate() {
        let expected = format!("{number}.conf: {expected}\n");
        ensure!(seen.contains(&expected), "with {defaults:?}: expected {expected}found\n{seen}");
    }
    Ok(())
}

pub fn test_realm(stage: &Stage) -> anyhow::Result<String> {
    let line = format!("synod kdc test-realm --realm {REALM} --dir . ann={PASSWORD} HTTP/localhost");
    let server = stage.start("kdc", &line, "is ready")?;
    stage.run(
        &format!("{} && kinit -k -t ann.keytab ann && mv HTTP_localhost.keytab keytab", kinit("ann")),
        "",
    )?;
    stage.run("kvno -k keytab HTTP/localhost", "keytab entry valid")?;
    judge(
        stage,
        &[
            ("", PLAIN),
            (DEBIAN, &format!("{PLAIN} forwarded")),
            (&format!("{DEBIAN}\nrenew_lifetime = 7d"), &format!("{RENEWED} forwarded")),
            // Tickets last for 10 hours at most, so in the next three a renewal can add no time.
            ("renew_lifetime = 8h", RENEWED),
            ("renew_lifetime = 10h", RENEWED),
            ("ticket_lifetime = 1h\nrenew_lifetime = 1h", RENEWED),
            ("udp_preference_limit = 1\npermitted_enctypes = aes128-cts-hmac-sha1-96", PLAIN),
            ("default_checksum = rsa-md5", PLAIN),
        ],
    )?;
    stop(server)?;
    Ok("kinit; logins with Debian's settings, renewals, service tickets and GSS contexts".to_owned())
}

pub fn limits(stage: &Stage) -> anyhow::Result<String> {
    let _server = kdc::realm(stage, "")?;
    stage.run("synod kdc change ann --renewable 0s", "Changed")?;
    judge(
        stage,
        &[("renew_lifetime = 7d", PLAIN), ("permitted_enctypes = aes256-cts-hmac-sha384-192", PLAIN)],
    )?;
    Ok("a principal without renewals, and keys with SHA-2".to_owned())
}
