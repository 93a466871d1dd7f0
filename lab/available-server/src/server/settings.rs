//! What a node is started with.

use std::net::SocketAddr;
use std::path::PathBuf;

use synod_machine::NodeId;
use synod_transport::Reloadable;
use tokio_rustls::TlsAcceptor;

use crate::access::{Target, Token};

pub struct Settings {
    pub data: PathBuf,
    pub listen: SocketAddr,
    pub peer_listen: SocketAddr,
    pub advertise: Option<String>,
    pub node: Option<NodeId>,
    pub reclaims: bool,
    pub replicas: Option<u8>,
    pub join: Vec<Target>,
    pub peers: Vec<(NodeId, SocketAddr)>,
    pub secret: Option<Vec<u8>>,
    pub tls: Option<Reloadable<TlsAcceptor>>,
    pub token: Option<Token>,
}
