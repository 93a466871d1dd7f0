//! Logins with the tickets that `kinit` has saved.
//!
//! If the cache has no ticket for the member, or one that ends soon, a new one is fetched from the
//! key distribution centres in `krb5.conf`. The cache is never written.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{env, fs, io};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ring::rand::{SystemRandom, generate};
use synod_kerberos::wire::cache::{self, Cache, Credential};
use synod_kerberos::wire::exchange::{Exchange, MESSAGE_BYTES_MAX, NoTicket, Wish};
use synod_kerberos::wire::{Name, negotiate};
use synod_kerberos::{Refusal, SKEW};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Where MIT's programs keep tickets by default, whatever `TMPDIR` says.
const CACHE_FOLDER: &str = "/tmp";
const FILE_BYTES_MAX: u64 = 16 << 20;
/// The most files of settings that are read. It also ends a circle of includes.
const INCLUDES_MAX: usize = 256;
/// The most key distribution centres that a command tries if it has a usable ticket already. Silent
/// ones must not use up its time.
const KDCS_WITH_TICKET_MAX: usize = 2;
/// The wait for one key distribution centre.
const KDC_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The value of `Authorization` for `service`, or for the HTTP service of `host`. The error is a
/// sentence for the user.
pub async fn offer(service: Option<&str>, host: &str) -> Result<String, String> {
    let settings = Settings::read()?;
    let cache = read_cache(&settings)?;
    let service = service_name(service, host, cache.client.realm())?;
    let credential = ticket_for(&service, &cache, &settings).await?;
    let offer = negotiate::offer(&credential, kdc_now(&cache), &mut random);
    Ok(format!("Negotiate {}", BASE64_STANDARD.encode(offer)))
}

fn service_name(service: Option<&str>, host: &str, realm: &str) -> Result<Name, String> {
    match service {
        Some(service) => Name::parse(service, realm),
        None if host.parse().is_ok_and(|address: std::net::IpAddr| address.is_loopback()) => {
            Name::parse("HTTP/localhost", realm)
        }
        None => Name::parse(&format!("HTTP/{}", host.to_lowercase()), realm),
    }
}

/// A ticket for `service`: a new one if that is worth fetching and can be had, or else the cached
/// one.
async fn ticket_for(service: &Name, cache: &Cache, settings: &Settings) -> Result<Credential, String> {
    let client = &cache.client;
    let cached = newest_valid(cache, service);
    // A new ticket is fetched with the ticket-granting ticket.
    let granting = Name::granting(client.realm()).and_then(|name| newest_valid(cache, &name));

    // By the member's clock, a ticket that ends soon may have ended already. A new one helps only
    // if the ticket-granting ticket lasts longer.
    let is_worth_fetching = |granting: &&Credential| {
        cached.is_none_or(|cached| cached.end <= kdc_now(cache) + SKEW && cached.end < granting.end)
    };
    let Some(granting) = granting.filter(is_worth_fetching) else {
        return cached.cloned().ok_or_else(|| format!("the tickets of {client} have expired; run kinit"));
    };

    let exchange = Exchange::with_ticket(granting, Wish::new(service.clone()), kdc_now(cache), &mut random);
    let mut kdcs = settings.kdcs(client.realm());
    if cached.is_some() {
        kdcs.truncate(KDCS_WITH_TICKET_MAX);
    }
    let fetched = fetch(&exchange, &kdcs).await;
    let ticket = fetched.or_else(|reason| cached.cloned().ok_or(reason));
    ticket.map_err(|reason| format!("cannot get a ticket for {service}: {reason}"))
}

/// The newest ticket for `server` in the cache that has not ended.
fn newest_valid<'c>(cache: &'c Cache, server: &Name) -> Option<&'c Credential> {
    cache
        .credentials
        .iter()
        .rfind(|credential| credential.ticket.server() == server && credential.end > kdc_now(cache))
}

/// The time by the clock of the key distribution centre, which has dated the tickets.
fn kdc_now(cache: &Cache) -> Duration {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let ahead = cache.clock_offset_seconds;
    let shift = Duration::from_secs(ahead.unsigned_abs().into());
    if ahead < 0 { now.saturating_sub(shift) } else { now + shift }
}

fn random() -> u64 {
    u64::from_le_bytes(generate(&SystemRandom::new()).expect("the system gives random bytes").expose())
}

/// Asks the key distribution centres in turn. Any refusal but "unavailable" is final.
async fn fetch(exchange: &Exchange, kdcs: &[String]) -> Result<Credential, String> {
    let mut failures = Vec::new();
    for kdc in kdcs {
        let reply = tokio::time::timeout(KDC_TIMEOUT, ask(kdc, &exchange.request())).await;
        match reply.unwrap_or_else(|late| Err(late.into())).map(|reply| exchange.finish(&reply)) {
            Ok(Ok(credential)) => return Ok(credential),
            Ok(Err(error)) if error != NoTicket::Refused(Refusal::Unavailable as i64) => {
                return Err(error.to_string());
            }
            Ok(Err(error)) => failures.push(format!("{kdc}: {error}")),
            Err(error) => failures.push(format!("{kdc}: {error}")),
        }
    }
    let none = "krb5.conf names no `kdc` for the realm; get the ticket with kvno first";
    Err(if kdcs.is_empty() { none.to_owned() } else { failures.join("; ") })
}

