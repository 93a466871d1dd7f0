//! The servers on the command line.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _, UdpSocket};

use synod_cli_support::Failure;

use crate::machine::keys::Keys;

const PORT: u16 = 123;
const SERVERS_MAX: usize = 64;

/// A server that is asked for the time.
#[derive(Debug)]
pub struct Server {
    /// As the user wrote it, without the key.
    pub name: String,
    pub address: SocketAddr,
    pub key: Option<u32>,
}

/// Parses and resolves `HOST[:PORT][/KEY]`.
pub fn servers(texts: &[String], default_key: Option<u32>, keys: &Keys) -> Result<Vec<Server>, Failure> {
    if texts.len() > SERVERS_MAX {
        return Err(Failure::usage(format!("expected at most {SERVERS_MAX} servers, found {}", texts.len())));
    }
    let mut servers: Vec<Server> = Vec::new();
    for text in texts {
        let wrong = || Failure::usage(format!("expected a server as HOST[:PORT][/KEY], found {text:?}"));
        let (name, key) = match text.trim().split_once('/') {
            Some((name, key)) => (name, Some(key.parse().map_err(|_| wrong())?)),
            None => (text.trim(), default_key),
        };
        if let Some(key) = key.filter(|key| !keys.contains(*key)) {
            return Err(Failure::usage(format!("{name} needs key {key}; give a --key-file that has it")));
        }
        let (host, port) =
            split(name).filter(|(host, port)| !host.is_empty() && *port != 0).ok_or_else(wrong)?;
        let unknown = |reason: String| Failure::unreachable(format!("cannot resolve {host}: {reason}"));
        let found = (host, port).to_socket_addrs().map_err(|error| unknown(error.to_string()))?;
        // A pool's name has several addresses, and may be given several times.
        let mut found: Vec<_> = found.collect();
        found.sort_by_key(|address| (own_address(*address).is_none(), address.is_ipv6()));
        // The other family has the same servers again.
        let is_ipv6 = found.first().is_some_and(SocketAddr::is_ipv6);
        found.retain(|address| address.is_ipv6() == is_ipv6);
        let address = found.into_iter().find(|address| servers.iter().all(|other| other.address != *address));
        let twice = || Failure::usage(format!("{name} is given twice, and would have two votes"));
        servers.push(Server { name: name.to_owned(), address: address.ok_or_else(twice)?, key });
    }
    Ok(servers)
}

/// A socket on a random port, for a server of this family.
pub fn socket_for(server: SocketAddr) -> std::io::Result<UdpSocket> {
    UdpSocket::bind(if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })
}

/// The address of this host that a server sees; `None` without a route. No packet is sent.
pub fn own_address(server: SocketAddr) -> Option<IpAddr> {
    let socket = socket_for(server).ok()?;
    socket.connect(server).and_then(|()| socket.local_addr()).ok().map(|own| own.ip())
}

/// Parses an address to listen on, with or without a port.
pub fn listening(text: &str) -> Result<SocketAddr, String> {
    let address = split(text).and_then(|(host, port)| Some(SocketAddr::new(host.parse().ok()?, port)));
    address.ok_or_else(|| "expected an address such as 0.0.0.0:123 or [::1]:1123".to_owned())
}

fn split(text: &str) -> Option<(&str, u16)> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if text.parse::<IpAddr>().is_err() && !text.ends_with(']') => {
            (host, port.parse().ok()?)
        }
        _ => (text, PORT),
    };
    Some((host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(texts: &str) -> Result<String, String> {
        let texts: Vec<_> = texts.split(' ').map(str::to_owned).collect();
        let servers = servers(&texts, None, &Keys::parse(b"7 SHA1 secret").unwrap());
        let shown = |server: &Server| format!("{} {:?}", server.address, server.key);
        servers.map(|servers| servers.iter().map(shown).collect()).map_err(|failure| failure.message.unwrap())
    }

    #[test]
    fn a_server_is_an_address_with_a_port_and_a_key_if_it_needs_them() {
        for (text, expected) in [
            ("127.0.0.1", "127.0.0.1:123 None"),
            ("127.0.0.1:5/7", "127.0.0.1:5 Some(7)"),
            ("::1", "[::1]:123 None"),
            ("[::1]", "[::1]:123 None"),
            ("[::1]:5", "[::1]:5 None"),
        ] {
            assert_eq!(parse(text).as_deref(), Ok(expected));
        }
        for (text, expected) in [
            ("127.0.0.1:x", "HOST[:PORT][/KEY]"),
            ("127.0.0.1:0", "HOST[:PORT][/KEY]"),
            ("ntp://127.0.0.1", "HOST[:PORT][/KEY]"),
            ("127.0.0.1/8", "needs key 8"),
            ("127.0.0.1 127.0.0.1:123", "given twice"),
        ] {
            assert!(parse(text).unwrap_err().contains(expected), "{text}");
        }
    }
}
