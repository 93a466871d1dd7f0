//! The packets between nodes. The body is the sender, a header and a payload. The tag or checksum
//! also covers the group's name and the receiver.
//!
//! ```text
//! with a secret      1, nonce, encrypted body, tag
//! without a secret   2, body, checksum
//! ```
//!
//! The first byte is the packet's *form*. The forms 3 and 4 are like 1 and 2, but have an
//! [`Envelope`] after the header. There the envelope names the receiver, and the tag or checksum
//! does not cover it, so that any node of the group can open the packet. The first release reads
//! only the forms 1 and 2.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf;
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use crate::encoding::encode;

const ENCRYPTED: u8 = 1;
const PLAIN: u8 = 2;
/// Added to the form of a packet that has an envelope.
const ENVELOPED: u8 = 2;
/// Stands for the receiver in the tag or checksum of such a packet.
const ANYBODY: NodeId = NodeId(u64::MAX);
/// The form and the nonce, which are not encrypted.
const CLEAR_BYTES: usize = 1 + NONCE_LEN;
/// The most that a packet has besides its payload.
pub(crate) const OVERHEAD_BYTES_MAX: usize = 128;
/// The most that an envelope adds.
pub(crate) const ENVELOPE_BYTES_MAX: usize = 64;

/// A random number that tells the processes of a node apart.
pub(crate) type Life = u64;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Header {
    /// The payload is a message.
    Datagram,
    /// Asks for the address of a node.
    Where(NodeId),
    /// Answers `Where`.
    At(NodeId, SocketAddr),
    /// Opens a stream, and names the port on which its sender listens.
    Hello { life: Life, port: u16 },
    /// The payload is the message of this number between the two processes.
    Numbered { lives: Lives, number: u64 },
    /// All messages before the number `next` between the two processes have arrived.
    Ack { lives: Lives, next: u64 },
    /// The payload is the greeting of the sender's guard.
    Greeting,
    /// A datagram was dropped, because its sender must first be greeted on a stream.
    Ungreeted,
    /// Asks who listens at the address of a seed.
    Who,
    /// Answers `Who`, or a packet for a node that no longer has this address. On a stream, it
    /// carries the dialer's envelope, which `Hello` may lack.
    Here,
}

/// The processes at the two ends of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lives {
    pub dialer: Life,
    pub acceptor: Life,
}

/// The version of a message, and what else its receiver should know of the sender.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Envelope {
    /// The receiver, or `None` for whoever has the address.
    pub to: Option<NodeId>,
    pub version: u32,
    /// The address at which the sender wants to be reached, if that is not the packet's source.
    pub advertised: Option<SocketAddr>,
    /// `None` if the sender has no guard.
    pub stamp: Option<Stamp>,
}

/// The life of a sender, and the number of its durable records, by which the receiver's guard
/// notices a loss of data.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Stamp {
    pub life: Life,
    pub records: u64,
}

/// An intact packet of this group.
pub(crate) struct Packet<P> {
    pub from: NodeId,
    pub header: Header,
    pub envelope: Option<Envelope>,
    pub payload: P,
}

/// Seals and opens the packets of one node.
pub(crate) struct Cipher {
    me: NodeId,
    /// None without a secret: a key that anybody can derive would only cost time and bytes.
    key: Option<LessSafeKey>,
    /// A checksum that has the group's name already, from which that of each packet continues.
    group: crc32fast::Hasher,
    /// All nodes share the key, so each process counts its nonces from a random start.
    nonce_prefix: [u8; 4],
    nonce_count: AtomicU64,
}

impl Cipher {
    pub(crate) fn new(me: NodeId, name: &str, secret: Option<&[u8]>) -> Cipher {
        let key = secret.map(|secret| {
            let derived = hkdf::Salt::new(hkdf::HKDF_SHA256, name.as_bytes()).extract(secret);
            let key = derived.expand(&[b"synod-run packets"], &CHACHA20_POLY1305);
            LessSafeKey::new(UnboundKey::from(key.expect("a key is short enough")))
        });
        let mut group = crc32fast::Hasher::new();
        group.update(name.as_bytes());
        Cipher { me, key, group, nonce_prefix: random(), nonce_count: u64::from_le_bytes(random()).into() }
    }

