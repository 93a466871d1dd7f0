//! Numbers of bytes as etcd's tools print them.

/// Formats a size in decimal units with two digits, as `20 kB` or `1.5 MB`.
pub fn size(bytes: i64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    let bytes = u64::try_from(bytes).unwrap_or(0);
    let exponent = if bytes == 0 { 0 } else { bytes.ilog(1000) };
    let unit = UNITS[exponent as usize];
    if exponent == 0 {
        return format!("{bytes} {unit}");
    }
    // In tenths, rounded half up. Integers, so that the digits do not depend on floating point.
    let tenths = (u128::from(bytes) * 20 / 1000_u128.pow(exponent)).div_ceil(2);
    if tenths < 100 {
        return format!("{}.{} {unit}", tenths / 10, tenths % 10);
    }
    let whole = tenths / 10;
    let rounded = match tenths % 10 {
        ..5 => whole,
        5 => whole + whole % 2,
        _ => whole + 1,
    };
    format!("{rounded} {unit}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes() {
        let table = [
            (0, "0 B"),
            (999, "999 B"),
            (1000, "1.0 kB"),
            (1_550, "1.6 kB"),
            (9_949, "9.9 kB"),
            (20_480, "20 kB"),
            (12_500, "12 kB"),
            (13_500, "14 kB"),
            (999_950, "1000 kB"),
            (1_500_000_000, "1.5 GB"),
            (i64::MAX, "9.2 EB"),
            (-1, "0 B"),
        ];
        for (bytes, text) in table {
            assert_eq!(size(bytes), text, "{bytes}");
        }
    }
}
