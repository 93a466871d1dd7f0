//! Decides which requests and which clients a listener serves. These settings are its [`Door`].
//!
//! The checks of `Host` and `Origin` protect against web pages that make a browser call this
//! server. [`routes`](super::routes) applies them to every request without gRPC.

use std::collections::BTreeSet;
use std::sync::Arc;

use ::http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use synod_transport::host::{Host, is_own_origin};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::plain::{self, Body};

/// The requests that a listener serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    /// Everything.
    #[default]
    All,
    /// gRPC alone, while HTTP has listeners of its own (`--listen-client-http-urls`).
    Grpc,
    /// Everything but gRPC.
    Http,
    /// Metrics and health (`--listen-metrics-urls`).
    Metrics,
}

/// Restrictions on requests without gRPC, which web pages can make a browser send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Access {
    /// `--cors`: origins whose pages may send requests; `None` for all.
    pub origins: Option<BTreeSet<String>>,
    /// `--host-whitelist`: names by which clients without TLS may call this server; `None` for all.
    pub hosts: Option<BTreeSet<String>>,
    /// `--enable-grpc-gateway`: whether `/v3/` is served.
    pub has_gateway: bool,
}

impl Default for Access {
    fn default() -> Self {
        Access { origins: None, hosts: None, has_gateway: true }
    }
}

/// The settings that the connections of a listener share.
#[derive(Clone, Debug, Default)]
pub struct Door {
    pub scope: Scope,
    pub access: Arc<Access>,
    pub is_tls: bool,
    /// Whether connections without TLS are served too: the port has an http and an https URL.
    pub accepts_plain: bool,
    /// Whether IP addresses and names without a dot count as whitelisted. No web site has those.
    pub accepts_local_names: bool,
    /// Whether the clients are parts of this process, which have no other member to go to.
    pub is_in_process: bool,
    /// One permit for each open call of the gateway, if their number is limited.
    pub gateway_calls: Option<Arc<Semaphore>>,
}

impl Door {
    pub fn serves_grpc(&self) -> bool {
        matches!(self.scope, Scope::All | Scope::Grpc)
    }

    /// Whether a request without gRPC may use this path.
    pub fn serves(&self, path: &str) -> bool {
        match self.scope {
            Scope::All | Scope::Http => self.access.has_gateway || plain::gateway_route(path).is_none(),
            Scope::Grpc => false,
            Scope::Metrics => {
                let probe = path.split('/').nth(1).unwrap_or("");
                matches!(probe, "metrics" | "health" | "livez" | "readyz" | "writez")
            }
        }
    }

    /// The refusal of a request whose `Host` is not a name of this server; `None` if it may pass. A
    /// web page may have made its own name point here (CVE-2018-5702). With TLS the certificate
    /// prevents that.
    pub fn refuse_host(&self, host: Option<&str>) -> Option<Response<Body>> {
        if self.is_tls {
            return None;
        }
        let hosts = self.access.hosts.as_ref()?;
        let host @ Host(name) = Host::of(host.unwrap_or(""));
        let is_local = host.is_literal() || !name.contains('.');
        if hosts.iter().any(|name| host.matches(name)) || (self.accepts_local_names && is_local) {
            return None;
        }
        let body = format!(
            "This server is not to be called {name:?}. If it may be, add the name to --host-whitelist, \
             or serve with TLS.\n"
        );
        Some(plain::text(StatusCode::MISDIRECTED_REQUEST, body))
    }

    /// The refusal of a request from a page that `--cors` keeps out. It is not enough to hide the
    /// response: browsers send a plain POST, and open a WebSocket, without asking first.
    pub fn refuse_origin(&self, request: &HeaderMap) -> Option<Response<Body>> {
        let refusal = "Pages of this origin may not call this server. If they may, add it to --cors.\n";
        let is_kept_out = self.access.origins.is_some() && self.is_foreign_page(request);
        is_kept_out.then(|| plain::text(StatusCode::FORBIDDEN, refusal))
    }

