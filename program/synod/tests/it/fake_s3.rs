//! A bucket in memory, with as much of S3 as a backup uses. Like Google's, it has no bulk deletion.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use crate::machine::Machine;

#[derive(Default)]
pub struct Bucket {
    pub objects: BTreeMap<String, Vec<u8>>,
    /// The unfinished uploads, each of which has one part.
    parts: BTreeMap<String, Vec<u8>>,
    /// As with Object Lock.
    pub needs_checksums: bool,
    /// Writes of keys with this word are forbidden.
    pub forbidden: Option<&'static str>,
    /// The next listing misses this key.
    pub overlooked: Option<String>,
    /// Listings miss the pieces that were stored within this time.
    pub lag: Duration,
    stored_at: BTreeMap<String, Instant>,
    pub listings: usize,
    /// A listing's prefix must end with a slash.
    pub needs_folders: bool,
    /// This key is listed, but cannot be read.
    pub archived: Option<String>,
    pub is_gone: bool,
}

pub struct FakeS3 {
    bucket: Arc<Mutex<Bucket>>,
    /// The commands that point a script to this server, with credentials that protect nothing.
    pub variables: String,
}

struct Request {
    method: String,
    key: String,
    query: String,
    has_checksum: bool,
    body: Vec<u8>,
}

impl FakeS3 {
    /// With a machine, it speaks TLS with that one's certificate.
    pub fn start(certified: Option<&Machine>) -> FakeS3 {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let tls = certified.map(tls_config);
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}", listener.local_addr().expect("an address"));
        let bucket = Arc::new(Mutex::new(Bucket::default()));
        let served = Arc::clone(&bucket);
        thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let bucket = Arc::clone(&served);
                let tls = tls.clone().map(|config| ServerConnection::new(config).expect("a connection"));
                thread::spawn(move || match tls {
                    Some(connection) => serve(StreamOwned::new(connection, socket), &bucket),
                    None => serve(socket, &bucket),
                });
            }
        });
        let variables = format!("export AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=s AWS_ENDPOINT_URL={url};");
        FakeS3 { bucket, variables }
    }

    pub fn bucket(&self) -> MutexGuard<'_, Bucket> {
        self.bucket.lock().expect("no panic")
    }
}

fn tls_config(machine: &Machine) -> Arc<ServerConfig> {
    let certificate = CertificateDer::from_pem_file(machine.path("member.crt")).expect("a certificate");
    let key = PrivateKeyDer::from_pem_file(machine.path("member.key")).expect("a key");
    let builder = ServerConfig::builder_with_provider(synod_transport::provider());
    let builder = builder.with_safe_default_protocol_versions().expect("versions").with_no_client_auth();
    Arc::new(builder.with_single_cert(vec![certificate], key).expect("a pair"))
}

/// Ends with an error when the client hangs up.
fn serve(stream: impl Read + Write, bucket: &Mutex<Bucket>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let request = read_request(&mut stream)?;
        let response = bucket.lock().expect("no panic").answer(request);
        stream.get_mut().write_all(&response)?;
        stream.get_mut().flush()?;
    }
}

fn read_request(stream: &mut BufReader<impl Read>) -> io::Result<Request> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if stream.read_line(&mut head)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    stream.read_exact(&mut body)?;
    let words = Vec::from_iter(head.splitn(3, ' '));
    let (path, query) = words[1].split_once('?').unwrap_or((words[1], ""));
    Ok(Request {
        method: words[0].to_owned(),
        key: path.trim_start_matches("/bucket/").to_owned(),
        query: query.replace("%2F", "/"),
        has_checksum: head.contains("\nx-amz-checksum-"),
        body,
    })
}

fn response(status: &str, headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\netag: \"1\"\r\n{headers}\r\n", body.len());
    [head.as_bytes(), body].concat()
}

impl Bucket {
    fn answer(&mut self, Request { method, key, query, has_checksum, body }: Request) -> Vec<u8> {
        let done = |text: &str| response("200 OK", "", text.as_bytes());
        let is_forbidden = self.forbidden.is_some_and(|word| key.contains(word));
        match &*method {
            _ if self.is_gone => response("404 Not Found", "", b""),
            "GET" if self.needs_folders && query.contains("/line-") => response("400 Bad Request", "", b""),
            "GET" if query.contains("list-type") => done(&self.list(&query)),
            "GET" if self.archived.as_ref() == Some(&key) => response("403 Forbidden", "", b""),
            // A range is always the whole of such a small object.
            "GET" => self.objects.get(&key).map_or(response("404 Not Found", "", b""), |bytes| {
                let range = format!("content-range: bytes 0-{}/{}\r\n", bytes.len() - 1, bytes.len());
                response("206 Partial Content", &range, bytes)
            }),
            _ if is_forbidden => response("403 Forbidden", "", b""),
            "PUT" if self.needs_checksums && !has_checksum => response("400 Bad Request", "", b""),
            "PUT" => {
                if key.contains("/changes-") {
                    self.stored_at.insert(key.clone(), Instant::now());
                }
                let place = if query.contains("partNumber") { &mut self.parts } else { &mut self.objects };
                place.insert(key, body);
                done("")
            }
            "POST" if query.contains("uploads") => done("<Result><UploadId>1</UploadId></Result>"),
            "POST" if query.contains("uploadId") => {
                self.objects.extend(self.parts.remove_entry(&key));
                done("<Result><ETag>1</ETag></Result>")
            }
            "DELETE" => {
                self.objects.remove(&key);
                done("")
            }
            _ => response("400 Bad Request", "", b""),
        }
    }

    fn list(&mut self, query: &str) -> String {
        let prefix = query.split('&').find_map(|pair| pair.strip_prefix("prefix=")).unwrap_or_default();
        let overlooked = self.overlooked.take();
        self.listings += 1;
        let mut text = "<ListBucketResult>".to_owned();
        for (key, bytes) in &self.objects {
            let is_new = self.stored_at.get(key).is_some_and(|at| at.elapsed() < self.lag);
            if !is_new && key.starts_with(prefix) && overlooked.as_ref() != Some(key) {
                let time = "<LastModified>2027-01-01T00:00:00Z</LastModified>";
                text += &format!("<Contents><Key>{key}</Key><Size>{}</Size>{time}</Contents>", bytes.len());
            }
        }
        text + "</ListBucketResult>"
    }
}
