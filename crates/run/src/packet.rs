//! The packets between nodes: a version, a nonce, and the encrypted header and payload.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf;
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use crate::encoding::encode;

const VERSION: u8 = 1;
const CLEAR_BYTES: usize = 1 + NONCE_LEN;
/// The most that a packet has besides its payload.
pub(crate) const OVERHEAD_BYTES_MAX: usize = 128;

/// A random number that tells the processes of a node apart.
pub(crate) type Life = u64;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Header {
    /// The payload is a message.
    Datagram,
    /// Asks for the address of a node.
    Where(NodeId),
    /// Answers that question.
    At(NodeId, SocketAddr),
    /// Opens a stream, and names the port on which its sender listens.
    Hello { life: Life, port: u16 },
    /// The payload is the message of this number between the two processes.
    Numbered { lives: (Life, Life), number: u64 },
    /// All earlier messages between the two processes have arrived.
    Ack { lives: (Life, Life), next: u64 },
}

/// Seals and opens the packets of one node.
pub(crate) struct Cipher {
    me: NodeId,
    key: LessSafeKey,
    /// All nodes share the key, so each process counts its nonces from a random start.
    nonce_prefix: [u8; 4],
    nonce_count: AtomicU64,
}

impl Cipher {
    pub(crate) fn new(me: NodeId, group: &str, secret: &[u8]) -> Cipher {
        let derived = hkdf::Salt::new(hkdf::HKDF_SHA256, group.as_bytes()).extract(secret);
        let key = derived.expand(&[b"synod-run packets"], &CHACHA20_POLY1305).expect("a key is short enough");
        let key = LessSafeKey::new(UnboundKey::from(key));
        Cipher { me, key, nonce_prefix: random(), nonce_count: u64::from_le_bytes(random()).into() }
    }

    pub(crate) fn seal(&self, to: NodeId, header: Header, payload: &[u8]) -> Vec<u8> {
        let mut packet = Vec::with_capacity(OVERHEAD_BYTES_MAX + payload.len());
        packet.push(VERSION);
        packet.extend(self.nonce_prefix);
        packet.extend(self.nonce_count.fetch_add(1, Ordering::Relaxed).to_le_bytes());
        let mut packet = encode(&(self.me, header), packet);
        packet.extend_from_slice(payload);
        let (clear, body) = packet.split_at_mut(CLEAR_BYTES);
        let nonce = Nonce::try_assume_unique_for_key(&clear[1..]).expect("a nonce has this length");
        let tag = self.key.seal_in_place_separate_tag(nonce, Aad::from(to.0.to_le_bytes()), body);
        packet.extend_from_slice(tag.expect("a packet is short enough for the cipher").as_ref());
        packet
    }

    /// The sender, header and payload of an intact packet of this group for this node.
    pub(crate) fn open<'a>(&self, packet: &'a mut [u8]) -> Option<(NodeId, Header, &'a [u8])> {
        let (clear, body) = packet.split_at_mut_checked(CLEAR_BYTES)?;
        let nonce = Nonce::try_assume_unique_for_key(clear.strip_prefix(&[VERSION])?).ok()?;
        let body = self.key.open_in_place(nonce, Aad::from(self.me.0.to_le_bytes()), body).ok()?;
        let ((from, header), payload) = postcard::take_from_bytes(body).ok()?;
        Some((from, header, payload))
    }
}

pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("expected random bytes from the operating system");
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_intact_packets_of_the_group_for_this_node_open() {
        let packet = Cipher::new(NodeId(1), "a", b"secret").seal(NodeId(2), Header::Datagram, b"text");
        let opens = |id, group, secret: &[u8], mut packet: Vec<u8>| {
            let opened = Cipher::new(NodeId(id), group, secret).open(&mut packet);
            opened.map(|(from, _, payload)| (from, payload.to_vec()))
        };
        assert_eq!(opens(2, "a", b"secret", packet.clone()), Some((NodeId(1), b"text".to_vec())));
        assert_eq!(opens(3, "a", b"secret", packet.clone()), None);
        assert_eq!(opens(2, "b", b"secret", packet.clone()), None);
        assert_eq!(opens(2, "a", b"other", packet.clone()), None);
        for index in 0..packet.len() {
            let mut damaged = packet.clone();
            damaged[index] ^= 1;
            assert_eq!(opens(2, "a", b"secret", damaged), None, "byte {index}");
            assert_eq!(opens(2, "a", b"secret", packet[..index].to_vec()), None, "cut at {index}");
        }
    }
}
