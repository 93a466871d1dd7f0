//! Peer URLs as clients name them when they change the members.

use std::net::Ipv6Addr;

use http::uri::Authority;
use synod_transport::Address;

/// Where the member of a peer URL is reached; `None` if the URL is not of the form
/// `http://host:port`, `https://host:port`, `unix://path` or `unixs://path`.
pub fn address(url: &str) -> Option<Address> {
    parse(url).map(|url| url.address)
}

/// The addresses of several peer URLs.
pub fn addresses(urls: &[String]) -> Vec<Address> {
    urls.iter().filter_map(|url| address(url)).collect()
}

/// Whether the member at a peer URL is reached without TLS.
pub fn is_plain(url: &str) -> bool {
    parse(url).is_some_and(|url| url.is_plain)
}

/// The URL in the form in which URLs are compared; `None` as for [`address`].
pub fn normalize(url: &str) -> Option<String> {
    parse(url).map(|url| url.normalized)
}

struct PeerUrl {
    is_plain: bool,
    address: Address,
    normalized: String,
}

fn parse(url: &str) -> Option<PeerUrl> {
    let (scheme, rest) = url.split_once("://")?;
    let scheme = scheme.to_ascii_lowercase();
    let (address, location) = match scheme.as_str() {
        "unix" | "unixs" if !rest.is_empty() => (Address::of_file(rest), rest.to_owned()),
        "http" | "https" => {
            let address = host_and_port(rest.strip_suffix('/').unwrap_or(rest))?;
            let location = address.to_string().to_ascii_lowercase();
            (address, location)
        }
        _ => return None,
    };
    // The schemes with TLS are `https` and `unixs`.
    Some(PeerUrl { is_plain: !scheme.ends_with('s'), address, normalized: format!("{scheme}://{location}") })
}

/// As in Go, brackets may hold any host, and an empty host is this machine.
fn host_and_port(text: &str) -> Option<Address> {
    let (host, port) = text.rsplit_once(':')?;
    let host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(inner) if inner.parse::<Ipv6Addr>().is_err() => inner,
        _ => host,
    };
    if host.contains('@') {
        return None;
    }
    let host = if host.is_empty() { "localhost" } else { host };
    let authority: Authority = format!("{host}:{port}").parse().ok()?;
    authority.as_str().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_url_has_a_host_and_a_port_or_a_path() {
        for (url, expected) in [
            ("http://10.0.0.1:2380", Some("http://10.0.0.1:2380")),
            ("https://N1.example:2380/", Some("https://n1.example:2380")),
            ("http://[::1]:2380", Some("http://[::1]:2380")),
            ("http://[10.0.0.1]:2380", Some("http://10.0.0.1:2380")),
            ("http://:2380", Some("http://localhost:2380")),
            ("unix://N1:2380", Some("unix://N1:2380")),
            ("unixs:///run/Peers", Some("unixs:///run/Peers")),
            ("unix://", None),
            ("http://a/b:1", None),
            ("10.0.0.1:2380", None),
            ("ftp://a:1", None),
            ("http://a", None),
            ("http://a:1/members", None),
            ("http://a:1?b", None),
            ("http://me@a:1", None),
            ("", None),
        ] {
            assert_eq!(normalize(url).as_deref(), expected, "{url}");
            assert_eq!(address(url).is_some(), expected.is_some(), "{url}");
            let is_http = expected.is_some_and(|url| url.starts_with("http:") || url.starts_with("unix:"));
            assert_eq!(is_plain(url), is_http, "{url}");
        }
    }
}
