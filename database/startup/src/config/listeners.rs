//! The sockets that a list of listen URLs stands for.

use std::net::SocketAddr;
use std::path::Path;

use super::urls::Url;

/// A socket to listen on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Socket<'u> {
    pub location: Location<'u>,
    /// Whether a URL with TLS names it.
    pub has_tls: bool,
    /// Whether a URL without TLS names it.
    pub has_plain: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location<'u> {
    Tcp(SocketAddr),
    File(&'u Path),
}

impl Location<'_> {
    fn is_unspecified(self) -> bool {
        matches!(self, Location::Tcp(address) if address.ip().is_unspecified())
    }

    /// Whether two locations need only one socket. `0.0.0.0` and `[::]` with the same port do,
    /// since each stands for both families.
    fn is_same(self, other: Location<'_>) -> bool {
        match (self, other) {
            (Location::Tcp(one), Location::Tcp(another))
                if self.is_unspecified() && other.is_unspecified() =>
            {
                one.port() == another.port()
            }
            _ => self == other,
        }
    }
}

/// One socket for each location among the URLs. A URL with a host name other than `localhost` is
/// skipped.
///
/// The unspecified addresses come last. Such an address takes its port for IPv4 and IPv6, but
/// `0.0.0.0` makes do with IPv4 if an earlier socket has the port for IPv6.
pub fn sockets(urls: &[Url]) -> Vec<Socket<'_>> {
    let mut sockets: Vec<Socket<'_>> = Vec::new();
    for url in urls {
        let Some(location) = url.socket_path().map(Location::File).or(url.bind_address().map(Location::Tcp))
        else {
            continue;
        };
        match sockets.iter_mut().find(|socket| socket.location.is_same(location)) {
            Some(socket) if url.is_tls => socket.has_tls = true,
            Some(socket) => socket.has_plain = true,
            None => sockets.push(Socket { location, has_tls: url.is_tls, has_plain: !url.is_tls }),
        }
    }
    sockets.sort_by_key(|socket| socket.location.is_unspecified());
    sockets
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::urls::parse_list;

    #[test]
    fn urls_of_one_location_share_a_socket() {
        let urls = "http://0.0.0.0:1,http://[::]:1,http://localhost:2,https://127.0.0.1:2,unixs://a:1";
        let urls = parse_list(urls).expect("they are URLs");
        let tcp = |address: &str| Location::Tcp(address.parse().expect("an address"));
        let found: Vec<_> =
            sockets(&urls).iter().map(|one| (one.location, one.has_plain, one.has_tls)).collect();
        let file = Location::File(Path::new("a:1"));
        assert_eq!(
            found,
            [(tcp("127.0.0.1:2"), true, true), (file, false, true), (tcp("0.0.0.0:1"), true, false)]
        );
    }
}
