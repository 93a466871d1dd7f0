//! The packet of RFC 5905, section 7.3, with the message authentication code of section 7.5.

use std::time::Duration;

use synod_protocols::time_sync::ntp::{Offset, Timestamp};

use super::keys::{Keys, Mac};

const HEADER_BYTES: usize = 48;
/// No packet that this program understands is longer.
pub const PACKET_BYTES_MAX: usize = 2048;
/// In version 4 anything longer behind the header begins with an extension field (RFC 7822).
const MAC_BYTES_MAX: usize = 24;
const EXTENSION_BYTES_MIN: usize = 16;
const CLIENT: u8 = 3;
const SERVER: u8 = 4;

const NANOSECONDS: i128 = 1_000_000_000;
const SECONDS_FROM_1900_TO_1970: i128 = 2_208_988_800;
/// The beginning of 2026. An earlier clock has not been set, and says nothing about the era.
const EARLIEST: Duration = Duration::from_secs(1_767_225_600);

/// The leap indicator of a clock that is not synchronized.
pub const LEAP_UNKNOWN: u8 = 3;

/// A request or an answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "the fields have the names of the RFC")]
pub struct Packet {
    pub is_answer: bool,
    pub leap: u8,
    pub version: u8,
    pub stratum: u8,
    pub poll: i8,
    pub precision: i8,
    pub root_delay: Duration,
    pub root_dispersion: Duration,
    /// The server that the sender follows, or a kiss code at stratum 0.
    pub reference_id: [u8; 4],
    pub reference: WireTime,
    pub origin: WireTime,
    pub receive: WireTime,
    pub transmit: WireTime,
    /// The key that authenticates it. A decoded packet has one only if its code was right.
    pub mac: Option<Mac>,
}

/// Why bytes are no packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Invalid {
    /// They are cut, or of another version or mode.
    Malformed,
    /// The key is unknown, or the code is wrong.
    Unauthentic,
}

/// Seconds since 1900 with a binary fraction. They wrap every 136 years, for the first time in 2036.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct WireTime(pub u64);

impl From<Timestamp> for WireTime {
    fn from(time: Timestamp) -> WireTime {
        WireTime(unwrapped(time) as u64)
    }
}

impl WireTime {
    /// The time in the era that puts it nearest to `now`.
    pub fn near(self, now: Timestamp) -> Timestamp {
        let pivot = now.max(Timestamp::since_epoch(EARLIEST));
        let ahead = i128::from(self.0.wrapping_sub(WireTime::from(pivot).0) as i64);
        pivot + Offset::from_nanoseconds(((ahead * NANOSECONDS + (1 << 31)) >> 32) as i64)
    }
}

fn unwrapped(time: Timestamp) -> i128 {
    ((i128::from(time.nanoseconds()) + SECONDS_FROM_1900_TO_1970 * NANOSECONDS) << 32) / NANOSECONDS
}

impl Packet {
    /// Decodes a packet of a client or a server, and checks its code. Extension fields are skipped.
    pub fn decode(bytes: &[u8], keys: &Keys) -> Result<Packet, Invalid> {
        let (header, mut rest) = bytes.split_first_chunk::<HEADER_BYTES>().ok_or(Invalid::Malformed)?;
        let (version, mode) = (header[0] >> 3 & 7, header[0] & 7);
        if !(1..=4).contains(&version) || !matches!(mode, CLIENT | SERVER) || bytes.len() >= PACKET_BYTES_MAX
        {
            return Err(Invalid::Malformed);
        }
        while version == 4 && rest.len() > MAC_BYTES_MAX {
            let length = usize::from(u16::from_be_bytes([rest[2], rest[3]]));
            let is_field = length >= EXTENSION_BYTES_MIN && length.is_multiple_of(4);
            rest = rest.get(length..).filter(|_| is_field).ok_or(Invalid::Malformed)?;
        }
        let mac = match rest.split_first_chunk() {
            None if rest.is_empty() => None,
            None => return Err(Invalid::Malformed),
            Some((key, code)) => {
                let signed = &bytes[..bytes.len() - rest.len()];
                Some(keys.verify(u32::from_be_bytes(*key), signed, code).ok_or(Invalid::Unauthentic)?)
            }
        };
        let (words, times) = (header.as_chunks::<4>().0, header.as_chunks::<8>().0);
        let short = |word| Duration::from_nanos((u64::from(u32::from_be_bytes(word)) * 1_000_000_000) >> 16);
        let time = |index: usize| WireTime(u64::from_be_bytes(times[index]));
        Ok(Packet {
            is_answer: mode == SERVER,
            leap: header[0] >> 6,
            version,
            stratum: header[1],
            poll: header[2].cast_signed(),
            precision: header[3].cast_signed(),
            root_delay: short(words[1]),
            root_dispersion: short(words[2]),
            reference_id: words[3],
            reference: time(2),
            origin: time(3),
            receive: time(4),
            transmit: time(5),
            mac,
        })
    }

