//! `--discovery-srv`: the endpoints from SRV records instead of `--endpoints`.
//!
//! As in etcd, `_etcd-client-ssl._tcp.DOMAIN` lists endpoints with `https`, and
//! `_etcd-client._tcp.DOMAIN` those with `http`. `--discovery-srv-name N` appends `-N` to the
//! service.

use synod_cli_support::{Failure, note};

use super::Options;
use crate::dns::{Resolver, Target};

/// The names of the services in the records, each with the scheme of its endpoints.
const SERVICES: [(&str, &str); 2] = [("etcd-client-ssl", "https"), ("etcd-client", "http")];

/// Where to look for the endpoints.
#[derive(Clone, Copy, Debug)]
pub struct Discovery<'a> {
    /// The domain that has the records, with or without a dot at its end.
    pub domain: &'a str,
    /// The suffix of the service, or empty.
    pub name: &'a str,
    /// Whether to trust the records. Otherwise an endpoint must prove with its certificate that it
    /// belongs to the domain.
    pub is_insecure: bool,
}

impl Discovery<'_> {
    /// Replaces the endpoints by those that the name servers list. If all of these are insecure and
    /// that is not allowed, the given endpoints stay, as in etcdctl.
    ///
    /// # Errors
    /// The domain has no such records, or no name server answers.
    pub fn apply(&self, options: Options, resolver: &Resolver) -> Result<Options, Failure> {
        let mut endpoints = self.endpoints(resolver)?;
        if self.is_insecure {
            return Ok(Options { endpoints, ..options });
        }
        for endpoint in endpoints.extract_if(.., |endpoint| endpoint.starts_with("http://")) {
            note!("ignoring discovered insecure endpoint {endpoint:?}");
        }
        if endpoints.is_empty() {
            endpoints.clone_from(&options.endpoints);
        }
        Ok(Options { endpoints, server_name: Some(self.zone().to_owned()), ..options })
    }

    /// The domain without outer dots, which is the name that the servers' certificates must have.
    fn zone(&self) -> &str {
        self.domain.trim_matches('.')
    }

    fn endpoints(&self, resolver: &Resolver) -> Result<Vec<String>, Failure> {
        let suffix = if self.name.is_empty() { String::new() } else { format!("-{}", self.name) };
        let mut endpoints = Vec::new();
        let mut problems = Vec::new();
        for (service, scheme) in SERVICES {
            let name = format!("_{service}{suffix}._tcp.{}", self.domain.trim_start_matches('.'));
            let url = |Target { host, port, .. }| format!("{scheme}://{host}:{port}");
            match resolver.service(&name) {
                Ok(targets) if targets.is_empty() => problems.push(format!("{name} has no SRV records")),
                Ok(targets) => endpoints.extend(targets.into_iter().map(url)),
                Err(problem) => problems.push(problem),
            }
        }
        if endpoints.is_empty() {
            return Err(Failure::unreachable(format!("--discovery-srv: {}", problems.join("; "))));
        }
        Ok(endpoints)
    }
}

#[cfg(test)]
mod tests {
    use synod_test_servers::name_server;

    use super::*;

    fn discovered(name: &str, is_insecure: bool) -> Result<(Vec<String>, Option<String>), Failure> {
        let server = name_server(vec![
            ("_etcd-client-ssl._tcp.example.com", "n1.example.com", 1),
            ("_etcd-client._tcp.example.com", "n2.example.com", 2),
            ("_etcd-client-plain._tcp.example.com", "n3.example.com", 3),
        ]);
        let discovery = Discovery { domain: "example.com.", name, is_insecure };
        let options = discovery.apply(Options::to(["given:1"]), &Resolver::at(server))?;
        Ok((options.endpoints, options.server_name))
    }

    #[test]
    fn the_endpoints_are_those_of_the_records() {
        let both = vec!["https://n1.example.com:1".into(), "http://n2.example.com:2".into()];
        assert_eq!(discovered("", true), Ok((both, None)));
        assert_eq!(discovered("plain", true), Ok((vec!["http://n3.example.com:3".into()], None)));
        let message = discovered("other", true).expect_err("no records").message.expect("a reason");
        assert!(message.contains("_etcd-client-ssl-other._tcp.example.com. has no SRV records"), "{message}");
    }

    #[test]
    fn secure_discovery_demands_a_certificate_for_the_domain() {
        let domain = || Some("example.com".to_owned());
        assert_eq!(discovered("", false), Ok((vec!["https://n1.example.com:1".into()], domain())));
        assert_eq!(discovered("plain", false), Ok((vec!["given:1".into()], domain())));
    }
}
