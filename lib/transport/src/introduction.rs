//! The request with which a joining node learns about the cluster.
//!
//! A node that joins a running cluster has addresses from its operator, but no id yet, without
//! which no member is admitted. So it may send one query to these addresses, and gets an answer of
//! the layer above instead of a link. With TLS it needs a certificate like a member. Without TLS,
//! anyone who reaches the port can send the query, so the answer must not hold secrets.
//!
//! The question is a magic number, the answer a length, a CRC-32 and the text.

use std::io;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::config::Documents;
use crate::connect::{LinkError, connect_stream};
use crate::greeting::{read_message, write_message};
use crate::socket::Stream;
use crate::tls::Tls;
use crate::{Address, Introduction, Timeouts, TlsFiles, TlsOptions};

pub(crate) const MAGIC_QUESTION: [u8; 8] = *b"synod-qu";
/// The longest answer.
const ANSWER_BYTES_MAX: u32 = 4 << 20;
/// The longest head of an HTTP request.
const HEAD_BYTES_MAX: usize = 8 << 10;

/// Why a question was not answered.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NotIntroduced(String);

pub(crate) async fn answer(stream: &mut Stream, introduction: &Introduction) -> io::Result<()> {
    write_message(stream, &(introduction.text)()).await?;
    stream.shutdown().await
}

/// Answers an HTTP GET whose first bytes are `start`. Returns whether its document exists.
pub(crate) async fn answer_http(
    stream: &mut Stream,
    start: &[u8],
    documents: &Documents,
) -> io::Result<bool> {
    let mut head = start.to_vec();
    // Unread bytes would turn the end of the connection into a reset.
    while !head.windows(3).any(|bytes| matches!(bytes, b"\n\r\n" | [_, b'\n', b'\n'])) {
        if head.len() > HEAD_BYTES_MAX || stream.read_buf(&mut head).await? == 0 {
            return Err(io::Error::other(format!("expected an HTTP head of at most {HEAD_BYTES_MAX} bytes")));
        }
    }
    let document = String::from_utf8_lossy(&head).split([' ', '?']).nth(1).and_then(&**documents);
    let (status, kind, body) = match &document {
        Some(json) => ("200 OK", "application/json", &json[..]),
        None => ("404 Not Found", "text/plain", "This port is for peers. Use the client port.\n"),
    };
    let fields = format!("Content-Type: {kind}\r\nContent-Length: {}\r\nConnection: close", body.len());
    stream.write_all(format!("HTTP/1.1 {status}\r\n{fields}\r\n\r\n{body}").as_bytes()).await?;
    stream.shutdown().await.map(|()| document.is_some())
}

/// Requests the [`Introduction`] of the member at an address.
///
/// # Errors
/// When there is no whole answer in time.
pub async fn ask_introduction(
    address: &Address,
    tls: Option<(&TlsFiles, &TlsOptions)>,
    timeouts: &Timeouts,
) -> Result<Bytes, NotIntroduced> {
    let tls = tls.map(|(files, options)| Tls::load(files, options)).transpose();
    let tls = tls.map_err(|error| NotIntroduced(error.to_string()))?;
    let asked = async {
        let mut stream = connect_stream(tls.as_ref(), address, timeouts.connect).await?;
        exchange(&mut stream).await.map_err(LinkError::Handshake)
    };
    match timeout(timeouts.connect + timeouts.handshake, asked).await {
        Ok(answer) => answer.map_err(|error| NotIntroduced(error.to_string())),
        Err(_) => Err(NotIntroduced(format!("no answer within {:?}", timeouts.handshake))),
    }
}

async fn exchange(stream: &mut Stream) -> io::Result<Bytes> {
    stream.write_all(&MAGIC_QUESTION).await?;
    stream.flush().await?;
    read_message(stream, ANSWER_BYTES_MAX).await
}
