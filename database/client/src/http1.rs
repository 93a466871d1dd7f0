//! Plain HTTP requests to a member, for what it serves without gRPC, such as its metrics.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::Options;
use super::endpoint::Endpoint;

/// The largest response that is read.
const BYTES_MAX: u64 = 16 << 20;

/// Reads the response to a GET into `response`, with its head. With HTTP/1.0 it ends with the
/// connection. If the call is cancelled, `response` has what has arrived.
pub async fn get(endpoint: &Endpoint, path: &str, response: &mut Vec<u8>) -> io::Result<()> {
    let mut stream = endpoint.open_for_http1().await?;
    let request = format!("GET {path} HTTP/1.0\r\nHost: {}\r\n\r\n", endpoint.authority());
    stream.write_all(request.as_bytes()).await?;
    match stream.take(BYTES_MAX).read_to_end(response).await {
        // Some servers close TLS without a notification.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
        result => result.map(drop),
    }
}

/// The response to a GET.
pub struct Document {
    /// The status, such as 200.
    pub status: u16,
    /// The status line and the fields.
    pub head: String,
    /// As much of the body as has arrived in time.
    pub body: String,
}

/// Gets a path from the endpoint `name`.
pub async fn fetch(
    options: &Options,
    name: &str,
    path: &str,
    patience: Duration,
) -> Result<Document, String> {
    let endpoints = Endpoint::all(&Options { endpoints: vec![name.to_owned()], ..options.clone() });
    let endpoints = endpoints.map_err(|failure| failure.message.unwrap_or_default())?;

    let mut response = Vec::new();
    // The problem is reported only if the bytes that have arrived are no response. A timeout alone
    // means nothing, since etcd often keeps the connection for seconds after its response.
    let problem = match tokio::time::timeout(patience, get(&endpoints[0], path, &mut response)).await {
        Ok(Ok(())) => "this port does not serve HTTP/1".to_owned(),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "there was no answer in time".to_owned(),
    };
    parse(&String::from_utf8_lossy(&response)).ok_or(problem)
}

/// `None` unless the response has a whole head with a status.
fn parse(response: &str) -> Option<Document> {
    let (head, body) = response.split_once("\r\n\r\n")?;
    let status = head.split(' ').nth(1)?;
    Some(Document { status: status.parse().ok()?, head: head.to_owned(), body: body.to_owned() })
}
