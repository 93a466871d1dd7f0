//! URLs of members, which have a scheme, a host and a port only, or name a socket of the file
//! system.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use std::path::Path;

use synod_cli_support::go_syntax::split_list;

const EXPECTED: &str = "URLs such as http://10.0.0.1:2379";

/// Where a member listens, or how it is reached.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Url {
    /// Whether the scheme is `https` or `unixs`.
    pub is_tls: bool,
    /// Whether `host` is the path of a socket (`unix://`, `unixs://`).
    pub(crate) is_file: bool,
    /// A lower-case host name or an address, IPv6 without brackets.
    pub(crate) host: String,
    /// The port; 0 for a socket of the file system.
    pub(crate) port: u16,
}

/// Parses URLs separated by commas. The result is sorted and without duplicates, as in etcd. The
/// error says what was expected.
pub(crate) fn parse_list(text: &str) -> Result<Vec<Url>, String> {
    let mut urls = split_list(text).map(Url::parse).collect::<Result<Vec<_>, _>>()?;
    if urls.is_empty() {
        return Err(format!("{EXPECTED}; there is none"));
    }
    urls.sort();
    urls.dedup();
    Ok(urls)
}

impl Url {
    /// Parses a URL. The error says what was expected.
    pub fn parse(text: &str) -> Result<Self, String> {
        let Some((scheme, rest)) = text.split_once("://") else {
            return Err(format!("{EXPECTED}; {text:?} has no scheme"));
        };
        let is_tls = match scheme.to_ascii_lowercase().as_str() {
            "http" => false,
            "https" => true,
            // As in etcd, host and path together are the file's name.
            "unix" | "unixs" if !rest.is_empty() => {
                let is_tls = scheme.eq_ignore_ascii_case("unixs");
                return Ok(Self { is_tls, is_file: true, host: rest.to_owned(), port: 0 });
            }
            other => return Err(format!("{EXPECTED}; the scheme {other:?} is neither http nor https")),
        };

        let rest = rest.trim_end_matches('/');
        if rest.contains(['/', '?', '#', '@']) {
            return Err(format!("{EXPECTED}; {text:?} has more than a host and a port"));
        }
        let missing_port = || format!("{EXPECTED}; {text:?} does not have the form host:port");
        let (host, port) = rest.rsplit_once(':').ok_or_else(missing_port)?;
        let port = port.parse().map_err(|_| format!("{EXPECTED}; {port:?} is not a port"))?;
        // As in Go, brackets may hold any host: Helm charts put them around every address of a pod.
        let inner = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let host = match inner.and_then(|inner| inner.parse::<Ipv6Addr>().ok()) {
            Some(address) => address.to_string(),
            None if inner.unwrap_or(host).contains([':', '[', ']', ' ']) => return Err(missing_port()),
            None => inner.unwrap_or(host).to_ascii_lowercase(),
        };
        Ok(Self { is_tls, is_file: false, host, port })
    }

    /// The address to listen on. Host names other than `localhost` have none, since their address
    /// may change.
    pub fn bind_address(&self) -> Option<SocketAddr> {
        self.address().map(|ip| SocketAddr::new(ip, self.port))
    }

    /// The path to listen on, for a socket of the file system.
    pub(crate) fn socket_path(&self) -> Option<&Path> {
        self.is_file.then(|| Path::new(&self.host))
    }

    /// The host as an address, with 127.0.0.1 for `localhost`.
    pub(crate) fn address(&self) -> Option<IpAddr> {
        if self.is_file {
            None
        } else if self.host == "localhost" {
            Some(Ipv4Addr::LOCALHOST.into())
        } else {
            self.host.parse().ok()
        }
    }

    /// Whether two URLs may lead to the same server: scheme and port are equal, and the hosts are
    /// equal or one of them is a name that may resolve to the other.
    pub(crate) fn may_equal(&self, other: &Self) -> bool {
        let hosts_may_equal = match (self.address(), other.address()) {
            (Some(one), Some(another)) => one == another,
            (None, None) => self.host == other.host,
            _ => true,
        };
        self.has_same_port(other) && hosts_may_equal
    }

