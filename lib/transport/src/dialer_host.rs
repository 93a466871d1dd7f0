//! Checks that the certificate of a peer that dials is not for another machine.
//!
//! As in etcd, a certificate passes if it names no host, or the address that the connection comes
//! from, or a host that resolves to that address. Unlike in etcd, it also passes if it is valid for
//! the host of any peer, whatever the address. Every member's certificate is, or it could not be
//! dialed. So links through a detour or a router that translates addresses need no exception, and
//! wildcards need no reverse look-up.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use rustls_pki_types::{CertificateDer, ServerName};
use x509_parser::extensions::GeneralName;

use crate::Address;
use crate::restrictions::check_host;
use crate::stand_in::parse;

/// A valid certificate is for other hosts than the one that presents it.
#[derive(Debug, thiserror::Error)]
#[error(
    "expected a certificate for {origin} or for the host of a member, found one for {}: add the peer's host to its \
     subjectAltName, or set --peer-skip-client-san-verification",
    hosts.join(", ").escape_debug()
)]
pub(crate) struct OtherHost {
    origin: IpAddr,
    hosts: Vec<String>,
}

/// Checks the certificate of a connection from `origin`. `peers` are the addresses of all peers.
pub(crate) async fn check_dialer(
    certificate: &CertificateDer<'_>,
    origin: IpAddr,
    peers: &[Address],
) -> Result<(), OtherHost> {
    let hosts = hosts_of(certificate);
    let is_valid_for = |peer: &Address| {
        ServerName::try_from(peer.certified_host()).is_ok_and(|host| check_host(certificate, &host).is_ok())
    };
    if hosts.is_empty() || hosts.contains(&origin.to_string()) || peers.iter().any(is_valid_for) {
        return Ok(());
    }
    // The handshake's timeout bounds this, and only a trusted authority can choose the names.
    for host in hosts.iter().filter(|host| !host.starts_with('*')) {
        let mut addresses = tokio::net::lookup_host((host.as_str(), 0)).await.into_iter().flatten();
        if addresses.any(|address| address.ip().to_canonical() == origin) {
            return Ok(());
        }
    }
    Err(OtherHost { origin, hosts })
}

/// Whether a node that dials with one certificate and accepts with the other is sure to pass the
/// check at its peers.
pub(crate) fn passes_everywhere(dialing: &CertificateDer<'_>, accepting: &CertificateDer<'_>) -> bool {
    let hosts = hosts_of(dialing);
    hosts.is_empty() || hosts_of(accepting).iter().all(|host| hosts.contains(host))
}

/// The host names and addresses in a certificate.
fn hosts_of(certificate: &CertificateDer<'_>) -> Vec<String> {
    let Ok(certificate) = parse(certificate) else { return Vec::new() };
    let Ok(Some(names)) = certificate.subject_alternative_name() else { return Vec::new() };
    let host = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        GeneralName::IPAddress(&[a, b, c, d]) => Some(Ipv4Addr::new(a, b, c, d).to_string()),
        GeneralName::IPAddress(bytes) => {
            Some(Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical().to_string())
        }
        _ => None,
    };
    names.value.general_names.iter().filter_map(host).collect()
}
