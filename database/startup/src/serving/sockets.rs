//! The listening sockets of a member.

use std::net::SocketAddr;
use std::sync::Arc;

use synod_cli_support::Failure;
use synod_server::http::{Access, Listener, Scope};
use synod_transport::{ListenOptions, SocketOptions};

use super::server_tls;
use crate::config::ServeConfig;
use crate::config::listeners::{Location, sockets};

/// Binds all sockets for clients.
pub fn for_clients(config: &ServeConfig) -> Result<Vec<Listener>, Failure> {
    let tls = config.served_client_tls().map(server_tls).transpose()?;
    let access = Arc::new(Access {
        origins: config.cors.clone(),
        hosts: config.host_whitelist.clone(),
        has_gateway: config.enable_grpc_gateway,
    });
    let clients = if config.listen_client_http_urls.is_empty() { Scope::All } else { Scope::Grpc };
    let mut listeners = Vec::new();
    for (flag, urls, scope) in [
        ("--listen-client-urls", &config.listen_client_urls, clients),
        ("--listen-client-http-urls", &config.listen_client_http_urls, Scope::Http),
        ("--listen-metrics-urls", &config.listen_metrics_urls, Scope::Metrics),
    ] {
        for socket in sockets(urls) {
            let tls = if socket.has_tls { tls.clone() } else { None };
            let bound = match socket.location {
                Location::File(path) => Listener::bind_file(path, tls),
                Location::Tcp(address) => Listener::bind_with(address, options(config), tls),
            };
            let failed = |error| {
                let name = &config.name;
                Failure::internal(format!(
                    "member {name} does not start: {error}; stop the program that uses it, or change {flag}"
                ))
            };
            let mut listener = bound.map_err(failed)?.restricted(scope, Arc::clone(&access));
            if config.accepts_local_names {
                listener = listener.accepting_local_names();
            }
            if socket.has_tls && socket.has_plain {
                listener = listener.accepting_plain();
            }
            listeners.push(listener);
        }
    }
    Ok(listeners)
}

/// The TCP addresses for peers, each with whether it has TLS.
pub fn peer_addresses(config: &ServeConfig) -> impl Iterator<Item = (SocketAddr, bool)> {
    sockets(&config.listen_peer_urls).into_iter().filter_map(|socket| match socket.location {
        Location::Tcp(address) => Some((address, socket.has_tls)),
        Location::File(_) => None,
    })
}

/// The Unix domain sockets for peers, and the options of [`peer_addresses`].
pub fn for_peers(config: &ServeConfig) -> ListenOptions {
    let mut listen = ListenOptions::default();
    listen.sockets = options(config);
    for socket in sockets(&config.listen_peer_urls) {
        match socket.location {
            Location::File(path) if socket.has_tls => listen.tls_files.push(path.to_owned()),
            Location::File(path) => listen.plain_files.push(path.to_owned()),
            Location::Tcp(_) => {}
        }
    }
    listen
}

fn options(config: &ServeConfig) -> SocketOptions {
    let mut options = SocketOptions::default();
    options.reuse_port = config.reuse_port;
    options
}
