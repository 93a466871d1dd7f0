//! Connections to members.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use synod_api::etcdserverpb::auth_client::AuthClient;
use synod_api::etcdserverpb::cluster_client::ClusterClient;
use synod_api::etcdserverpb::full_maintenance_client::FullMaintenanceClient;
use synod_api::etcdserverpb::kv_client::KvClient;
use synod_api::etcdserverpb::lease_client::LeaseClient;
use synod_api::etcdserverpb::watch_client::WatchClient;
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_api::etcdserverpb::{self as wire, AuthenticateRequest, StatusRequest};
use synod_api::moving::StateRequest;
use synod_api::moving::moving_client::MovingClient;
use synod_api::summary::{FullSummaryClient, FullSummaryResponse, SummaryRequest};
use synod_check::specification::key_value::{Pair, Span};
use synod_load::convert::{ends, pairs, range, signed, unsigned};
use synod_test_cluster::Cluster;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status, Streaming};

/// How long a client waits for an answer before it gives the operation up.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long connecting may take.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// How long logging in may take.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a member may take to answer a status request.
const STATUS_TIMEOUT: Duration = Duration::from_millis(300);

/// A user's name and password.
#[derive(Clone, Copy, Debug)]
pub struct Login {
    pub name: &'static str,
    pub password: &'static str,
}

/// How clients reach the members.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// It is added to the time for connecting, for logging in, and for an answer.
    pub grace: Duration,
    pub tls: Option<Arc<ClientConfig>>,
}

impl Access {
    async fn dial(&self, url: &str) -> anyhow::Result<Channel> {
        let endpoint = Endpoint::from_shared(url.to_owned())?.connect_timeout(CONNECT_TIMEOUT + self.grace);
        let Some(tls) = self.tls.clone() else { return Ok(endpoint.connect().await?) };
        let address: SocketAddr = url.trim_start_matches("https://").parse()?;
        let connect = move |_| {
            let connector = TlsConnector::from(Arc::clone(&tls));
            async move {
                let stream = TcpStream::connect(address).await?;
                stream.set_nodelay(true)?;
                connector.connect(address.ip().into(), stream).await.map(TokioIo::new)
            }
        };
        Ok(endpoint.connect_with_connector(tower::service_fn(connect)).await?)
    }
}

/// The token of a login, which is sent with each request.
#[derive(Clone, Debug, Default)]
pub struct Token(Option<MetadataValue<Ascii>>);

impl Token {
    /// The token, which is empty without a login.
    pub fn text(&self) -> &str {
        self.0.as_ref().and_then(|token| token.to_str().ok()).unwrap_or_default()
    }
}

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

type Service = InterceptedService<Channel, Token>;

/// A connection to one member. Answers may be of any size.
#[derive(Clone, Debug)]
pub struct Connection {
    pub kv: KvClient<Service>,
    pub lease: LeaseClient<Service>,
    pub watch: WatchClient<Service>,
    pub maintenance: FullMaintenanceClient<Service>,
    pub cluster: ClusterClient<Service>,
    pub auth: AuthClient<Service>,
    pub token: Token,
    /// The transport of all these clients.
    pub service: Service,
}

impl Connection {
    /// Connects to a member. If this fails, no request was sent.
    pub async fn open(endpoint: &str) -> anyhow::Result<Self> {
        Self::open_as(endpoint, None).await
    }

    /// Connects to a member and logs in.
    pub async fn open_as(endpoint: &str, login: Option<Login>) -> anyhow::Result<Self> {
        Self::open_with(endpoint, login, &Access::default()).await
    }

    /// The same with certificates, or with more time.
    pub async fn open_with(endpoint: &str, login: Option<Login>, access: &Access) -> anyhow::Result<Self> {
        // A paused process accepts connections and never answers.
        let channel = tokio::time::timeout(CONNECT_TIMEOUT + access.grace, access.dial(endpoint)).await??;
        let token = match login {
            Some(login) => {
                tokio::time::timeout(LOGIN_TIMEOUT + access.grace, log_in(&channel, login)).await??
            }
            None => Token::default(),
        };
        let service = InterceptedService::new(channel, token.clone());
        Ok(Self {
            kv: KvClient::new(service.clone()).max_decoding_message_size(usize::MAX),
            lease: LeaseClient::new(service.clone()),
            watch: WatchClient::new(service.clone()).max_decoding_message_size(usize::MAX),
            maintenance: FullMaintenanceClient::new(service.clone()),
            cluster: ClusterClient::new(service.clone()),
            auth: AuthClient::new(service.clone()),
            token,
            service,
        })
    }

