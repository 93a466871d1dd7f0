//! gRPC's messages in a stream of bytes. Each has a prefix: a byte for compression and four for the
//! length.
//!
//! A message that arrives in one piece is a slice of it. Only one in several pieces is copied, into
//! a buffer that grows with the received bytes, not with the announced length. The limit on a
//! message holds before and after its decompression.

use std::io::Read as _;

use bytes::{Buf as _, Bytes, BytesMut};
use flate2::bufread::MultiGzDecoder;

/// Bytes before each message.
pub const PREFIX_BYTES: usize = 5;

/// Why a stream of messages is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// The announced length is above the limit.
    #[error("a message of {found} bytes, more than {bytes_max}")]
    TooLarge {
        /// The announced length.
        found: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// The message is compressed, and the peer has announced no compression.
    #[error("a message is compressed")]
    Compressed,
    /// The decompressed message is above the limit.
    #[error("a message of {found} bytes after decompression, more than {bytes_max}")]
    Inflated {
        /// The length, or a lower bound of it.
        found: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// The message cannot be decompressed.
    #[error("a compressed message is damaged")]
    Damaged,
    /// The stream has ended within a message.
    #[error("the stream ended within a message")]
    Truncated,
}

/// The encoding of a stream's messages, from `grpc-encoding`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Encoding {
    /// No message is compressed.
    #[default]
    Identity,
    /// Messages with the flag are compressed with gzip.
    Gzip,
}

/// The messages of one stream.
#[derive(Debug, Default)]
pub struct Messages {
    encoding: Encoding,
    /// The last piece, if all before it was taken.
    fresh: Bytes,
    /// Several pieces, copied together.
    gathered: BytesMut,
}

impl Messages {
    /// The messages of a stream with this encoding.
    pub fn encoded(encoding: Encoding) -> Self {
        Messages { encoding, ..Messages::default() }
    }

    /// Adds received bytes.
    pub fn push(&mut self, data: Bytes) {
        if self.fresh.is_empty() && self.gathered.is_empty() {
            self.fresh = data;
        } else {
            self.gather();
            self.gathered.extend_from_slice(&data);
        }
    }

    /// Bytes that were not taken.
    pub fn held_bytes(&self) -> usize {
        self.fresh.len() + self.gathered.len()
    }

