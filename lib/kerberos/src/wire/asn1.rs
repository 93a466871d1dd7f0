//! The few forms of ASN.1 that Kerberos uses, on top of the crate `der`.
//!
//! Nearly every type is a sequence whose fields have explicit numbers. [`Fields`] reads one level
//! of such a sequence, and [`fields`] writes it.

use alloc::borrow::ToOwned as _;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use der::asn1::{AnyRef, GeneralizedTime};
use der::{Decode as _, Encode as _, Reader as _, SliceReader, Tag, TagNumber, Tagged as _};

use super::Name;
use crate::Flags;

/// No list of this protocol is longer.
const ITEMS_MAX: usize = 64;
/// The highest number of a field that is read.
const FIELD_MAX: usize = 12;
/// The last second of the year 9999.
const TIME_MAX: Duration = Duration::from_secs(253_402_300_799);

/// The bytes are not what the protocol defines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Malformed;

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("expected a message of Kerberos 5, found other bytes")
    }
}

impl core::error::Error for Malformed {}

impl From<der::Error> for Malformed {
    fn from(_: der::Error) -> Malformed {
        Malformed
    }
}

pub(super) type Result<T> = core::result::Result<T, Malformed>;

pub(super) const fn application(number: u32) -> Tag {
    Tag::Application { constructed: true, number: TagNumber(number) }
}

pub(super) const fn context(number: u32) -> Tag {
    Tag::ContextSpecific { constructed: true, number: TagNumber(number) }
}

/// One encoded value, with its tag and length.
#[derive(Clone, Copy)]
pub(super) struct Value<'a>(pub &'a [u8]);

impl<'a> Value<'a> {
    /// The content, if the value has this tag.
    pub fn content(self, tag: Tag) -> Result<&'a [u8]> {
        Some(AnyRef::from_der(self.0)?).filter(|any| any.tag() == tag).map(AnyRef::value).ok_or(Malformed)
    }

    /// The value inside an explicit tag.
    pub fn inside(self, tag: Tag) -> Result<Value<'a>> {
        self.content(tag).map(Value)
    }

    pub fn items(self) -> Result<Vec<Value<'a>>> {
        self.items_up_to(ITEMS_MAX)
    }

    pub fn items_up_to(self, count_max: usize) -> Result<Vec<Value<'a>>> {
        let (mut reader, mut items) = (SliceReader::new(self.content(Tag::Sequence)?)?, Vec::new());
        while !reader.is_finished() && items.len() < count_max {
            items.push(Value(reader.tlv_bytes()?));
        }
        reader.finish()?;
        Ok(items)
    }

    /// The fields of a sequence. Those with unknown numbers are skipped.
    pub fn fields(self) -> Result<Fields<'a>> {
        let (mut fields, mut next) = (Fields([None; FIELD_MAX + 1]), 0);
        for item in self.items()? {
            let number = AnyRef::from_der(item.0)?.tag().number().0;
            if number < next {
                return Err(Malformed);
            }
            next = number.saturating_add(1);
            if let Some(field) = fields.0.get_mut(number as usize) {
                *field = Some(item.inside(context(number))?);
            }
        }
        Ok(fields)
    }

    pub fn integer(self) -> Result<i64> {
        Ok(i64::from_der(self.0)?)
    }

    pub fn octets(self) -> Result<&'a [u8]> {
        self.content(Tag::OctetString)
    }

    pub fn text(self) -> Result<&'a str> {
        str::from_utf8(self.content(Tag::GeneralString)?).map_err(|_| Malformed)
    }

    pub fn time(self) -> Result<Duration> {
        Ok(GeneralizedTime::from_der(self.0)?.to_unix_duration())
    }

    pub fn flags(self) -> Result<Flags> {
        let bits = self.content(Tag::BitString)?.get(1..).ok_or(Malformed)?;
        Ok(Flags::from_bits(u32::from_be_bytes(core::array::from_fn(|at| {
            bits.get(at).copied().unwrap_or(0)
        }))))
    }
}

/// The fields of a sequence, by their numbers.
pub(super) struct Fields<'a>([Option<Value<'a>>; FIELD_MAX + 1]);

impl<'a> Fields<'a> {
    pub fn get(&self, number: usize) -> Result<Value<'a>> {
        self.0[number].ok_or(Malformed)
    }

    pub fn optional<T>(&self, number: usize, read: impl FnOnce(Value<'a>) -> Result<T>) -> Result<Option<T>> {
        self.0[number].map(read).transpose()
    }

    pub fn expect(&self, number: usize, expected: i64) -> Result<()> {
        if self.get(number)?.integer()? == expected { Ok(()) } else { Err(Malformed) }
    }

    /// A name, whose realm and components are two fields.
    pub fn name(&self, realm: usize, name: usize) -> Result<Name> {
        let components = self.get(name)?.fields()?.get(1)?.items()?;
        let components = components.into_iter().map(|part| Ok(part.text()?.to_owned()));
        Name::new(components.collect::<Result<Vec<String>>>()?, self.get(realm)?.text()?).ok_or(Malformed)
    }

    /// A time, whose seconds and microseconds are two fields.
    pub fn exact_time(&self, seconds: usize, microseconds: usize) -> Result<Duration> {
        let microseconds = self.optional(microseconds, Value::integer)?.unwrap_or(0);
        let microseconds = u64::try_from(microseconds).ok().filter(|it| *it < 1_000_000).ok_or(Malformed)?;
        Ok(self.get(seconds)?.time()? + Duration::from_micros(microseconds))
    }
}

const FITS: &str = "no value of this protocol is too long for DER";

pub(super) fn tagged(tag: Tag, content: &[u8]) -> Vec<u8> {
    AnyRef::new(tag, content).and_then(|any| any.to_der()).expect(FITS)
}

pub(super) fn sequence(items: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    tagged(Tag::Sequence, &items.into_iter().collect::<Vec<_>>().concat())
}

/// A sequence of numbered fields. An empty one is left out.
pub(super) fn fields(fields: &[(u32, &[u8])]) -> Vec<u8> {
    let present = fields.iter().filter(|(_, value)| !value.is_empty());
    sequence(present.map(|(number, value)| tagged(context(*number), value)))
}

pub(super) fn integer(number: impl Into<i64>) -> Vec<u8> {
    number.into().to_der().expect(FITS)
}

pub(super) fn octets(bytes: &[u8]) -> Vec<u8> {
    tagged(Tag::OctetString, bytes)
}

pub(super) fn text(text: &str) -> Vec<u8> {
    tagged(Tag::GeneralString, text.as_bytes())
}

/// The whole seconds of a time.
pub(super) fn time(time: Duration) -> Vec<u8> {
    let seconds = Duration::from_secs(time.min(TIME_MAX).as_secs());
    GeneralizedTime::from_unix_duration(seconds).and_then(|time| time.to_der()).expect(FITS)
}

pub(super) fn flags(flags: Flags) -> Vec<u8> {
    tagged(Tag::BitString, &[&[0][..], &flags.bits().to_be_bytes()].concat())
}

/// A name without its realm.
pub(super) fn name(name: &Name) -> Vec<u8> {
    fields(&[(0, &integer(name.kind())), (1, &sequence(name.components().iter().map(|part| text(part))))])
}
