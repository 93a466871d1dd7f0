//! Reads a member's metrics, which are served without gRPC.

use std::io;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::Options;
use super::endpoint::Endpoint;
use crate::failure::Failure;

/// The largest exposition that is read.
const BYTES_MAX: u64 = 16 << 20;
const RESIDENT_BYTES: &str = "process_resident_memory_bytes";

/// The memory that the first endpoint's process takes.
pub async fn resident_bytes(options: &Options) -> Result<f64, Failure> {
    let endpoints = Endpoint::all(options)?;
    let endpoint = &endpoints[0];
    let failed = |problem: String| {
        Failure::unreachable(format!("{}: its metrics cannot be read: {problem}", endpoint.name()))
    };
    let read = tokio::time::timeout(options.command_timeout.unwrap_or(super::COMMAND_TIMEOUT), get(endpoint));
    let text = read.await.map_err(|_| failed("there was no answer in time".to_owned()))?;
    let text = text.map_err(|error| failed(error.to_string()))?;
    value(&text, RESIDENT_BYTES).ok_or_else(|| failed(format!("{RESIDENT_BYTES} is not among them")))
}

/// With HTTP/1.0 the answer ends with the connection.
async fn get(endpoint: &Endpoint) -> io::Result<String> {
    let mut stream = endpoint.open_for_http1().await?;
    let request = format!("GET /metrics HTTP/1.0\r\nHost: {}\r\n\r\n", endpoint.authority());
    stream.write_all(request.as_bytes()).await?;
    let mut answer = Vec::new();
    match stream.take(BYTES_MAX).read_to_end(&mut answer).await {
        // Some servers close TLS without a notification.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
        result => {
            result?;
        }
    }
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

fn value(text: &str, name: &str) -> Option<f64> {
    text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_a_metric_by_its_whole_name() {
        let text = "HTTP/1.0 200 OK\r\n\r\n# HELP a_b Of a.\n# TYPE a_b gauge\na_b_max 7\na_b 4.5e+07\n";
        assert_eq!(value(text, "a_b"), Some(4.5e7));
        assert_eq!(value(text, "a"), None);
    }
}