    /// The next message; `None` until all of it has arrived.
    ///
    /// # Errors
    /// [`MessageError`]. Nothing more can be read.
    pub fn next(&mut self, bytes_max: usize) -> Result<Option<Bytes>, MessageError> {
        if self.gathered.is_empty() {
            if let Some(prefix) = self.announced(&self.fresh, bytes_max)?
                && self.fresh.len() >= PREFIX_BYTES + prefix.length
            {
                self.fresh.advance(PREFIX_BYTES);
                return prefix.message(self.fresh.split_to(prefix.length), bytes_max).map(Some);
            }
            self.gather();
        }
        match self.announced(&self.gathered, bytes_max)? {
            Some(prefix) if self.gathered.len() >= PREFIX_BYTES + prefix.length => {
                self.gathered.advance(PREFIX_BYTES);
                prefix.message(self.gathered.split_to(prefix.length).freeze(), bytes_max).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Checks that the stream does not end within a message.
    ///
    /// # Errors
    /// [`MessageError::Truncated`].
    pub fn end(&self) -> Result<(), MessageError> {
        if self.held_bytes() == 0 { Ok(()) } else { Err(MessageError::Truncated) }
    }

    fn gather(&mut self) {
        self.gathered.extend_from_slice(&self.fresh);
        self.fresh.clear();
    }

    /// The next message's prefix; `None` until all of it has arrived.
    fn announced(&self, bytes: &[u8], bytes_max: usize) -> Result<Option<Prefix>, MessageError> {
        let Some([flag, length @ ..]) = bytes.first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
        let (is_compressed, length) = (*flag != 0, u32::from_be_bytes(*length) as usize);
        if is_compressed && self.encoding == Encoding::Identity {
            return Err(MessageError::Compressed);
        }
        if length > bytes_max {
            return Err(MessageError::TooLarge { found: length, bytes_max });
        }
        Ok(Some(Prefix { is_compressed, length }))
    }
}

struct Prefix {
    is_compressed: bool,
    length: usize,
}

impl Prefix {
    fn message(&self, data: Bytes, bytes_max: usize) -> Result<Bytes, MessageError> {
        if !self.is_compressed {
            return Ok(data);
        }
        // gzip ends with the length. It may be wrong, so no more than the limit is decompressed.
        let found = data.last_chunk().map_or(0, |length| u32::from_le_bytes(*length) as usize);
        if found > bytes_max {
            return Err(MessageError::Inflated { found, bytes_max });
        }
        let mut message = Vec::new();
        let mut decoder = MultiGzDecoder::new(&data[..]).take(bytes_max as u64 + 1);
        decoder.read_to_end(&mut message).map_err(|_| MessageError::Damaged)?;
        match message.len() {
            found if found > bytes_max => Err(MessageError::Inflated { found, bytes_max }),
            _ => Ok(message.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn framed(messages: &[Vec<u8>]) -> Vec<u8> {
        let frame = |message: &Vec<u8>| [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat();
        messages.iter().flat_map(frame).collect()
    }

    #[test]
    fn a_whole_message_is_a_slice_of_what_came() {
        let data = Bytes::from(framed(&[b"one".to_vec(), b"two".to_vec()]));
        let mut messages = Messages::default();
        messages.push(data.clone());
        let message = messages.next(10).unwrap().unwrap();
        assert_eq!(message.as_ptr(), data[PREFIX_BYTES..].as_ptr());
        assert_eq!(messages.next(10).unwrap().unwrap(), "two");
        assert_eq!((messages.next(10), messages.end()), (Ok(None), Ok(())));
    }

    #[test]
    fn what_is_wrong_is_refused_before_it_has_come() {
        let mut messages = Messages::default();
        messages.push(Bytes::from_static(&[0, 0, 0, 0, 11]));
        assert_eq!(messages.next(10), Err(MessageError::TooLarge { found: 11, bytes_max: 10 }));
        let mut messages = Messages::default();
        messages.push(Bytes::from_static(&[1, 0, 0]));
        assert_eq!(messages.next(10), Ok(None));
        messages.push(Bytes::from_static(&[0, 1, 7]));
        assert_eq!(messages.next(10), Err(MessageError::Compressed));
        let mut messages = Messages::default();
        messages.push(Bytes::from_static(&[0, 0, 0, 0, 2, 7]));
        assert_eq!((messages.next(10), messages.end()), (Ok(None), Err(MessageError::Truncated)));
    }

    fn gzipped(message: &[u8]) -> Vec<u8> {
        let mut compressed = Vec::new();
        flate2::bufread::GzEncoder::new(message, flate2::Compression::fast())
            .read_to_end(&mut compressed)
            .unwrap();
        compressed
    }

    fn compressed(data: &[u8], bytes_max: usize) -> Result<Option<Bytes>, MessageError> {
        let mut messages = Messages::encoded(Encoding::Gzip);
        messages.push([&[1][..], &(data.len() as u32).to_be_bytes(), data].concat().into());
        messages.next(bytes_max)
    }

    #[test]
    fn a_compressed_message_is_read_up_to_the_limit() {
        let message = vec![7; 100_000];
        let mut data = gzipped(&message);
        assert_eq!(compressed(&data, 100_000), Ok(Some(message.into())));
        let inflated = |found| Err(MessageError::Inflated { found, bytes_max: 99_999 });
        assert_eq!(compressed(&data, 99_999), inflated(100_000));
        // No more is decompressed, whatever length the message claims.
        let end = data.len() - 4;
        data[end..].copy_from_slice(&1_u32.to_le_bytes());
        assert_eq!(compressed(&data, 99_999), inflated(100_000));
        assert_eq!(compressed(&data, 200_000), Err(MessageError::Damaged));
        assert_eq!(
            compressed(b"nonsense", 100),
            Err(MessageError::Inflated { found: 0x6573_6e65, bytes_max: 100 })
        );
        let cut = [&data[..20], &[0; 4]].concat();
        assert_eq!(compressed(&cut, 200_000), Err(MessageError::Damaged));
        let mut plain = Messages::encoded(Encoding::Gzip);
        plain.push(framed(&[b"plain".to_vec()]).into());
        assert_eq!(plain.next(10), Ok(Some("plain".into())), "the flag of each message counts");
    }

    proptest! {
        #[test]
        fn any_compressed_bytes_are_read_or_refused(data: Vec<u8>) {
            if let Ok(message) = compressed(&data, 1_000) {
                prop_assert!(message.unwrap().len() <= 1_000);
            }
        }

        #[test]
        fn any_split_gives_the_same_messages(
            list in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..20), 0..8),
            cuts in prop::collection::vec(0_usize..200, 0..12),
        ) {
            let bytes = framed(&list);
            let mut cuts: Vec<usize> = cuts.into_iter().map(|cut| cut.min(bytes.len())).collect();
            cuts.extend([0, bytes.len()]);
            cuts.sort_unstable();
            let (mut messages, mut read) = (Messages::default(), Vec::new());
            for piece in cuts.windows(2) {
                messages.push(Bytes::copy_from_slice(&bytes[piece[0]..piece[1]]));
                while let Some(message) = messages.next(20).unwrap() {
                    read.push(message.to_vec());
                }
            }
            prop_assert_eq!(read, list);
            prop_assert_eq!(messages.end(), Ok(()));
        }
    }
}
