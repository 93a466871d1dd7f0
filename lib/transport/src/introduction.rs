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
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use crate::connect::{LinkError, connect_stream};
use crate::greeting::{read_message, write_message};
use crate::socket::Stream;
use crate::tls::Tls;
use crate::{Address, Introduction, Timeouts, TlsFiles, TlsOptions};

pub(crate) const MAGIC_QUESTION: [u8; 8] = *b"synod-qu";
/// The longest answer.
const ANSWER_BYTES_MAX: u32 = 4 << 20;

/// Why a question was not answered.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NotIntroduced(String);

pub(crate) async fn answer(stream: &mut Stream, introduction: &Introduction) -> io::Result<()> {
    write_message(stream, &(introduction.0)()).await?;
    stream.shutdown().await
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
