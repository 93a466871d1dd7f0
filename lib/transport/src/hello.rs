//! The two messages of the handshake. Their size is fixed, so a stranger cannot cause allocations.
//! This is pure code.
//!
//! The dialer names itself, the member that it wants to reach, the cluster, and the protocol
//! versions that it speaks. The acceptor answers with the version to use, or with the reason for a
//! refusal. The dialer logs the reason, since its configuration is the more likely one to be wrong.
//!
//! Each process has a random `instance` and numbers its attempts. So if a later connection of a
//! process arrives first, the earlier one cannot replace it. The answer repeats both numbers, so
//! that an answer to another hello is recognized.
//!
//! Both messages end with a CRC-32. It detects damage, not forgery; only TLS proves an identity.

use bytes::{Buf, BufMut};

pub(crate) const MAGIC_HELLO: [u8; 8] = *b"synod-he";
const MAGIC_ANSWER: [u8; 8] = *b"synod-an";
/// The size of an encoded [`Hello`].
pub const HELLO_BYTES: usize = 8 + 2 * 2 + 6 * 8 + 4;
/// The size of an encoded [`Answer`].
pub const ANSWER_BYTES: usize = 8 + 4 * 2 + 4 * 8 + 4;
/// The first version of the handshake with connections beside a link (`side.rs`).
pub(crate) const SIDE_VERSION: u16 = 3;

/// A range of protocol versions, both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    /// The oldest.
    pub min: u16,
    /// The newest.
    pub max: u16,
}

impl Versions {
    /// The versions that a transport without a [`Greeter`](crate::Greeter) speaks.
    pub const SPOKEN: Versions = Versions { min: 1, max: 1 };

    /// The newest version that both speak.
    pub fn common(self, other: Versions) -> Option<u16> {
        let newest = self.max.min(other.max);
        (newest >= self.min.max(other.min)).then_some(newest)
    }
}

/// The dialer's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The versions that the dialer speaks.
    pub versions: Versions,
    /// The cluster it belongs to.
    pub cluster: u64,
    /// Its member id.
    pub from: u64,
    /// The member that it wants to reach.
    pub to: u64,
    /// The id of its data directory; see [`crate::Homes`].
    pub home: u64,
    /// The run of its process.
    pub instance: u64,
    /// Grows with each connection of that run.
    pub attempt: u64,
}

/// The acceptor's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The versions that the acceptor speaks.
    pub versions: Versions,
    /// The acceptor's member id.
    pub from: u64,
    /// The run of its process.
    pub instance: u64,
    /// The hello's `instance`.
    pub hello_instance: u64,
    /// The hello's `attempt`.
    pub hello_attempt: u64,
    /// The version to use, or why the connection is refused.
    pub verdict: Result<u16, Refusal>,
}

/// Why a hello was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[repr(u16)]
pub enum Refusal {
    /// The acceptor belongs to another cluster.
    #[error(
        "it belongs to another cluster (were both started with the same initial cluster and token, or restored from the same file?)"
    )]
    WrongCluster = 1,
    /// The acceptor is not the member that the dialer wants to reach.
    #[error("another member answers at this address (is its peer URL right?)")]
    WrongMember = 2,
    /// The acceptor does not know the dialer as a member.
    #[error("it does not know this member (was it removed, or not yet added?)")]
    UnknownMember = 3,
    /// No common protocol version.
    #[error("it speaks no common protocol version")]
    UnsupportedVersion = 4,
    /// A later connection of the same process was admitted already.
    #[error("a later connection of this process was admitted already")]
    Overtaken = 5,
    /// The acceptor knows a member of the dialer's id with another data directory.
    #[error(
        "it knows this member with another data directory, whose votes and entries this one does not have"
    )]
    OtherHome = 6,
    /// The dialer was removed from the cluster.
    #[error("it reports that this member was removed from the cluster")]
    Removed = 7,
}

/// Why bytes are not a handshake message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HelloError {
    /// The first bytes are wrong.
    #[error("the other end does not speak this protocol (wrong magic bytes)")]
    Magic,
    /// The message is damaged.
    #[error("handshake message with a wrong checksum")]
    Checksum,
    /// The range of versions is empty.
    #[error("handshake message with an empty range of versions")]
    Versions,
    /// This build does not know the verdict.
    #[error("handshake answer with unknown verdict {0}")]
    Verdict(u16),
}

impl Hello {
    /// Encodes the message.
    pub fn encode(&self) -> [u8; HELLO_BYTES] {
        self.encode_as(MAGIC_HELLO)
    }

    pub(crate) fn encode_as(&self, magic: [u8; 8]) -> [u8; HELLO_BYTES] {
        let Hello { versions, cluster, from, to, home, instance, attempt } = *self;
        seal(magic, &[versions.min, versions.max], &[cluster, from, to, home, instance, attempt])
    }

    /// Decodes the message.
    ///
    /// # Errors
    /// [`HelloError`].
    pub fn decode(bytes: &[u8; HELLO_BYTES]) -> Result<Hello, HelloError> {
        Hello::decode_as(MAGIC_HELLO, bytes)
    }

    pub(crate) fn decode_as(magic: [u8; 8], bytes: &[u8; HELLO_BYTES]) -> Result<Hello, HelloError> {
        let (versions, mut fields) = unseal(bytes, magic)?;
        let [cluster, from, to, home, instance, attempt] = std::array::from_fn(|_| fields.get_u64_le());
        Ok(Hello { versions, cluster, from, to, home, instance, attempt })
    }
}

impl Answer {
    /// Encodes the message.
    pub fn encode(&self) -> [u8; ANSWER_BYTES] {
        let (version, refusal) = match self.verdict {
            Ok(version) => (version, 0),
            Err(refusal) => (0, refusal as u16),
        };
        let numbers = [self.from, self.instance, self.hello_instance, self.hello_attempt];
        seal(MAGIC_ANSWER, &[self.versions.min, self.versions.max, version, refusal], &numbers)
    }

