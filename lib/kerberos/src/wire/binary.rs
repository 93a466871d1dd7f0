//! Reads the big-endian numbers and counted strings of MIT's files.

use alloc::borrow::ToOwned as _;
use alloc::vec::Vec;

use super::Name;

/// The bytes that are not read yet.
pub(super) struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    pub fn take(&mut self, bytes: usize) -> Option<&'a [u8]> {
        self.0.split_off(..bytes)
    }

    /// A number of up to four bytes.
    pub fn number(&mut self, bytes: usize) -> Option<u32> {
        Some(self.take(bytes)?.iter().fold(0, |number, byte| number << 8 | u32::from(*byte)))
    }

    /// A string after its length, which has `width` bytes.
    pub fn counted(&mut self, width: usize) -> Option<&'a [u8]> {
        let bytes = self.number(width)?;
        self.take(bytes as usize)
    }

    /// The number of components, the realm and the components. The inner `None` is a name that is
    /// whole, but that this crate has no use for.
    pub fn name(&mut self, width: usize) -> Option<Option<Name>> {
        let (count, realm) = (self.number(width)?, self.counted(width)?);
        let components = (0..count).map(|_| self.counted(width)).collect::<Option<Vec<_>>>()?;
        let components = components.into_iter().map(|part| Some(str::from_utf8(part).ok()?.to_owned()));
        Some(
            components
                .collect::<Option<_>>()
                .zip(str::from_utf8(realm).ok())
                .and_then(|(it, realm)| Name::new(it, realm)),
        )
    }
}
