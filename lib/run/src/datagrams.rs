//! [`Datagrams`] and [`BlockingDatagrams`]: UDP sockets that know where and when each datagram arrived.

use std::collections::VecDeque;
use std::io::{self, IoSlice, IoSliceMut};
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime};

use nix::libc::{in_addr, in_pktinfo, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, RecvMsg, SockaddrStorage, recvmsg, sendmsg, sendto,
    setsockopt, sockopt,
};
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// A datagram that seems to have waited longer in the socket counts as not having waited, because a
/// step of the system's clock is the likelier cause.
const WAIT_MAX: Duration = Duration::from_millis(100);
/// Room for a timestamp and a local address.
const CONTROL_BYTES: usize = 128;

/// A UDP socket for a standard protocol. It answers from the address to which the request was sent.
/// Clients insist on that, and a plain socket does not ensure it on a host with several addresses.
#[derive(Debug)]
pub struct Datagrams {
    socket: UdpSocket,
    /// The buffer for the kernel's control messages about a datagram.
    control: Vec<u8>,
}

/// As [`Datagrams`], for a thread that does nothing else. It needs far fewer system calls, because
/// it waits in the call that receives, and on Linux that call takes all datagrams that are there.
#[derive(Debug)]
pub struct BlockingDatagrams {
    socket: std::net::UdpSocket,
    /// Room for a batch of datagrams.
    buffers: Vec<u8>,
    /// The rest of the last batch: the start of each datagram in `buffers`, and its arrival.
    batch: VecDeque<(usize, Arrival)>,
}

/// A received datagram that the caller has not taken yet, so that its `waited` is still open.
#[derive(Clone, Copy, Debug)]
struct Arrival {
    datagram: Datagram,
    /// The time since 1970 at which it reached this host, if the kernel has told it.
    at: Option<Duration>,
}

/// The circumstances of a received datagram.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Datagram {
    /// Its length, or that of the buffer if it was longer.
    pub bytes: usize,
    /// The sender.
    pub from: SocketAddr,
    /// How long it has at least waited since it reached this host.
    pub waited: Duration,
    /// The address to which it was sent; `None` if the socket is bound to a single one.
    local: Option<Local>,
}

/// A local address, in the form in which `sendmsg` takes the source of a datagram.
#[derive(Clone, Copy, Debug)]
enum Local {
    V4(in_pktinfo),
    V6(in6_pktinfo),
}

impl Datagrams {
    /// Takes over a bound socket. It must be called inside a tokio runtime.
    ///
    /// # Errors
    /// When the socket refuses an option.
    pub fn new(socket: std::net::UdpSocket) -> io::Result<Datagrams> {
        ask_for_circumstances(&socket)?;
        socket.set_nonblocking(true)?;
        Ok(Datagrams { socket: UdpSocket::from_std(socket)?, control: vec![0; CONTROL_BYTES] })
    }

    /// Receives the next datagram into `buffer`.
    ///
    /// # Errors
    /// Those of the socket, which stays usable.
    pub fn poll_receive(&mut self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<Datagram>> {
        loop {
            ready!(self.socket.poll_recv_ready(cx))?;
            if let Some(received) = self.try_receive(buffer).transpose() {
                return Poll::Ready(received);
            }
        }
    }

    /// Receives a datagram without waiting; `None` if the socket is not known to have one.
    ///
    /// # Errors
    /// As for [`Datagrams::poll_receive`].
    pub fn try_receive(&mut self, buffer: &mut [u8]) -> io::Result<Option<Datagram>> {
        let Datagrams { socket, control } = self;
        match socket.try_io(Interest::READABLE, || receive(socket, buffer, control)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            received => received.map(Some),
        }
    }

    /// Sends a datagram without waiting.
    ///
    /// # Errors
    /// When it is not sent, for example because the socket's buffer is full.
    pub fn send(&self, to: SocketAddr, bytes: &[u8]) -> io::Result<()> {
        send(&self.socket, None, to, bytes)
    }

    /// Sends the answer to a datagram without waiting.
    ///
    /// # Errors
    /// As for [`Datagrams::send`].
    pub fn answer(&self, request: &Datagram, answer: &[u8]) -> io::Result<()> {
        send(&self.socket, request.local, request.from, answer)
    }
}

impl BlockingDatagrams {
    /// Takes over a bound socket.
    ///
    /// # Errors
    /// When the socket refuses an option.
    pub fn new(socket: std::net::UdpSocket) -> io::Result<BlockingDatagrams> {
        ask_for_circumstances(&socket)?;
        socket.set_nonblocking(false)?;
        Ok(BlockingDatagrams { socket, buffers: Vec::new(), batch: VecDeque::new() })
    }

    /// Waits for the next datagram, and receives it into `buffer`.
    ///
    /// # Errors
    /// Those of the socket, which stays usable.
    pub fn receive(&mut self, buffer: &mut [u8]) -> io::Result<Datagram> {
        loop {
            let Some((start, arrival)) = self.batch.pop_front() else {
                self.receive_batch(buffer.len().max(1))?;
                continue;
            };
            let bytes = arrival.datagram.bytes.min(buffer.len());
            buffer[..bytes].copy_from_slice(&self.buffers[start..start + bytes]);
            return Ok(Datagram { bytes, ..arrival.now() });
        }
    }