    /// The member's own keys at a revision, or at its newest for 0. Returns its revision too.
    pub async fn all_keys(&mut self, revision: u64) -> Result<(u64, Vec<Pair>), Status> {
        let request = wire::RangeRequest {
            revision: signed(revision),
            serializable: true,
            ..range(&Span::everything())
        };
        let found = self.kv.range(request).await?.into_inner();
        Ok((found.header.map_or(0, |header| unsigned(header.revision)), pairs(found.kvs)))
    }

    /// The state of a move at a member of Synod, as `synod move status -w json` prints it.
    pub async fn move_state(&self) -> anyhow::Result<serde_json::Value> {
        let response = MovingClient::new(self.service.clone()).state(StateRequest::default()).await?;
        Ok(serde_json::from_str(&response.into_inner().json)?)
    }

    /// The member's status and its own list of members. This needs no login.
    pub async fn summary(&self) -> Result<(wire::FullStatusResponse, Vec<wire::Member>), Status> {
        let summary = FullSummaryClient::new(self.service.clone()).summary(SummaryRequest::WANTED).await?;
        if let FullSummaryResponse { status: Some(status), list: Some(list), .. } = summary.into_inner() {
            return Ok((status, list.members));
        }
        // etcd and earlier versions have no summary, and tell their status to any client.
        Ok((self.maintenance.clone().status(StatusRequest {}).await?.into_inner(), Vec::new()))
    }

    /// The term and the index of the member's last entry; zeros if its version does not tell them.
    pub async fn log_end(&self) -> Result<(u64, u64), Status> {
        let summary = FullSummaryClient::new(self.service.clone()).summary(SummaryRequest::WANTED).await?;
        Ok(summary.into_inner().log_end.map_or((0, 0), |end| (end.term, end.index)))
    }

    /// The number of keys in a span, by a linearizable read.
    pub async fn count(&mut self, span: &Span) -> Result<i64, Status> {
        Ok(self.kv.range(wire::RangeRequest { count_only: true, ..range(span) }).await?.into_inner().count)
    }

    /// Watches a span with previous values. The answers end when the sender is dropped.
    pub async fn watch(
        &mut self,
        span: &Span,
        from: u64,
    ) -> Result<(mpsc::Sender<wire::WatchRequest>, Streaming<wire::WatchResponse>), Status> {
        let ((key, range_end), start_revision) = (ends(span), signed(from));
        let create =
            wire::WatchCreateRequest { key, range_end, start_revision, prev_kv: true, ..Default::default() };
        let (requests, receiver) = mpsc::channel(4);
        let create = wire::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        requests.try_send(create).expect("a new channel has room");
        Ok((requests, self.watch.watch(ReceiverStream::new(receiver)).await?.into_inner()))
    }
}

/// Gets a token for a password.
async fn log_in(channel: &Channel, login: Login) -> anyhow::Result<Token> {
    let request = AuthenticateRequest { name: login.name.to_owned(), password: login.password.to_owned() };
    let token = AuthClient::new(channel.clone()).authenticate(request).await?.into_inner().token;
    Ok(Token(Some(token.parse()?)))
}

/// The index of the leader and its term, as far as a running member knows them.
pub async fn leader(cluster: &Cluster) -> Option<(usize, u64)> {
    let mut claims: Vec<(u64, u64)> = Vec::new();
    let mut by_id: Vec<(u64, usize)> = Vec::new();
    for index in cluster.running() {
        let endpoint = cluster.members[index].endpoint();
        let asking = async { anyhow::Ok(Connection::open(&endpoint).await?.summary().await?.0) };
        let Ok(Ok(status)) = tokio::time::timeout(STATUS_TIMEOUT, asking).await else { continue };
        let Some(header) = status.header else { continue };
        by_id.push((header.member_id, index));
        claims.push((status.raft_term, status.leader));
    }
    // If members disagree, the later term is right.
    let (term, leader) = claims.into_iter().filter(|(_, leader)| *leader != 0).max()?;
    by_id.into_iter().find(|(id, _)| *id == leader).map(|(_, index)| (index, term))
}
