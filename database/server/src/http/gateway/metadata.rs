//! The header fields of a gateway request that become metadata of its gRPC call.
//!
//! As in grpc-gateway, `Grpc-Metadata-X` stands for the metadata `x`. The services read `token`,
//! `authorization` and `hasleader`; other names have no effect.

use std::time::Duration;

use ::http::HeaderMap;
use bytes::Bytes;
use synod_grpc::head::parse_timeout;
use tokio::time::Instant;
use tonic::Status;

use crate::http::plain::without_scheme;

/// The fields that can hold a token. The first that is present counts.
const TOKEN_FIELDS: [&str; 3] = ["grpc-metadata-token", "authorization", "grpc-metadata-authorization"];

/// The metadata of a call.
#[derive(Clone, Debug, Default)]
pub struct Metadata {
    pub token: Option<Bytes>,
    /// Whether the call fails while the member has no leader.
    pub requires_leader: bool,
}

impl Metadata {
    pub fn read(headers: &HeaderMap) -> Metadata {
        let token = TOKEN_FIELDS.iter().find_map(|name| headers.get(*name));
        Metadata {
            token: token.map(|token| Bytes::copy_from_slice(without_scheme(token.as_bytes()))),
            requires_leader: headers.get("grpc-metadata-hasleader").is_some_and(|value| value == "true"),
        }
    }
}

/// The deadline that `Grpc-Timeout` sets. As in etcd, a timeout of zero sets none, and a negative
/// one has expired already.
///
/// # Errors
/// `InvalidArgument` if the value is not a number with a unit.
pub fn deadline(headers: &HeaderMap, now: Instant) -> Result<Option<Instant>, Status> {
    let Some(value) = headers.get("grpc-timeout") else { return Ok(None) };
    let Some((unit, count)) = value.as_bytes().split_last() else { return Ok(None) };
    let invalid = || {
        let found = String::from_utf8_lossy(value.as_bytes());
        Status::invalid_argument(format!(
            "invalid grpc-timeout: {found}: expected a number and one of the units H, M, S, m, u, n, as in 5S"
        ))
    };
    // Unlike gRPC the gateway takes more than eight digits. So gRPC's parser only gives the length
    // of one unit, and the count is parsed here.
    let unit = parse_timeout(&[b'1', *unit]).ok_or_else(invalid)?;
    let count: i64 = str::from_utf8(count).ok().and_then(|count| count.parse().ok()).ok_or_else(invalid)?;
    if count == 0 {
        return Ok(None);
    }
    // A timeout that overflows would take centuries, so it counts as none.
    let nanoseconds = u64::try_from(unit.as_nanos() * u128::from(count.max(0).unsigned_abs())).ok();
    Ok(nanoseconds.map(|nanoseconds| now + Duration::from_nanos(nanoseconds)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(fields: &[(&str, &str)]) -> HeaderMap {
        fields.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    #[test]
    fn a_timeout_is_a_number_with_a_unit() {
        let now = Instant::now();
        let timeout = |value| {
            let deadline = deadline(&headers(&[("grpc-timeout", value)]), now);
            deadline.map(|found| found.map(|found| (found - now).as_micros())).map_err(|status| status.code())
        };
        let valid = [("2H", 7_200_000_000), ("2M", 120_000_000), ("2S", 2_000_000), ("2m", 2_000), ("2u", 2)];
        for (value, microseconds) in valid.into_iter().chain([("5000000000n", 5_000_000), ("-1S", 0)]) {
            assert_eq!(timeout(value), Ok(Some(microseconds)), "{value}");
        }
        for unlimited in ["", "0S", "9223372036854775807H"] {
            assert_eq!(timeout(unlimited), Ok(None), "{unlimited}");
        }
        for invalid in ["5", "S", "5s", "5ms", "1.5S", "5 S", "99999999999999999999S"] {
            assert_eq!(timeout(invalid), Err(tonic::Code::InvalidArgument), "{invalid}");
        }
    }

    #[test]
    fn the_field_for_tokens_goes_before_authorization() {
        let fields =
            [("grpc-metadata-authorization", "c"), ("authorization", "b"), ("grpc-metadata-token", "a")];
        for (present, expected) in [(0, None), (1, Some("c")), (2, Some("b")), (3, Some("a"))] {
            assert_eq!(Metadata::read(&headers(&fields[..present])).token, expected.map(Bytes::from));
        }
    }
}