async fn ask(kdc: &str, request: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(kdc).await?;
    stream.write_all(&[&(request.len() as u32).to_be_bytes(), request].concat()).await?;
    let length = stream.read_u32().await? as usize;
    if length > MESSAGE_BYTES_MAX {
        return Err(io::Error::other("the reply is too long"));
    }
    let mut reply = vec![0; length];
    stream.read_exact(&mut reply).await?;
    Ok(reply)
}

/// Reads the user's ticket cache. Its name is a path, `FILE:PATH`, `DIR::PATH` for one file of a
/// folder, or `DIR:FOLDER` for the file that the folder's file `primary` names.
fn read_cache(settings: &Settings) -> Result<Cache, String> {
    let configured = || settings.values(&["libdefaults", "default_ccache_name"]).next().map(str::to_owned);
    let name = env::var("KRB5CCNAME")
        .ok()
        .or_else(configured)
        .unwrap_or_else(|| format!("{CACHE_FOLDER}/krb5cc_%{{uid}}"));
    let name = name.replace("%{uid}", &rustix::process::getuid().as_raw().to_string());

    let missing = |error| format!("cannot read the tickets in {name}: {error}; run kinit");
    let path = match name.split_once(':').filter(|(kind, _)| !kind.contains('/')) {
        None => PathBuf::from(&name),
        Some(("FILE", path)) => path.into(),
        Some(("DIR", path)) => match path.strip_prefix(':') {
            Some(file) => file.into(),
            None => {
                let primary = read(&Path::new(path).join("primary")).map_err(missing)?;
                Path::new(path).join(String::from_utf8_lossy(&primary).trim())
            }
        },
        Some(_) => {
            return Err(format!(
                "expected tickets in a file, found {name}; set KRB5CCNAME=FILE:PATH, and run kinit"
            ));
        }
    };
    let bytes = read(&path).map_err(missing)?;
    cache::decode(&bytes).ok_or_else(|| format!("{name} is no ticket cache; run kinit"))
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    use io::Read as _;
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other("expected at most 16 MiB"));
    }
    Ok(bytes)
}

/// The settings in `krb5.conf`, each as its place and its value. A place has the names of the
/// section, of the enclosing blocks and of the setting, such as `realms`, a realm and `kdc`.
#[derive(Default)]
struct Settings(Vec<(Vec<String>, String)>);

impl Settings {
    fn read() -> Result<Settings, String> {
        let list = env::var_os("KRB5_CONFIG").unwrap_or_else(|| "/etc/krb5.conf".into());
        let mut settings = Settings::default();
        let mut files = env::split_paths(&list).collect::<Vec<_>>();
        // The list grows while it is read, because each file appends those that it includes.
        for index in 0..INCLUDES_MAX {
            let Some(file) = files.get(index) else { break };
            match read(file) {
                Ok(text) => files.extend(settings.add(&String::from_utf8_lossy(&text))),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(format!("cannot read {}: {error}", file.display())),
            }
        }
        Ok(settings)
    }

    /// Adds the settings of a file, and returns the files that it includes.
    fn add(&mut self, text: &str) -> Vec<PathBuf> {
        let mut place = Vec::new();
        let mut included = Vec::new();
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        for line in lines.filter(|line| !line.starts_with(['#', ';'])) {
            if let Some(file) = line.strip_prefix("include ") {
                included.push(file.trim().into());
            } else if let Some(folder) = line.strip_prefix("includedir ") {
                included.extend(settings_in(folder.trim()));
            } else if let Some((section, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                place = vec![section.to_owned()];
            } else if line.starts_with('}') {
                place.pop();
            } else if let Some((name, value)) = line.split_once('=') {
                place.push(name.trim().to_owned());
                if value.trim() != "{" {
                    self.0.push((place.clone(), value.trim().trim_matches('"').to_owned()));
                    place.pop();
                }
            }
        }
        included
    }

    fn values<'a>(&'a self, place: &'a [&str]) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(found, _)| found == place).map(|(_, value)| value.as_str())
    }

    /// The addresses of a realm's key distribution centres, each with a port.
    fn kdcs(&self, realm: &str) -> Vec<String> {
        let with_port = |kdc: &str| match kdc.trim_start_matches("tcp/").trim_start_matches("udp/") {
            kdc if kdc.contains(':') && !kdc.ends_with(']') => kdc.to_owned(),
            kdc => format!("{kdc}:88"),
        };
        self.values(&["realms", realm, "kdc"]).map(with_port).collect()
    }
}

/// The files that `includedir` stands for, sorted. A folder that cannot be read has none.
fn settings_in(folder: &str) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(folder) else { return Vec::new() };
    let mut files: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    files.retain(|file| file.is_file() && file.extension().is_none_or(|extension| extension == "conf"));
    files.sort();
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_centres_of_a_realm_are_found_among_other_settings() {
        let mut settings = Settings::default();
        let included = settings.add(
            "\u{feff}include /more\r\n[realms]\r\n OTHER = {\n kdc = wrong\n }\n OWN = {\n\tkdc=one\n # kdc = old\n \
             auth_to_local_names = {\n kdc = wrong\n }\n kdc = [::1]:1088\n kdc = [::2]\n }\n[other]\nkdc = wrong",
        );
        assert_eq!(included, [Path::new("/more")]);
        assert_eq!(settings.kdcs("OWN"), ["one:88", "[::1]:1088", "[::2]:88"]);
    }
}
