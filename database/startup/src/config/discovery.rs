//! `--discovery-srv`: the initial members from SRV records instead of `--initial-cluster`.
//!
//! As in etcd `_etcd-server-ssl._tcp.DOMAIN` lists members with `https`, and
//! `_etcd-server._tcp.DOMAIN` those with `http`; with `--discovery-srv-name N` the service is
//! `etcd-server-ssl-N` or `etcd-server-N`. A member finds itself by its advertised peer URLs.

use synod_client::dns::{Resolver, Target};

use super::serve::ServeConfig;
use super::settings::{ConfigError, Setting, Settings};
use super::urls::{self, Url};

/// The names of the services in SRV records, each with whether its members use TLS.
const SERVICES: [(&str, bool); 2] = [("etcd-server-ssl", true), ("etcd-server", false)];

/// Adds `--initial-cluster` to the settings, if they say where to look for the members.
///
/// # Errors
/// When the records cannot be read, or this member is not among them.
pub fn resolve(settings: &Settings, resolver: &Resolver) -> Result<Settings, ConfigError> {
    let mut settings = settings.clone();
    let Some(domain) = settings.given("discovery-srv") else { return Ok(settings) };
    if let Some(members) = settings.given("initial-cluster") {
        return Err(
            domain.refused(format_args!("{} also lists the members: remove one", members.origin_name()))
        );
    }
    let suffix =
        settings.given("discovery-srv-name").map_or(String::new(), |name| format!("-{}", name.value));
    let zone = domain.value.trim_start_matches('.');
    let names = SERVICES.map(|(service, is_tls)| (format!("_{service}{suffix}._tcp.{zone}"), is_tls));

    let mut members = Vec::new();
    let mut problem = None;
    for (name, is_tls) in &names {
        match resolver.service(name) {
            Ok(targets) => members.extend(targets.into_iter().map(|target| url(target, *is_tls))),
            // As in etcd, the records of one service are enough.
            Err(error) => problem = problem.or(Some(error)),
        }
    }
    if members.is_empty() {
        let [(tls_name, _), (plain_name, _)] = names;
        let no_records = || format!("expected SRV records of {tls_name} or {plain_name}, found none");
        return Err(domain.refused(problem.unwrap_or_else(no_records)).transient());
    }

    let ServeConfig { name, initial_advertise_peer_urls: advertised, .. } =
        ServeConfig::from_settings(&settings)?.config;
    let is_own = |member: &Url| advertised.iter().any(|url| url.resolves_like(member));
    if !members.iter().any(is_own) {
        return Err(domain.refused(format_args!(
            "the SRV records list {}, but not this member, which is at {} (--initial-advertise-peer-urls)",
            urls::join(&members),
            urls::join(&advertised)
        )).transient());
    }

    // The records have no names, so another member is called by its host and port. It publishes its
    // real name when it starts.
    let name_of = |url: &Url| if is_own(url) { name.clone() } else { format!("{}:{}", url.host, url.port) };
    let members: Vec<String> = members.iter().map(|url| format!("{}={url}", name_of(url))).collect();
    settings.set(Setting::new("initial-cluster", members.join(","), domain.origin));
    Ok(settings)
}

fn url(Target { host, port }: Target, is_tls: bool) -> Url {
    Url { is_tls, is_file: false, host, port }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;
    use std::thread;

    use simple_dns::rdata::{RData, SRV};
    use simple_dns::{CLASS, Name, Packet, RCODE, ResourceRecord};

    use super::*;
    use crate::config::flags;

    /// A name server that knows two members with TLS, fails for those without, and answers four
    /// queries.
    fn server() -> std::net::SocketAddr {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a socket");
        let address = socket.local_addr().expect("an address");
        thread::spawn(move || {
            let mut question = [0; 512];
            for _ in 0..4 {
                let (bytes, from) = socket.recv_from(&mut question).expect("a question");
                let asked = Packet::parse(&question[..bytes]).expect("a packet");
                let name = asked.questions[0].qname.clone();
                let mut answer = Packet::new_reply(asked.id());
                match name.to_string().as_str() {
                    "_etcd-server-ssl._tcp.example.com" => {
                        for host in ["n2.example.com", "N1.example.com"] {
                            let target = Name::new(host).expect("a name");
                            let found = SRV { priority: 0, weight: 0, port: 2380, target };
                            answer.answers.push(ResourceRecord::new(
                                name.clone(),
                                CLASS::IN,
                                60,
                                RData::SRV(found),
                            ));
                        }
                    }
                    "_etcd-server._tcp.example.com" => *answer.rcode_mut() = RCODE::ServerFailure,
                    _ => *answer.rcode_mut() = RCODE::NameError,
                }
                socket.send_to(&answer.build_bytes_vec().expect("it fits"), from).expect("sent");
            }
        });
        address
    }

    fn resolved(given: &[&str]) -> Result<String, String> {
        let given: Vec<String> = given.iter().map(|flag| (*flag).to_owned()).collect();
        let settings = resolve(&flags::parse(&given).expect("flags"), &Resolver::at(server()));
        let members = settings.map(|settings| settings.given("initial-cluster").map(|members| members.value));
        members.map(Option::unwrap_or_default).map_err(|error| error.to_string())
    }

    #[test]
    fn the_members_are_those_of_the_records() {
        let own = ["--name=one", "--initial-advertise-peer-urls=https://n1.example.com:2380"];
        let found = resolved(&[&own[..], &["--discovery-srv=example.com"]].concat());
        let expected = "one=https://n1.example.com:2380,n2.example.com:2380=https://n2.example.com:2380";
        assert_eq!(found.as_deref(), Ok(expected));
        let error = |flags: &[&str]| resolved(&[&own[..], flags].concat()).expect_err("refused");
        let other = error(&["--discovery-srv=example.org"]);
        assert!(other.contains("expected SRV records of _etcd-server-ssl._tcp.example.org"), "{other}");
        let twice = error(&["--discovery-srv=example.com", "--initial-cluster=one=https://n1:2380"]);
        assert!(twice.contains("--initial-cluster also lists the members"), "{twice}");
        let stranger = resolved(&["--discovery-srv=example.com"]).expect_err("refused");
        assert!(stranger.contains("but not this member"), "{stranger}");
    }
}
