//! TLS and mutual TLS with the meaning of etcd's flags, and errors for invalid files.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use hyper_util::rt::TokioIo;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType, IsCa,
    KeyIdMethod, KeyPair, RevokedCertParams, SerialNumber, date_time_ymd,
};
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use synod_server::engine::AuthOptions;
use synod_server::tls::{ClientFiles, ClientRestrictions, ServerFiles};
use tempfile::TempDir;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::*;

/// A directory with an authority and certificates that it has signed.
struct Authority {
    directory: TempDir,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::new(vec![]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let authority = Authority { directory: TempDir::new().unwrap(), issuer };
        authority.write("ca.pem", &authority.issuer.pem());
        authority
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        fs::write(self.path(name), text).unwrap();
        self.path(name)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// A certificate with that common name, and its key.
    fn sign(&self, name: &str) -> (PathBuf, PathBuf) {
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        self.sign_with(name, &params)
    }

    fn sign_with(&self, name: &str, params: &CertificateParams) -> (PathBuf, PathBuf) {
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let cert_file = self.write(&format!("{name}.pem"), &certificate.pem());
        (cert_file, self.write(&format!("{name}.key"), &key.serialize_pem()))
    }

    fn server(&self) -> ServerFiles {
        let (cert_file, key_file) = self.sign("server");
        ServerFiles { cert_file, key_file, ..ServerFiles::default() }
    }

    fn client(&self) -> ClientFiles {
        ClientFiles { trusted_ca_file: self.path("ca.pem"), identity: None }
    }
}

async fn start(files: &ServerFiles, options: Options) -> Server {
    Server::on(vec![listener(Some(files.load().unwrap()))], options, Metrics::new()).await
}

async fn connect(server: &Server, config: Arc<ClientConfig>) -> std::io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(server.address).await?;
    TlsConnector::from(config).connect(ServerName::try_from("localhost").unwrap(), stream).await
}

/// A put over TLS.
async fn try_put(server: &Server, files: &ClientFiles) -> Result<(), Box<dyn std::error::Error>> {
    let mut stream = Some(TokioIo::new(connect(server, files.load()?).await?));
    let connector = tower::service_fn(move |_| std::future::ready(stream.take().ok_or("it is closed")));
    let channel = Endpoint::from_static("http://localhost").connect_with_connector(connector).await?;
    Kv::new(channel).put(put("a", "v")).await?;
    Ok(())
}

#[tokio::test]
async fn a_server_certificate_is_shown_and_no_other_asked_for() {
    let authority = Authority::new();
    let server = start(&authority.server(), Options::default()).await;
    try_put(&server, &authority.client()).await.unwrap();
    let stranger = Authority::new();
    try_put(&server, &stranger.client()).await.expect_err("it does not trust this server");
    let plain = Endpoint::from_shared(format!("http://{}", server.address)).unwrap().connect().await;
    if let Ok(channel) = plain {
        Kv::new(channel).put(put("a", "v")).await.expect_err("this port speaks TLS only");
    }
}

// Guarantee (tls): With a trusted CA for clients, a member serves only clients whose certificates
// that CA has signed.
#[tokio::test]
async fn with_an_authority_a_client_must_show_what_it_signed() {
    let authority = Authority::new();
    // As in etcd, clients need a certificate if there is an authority, even without
    // client_cert_auth.
    for client_cert_auth in [true, false] {
        let files = ServerFiles {
            trusted_ca_file: Some(authority.path("ca.pem")),
            client_cert_auth,
            ..authority.server()
        };
        let server = start(&files, Options::default()).await;
        let known = ClientFiles { identity: Some(authority.sign("client")), ..authority.client() };
        try_put(&server, &known).await.unwrap();
        try_put(&server, &authority.client()).await.expect_err("it shows no certificate");
        let stranger =
            ClientFiles { identity: Some(Authority::new().sign("stranger")), ..authority.client() };
        try_put(&server, &stranger).await.expect_err("its certificate is signed by someone else");
    }
}

