//! Requests without gRPC.

use std::io;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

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