    /// Whether two URLs are equal, or differ in hosts that have a common address. It resolves host
    /// names with the machine's resolver.
    pub(crate) fn resolves_like(&self, other: &Self) -> bool {
        let addresses = |url: &Url| -> Vec<SocketAddr> {
            (url.host.as_str(), url.port).to_socket_addrs().into_iter().flatten().collect()
        };
        if self == other {
            return true;
        }
        if self.is_file || !self.has_same_port(other) {
            return false;
        }
        let others = addresses(other);
        addresses(self).iter().any(|address| others.contains(address))
    }

    /// Whether the schemes and the ports are equal.
    fn has_same_port(&self, other: &Self) -> bool {
        self.is_tls == other.is_tls && self.is_file == other.is_file && self.port == other.port
    }
}

impl fmt::Display for Url {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_file {
            return write!(formatter, "{}://{}", if self.is_tls { "unixs" } else { "unix" }, self.host);
        }
        let scheme = if self.is_tls { "https" } else { "http" };
        if self.host.contains(':') {
            write!(formatter, "{scheme}://[{}]:{}", self.host, self.port)
        } else {
            write!(formatter, "{scheme}://{}:{}", self.host, self.port)
        }
    }
}

/// Formats URLs as a list with commas.
pub fn join(urls: &[Url]) -> String {
    urls.iter().map(Url::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn reads_and_writes() {
        for text in [
            "http://10.0.0.1:2379",
            "https://n1.example:1",
            "http://[::1]:2380",
            "unix:///run/x",
            "unixs://a:1",
        ] {
            assert_eq!(Url::parse(text).map(|url| url.to_string()).as_deref(), Ok(text));
        }
        for text in ["HTTP://N1:80", "http://n1:80/", "http://[n1]:80"] {
            assert_eq!(Url::parse(text).map(|url| url.to_string()).as_deref(), Ok("http://n1:80"));
        }
    }

    #[test]
    fn refuses_with_the_reason() {
        let table = [
            ("10.0.0.1:2379", "no scheme"),
            ("ftp://a:1", "neither http nor https"),
            ("unix://", "neither http nor https"),
            ("http://a", "host:port"),
            ("http://a:b", "not a port"),
            ("http://a:99999", "not a port"),
            ("http://a:1/v3", "more than a host"),
            ("http://::1:2379", "host:port"),
            ("http://[z:z]:1", "host:port"),
            ("", "no scheme"),
        ];
        for (text, part) in table {
            let error = Url::parse(text).expect_err(text);
            assert!(error.contains(part), "{text}: {error}");
        }
    }

    #[test]
    fn lists_are_sorted_and_unique() {
        let urls = parse_list("http://b:1, http://a:1,http://b:1").expect("they are URLs");
        assert_eq!(join(&urls), "http://a:1,http://b:1");
        assert!(parse_list(",").expect_err("empty").contains("there is none"));
    }

    #[test]
    fn only_addresses_and_localhost_can_be_listened_on() {
        let bind =
            |text: &str| Url::parse(text).expect("a URL").bind_address().map(|address| address.to_string());
        assert_eq!(bind("http://localhost:1").as_deref(), Some("127.0.0.1:1"));
        assert_eq!(bind("http://[::1]:1").as_deref(), Some("[::1]:1"));
        assert_eq!(bind("http://[10.0.0.5]:1").as_deref(), Some("10.0.0.5:1"));
        assert_eq!(bind("http://n1.example:1"), None);
        assert_eq!(bind("http://:1"), None);
        assert_eq!(bind("unix:///run/synod.sock"), None);
    }

    proptest! {
        #[test]
        fn never_panics(text in "(http://)?\\PC{0,24}") {
            let _ = parse_list(&text);
        }
    }
}