    #[cfg(not(target_os = "linux"))]
    fn receive_batch(&mut self, bytes_max: usize) -> io::Result<()> {
        self.buffers.resize(bytes_max, 0);
        let mut parts = [IoSliceMut::new(&mut self.buffers)];
        let mut control = [0; CONTROL_BYTES];
        let message = recvmsg(self.socket.as_raw_fd(), &mut parts, Some(&mut control), MsgFlags::empty())?;
        self.batch.push_back((0, Arrival::of(&message)?));
        Ok(())
    }

    #[cfg(target_os = "linux")]
    fn receive_batch(&mut self, bytes_max: usize) -> io::Result<()> {
        use nix::sys::socket::{MultiHeaders, recvmmsg};
        /// The most datagrams that one system call receives.
        const BATCH_MAX: usize = 16;

        self.buffers.resize(BATCH_MAX * bytes_max, 0);
        let mut parts: Vec<_> =
            self.buffers.chunks_mut(bytes_max).map(|buffer| [IoSliceMut::new(buffer)]).collect();
        // The kernel shortens the lengths in these headers, so they cannot be used again.
        let mut headers = MultiHeaders::preallocate(BATCH_MAX, Some(vec![0; CONTROL_BYTES]));
        let messages =
            recvmmsg(self.socket.as_raw_fd(), &mut headers, &mut parts, MsgFlags::MSG_WAITFORONE, None)?;
        for (index, message) in messages.enumerate() {
            self.batch.push_back((index * bytes_max, Arrival::of(&message)?));
        }
        Ok(())
    }

    /// Sends the answer to a datagram without waiting.
    ///
    /// # Errors
    /// As for [`Datagrams::send`].
    pub fn answer(&self, request: &Datagram, answer: &[u8]) -> io::Result<()> {
        send(&self.socket, request.local, request.from, answer)
    }
}

/// Makes the kernel report when each datagram arrived, and at which address if the socket is bound
/// to all.
fn ask_for_circumstances(socket: &std::net::UdpSocket) -> io::Result<()> {
    setsockopt(socket, sockopt::ReceiveTimestamp, &true)?;
    match socket.local_addr()? {
        address if !address.ip().is_unspecified() => {}
        SocketAddr::V4(_) => setsockopt(socket, sockopt::Ipv4PacketInfo, &true)?,
        SocketAddr::V6(_) => setsockopt(socket, sockopt::Ipv6RecvPacketInfo, &true)?,
    }
    Ok(())
}

fn send(socket: &impl AsRawFd, local: Option<Local>, to: SocketAddr, bytes: &[u8]) -> io::Result<()> {
    let socket = socket.as_raw_fd();
    let to = SockaddrStorage::from(to);
    let flags = MsgFlags::MSG_DONTWAIT;
    let from = |source| sendmsg(socket, &[IoSlice::new(bytes)], &[source], flags, Some(&to));
    match &local {
        Some(Local::V4(local)) => from(ControlMessage::Ipv4PacketInfo(local))?,
        Some(Local::V6(local)) => from(ControlMessage::Ipv6PacketInfo(local))?,
        None => sendto(socket, bytes, &to, flags)?,
    };
    Ok(())
}

fn receive(socket: &impl AsRawFd, buffer: &mut [u8], control: &mut [u8]) -> io::Result<Datagram> {
    let mut parts = [IoSliceMut::new(buffer)];
    let message = recvmsg(socket.as_raw_fd(), &mut parts, Some(control), MsgFlags::empty())?;
    Ok(Arrival::of(&message)?.now())
}

impl Arrival {
    /// The datagram, with the time that it has waited until now.
    fn now(self) -> Datagram {
        let waited = self.at.and_then(|at| SystemTime::UNIX_EPOCH.elapsed().ok()?.checked_sub(at));
        let waited = waited.filter(|waited| *waited < WAIT_MAX).unwrap_or_default();
        Datagram { waited, ..self.datagram }
    }

    fn of(message: &RecvMsg<'_, '_, SockaddrStorage>) -> io::Result<Arrival> {
        let mut arrived = None;
        let from = message.address.and_then(|address| match address.as_sockaddr_in() {
            Some(v4) => Some(SocketAddr::from(*v4)),
            None => address.as_sockaddr_in6().map(|v6| SocketAddr::from(*v6)),
        });
        let from = from.ok_or_else(|| io::Error::other("expected the address of a sender, found none"))?;
        let mut datagram = Datagram { bytes: message.bytes, from, waited: Duration::ZERO, local: None };
        for fact in message.cmsgs()? {
            match fact {
                ControlMessageOwned::ScmTimestamp(at) => {
                    // The kernel has rounded down. Rounding up keeps `waited` a lower bound.
                    let micros = at.tv_usec() as u64 + 1;
                    arrived = Some(Duration::from_secs(at.tv_sec() as u64) + Duration::from_micros(micros));
                }
                ControlMessageOwned::Ipv4PacketInfo(local) => {
                    // Only the local address is kept, so that the route chooses the answer's
                    // interface.
                    let source = in_pktinfo { ipi_ifindex: 0, ipi_addr: in_addr { s_addr: 0 }, ..local };
                    datagram.local = Some(Local::V4(source));
                }
                ControlMessageOwned::Ipv6PacketInfo(local) => {
                    datagram.local = Some(Local::V6(in6_pktinfo { ipi6_ifindex: 0, ..local }));
                }
                _ => {}
            }
        }
        Ok(Arrival { datagram, at: arrived })
    }
}
