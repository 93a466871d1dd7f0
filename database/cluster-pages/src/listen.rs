//! Puts the sites of `synod dev` and `synod serve` together, and binds their ports.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use synod_cli_support::{Failure, note};
use synod_server::http::InProcess;
use synod_startup::config::ServeConfig;
use synod_startup::config::web::WebConfig;
use synod_startup::serving::local::{Crasher, LocalMembers};
use synod_startup::serving::server_tls;
use synod_transport::{SocketOptions, bind_tcp};
use synod_web::{Options, Section, Site};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use x509_parser::extensions::GeneralName;

use super::cluster::Cluster;
use super::connections::Connections;
use super::keys::Keys;
use super::load::Load;
use super::login::Login;
use super::members::Members;

/// A port for the pages.
pub struct Port {
    listener: TcpListener,
    options: Options,
    /// The address to open in a browser.
    pub url: String,
}

/// The pages are served until this is dropped.
pub struct Serving(JoinHandle<std::convert::Infallible>);

impl Drop for Serving {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Port {
    /// Binds the port just below `clients`, the first client address of a development cluster, or
    /// else any free port. It is on loopback, because these pages let everybody change keys and
    /// stop members.
    pub fn below(clients: SocketAddr) -> io::Result<Port> {
        let ip = if clients.ip().is_loopback() { clients.ip() } else { Ipv4Addr::LOCALHOST.into() };
        let bind = |port| bind_tcp(SocketAddr::new(ip, port), SocketOptions::default());
        let wanted = clients.port().saturating_sub(1);
        let listener = bind(wanted).or_else(|error| {
            let listener = bind(0)?;
            note!("Note: the pages use another port, because they cannot listen on port {wanted}: {error}");
            Ok::<_, io::Error>(listener)
        })?;
        let url = format!("http://{}", listener.local_addr()?);
        Ok(Port { listener, options: Options::default(), url })
    }

    /// Binds the port of `--web-listen`.
    pub fn of_member(config: &ServeConfig, web: &WebConfig) -> Result<Port, Failure> {
        let mut options = Options { hosts: web.hosts.clone(), tls: None };
        if web.url.is_tls
            && let Some(files) = &config.client_tls
        {
            options.tls = Some(server_tls(files)?);
            // The names in the certificate are accepted in the header `Host` too.
            options.hosts.extend(names_in(&files.certificate).unwrap_or_default());
        }

        let mut address = web.url.bind_address().expect("the configuration was checked to have an address");
        let mut socket = SocketOptions::default();
        socket.reuse_port = config.reuse_port;
        let listener = bind_tcp(address, socket).map_err(|error| {
            Failure::internal(format!(
                "member {} does not start: cannot listen on {address}: {error}; stop the program that uses \
                 it, or change --web-listen",
                config.name
            ))
        })?;

        // The configuration may have the port 0, for which the system chooses one.
        address.set_port(listener.local_addr().map_or(address.port(), |bound| bound.port()));
        let scheme = if web.url.is_tls { "https" } else { "http" };
        Ok(Port { listener, options, url: format!("{scheme}://{address}") })
    }

    /// Serves the pages of a development cluster, and those that `mount_others` adds after them.
    pub fn serve_development(
        self,
        local: Arc<LocalMembers>,
        crasher: Crasher,
        mount_others: impl FnOnce(Site) -> Site,
    ) -> Serving {
        // Visitors of a development cluster may always write.
        let may_write = true;
        let site = site(Members::new(local, Connections::plain()), may_write, Some(crasher)).flag("dev");
        self.serve(mount_others(site))
    }

    /// Serves the pages of one member's cluster. `own` leads to that member.
    pub fn serve_member(self, config: &ServeConfig, local: Arc<LocalMembers>, own: InProcess) -> Serving {
        let may_write = config.web.as_ref().is_some_and(|web| web.may_write);
        self.serve(site(Members::new(local, Connections::of_member(config, own)), may_write, None))
    }

    fn serve(self, site: Site) -> Serving {
        let serving = synod_web::serve(self.listener, site, self.options);
        Serving(tokio::spawn(synod_startup::serving::exit_on_panic("serving the web pages", serving)))
    }
}

/// The pages of a cluster with their routes. The site's flags tell the pages which controls to
/// show. `crasher` crashes members on request, and only a development cluster has one.
fn site(members: Members, may_write: bool, crasher: Option<Crasher>) -> Site {
    let site = Site::new().section(Section::Cluster).section(Section::Keys);
    let members = Arc::new(members);
    let cluster = Cluster::new(Arc::clone(&members), site.runs(), crasher);
    let site = site
        .routes(&["login"], Arc::new(Login(Arc::clone(&members))))
        .routes(&["cluster", "members", "recordings"], Arc::new(cluster))
        .routes(&["load"], Arc::new(Load(Arc::clone(&members))))
        .flag("load")
        .routes(&["keys", "key"], Arc::new(Keys { members, may_write }));
    if may_write { site.flag("write") } else { site }
}

/// The host names that a certificate is valid for.
fn names_in(path: &Path) -> Option<Vec<String>> {
    let file = synod_transport::read_credentials(path).ok()?;
    let bytes = CertificateDer::from_pem_slice(&file).ok()?;
    let (_, certificate) = x509_parser::parse_x509_certificate(&bytes).ok()?;
    let extension = certificate.subject_alternative_name().ok().flatten()?;
    let names = extension.value.general_names.iter();
    let host = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(host) => Some(host.to_string()),
        _ => None,
    };
    Some(names.filter_map(host).collect())
}
