//! Passes TCP streams on in other pieces and at other times, as networks, load balancers and busy
//! machines do. Order and content are preserved. When one side closes or breaks, so does the other.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::time::{Instant, sleep_until};

/// The most bytes that wait in one direction.
const UNDER_WAY_BYTES_MAX: usize = 1 << 20;
const READ_BYTES_MAX: usize = 64 << 10;
/// Only the beginning of a long buffer is cut into small pieces. It has the frame headers, and the
/// rest would take too long.
const CUT_BYTES_MAX: usize = 1 << 10;

/// How a connection is shaped for its whole life. The default changes nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct Shaping {
    /// The delay of each byte.
    pub delay: Duration,
    /// Everything within such an interval is sent together.
    pub gather: Duration,
    /// The size of the largest write, if writes are cut into pieces of random sizes.
    pub piece_bytes_max: Option<usize>,
    /// The seed of those sizes.
    pub seed: u64,
}

/// Connects two streams until both directions have ended, or one has failed. `gate` gets the length
/// of each read, and the direction stalls until its future is ready.
pub async fn join<F: Future<Output = ()>>(
    (mut near, mut far): (TcpStream, TcpStream),
    shaping: Shaping,
    gate: impl Fn(usize) -> F,
) -> io::Result<()> {
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let ((near_in, near_out), (far_in, far_out)) = (near.split(), far.split());
    tokio::try_join!(pass(near_in, far_out, shaping, &gate), pass(far_in, near_out, shaping, &gate)).map(drop)
}

/// Forwards one direction to its end.
async fn pass<F: Future<Output = ()>>(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    mut shaping: Shaping,
    gate: impl Fn(usize) -> F,
) -> io::Result<()> {
    let mut waiting: VecDeque<(Instant, Vec<u8>)> = VecDeque::new();
    let (mut waiting_bytes, mut has_ended, mut buffer) = (0, false, vec![0; READ_BYTES_MAX]);
    loop {
        // A timer would add a millisecond to bytes that are due already.
        while let Some((_, bytes)) = waiting.pop_front_if(|(due, _)| *due <= Instant::now()) {
            waiting_bytes -= bytes.len();
            shaping.write(&mut to, &bytes).await?;
        }
        let due = waiting.front().map(|(due, _)| *due);
        if has_ended && due.is_none() {
            return to.shutdown().await;
        }
        let read = tokio::select! {
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => continue,
            read = from.read(&mut buffer), if !has_ended && waiting_bytes < UNDER_WAY_BYTES_MAX => read,
        };
        gate(*read.as_ref().unwrap_or(&0)).await;
        let (bytes, earliest) = (&buffer[..read?], Instant::now() + shaping.delay);
        (has_ended, waiting_bytes) = (bytes.is_empty(), waiting_bytes + bytes.len());
        match waiting.back_mut() {
            Some((due, last)) if earliest < *due => last.extend_from_slice(bytes),
            _ if has_ended => {}
            _ => waiting.push_back((earliest + shaping.gather, bytes.to_vec())),
        }
    }
}

impl Shaping {
    async fn write(&mut self, to: &mut WriteHalf<'_>, bytes: &[u8]) -> io::Result<()> {
        let mut rest = bytes;
        while let Some(most) = self.piece_bytes_max.filter(|_| bytes.len() - rest.len() < CUT_BYTES_MAX)
            && !rest.is_empty()
        {
            // Knuth's linear congruential generator, whose high bits are the good ones.
            self.seed = self.seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let length = 1 + (self.seed >> 33) as usize % most.clamp(1, rest.len());
            to.write_all(&rest[..length]).await?;
            rest = &rest[length..];
        }
        to.write_all(rest).await
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let dialled = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (dialled, listener.accept().await.unwrap().0)
    }

    #[tokio::test]
    async fn whatever_is_done_to_a_stream_its_bytes_arrive_in_order() {
        let sent: Vec<u8> = (0..3_000_000_u32).map(|number| (number % 251) as u8).collect();
        for (delay, gather, piece_bytes_max) in
            [(0, 0, None), (0, 0, Some(7)), (9, 0, None), (3, 5, Some(1_400))]
        {
            let [delay, gather] = [delay, gather].map(Duration::from_millis);
            let shaping = Shaping { delay, gather, piece_bytes_max, seed: 7 };
            let ((mut sender, near), (far, mut receiver)) = (pair().await, pair().await);
            tokio::spawn(join((near, far), shaping, |_| async {}));
            // The answer follows when the sender has closed its direction.
            let send = async {
                sender.write_all(&sent).await?;
                sender.shutdown().await?;
                sender.read_u8().await
            };
            let mut found = Vec::new();
            let answer = async {
                receiver.read_to_end(&mut found).await?;
                receiver.write_u8(7).await
            };
            assert_eq!(tokio::try_join!(send, answer).unwrap(), (7, ()));
            assert!(found == sent, "{shaping:?} changes what it passes on");
        }
    }
}