    /// Decodes the message.
    ///
    /// # Errors
    /// [`HelloError`].
    pub fn decode(bytes: &[u8; ANSWER_BYTES]) -> Result<Answer, HelloError> {
        let (versions, mut fields) = unseal(bytes, MAGIC_ANSWER)?;
        let [version, refusal] = std::array::from_fn(|_| fields.get_u16_le());
        let [from, instance, hello_instance, hello_attempt] = std::array::from_fn(|_| fields.get_u64_le());
        let verdict = match refusal {
            0 => Ok(version),
            1 => Err(Refusal::WrongCluster),
            2 => Err(Refusal::WrongMember),
            3 => Err(Refusal::UnknownMember),
            4 => Err(Refusal::UnsupportedVersion),
            5 => Err(Refusal::Overtaken),
            6 => Err(Refusal::OtherHome),
            7 => Err(Refusal::Removed),
            unknown => return Err(HelloError::Verdict(unknown)),
        };
        Ok(Answer { versions, from, instance, hello_instance, hello_attempt, verdict })
    }
}

/// A fuzzer's entry point: decodes `input` as a hello and as an answer, and encodes them again.
///
/// # Panics
/// When that gives another message.
pub fn fuzz_hello(input: &[u8]) {
    if let Some(bytes) = input.first_chunk::<HELLO_BYTES>()
        && let Ok(hello) = Hello::decode(bytes)
    {
        assert_eq!(&hello.encode(), bytes, "expected a decoded hello to encode to the same bytes");
    }
    if let Some(bytes) = input.first_chunk::<ANSWER_BYTES>()
        && let Ok(answer) = Answer::decode(bytes)
    {
        assert_eq!(
            Answer::decode(&answer.encode()),
            Ok(answer),
            "expected an answer to survive a round trip"
        );
    }
}

/// A message: the magic bytes, the fields and a checksum.
fn seal<const SIZE: usize>(magic: [u8; 8], short: &[u16], long: &[u64]) -> [u8; SIZE] {
    let mut bytes = magic.to_vec();
    short.iter().for_each(|field| bytes.put_u16_le(*field));
    long.iter().for_each(|field| bytes.put_u64_le(*field));
    bytes.put_u32_le(crc32fast::hash(&bytes));
    bytes.try_into().expect("the fields fill the message")
}

/// Checks the magic bytes and the checksum. Returns the versions, and the fields that follow them.
fn unseal(bytes: &[u8], magic: [u8; 8]) -> Result<(Versions, &[u8]), HelloError> {
    let (checked, checksum) = bytes.split_last_chunk::<4>().ok_or(HelloError::Checksum)?;
    let mut fields = checked.strip_prefix(&magic).ok_or(HelloError::Magic)?;
    if crc32fast::hash(checked) != u32::from_le_bytes(*checksum) {
        return Err(HelloError::Checksum);
    }
    let versions = Versions { min: fields.get_u16_le(), max: fields.get_u16_le() };
    if versions.min <= versions.max { Ok((versions, fields)) } else { Err(HelloError::Versions) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn any_versions() -> impl Strategy<Value = Versions> {
        any::<(u16, u16)>().prop_map(|(a, b)| Versions { min: a.min(b), max: a.max(b) })
    }

    fn any_hello() -> impl Strategy<Value = Hello> {
        (any_versions(), any::<[u64; 6]>()).prop_map(|(versions, numbers)| {
            let [cluster, from, to, home, instance, attempt] = numbers;
            Hello { versions, cluster, from, to, home, instance, attempt }
        })
    }

    fn any_answer() -> impl Strategy<Value = Answer> {
        use Refusal::*;
        let refusals =
            vec![WrongCluster, WrongMember, UnknownMember, UnsupportedVersion, Overtaken, OtherHome, Removed];
        let verdict = prop_oneof![any::<u16>().prop_map(Ok), prop::sample::select(refusals).prop_map(Err)];
        (any_versions(), any::<[u64; 4]>(), verdict).prop_map(|(versions, numbers, verdict)| {
            let [from, instance, hello_instance, hello_attempt] = numbers;
            Answer { versions, from, instance, hello_instance, hello_attempt, verdict }
        })
    }

    proptest! {
        #[test]
        fn messages_survive_a_round_trip(hello in any_hello(), answer in any_answer()) {
            prop_assert_eq!(Hello::decode(&hello.encode()), Ok(hello));
            prop_assert_eq!(Answer::decode(&answer.encode()), Ok(answer));
        }

        #[test]
        fn a_flipped_bit_is_found(hello in any_hello(), answer in any_answer(), bit in 0..HELLO_BYTES * 8) {
            let mut bytes = hello.encode();
            bytes[bit / 8] ^= 1 << (bit % 8);
            prop_assert!(Hello::decode(&bytes).is_err());
            let mut bytes = answer.encode();
            let bit = bit % (ANSWER_BYTES * 8);
            bytes[bit / 8] ^= 1 << (bit % 8);
            prop_assert!(Answer::decode(&bytes).is_err());
        }

        #[test]
        fn any_bytes_are_decoded_without_panic(input in prop::collection::vec(any::<u8>(), 0..100)) {
            fuzz_hello(&input);
        }
    }

    #[test]
    fn the_newest_common_version_is_chosen() {
        let versions = |min, max| Versions { min, max };
        assert_eq!(versions(1, 3).common(versions(2, 5)), Some(3));
        assert_eq!(versions(2, 5).common(versions(1, 3)), Some(3));
        assert_eq!(versions(1, 1).common(versions(2, 3)), None);
    }
}
