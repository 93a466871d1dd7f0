//! The faults of disks that incidents have, and their names.

use std::fmt;

use crate::read_errors::ReadError;

/// The files that a fault hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The table with the keys.
    Table,
    /// The file with the large values.
    Values,
    Log,
    /// All files but tables, value files and the segments of the log.
    SmallFiles,
}

/// The members that a fault hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The only member of its cluster.
    Single,
    One,
    /// Two members, at the same keys.
    Two,
    /// All members. Damage is at other keys in each.
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// Reads fail for two seconds.
    Hiccup(Target),
    /// Reads fail for a long time, in which the member is restarted.
    Unreadable(ReadError, Target),
    /// A file is moved away, the member is restarted, and the file is put back.
    MovedAway(Target),
    /// Some blocks have the bytes that the file's predecessor had at that place.
    LostWrite(Target),
    /// Some blocks have the bytes of another place in the file.
    MisdirectedWrite(Target),
    /// The whole table has the bytes of its predecessor.
    OldTable,
    /// A bit is flipped in the trailer of the table, which follows from its other blocks.
    FlippedTrailer,
    /// A block is zeroed after a kill, while the log has compare-and-puts that the store lacks.
    ZeroedAfterKill(Target),
    /// The file system turns read-only, until it is repaired.
    ReadOnly,
    /// Other programs take all inodes for a time.
    NoInodes,
    /// Other programs take all space for a time.
    NoSpace,
}

impl DiskFault {
    pub fn all() -> Vec<Self> {
        use Target::*;
        let mut all = Vec::new();
        for target in [Table, Values] {
            all.extend([
                Self::Hiccup(target),
                Self::Unreadable(ReadError::Io, target),
                Self::MovedAway(target),
                Self::LostWrite(target),
                Self::MisdirectedWrite(target),
                Self::ZeroedAfterKill(target),
            ]);
        }
        all.extend([
            Self::Unreadable(ReadError::Io, Log),
            Self::Unreadable(ReadError::Io, SmallFiles),
            Self::Unreadable(ReadError::BadMessage, Values),
            Self::Unreadable(ReadError::BadMessage, Log),
            Self::Unreadable(ReadError::Unclean, Table),
            Self::Unreadable(ReadError::Access, Table),
            Self::MisdirectedWrite(Log),
            Self::OldTable,
            Self::FlippedTrailer,
            Self::ReadOnly,
            Self::NoInodes,
            Self::NoSpace,
        ]);
        all
    }

    /// The scopes in which it leaves something to keep.
    pub fn scopes(self) -> &'static [Scope] {
        match self {
            Self::MisdirectedWrite(Target::Log) | Self::OldTable => &[Scope::One],
            Self::ZeroedAfterKill(Target::Table) => &[Scope::Single, Scope::One, Scope::Two, Scope::All],
            _ => &[Scope::Single, Scope::One, Scope::All],
        }
    }

    /// Whether it changes no byte, and needs no particular key in a file.
    pub fn suits_shards(self) -> bool {
        matches!(self, Self::Hiccup(_) | Self::Unreadable(..) | Self::MovedAway(_)) || self.needs_disks()
    }

    /// Whether members need disks of their own for it.
    pub fn needs_disks(self) -> bool {
        matches!(self, Self::ReadOnly | Self::NoInodes | Self::NoSpace)
    }

    pub fn needs_strace(self) -> bool {
        matches!(self, Self::Hiccup(_) | Self::Unreadable(..))
    }
}

impl fmt::Display for DiskFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Hiccup(target) => write!(f, "hiccup-{target}"),
            Self::Unreadable(error, target) => write!(f, "{}-{target}", error.to_string().to_lowercase()),
            Self::MovedAway(target) => write!(f, "moved-{target}"),
            Self::LostWrite(target) => write!(f, "lost-write-{target}"),
            Self::MisdirectedWrite(target) => write!(f, "misdirected-write-{target}"),
            Self::OldTable => f.write_str("old-table"),
            Self::FlippedTrailer => f.write_str("flipped-trailer"),
            Self::ZeroedAfterKill(target) => write!(f, "zeroed-after-kill-{target}"),
            Self::ReadOnly => f.write_str("read-only"),
            Self::NoInodes => f.write_str("no-inodes"),
            Self::NoSpace => f.write_str("no-space"),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Table => "table",
            Self::Values => "values",
            Self::Log => "log",
            Self::SmallFiles => "small-files",
        })
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Single => "single",
            Self::One => "one",
            Self::Two => "two",
            Self::All => "all",
        })
    }
}
