//! The names of the log's segment files.

/// The file that is being filled with zeros.
pub(super) const PREPARING_NAME: &str = "preparing.tmp";

/// The name of the segment file with this sequence.
pub(super) fn segment_name(sequence: u64) -> String {
    format!("{sequence:016x}.wal")
}

/// The name of a spare file.
pub(super) fn spare_name(sequence: u64) -> String {
    format!("{sequence:016x}.spare")
}

/// The name of a segment that was set aside.
pub(super) fn leftover_name(sequence: u64) -> String {
    format!("{sequence:016x}.leftover")
}

/// The sequence in a name that ends in `.` and `extension`.
pub(super) fn sequence_of(name: &str, extension: &str) -> Option<u64> {
    let digits = name.strip_suffix(extension)?.strip_suffix('.')?;
    let plain = digits.len() == 16 && digits.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
    if !plain {
        return None;
    }
    u64::from_str_radix(digits, 16).ok()
}