    /// Waits until the gateway may open another call. Returns `None` at once if there is no limit.
    pub async fn gateway_turn(&self) -> Option<OwnedSemaphorePermit> {
        self.gateway_calls.clone()?.acquire_owned().await.ok()
    }

    /// Whether a request comes from a web page of another server that `--cors` does not name.
    /// Programs send no origin, or that of the server.
    pub fn is_foreign_page(&self, request: &HeaderMap) -> bool {
        let Some(origin) = request.get(header::ORIGIN) else { return false };
        let Ok(origin) = origin.to_str() else { return true };
        let is_named = self.access.origins.as_ref().is_some_and(|origins| origins.contains(origin));
        let host = request.get(header::HOST).and_then(|host| host.to_str().ok());
        // A program may name either scheme, whatever the listener uses. Both are accepted for a
        // listener without TLS, so every listener counts as one here.
        let is_tls = false;
        !is_named && !host.is_some_and(|host| is_own_origin(origin, host, is_tls))
    }

    /// Lets scripts of other origins read a response.
    pub fn allow_origin(&self, origin: Option<&HeaderValue>, headers: &mut HeaderMap) {
        let allowed = match &self.access.origins {
            None => Some(HeaderValue::from_static("*")),
            Some(origins) => {
                origin.filter(|origin| origin.to_str().is_ok_and(|origin| origins.contains(origin))).cloned()
            }
        };
        let Some(allowed) = allowed else { return };
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, allowed);
        let fields = [
            (header::ACCESS_CONTROL_ALLOW_METHODS, "POST, GET, OPTIONS, PUT, DELETE"),
            (header::ACCESS_CONTROL_ALLOW_HEADERS, "accept, content-type, authorization"),
        ];
        headers.extend(fields.map(|(name, value)| (name, HeaderValue::from_static(value))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(names: &[&str]) -> Option<BTreeSet<String>> {
        Some(names.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn only_known_names_are_answered_to_without_tls() {
        let access = Arc::new(Access { hosts: set(&["n1", "10.0.0.1", "::1"]), ..Access::default() });
        let door = Door { access, ..Door::default() };
        for host in ["n1", "N1:2379", "10.0.0.1:2379", "[::1]:2379", "[::1]"] {
            assert!(door.refuse_host(Some(host)).is_none(), "{host}");
        }
        for host in [Some("evil.example"), Some("n1.evil.example:2379"), Some(""), None] {
            let refusal = door.refuse_host(host).unwrap_or_else(|| panic!("{host:?} is no name of this"));
            assert_eq!(refusal.status(), 421);
        }
        let wide = Door { accepts_local_names: true, ..door.clone() };
        let refused = ["n2:2379", "10.0.0.2", "[::2]:2379", "evil.example"].map(Some);
        assert_eq!(refused.map(|host| door.refuse_host(host).is_some()), [true; 4]);
        assert_eq!(refused.map(|host| wide.refuse_host(host).is_some()), [false, false, false, true]);
        assert!(Door { is_tls: true, ..door }.refuse_host(Some("evil.example")).is_none());
        assert!(Door::default().refuse_host(None).is_none(), "by default all names are");
    }

    #[test]
    fn only_known_origins_may_read_responses() {
        let access = Arc::new(Access { origins: set(&["https://ui.example"]), ..Access::default() });
        let door = Door { access, ..Door::default() };
        let allowed = |door: &Door, origin: Option<&'static str>| {
            let mut headers = HeaderMap::new();
            door.allow_origin(origin.map(HeaderValue::from_static).as_ref(), &mut headers);
            headers.get(header::ACCESS_CONTROL_ALLOW_ORIGIN).cloned()
        };
        assert_eq!(allowed(&door, Some("https://ui.example")).unwrap(), "https://ui.example");
        assert_eq!(allowed(&door, Some("https://evil.example")), None);
        assert_eq!(allowed(&door, None), None);
        assert_eq!(allowed(&Door::default(), None).unwrap(), "*");
    }
}