    /// Makes a packet for the node `to`.
    pub(crate) fn seal(
        &self,
        to: NodeId,
        header: Header,
        envelope: Option<Envelope>,
        payload: &[u8],
    ) -> Vec<u8> {
        let form_offset = if envelope.is_some() { ENVELOPED } else { 0 };
        let covered_receiver = if envelope.is_some() { ANYBODY } else { to };
        // Appends the body to the bytes that come before it.
        let with_body = |start| {
            let mut packet = encode(&(self.me, header), start);
            if let Some(envelope) = &envelope {
                packet = encode(envelope, packet);
            }
            packet.extend_from_slice(payload);
            packet
        };
        let mut packet = Vec::with_capacity(OVERHEAD_BYTES_MAX + payload.len());
        let Some(key) = &self.key else {
            packet.push(PLAIN + form_offset);
            let mut packet = with_body(packet);
            packet.extend(self.checksum(covered_receiver, &packet[1..]));
            return packet;
        };

        packet.push(ENCRYPTED + form_offset);
        packet.extend(self.nonce_prefix);
        packet.extend(self.nonce_count.fetch_add(1, Ordering::Relaxed).to_le_bytes());
        let mut packet = with_body(packet);
        let (clear, body) = packet.split_at_mut(CLEAR_BYTES);
        let nonce = Nonce::try_assume_unique_for_key(&clear[1..]).expect("a nonce has this length");
        let tag = key.seal_in_place_separate_tag(nonce, Aad::from(covered_receiver.0.to_le_bytes()), body);
        packet.extend_from_slice(tag.expect("a packet is short enough for the cipher").as_ref());
        packet
    }

    /// Opens an intact packet of this group. One with an envelope may be for another node.
    pub(crate) fn open<'a>(&self, packet: &'a mut [u8]) -> Option<Packet<&'a [u8]>> {
        let has_envelope = *packet.first()? > PLAIN;
        let form_offset = if has_envelope { ENVELOPED } else { 0 };
        let covered_receiver = if has_envelope { ANYBODY } else { self.me };
        let body = if let Some(key) = &self.key {
            let (clear, body) = packet.split_at_mut_checked(CLEAR_BYTES)?;
            let nonce = clear.strip_prefix(&[ENCRYPTED + form_offset])?;
            let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
            &*key.open_in_place(nonce, Aad::from(covered_receiver.0.to_le_bytes()), body).ok()?
        } else {
            let (body, checksum) = packet.strip_prefix(&[PLAIN + form_offset])?.split_last_chunk()?;
            if *checksum != self.checksum(covered_receiver, body) {
                return None;
            }
            body
        };

        let ((from, header), rest) = postcard::take_from_bytes(body).ok()?;
        if !has_envelope {
            return Some(Packet { from, header, envelope: None, payload: rest });
        }
        let (envelope, payload) = postcard::take_from_bytes(rest).ok()?;
        Some(Packet { from, header, envelope: Some(envelope), payload })
    }

    fn checksum(&self, to: NodeId, body: &[u8]) -> [u8; 4] {
        let mut sum = self.group.clone();
        sum.update(&to.0.to_le_bytes());
        sum.update(body);
        sum.finalize().to_le_bytes()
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

    // Guarantee (runtime): A node takes only intact packets that are meant for it, from its own
    // group and with its own secret. A node with a secret takes no packet without one.
    #[test]
    fn only_intact_packets_of_the_group_for_this_node_open() {
        let secrets = [None, Some(&b"secret"[..]), Some(b"other")];
        let opens = |id, group, secret, packet: &[u8]| {
            let mut packet = packet.to_vec();
            let opened = Cipher::new(NodeId(id), group, secret).open(&mut packet);
            let is_mine = |it: &Packet<_>| it.envelope.is_none_or(|envelope| envelope.to == Some(NodeId(id)));
            opened.filter(is_mine).map(|packet| (packet.from, packet.payload.to_vec()))
        };
        let envelope = Envelope { to: Some(NodeId(2)), version: 1, advertised: None, stamp: None };
        for (secret, envelope) in secrets.into_iter().flat_map(|it| [(it, None), (it, Some(envelope))]) {
            let cipher = Cipher::new(NodeId(1), "a", secret);
            let packet = cipher.seal(NodeId(2), Header::Datagram, envelope, b"some text");
            assert_eq!(packet.windows(9).any(|bytes| bytes == b"some text"), secret.is_none());
            for own in secrets {
                let expected = (own == secret).then(|| (NodeId(1), b"some text".to_vec()));
                assert_eq!(opens(2, "a", own, &packet), expected);
            }
            assert_eq!(opens(3, "a", secret, &packet), None);
            assert_eq!(opens(2, "b", secret, &packet), None);
            for index in 0..packet.len() {
                let mut damaged = packet.clone();
                damaged[index] ^= 1;
                assert_eq!(opens(2, "a", secret, &damaged), None, "byte {index}");
                assert_eq!(opens(2, "a", secret, &packet[..index]), None, "cut at {index}");
            }
        }
    }
}
