//! The addresses on the command line: those of servers, and those to listen on.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _, UdpSocket};

use socket2::{Domain, Socket, Type};
use synod_cli_support::{Failure, note};

use crate::machine::keys::Keys;

const PORT: u16 = 123;
const SERVERS_MAX: usize = 64;

/// A server that is asked for the time.
#[derive(Clone, Debug)]
pub struct Server {
    /// As the user wrote it, without the key.
    pub name: String,
    host: String,
    port: u16,
    /// `None` until the name is resolved.
    pub address: Option<SocketAddr>,
    pub key: Option<u32>,
}

impl Server {
    /// Its addresses, of which a pool has several. This waits for the system's resolver.
    pub fn look_up(&self) -> Result<Vec<SocketAddr>, String> {
        let found = (self.host.as_str(), self.port).to_socket_addrs();
        let mut found: Vec<_> =
            found.map_err(|error| format!("cannot resolve {}: {error}", self.host))?.collect();
        found.sort_by_key(|address| (own_address(*address).is_none(), address.is_ipv6()));
        // The other family has the same servers again.
        let is_ipv6 = found.first().is_some_and(SocketAddr::is_ipv6);
        found.retain(|address| address.is_ipv6() == is_ipv6);
        Ok(found)
    }

    /// The first of its addresses that no other server has. A pool may be given several times.
    pub fn choose(&self, found: &[SocketAddr], taken: &[SocketAddr]) -> Result<SocketAddr, String> {
        let address = found.iter().copied().find(|address| !taken.contains(address));
        address.ok_or_else(|| format!("{} is given twice, and would have two votes", self.name))
    }
}

/// Gives addresses to the servers that need no resolver, or to all. A name that is not found keeps
/// none, because the other servers may be enough.
pub fn resolve(servers: &mut [Server], with_names: bool) -> Result<(), Failure> {
    let mut taken = Vec::new();
    for server in servers.iter_mut().filter(|server| with_names || server.host.parse::<IpAddr>().is_ok()) {
        match server.look_up() {
            Ok(found) => server.address = Some(server.choose(&found, &taken).map_err(Failure::usage)?),
            Err(reason) => note!("Note: {reason}"),
        }
        taken.extend(server.address);
    }
    Ok(())
}

/// Parses `HOST[:PORT][/KEY]`.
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
        servers.push(Server { name: name.to_owned(), host: host.to_owned(), port, address: None, key });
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

/// Opens the sockets for `addresses`. One that another of them includes needs none.
pub fn listen(addresses: &[SocketAddr]) -> Result<Vec<(UdpSocket, SocketAddr)>, Failure> {
    let bind = |address: &SocketAddr| {
        let socket = Socket::new(Domain::for_address(*address), Type::DGRAM, None)?;
        if address.is_ipv6() {
            // `[::]` includes IPv4, unless that has a socket of its own.
            let is_beside = |other: &SocketAddr| other.is_ipv4() && shares_port(address, other);
            socket.set_only_v6(addresses.iter().any(is_beside))?;
        }
        socket.bind(&(*address).into())?;
        let socket = UdpSocket::from(socket);
        socket.local_addr().map(|bound| (socket, bound))
    };
    let is_included = |index: usize, address: &SocketAddr| {
        let includes = |(place, other): (usize, &SocketAddr)| match other == address {
            true => place < index,
            false => other.ip().is_unspecified() && other.is_ipv4() == address.is_ipv4(),
        };
        addresses.iter().enumerate().filter(|(_, other)| shares_port(address, other)).any(includes)
    };
    let failed = |address, error| {
        Failure::usage(format!("cannot listen on {address}: {error}; choose another with --listen"))
    };
    let needed = addresses.iter().enumerate().filter(|(index, address)| !is_included(*index, address));
    needed.map(|(_, address)| bind(address).map_err(|error| failed(address, error))).collect()
}

fn shares_port(one: &SocketAddr, other: &SocketAddr) -> bool {
    one.port() == other.port() && one.port() != 0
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
        let servers = servers.and_then(|mut servers| resolve(&mut servers, false).map(|()| servers));
        let shown = |server: &Server| format!("{} {:?}", server.address.unwrap(), server.key);
        servers.map(|servers| servers.iter().map(shown).collect()).map_err(|failure| failure.message.unwrap())
    }

    #[test]
    fn a_list_of_addresses_may_name_a_port_in_both_families_and_twice() {
        // Not every host has IPv6.
        let Ok(port) = UdpSocket::bind("[::]:0").map(|it| it.local_addr().unwrap().port()) else { return };
        for (hosts, sockets) in [("0.0.0.0 [::]", 2), ("[::] 127.0.0.1", 2), ("127.0.0.1 0.0.0.0 0.0.0.0", 1)]
        {
            let addresses = hosts.split(' ').map(|host| listening(&format!("{host}:{port}")).unwrap());
            let bound = listen(&Vec::from_iter(addresses)).map_err(|failure| failure.message);
            assert_eq!(bound.map(|bound| bound.len()), Ok(sockets), "{hosts}");
        }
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
