//! The checks of `Host` and `Origin` with which an HTTP listener keeps foreign web pages out.
//!
//! A page can make a browser send requests to any address, also under a name that its site has
//! pointed there (DNS rebinding). Each listener decides which names and origins it accepts.

use std::net::IpAddr;

/// The name in a `Host` header, without its port.
#[derive(Clone, Copy, Debug)]
pub struct Host<'a>(pub &'a str);

impl<'a> Host<'a> {
    /// The host of a header such as `example.org:80` or `[::1]:2379`.
    pub fn of(header: &'a str) -> Self {
        let is_port = |(_, port): &(&str, &str)| port.bytes().all(|byte| byte.is_ascii_digit());
        let name = header.rsplit_once(':').filter(is_port).map_or(header, |(name, _)| name);
        Host(name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(name))
    }

    /// Whether it is an IP address or `localhost`, which no site can have as its name.
    pub fn is_literal(self) -> bool {
        self.matches("localhost") || self.0.parse::<IpAddr>().is_ok()
    }

    /// Whether it is this name. `*.example.org` stands for any one label before that domain.
    pub fn matches(self, name: &str) -> bool {
        let [own, name] = [self.0, name].map(|name| name.strip_suffix('.').unwrap_or(name));
        match name.strip_prefix("*.") {
            Some(domain) => own.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
            None => own.eq_ignore_ascii_case(name),
        }
    }
}

/// Whether a request with these `Origin` and `Host` headers comes from a page of the server itself.
/// A proxy in front of a plain listener may add TLS, so that listener accepts both schemes.
pub fn is_own_origin(origin: &str, host: &str, is_tls: bool) -> bool {
    let page = origin.strip_prefix("https://").or_else(|| origin.strip_prefix("http://").filter(|_| !is_tls));
    page.is_some_and(|page| page.eq_ignore_ascii_case(host))
}

#[test]
fn only_names_and_origins_of_the_server_match() {
    for header in ["localhost", "LocalHost.:80", "10.0.0.1:2379", "[::1]", "[::1]:2379"] {
        assert!(Host::of(header).is_literal(), "{header}");
    }
    for header in
        ["", "localhost.evil.example", "10.0.0.1.evil.example:80", "[::1]x", "localhost:1@evil.example"]
    {
        assert!(!Host::of(header).is_literal(), "{header}");
    }
    let matches = |name| ["A.b.org.:1", "x.a.b.org", "b.org"].map(|header| Host::of(header).matches(name));
    assert_eq!([matches("a.b.org"), matches("*.b.org")], [[true, false, false]; 2]);
    let own = |is_tls| {
        ["https://A:1", "http://a:1", "http://a", "app://a:1"].map(|it| is_own_origin(it, "a:1", is_tls))
    };
    assert_eq!([own(false), own(true)], [[true, true, false, false], [true, false, false, false]]);
}