    /// Replaces the content of `out` with the packet.
    pub fn encode(&self, keys: &Keys, out: &mut Vec<u8>) {
        let first = self.leap << 6 | self.version << 3 | if self.is_answer { SERVER } else { CLIENT };
        out.clear();
        out.extend([first, self.stratum, self.poll.cast_unsigned(), self.precision.cast_unsigned()]);
        for error in [self.root_delay, self.root_dispersion] {
            // An error is rounded up, so that it stays a bound.
            let nanoseconds = error.as_nanos().min(u128::from(u64::MAX >> 16)) as u64;
            let short = u32::try_from((nanoseconds << 16).div_ceil(1_000_000_000)).unwrap_or(u32::MAX);
            out.extend(short.to_be_bytes());
        }
        out.extend(self.reference_id);
        for time in [self.reference, self.origin, self.receive, self.transmit] {
            out.extend(time.0.to_be_bytes());
        }
        if let Some(mac) = self.mac {
            keys.sign(mac, out);
        }
    }

    /// The kiss code of an answer that has no time.
    pub fn kiss(&self) -> Option<&[u8; 4]> {
        (self.is_answer && self.stratum == 0).then_some(&self.reference_id)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const KEYS: &[u8] = b"1 SHA256 HEX:00112233\n2 AES128 HEX:000102030405060708090a0b0c0d0e0f";

    fn at(seconds: u64) -> Timestamp {
        Timestamp::since_epoch(Duration::from_secs(seconds))
    }

    // Guarantee (ntp): Times are read correctly on both sides of the wrap in 2036.
    #[test]
    fn the_era_is_the_one_nearest_to_the_clock() {
        const WRAP: u64 = 2_085_978_496;
        assert_eq!(WireTime::from(at(WRAP)), WireTime(0));
        for (time, now) in [(WRAP + 5, WRAP - 5), (WRAP - 5, WRAP + 5), (WRAP + 900_000_000, 0)] {
            assert_eq!(WireTime::from(at(time)).near(at(now)), at(time));
        }
    }

    // Guarantee (ntp): A packet with a key is refused if any of its bits has changed.
    #[test]
    fn no_changed_packet_is_authentic() {
        let keys = Keys::parse(KEYS).unwrap();
        for key in [1, 2] {
            let (packet, mut bytes) =
                (Packet { version: 4, mac: keys.mac(key), ..Packet::default() }, Vec::new());
            packet.encode(&keys, &mut bytes);
            assert_eq!(Packet::decode(&bytes, &keys), Ok(packet));
            for bit in 0..bytes.len() * 8 {
                let mut changed = bytes.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                assert!(Packet::decode(&changed, &keys).is_err(), "bit {bit}");
            }
            for length in HEADER_BYTES + 1..bytes.len() {
                assert!(Packet::decode(&bytes[..length], &keys).is_err(), "{length} bytes");
            }
        }
    }

    #[test]
    fn extension_fields_are_skipped_and_an_empty_one_is_malformed() {
        let packet = |length: u8| [&[0x23][..], &[0; 47], &[1, 4, 0, length], &[0; 28]].concat();
        assert_eq!(Packet::decode(&packet(32), &Keys::default()).map(|packet| packet.mac), Ok(None));
        for length in [0, 30, 36] {
            assert_eq!(Packet::decode(&packet(length), &Keys::default()), Err(Invalid::Malformed));
        }
    }

    proptest! {
        #[test]
        fn a_time_survives_to_the_nanosecond(nanoseconds in 1_000_000_000_000_000_000..3_000_000_000_000_000_000_u64) {
            let time = Timestamp::since_epoch(Duration::from_nanos(nanoseconds));
            prop_assert_eq!(WireTime::from(time).near(at(2_000_000_000)), time);
        }

        #[test]
        fn a_header_is_encoded_as_it_was(mut bytes in prop::collection::vec(any::<u8>(), HEADER_BYTES)) {
            bytes[0] = bytes[0] & 0xc0 | 0x24;
            let mut again = Vec::new();
            Packet::decode(&bytes, &Keys::default()).unwrap().encode(&Keys::default(), &mut again);
            prop_assert_eq!(again, bytes);
        }
    }
}