// Guarantee (tls): A certificate on a revocation list is refused, however the list spells its
// issuer.
#[tokio::test]
async fn revoked_clients_and_those_with_other_names_are_refused() {
    let authority = Authority::new();
    let sign = |name: &str, serial: u64| {
        let mut params = CertificateParams::new(vec![format!("{name}.example")]).unwrap();
        params.serial_number = Some(SerialNumber::from(serial));
        ClientFiles { identity: Some(authority.sign_with(name, &params)), ..authority.client() }
    };
    let (good, revoked) = (sign("good", 7), sign("revoked", 8));
    let list = CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(2020, 2, 1),
        crl_number: SerialNumber::from(1),
        issuing_distribution_point: None,
        revoked_certs: vec![RevokedCertParams {
            serial_number: SerialNumber::from(8),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    // The name of a list's issuer need not have the bytes that the certificates have.
    let mut issuer = CertificateParams::default();
    issuer.distinguished_name.push(rcgen::DnType::OrganizationName, "spelled in another way");
    let list = list.signed_by(&rcgen::Issuer::new(issuer, authority.issuer.key())).unwrap();
    let crl_file = authority.write("crl.pem", &list.pem().unwrap());
    let files = ServerFiles { trusted_ca_file: Some(authority.path("ca.pem")), ..authority.server() };
    let serve = async |restrictions: &ClientRestrictions| {
        let listeners = vec![listener(Some(files.load_with(restrictions).unwrap()))];
        Server::on(listeners, Options::default(), Metrics::new()).await
    };

    let mut restrictions = ClientRestrictions::default();
    try_put(&serve(&restrictions).await, &revoked).await.expect("there is no revocation list yet");
    restrictions.crl_file = Some(crl_file.clone());
    let server = serve(&restrictions).await;
    try_put(&server, &good).await.unwrap();
    try_put(&server, &revoked).await.expect_err("it is revoked");
    fs::write(&crl_file, list.der()).unwrap();
    try_put(&serve(&restrictions).await, &revoked).await.expect_err("the list may be in DER");

    let mut restrictions = ClientRestrictions::default();
    restrictions.allowed_host_names = vec![ServerName::try_from("good.example").unwrap()];
    let server = serve(&restrictions).await;
    try_put(&server, &good).await.unwrap();
    try_put(&server, &revoked).await.expect_err("it has another name");

    fs::write(&crl_file, "nothing").unwrap();
    restrictions.crl_file = Some(crl_file);
    let error = files.load_with(&restrictions).err().expect("it is no list").to_string();
    assert!(error.contains("crl.pem") && error.contains("revocation list"), "{error}");
}

// Guarantee (users): A client certificate identifies its user over gRPC, but not over the JSON
// gateway.
/// etcd behaves the same, since its gateway has a certificate of its own.
#[tokio::test]
async fn a_certificate_names_its_user_over_grpc_and_not_over_the_gateway() {
    let authority = Authority::new();
    let files = ServerFiles { trusted_ca_file: Some(authority.path("ca.pem")), ..authority.server() };
    let auth = AuthOptions { certificate_users: true, ..AuthOptions::default() };
    let options = Options { auth, ..Options::default() };
    let server = start(&files, options).await;
    let token = server.enable_auth().await;
    let root = ClientFiles { identity: Some(authority.sign("root")), ..authority.client() };
    try_put(&server, &root).await.unwrap();
    for (field, expected) in
        [(String::new(), errors::USER_EMPTY.text), (format!("Authorization: {token}\r\n"), "200 OK")]
    {
        let mut stream = connect(&server, root.load().unwrap()).await.unwrap();
        let request =
            format!("POST /v3/kv/range HTTP/1.0\r\n{field}Content-Length: 14\r\n\r\n{{\"key\":\"YQ==\"}}");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        soon(stream.read_to_string(&mut response)).await.unwrap();
        assert!(response.contains(expected), "{response}");
    }
}

// Guarantee (tls): The error for an invalid certificate file names the file and the expected
// content.
#[test]
fn errors_name_the_file_and_what_was_expected() {
    let authority = Authority::new();
    let good = authority.server();
    let says = |files: ServerFiles, expected: &[&str]| {
        let text = files.load().err().expect("it cannot be used").to_string();
        assert!(expected.iter().all(|part| text.contains(part)), "{text:?} should say {expected:?}");
    };
    let absent = authority.path("absent.pem");
    says(
        ServerFiles { cert_file: absent.clone(), ..good.clone() },
        &["certificate file", "absent.pem", "No such file"],
    );
    says(ServerFiles { key_file: absent, ..good.clone() }, &["key file", "absent.pem", "No such file"]);
    let empty = authority.write("empty.pem", "nothing\n");
    says(ServerFiles { cert_file: empty.clone(), ..good.clone() }, &["empty.pem", "no certificate"]);
    says(ServerFiles { key_file: good.cert_file.clone(), ..good.clone() }, &["key file", "no private key"]);
    says(
        ServerFiles { trusted_ca_file: Some(empty), ..good.clone() },
        &["trusted CA file", "no certificate"],
    );
    let (_, other_key) = authority.sign("other");
    says(ServerFiles { key_file: other_key, ..good.clone() }, &["server.pem", "other.key"]);
    says(ServerFiles { client_cert_auth: true, ..good }, &["client-cert-auth", "trusted-ca-file"]);
}

// Guarantee (tls): Client connections use renewed certificate files, unless the new files are
// invalid.
#[tokio::test]
async fn renewed_files_are_shown_to_new_connections_and_bad_ones_are_not() {
    let (old, new) = (Authority::new(), Authority::new());
    let files = old.server();
    let server = start(&files, Options::default()).await;
    let renewed = new.server();
    // Between the steps of a renewal the files do not match, and the old ones stay in use.
    fs::copy(&renewed.cert_file, &files.cert_file).unwrap();
    try_put(&server, &old.client()).await.unwrap();
    fs::copy(&renewed.key_file, &files.key_file).unwrap();
    try_put(&server, &new.client()).await.unwrap();
    try_put(&server, &old.client()).await.expect_err("the old certificate is gone");
}

#[tokio::test]
async fn half_a_handshake_is_cut_off() {
    let authority = Authority::new();
    let limits = Limits { handshake_timeout: Duration::from_millis(50), ..Default::default() };
    let options = Options { limits, ..Options::default() };
    let server = start(&authority.server(), options).await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(&[0x16, 3, 1]).await.unwrap();
    let _ = soon(stream.read_to_end(&mut Vec::new())).await;
    assert_eq!(server.metrics.connections_failed.get(), 1);
    try_put(&server, &authority.client()).await.unwrap();
}

/// A resumed session would admit a certificate that has expired since.
#[test]
fn a_server_that_demands_certificates_resumes_no_session() {
    let authority = Authority::new();
    let open = authority.server();
    let guarded = ServerFiles { trusted_ca_file: Some(authority.path("ca.pem")), ..open.clone() };
    let resumes = |files: &ServerFiles| files.load().unwrap().current().session_storage.can_cache();
    assert_eq!((resumes(&open), resumes(&guarded)), (true, false));
}

#[tokio::test]
async fn a_websocket_is_served_over_tls() {
    let authority = Authority::new();
    let server = start(&authority.server(), Options::default()).await;
    let mut config = (*authority.client().load().unwrap()).clone();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    let stream = connect(&server, Arc::new(config)).await.unwrap();
    let (_, mut socket) = websocket::Socket::shake_hands(stream, "/v3/watch", "").await;
    assert_eq!(socket.ask(r#"{"create_request":{"key":"YQ=="}}"#).await["result"]["created"], true);
}
