//! Writes many frames at once.
//!
//! A system call costs as much as copying some tens of kilobytes. So headers and small payloads are
//! copied into one buffer, and a large payload is a segment of its own in a vectored write.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::frame::{Kind, encode_header};

/// Larger parts are not copied.
const COPIED_BYTES_MAX: usize = 8 * 1024;
/// Segments per system call.
const SEGMENTS_MAX: usize = 32;

/// Frames to be written together.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    /// Copied parts, which become the last segment.
    copied: BytesMut,
    segments: VecDeque<Bytes>,
}

impl Batch {
    pub(crate) fn is_empty(&self) -> bool {
        self.copied.is_empty() && self.segments.is_empty()
    }

    /// Appends one frame.
    pub(crate) fn push(&mut self, kind: Kind, parts: &[Bytes]) {
        self.copied.extend_from_slice(&encode_header(kind, parts.iter().map(|part| &part[..])));
        for part in parts {
            if part.len() <= COPIED_BYTES_MAX {
                self.copied.extend_from_slice(part);
            } else {
                self.segments.push_back(self.copied.split().freeze());
                self.segments.push_back(part.clone());
            }
        }
    }

    /// Writes everything, and returns the number of writes.
    ///
    /// # Errors
    /// The stream's error, or `TimedOut` if it took nothing for `stall`. It must not be used any
    /// more.
    pub(crate) async fn write<W: AsyncWrite + Unpin>(
        &mut self,
        stream: &mut W,
        stall: Duration,
    ) -> io::Result<usize> {
        self.close_segment();
        let mut writes = 0;
        while !self.segments.is_empty() {
            let written_bytes = tokio::time::timeout(stall, stream.write_vectored(&self.slices())).await??;
            writes += 1;
            self.advance(written_bytes)?;
        }
        tokio::time::timeout(stall, stream.flush()).await??;
        Ok(writes)
    }

    /// Writes what the socket takes without blocking, and keeps the rest. Returns the number of
    /// writes.
    ///
    /// # Errors
    /// The socket's, but not `WouldBlock`.
    pub(crate) fn try_write(&mut self, socket: &TcpStream) -> io::Result<usize> {
        self.close_segment();
        let mut writes = 0;
        while let Some(first) = self.segments.front() {
            // Most batches are one segment, and the kernel would check each of the empty slices.
            let is_single = self.segments.len() == 1;
            match if is_single { socket.try_write(first) } else { socket.try_write_vectored(&self.slices()) }
            {
                Ok(written_bytes) => self.advance(written_bytes)?,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
            writes += 1;
        }
        Ok(writes)
    }

    fn close_segment(&mut self) {
        if !self.copied.is_empty() {
            self.segments.push_back(self.copied.split().freeze());
        }
    }

    /// The first segments, padded with empty ones.
    fn slices(&self) -> [IoSlice<'_>; SEGMENTS_MAX] {
        let mut segments = self.segments.iter();
        std::array::from_fn(|_| IoSlice::new(segments.next().map_or(&[], |segment| &segment[..])))
    }

    fn advance(&mut self, mut written_bytes: usize) -> io::Result<()> {
        if written_bytes == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        while let Some(segment) = self.segments.front_mut() {
            if segment.len() > written_bytes {
                segment.advance(written_bytes);
                break;
            }
            written_bytes -= segment.len();
            self.segments.pop_front();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::{Decoder, HEADER_BYTES};
    use tokio::io::AsyncReadExt;

    #[test]
    fn small_frames_leave_as_one_and_large_ones_uncopied() {
        let mut batch = Batch::default();
        for _ in 0..100 {
            batch.push(Kind::Data, &[Bytes::from_static(b"small")]);
        }
        batch.push(Kind::Data, &[Bytes::from_static(b"head"), vec![1; 100_000].into()]);
        batch.push(Kind::Data, &[Bytes::from_static(b"small")]);
        batch.close_segment();
        let slices = batch.slices().map(|slice| slice.len());
        let small_bytes = HEADER_BYTES + 5;
        assert_eq!(slices[..4], [100 * small_bytes + HEADER_BYTES + 4, 100_000, small_bytes, 0]);
    }

    #[tokio::test]
    async fn partial_writes_lose_nothing() {
        let (mut near, mut far) = tokio::io::duplex(1000);
        let payloads: Vec<Vec<u8>> = (0..50).map(|i| vec![i as u8; i * 997]).collect();
        let mut batch = Batch::default();
        payloads.iter().for_each(|payload| batch.push(Kind::Data, &[payload.clone().into()]));
        let write = async {
            batch.write(&mut near, Duration::from_secs(1)).await.unwrap();
            drop(near);
        };
        let read = async {
            let (mut decoder, mut found) = (Decoder::new(100_000), Vec::new());
            while far.read_buf(decoder.room()).await.unwrap() > 0 {
                while let Some(frame) = decoder.next().unwrap() {
                    found.push(frame.payload.to_vec());
                }
            }
            found
        };
        let ((), found) = tokio::join!(write, read);
        assert_eq!(found, payloads);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_that_takes_nothing_times_out() {
        let (mut near, _far) = tokio::io::duplex(10);
        let mut batch = Batch::default();
        batch.push(Kind::Data, &[Bytes::from_static(b"more than ten bytes")]);
        let error = batch.write(&mut near, Duration::from_secs(5)).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
