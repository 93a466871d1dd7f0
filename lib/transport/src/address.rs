//! A peer's address: a host, by name or IP address, and a port; or a Unix domain socket.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

/// `host:port`, where the host is a DNS name, an IPv4 address or an IPv6 address (in brackets when
/// written). [`Address::of_file`] makes the address of a Unix domain socket.
///
/// With TLS, the peer's certificate must be valid for the host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// DNS name or IP address, without brackets; or a path with a slash in it.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

impl Address {
    /// The address of the Unix domain socket at `path`, which may be relative.
    pub fn of_file(path: &str) -> Address {
        let host = if path.contains('/') { path.to_owned() } else { format!("./{path}") };
        Address { host, port: 0 }
    }

    /// The path, if this is the address of a Unix domain socket.
    pub fn path(&self) -> Option<&Path> {
        self.host.contains('/').then(|| Path::new(&self.host))
    }

    /// The host for which the peer's certificate must be valid. For a socket that is named
    /// `host:port`, as etcd's are, it is that host; for other sockets it is `localhost`.
    pub(crate) fn certified_host(&self) -> String {
        match self.host.rsplit_once('/') {
            Some((_, name)) => name.parse().map_or_else(|_| "localhost".into(), |named: Address| named.host),
            None => self.host.clone(),
        }
    }
}

/// An invalid address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected HOST:PORT (an IPv6 host in brackets), found {found:?}")]
pub struct AddressError {
    /// The text.
    pub found: String,
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Address, AddressError> {
        let error = || AddressError { found: text.to_owned() };
        let (host, port) = text.rsplit_once(':').ok_or_else(error)?;
        let port = port.parse().map_err(|_| error())?;
        let host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
            Some(inner) if inner.parse::<std::net::Ipv6Addr>().is_ok() => inner,
            None if !host.is_empty() && !host.contains([':', '[', ']', '/', ' ']) => host,
            _ => return Err(error()),
        };
        Ok(Address { host: host.to_owned(), port })
    }
}

impl From<std::net::SocketAddr> for Address {
    fn from(address: std::net::SocketAddr) -> Address {
        Address { host: address.ip().to_string(), port: address.port() }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path().is_some() {
            f.write_str(&self.host)
        } else if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn what_is_written_can_be_read() {
        for text in ["127.0.0.1:2380", "node-1.example:1", "[::1]:65535"] {
            assert_eq!(text.parse::<Address>().map(|address| address.to_string()), Ok(text.to_owned()));
        }
        for text in ["", ":1", "a", "a:", "a:65536", "::1:5", "[::1:5", "[x]:5", "http://a:1", "a b:1"] {
            assert!(text.parse::<Address>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_socket_has_a_path_and_a_host_for_certificates() {
        for (file, path, host) in [
            ("n1:2380", "./n1:2380", "n1"),
            ("/run/[::1]:1", "/run/[::1]:1", "::1"),
            ("a/b", "a/b", "localhost"),
        ] {
            let address = Address::of_file(file);
            assert_eq!((address.path(), address.to_string()), (Some(Path::new(path)), path.to_owned()));
            assert_eq!(address.certified_host(), host);
        }
        assert_eq!("n1:2380".parse::<Address>().unwrap().path(), None);
    }

    proptest! {
        #[test]
        fn any_text_is_parsed_without_panic(text in ".{0,40}") {
            if let Ok(address) = text.parse::<Address>() {
                prop_assert_eq!(address.to_string().parse(), Ok(address));
            }
        }
    }
}
