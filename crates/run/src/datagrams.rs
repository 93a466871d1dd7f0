//! [`Datagrams`]: a UDP socket that knows where and when each datagram arrived.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::SocketAddr;
use std::os::fd::AsRawFd as _;
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime};

use nix::libc::{in_addr, in_pktinfo, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt, sockopt,
};
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// A longer wait in the socket is more likely a step of the system's clock, and is not believed.
const WAIT_MAX: Duration = Duration::from_millis(100);
/// Room for a timestamp and a local address.
const CONTROL_BYTES: usize = 128;

/// A UDP socket for a standard protocol. It answers from the address that was asked, which clients
/// insist on, and a plain socket does not do on a host with several addresses.
#[derive(Debug)]
pub struct Datagrams {
    socket: UdpSocket,
    control: Vec<u8>,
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
    local: Option<Local>,
}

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
        setsockopt(&socket, sockopt::ReceiveTimestamp, &true)?;
        match socket.local_addr()? {
            address if !address.ip().is_unspecified() => {}
            SocketAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?,
            SocketAddr::V6(_) => setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?,
        }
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

    /// Receives a datagram that is known to wait, if there is one.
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
        self.send_from(None, to, bytes)
    }

    /// Sends the answer to a datagram without waiting.
    ///
    /// # Errors
    /// As for [`Datagrams::send`].
    pub fn answer(&self, request: &Datagram, answer: &[u8]) -> io::Result<()> {
        self.send_from(request.local, request.from, answer)
    }

    fn send_from(&self, local: Option<Local>, to: SocketAddr, bytes: &[u8]) -> io::Result<()> {
        let source = local.as_ref().map(|local| match local {
            Local::V4(local) => ControlMessage::Ipv4PacketInfo(local),
            Local::V6(local) => ControlMessage::Ipv6PacketInfo(local),
        });
        let (parts, to) = ([IoSlice::new(bytes)], SockaddrStorage::from(to));
        sendmsg(self.socket.as_raw_fd(), &parts, source.as_slice(), MsgFlags::empty(), Some(&to))?;
        Ok(())
    }
}

fn receive(socket: &UdpSocket, buffer: &mut [u8], control: &mut [u8]) -> io::Result<Datagram> {
    let mut parts = [IoSliceMut::new(buffer)];
    let message =
        recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut parts, Some(control), MsgFlags::empty())?;
    let from = message.address.and_then(|address| match address.as_sockaddr_in() {
        Some(v4) => Some(SocketAddr::from(*v4)),
        None => address.as_sockaddr_in6().map(|v6| SocketAddr::from(*v6)),
    });
    let from = from.ok_or_else(|| io::Error::other("expected the address of a sender, found none"))?;
    let mut datagram = Datagram { bytes: message.bytes, from, waited: Duration::ZERO, local: None };
    for fact in message.cmsgs()? {
        match fact {
            ControlMessageOwned::ScmTimestamp(at) => {
                // The kernel has rounded down.
                let at =
                    Duration::from_secs(at.tv_sec() as u64) + Duration::from_micros(at.tv_usec() as u64 + 1);
                let waited = SystemTime::UNIX_EPOCH.elapsed().ok().and_then(|now| now.checked_sub(at));
                datagram.waited = waited.filter(|waited| *waited < WAIT_MAX).unwrap_or_default();
            }
            ControlMessageOwned::Ipv4PacketInfo(local) => {
                // The route chooses the interface.
                let source = in_pktinfo { ipi_ifindex: 0, ipi_addr: in_addr { s_addr: 0 }, ..local };
                datagram.local = Some(Local::V4(source));
            }
            ControlMessageOwned::Ipv6PacketInfo(local) => {
                datagram.local = Some(Local::V6(in6_pktinfo { ipi6_ifindex: 0, ..local }));
            }
            _ => {}
        }
    }
    Ok(datagram)
}
