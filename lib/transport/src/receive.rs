//! Receives on an admitted connection: delivers frames and answers pings.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::{Instant, timeout};

use crate::Timeouts;
use crate::batch::Batch;
use crate::frame::{Decoder, FrameError, Kind, PING_BYTES};
use crate::lane::{PROGRESS_DIVISOR, express_timeouts};
use crate::peer::{Admission, Peer};
use crate::shared::Shared;
use crate::socket::Stream;

/// The pong that no ping has asked for. Its time lies in the future, so it measures nothing.
const STILL_READING: Bytes = Bytes::from_static(&[0xff; PING_BYTES]);

/// Whole frames of fewer bytes are not worth a report of progress.
const PROGRESS_BYTES: usize = 8 << 10;

/// An incoming connection that was admitted.
#[derive(Clone, Copy)]
pub(crate) struct Inbound<'a> {
    pub(crate) peer: &'a Peer,
    pub(crate) admitted: Admission,
    pub(crate) is_express: bool,
}

/// Counts an open connection, however its task ends.
struct Counted<'a>(&'a AtomicUsize);

impl<'a> Counted<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Counted(count)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Why receiving has ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReceiveEnd {
    #[error("closed by the peer")]
    Closed,
    #[error("closed by the peer inside a frame")]
    ClosedInsideFrame,
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("no byte for {0:?}")]
    Silent(Duration),
    #[error("no byte inside a frame for {0:?}")]
    Stalled(Duration),
    #[error("a newer connection took its place, or the peer was removed")]
    Replaced,
}

/// Receives until the connection ends or a newer one replaces it.
pub(crate) async fn receive(shared: &Shared, stream: &mut Stream, inbound: Inbound<'_>) -> ReceiveEnd {
    let Inbound { peer, admitted, is_express } = inbound;
    let _open = (!is_express).then(|| Counted::new(&peer.incoming));
    let mut current = peer.admitted.subscribe();
    let replaced = current.wait_for(|current| *current != admitted);
    let ended = tokio::select! {
        biased;
        _ = replaced => ReceiveEnd::Replaced,
        ended = read_frames(shared, stream, inbound) => ended,
    };
    match ended {
        ReceiveEnd::Frame(_) => peer.counters.bad_frames.add(1),
        ReceiveEnd::Silent(_) | ReceiveEnd::Stalled(_) => peer.counters.stalls.add(1),
        ReceiveEnd::Closed | ReceiveEnd::ClosedInsideFrame | ReceiveEnd::Io(_) | ReceiveEnd::Replaced => {}
    }
    ended
}

async fn read_frames(shared: &Shared, stream: &mut Stream, inbound: Inbound<'_>) -> ReceiveEnd {
    let Inbound { peer, admitted, is_express } = inbound;
    let (lane, mut next_frame) = match is_express {
        true => (&peer.express, admitted.first_frame().express()),
        false => (&peer.main, admitted.first_frame()),
    };
    let (mut ponged, mut unreported_bytes) = (Instant::now(), 0);
    let timeouts =
        &if is_express { express_timeouts(&shared.config.timeouts) } else { shared.config.timeouts };
    let mut decoder = Decoder::new(shared.config.limits.frame_bytes_max);
    let mut frames = Vec::new();
    let mut pongs = Batch::default();
    loop {
        lane.window.open().await;
        match read_some(stream, &mut decoder, timeouts).await {
            Ok(0) if decoder.inside_frame() => return ReceiveEnd::ClosedInsideFrame,
            Ok(0) => return ReceiveEnd::Closed,
            Ok(bytes) => unreported_bytes += bytes,
            Err(ended) => return ended,
        }
        // The frames before a bad one are delivered.
        let decoded = decode_frames(&mut decoder, &mut frames);
        if !frames.is_empty()
            && !peer.deliver_frames(admitted, (lane, &mut next_frame), &mut frames, &*shared.deliver)
        {
            return ReceiveEnd::Replaced;
        }
        if decoder.inside_frame() {
            lane.part_arrived();
        }
        let is_busy = decoder.inside_frame() || unreported_bytes >= PROGRESS_BYTES;
        let pong_after = timeouts.silence / if is_busy { PROGRESS_DIVISOR } else { 2 };
        match decoded {
            // On a thin link, the next ping may be behind seconds of frames.
            Ok(None) if ponged.elapsed() >= pong_after => pongs.push(Kind::Pong, &[STILL_READING]),
            Ok(None) => continue,
            Ok(Some(ping)) => pongs.push(Kind::Pong, &[ping]),
            Err(error) => return error.into(),
        }
        (ponged, unreported_bytes) = (Instant::now(), 0);
        if let Err(error) = pongs.write(stream, timeouts.write_stall).await {
            return error.into();
        }
    }
}

/// Reads once, with a timeout; 0 at the end of the stream.
pub(crate) async fn read_some<R>(
    stream: &mut R,
    decoder: &mut Decoder,
    timeouts: &Timeouts,
) -> Result<usize, ReceiveEnd>
where
    R: AsyncRead + Unpin,
{
    let inside_frame = decoder.inside_frame();
    let limit = if inside_frame { timeouts.frame_stall } else { timeouts.silence };
    match timeout(limit, stream.read_buf(decoder.room())).await {
        Ok(read) => Ok(read?),
        Err(_) if inside_frame => Err(ReceiveEnd::Stalled(limit)),
        Err(_) => Err(ReceiveEnd::Silent(limit)),
    }
}

/// Takes all whole frames, and returns the last ping. With one pong per read, a flood of pings
/// costs its sender more.
fn decode_frames(decoder: &mut Decoder, frames: &mut Vec<Bytes>) -> Result<Option<Bytes>, FrameError> {
    let mut ping = None;
    while let Some(frame) = decoder.next()? {
        match frame.kind {
            Kind::Data => frames.push(frame.payload),
            Kind::Ping => ping = Some(frame.payload),
            // A pong is unexpected here, but harmless.
            Kind::Pong => {}
        }
    }
    Ok(ping)
}
