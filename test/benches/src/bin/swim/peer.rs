//! Members of the crate foca. Like Synod's, each has a socket, and a thread with a tokio runtime.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::{NonZeroU8, NonZeroU32};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use foca::{Config, Foca, Member, Notification, PostcardCodec, Runtime, Timer};
use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::SeedableRng;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use synod_benches::Outcome;
use tokio::net::UdpSocket;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

use crate::{Group, LIMIT, NODES, PERIOD, STAGGER};

/// Three helpers, gossip to three members every 200 ms, and the figures of Synod's members.
fn config() -> Config {
    Config {
        probe_period: PERIOD,
        max_transmissions: NonZeroU8::new(12).expect("it is not zero"),
        suspect_to_down_after: PERIOD.mul_f64(4.0 * (NODES as f64).log10()),
        notify_down_members: false,
        periodic_announce: None,
        periodic_announce_to_down_members: None,
        ..Config::new_lan(NonZeroU32::new(NODES as u32).expect("it is not zero"))
    }
}

pub struct Members {
    nodes: Vec<Handle>,
    bytes: Arc<AtomicU64>,
}

struct Handle {
    address: SocketAddr,
    failed: mpsc::Receiver<SocketAddr>,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<Outcome<()>>,
}

impl Members {
    /// With `is_sealed`, packets are encrypted and authenticated with the runtime's cipher.
    pub fn start(addresses: &[SocketAddr], is_sealed: bool) -> Outcome<Self> {
        let mut members = Members { nodes: Vec::new(), bytes: Arc::default() };
        for address in addresses.iter().copied() {
            let ((report, failed), (stop, stopped)) = (mpsc::channel(), oneshot::channel());
            let (all, bytes) = (addresses.to_vec(), Arc::clone(&members.bytes));
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let key = UnboundKey::new(&CHACHA20_POLY1305, &[0; 32])
                .ok()
                .filter(|_| is_sealed)
                .map(LessSafeKey::new);
            let run = async move {
                let socket = UdpSocket::bind(address).await?;
                Driver { socket, key, timers: BTreeMap::new(), count: 0, bytes, report }
                    .run(all, stopped)
                    .await
            };
            let thread = std::thread::spawn(move || runtime.block_on(run));
            members.nodes.push(Handle { address, failed, stop, thread });
            std::thread::park_timeout(STAGGER);
        }
        Ok(members)
    }

    fn stop_last(&mut self) -> Option<SocketAddr> {
        let Handle { address, stop, thread, .. } = self.nodes.pop()?;
        drop(stop);
        thread.join().expect("foca does not panic").expect("the socket works");
        Some(address)
    }
}

impl Drop for Members {
    fn drop(&mut self) {
        while self.stop_last().is_some() {}
    }
}

impl Group for Members {
    fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    fn kill(&mut self) -> Outcome<()> {
        let victim = self.stop_last().ok_or("no member is left")?;
        for node in &self.nodes {
            while node.failed.recv_timeout(LIMIT)? != victim {}
        }
        Ok(())
    }
}

struct Driver {
    socket: UdpSocket,
    key: Option<LessSafeKey>,
    timers: BTreeMap<(Instant, u64), Timer<SocketAddr>>,
    count: u64,
    bytes: Arc<AtomicU64>,
    report: mpsc::Sender<SocketAddr>,
}

impl Driver {
    async fn run(mut self, all: Vec<SocketAddr>, mut stopped: oneshot::Receiver<()>) -> Outcome<()> {
        let me = self.socket.local_addr()?;
        let mut foca =
            Foca::new(me, config(), Xoshiro256PlusPlus::seed_from_u64(me.port().into()), PostcardCodec);
        self.socket.writable().await?;
        foca.apply_many(all.into_iter().filter(|other| *other != me).map(Member::alive), false, &mut self)?;
        let mut buffer = [0; 1500];
        loop {
            let (due, _) = *self.timers.keys().next().ok_or("foca has no timer")?;
            tokio::select! {
                _ = &mut stopped => return Ok(()),
                Ok(length) = self.socket.recv(&mut buffer) => {
                    // An error concerns only this packet.
                    let _ = foca.handle_data(self.open(&mut buffer[..length]).ok_or("a damaged packet")?, &mut self);
                }
                () = sleep_until(due) => if let Some((_, timer)) = self.timers.pop_first() {
                    let _ = foca.handle_timer(timer, &mut self);
                },
            }
        }
    }

    fn open<'a>(&self, packet: &'a mut [u8]) -> Option<&'a [u8]> {
        let Some(key) = &self.key else { return Some(packet) };
        let (body, nonce) = packet.split_last_chunk_mut::<NONCE_LEN>()?;
        Some(key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), body).ok()?)
    }
}

impl Runtime<SocketAddr> for Driver {
    fn notify(&mut self, notification: Notification<'_, SocketAddr>) {
        if let Notification::MemberDown(member) = notification {
            let _ = self.report.send(*member);
        }
    }

    fn send_to(&mut self, to: SocketAddr, data: &[u8]) {
        let mut packet = data.to_vec();
        if let Some(key) = &self.key {
            // Only the cost matters here, so the key and the nonce are constants.
            let nonce = Nonce::assume_unique_for_key([0; NONCE_LEN]);
            key.seal_in_place_append_tag(nonce, Aad::empty(), &mut packet).expect("a packet is short");
            packet.extend([0; NONCE_LEN]);
        }
        self.bytes.fetch_add(self.socket.try_send_to(&packet, to).unwrap_or(0) as u64, Relaxed);
    }

    fn submit_after(&mut self, timer: Timer<SocketAddr>, after: Duration) {
        self.count += 1;
        self.timers.insert((Instant::now() + after, self.count), timer);
    }
}
