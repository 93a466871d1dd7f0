//! Numbers, names and keys as parts of sentences.

use synod_api::etcdserverpb::Member;
use synod_cli_support::go_syntax::string_literal::quote;

/// The most names in an enumeration.
const NAMES_MAX: usize = 8;

/// The name of a member, or its id until it has one.
pub fn name(member: &Member) -> String {
    if member.name.is_empty() { format!("{:x}", member.id) } else { member.name.clone() }
}

/// A number with its noun, as `1 shard` or `3 copies`.
pub fn counted(count: usize, noun: &str) -> String {
    match (count, noun) {
        (1, _) => format!("1 {noun}"),
        (_, "copy") => format!("{count} copies"),
        _ => format!("{} {noun}s", grouped(count as u64)),
    }
}

/// A time in seconds, minutes or hours, rounded up.
pub fn time(seconds: u64) -> String {
    match seconds as usize {
        seconds @ ..120 => counted(seconds, "second"),
        seconds @ ..7_200 => counted(seconds.div_ceil(60), "minute"),
        seconds => counted(seconds.div_ceil(3_600), "hour"),
    }
}

/// The form of a verb for a subject of this number.
pub fn verb<'v>(count: usize, singular: &'v str, plural: &'v str) -> &'v str {
    if count == 1 { singular } else { plural }
}

/// A number with commas between its thousands.
pub fn grouped(number: u64) -> String {
    if number < 1_000 {
        number.to_string()
    } else {
        format!("{},{:03}", grouped(number / 1_000), number % 1_000)
    }
}

/// An enumeration, as `n1, n2 and n3`.
pub fn listed(names: &[String]) -> String {
    match names {
        [] => String::new(),
        [name] => name.clone(),
        _ if names.len() > NAMES_MAX => {
            format!("{} and {} others", names[..NAMES_MAX - 1].join(", "), names.len() + 1 - NAMES_MAX)
        }
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

/// The shards with these ranks, as `shard 1` or `shards 2 and 5`.
pub fn shards(ranks: &[usize]) -> String {
    let numbers: Vec<String> = ranks.iter().map(|rank| (rank + 1).to_string()).collect();
    format!("{} {}", verb(ranks.len(), "shard", "shards"), listed(&numbers))
}

/// [`synod_cli_support::size`] for a number without a sign.
pub fn size(bytes: u64) -> String {
    synod_cli_support::size(bytes.try_into().unwrap_or(i64::MAX))
}

/// The progress of unfinished work in percent. It stays below 100, because sizes are estimates.
pub fn percent(part: u64, whole: u64) -> u64 {
    (u128::from(part) * 100 / u128::from(whole.max(1))).min(99) as u64
}

/// The keys from a first one up to an end, which is empty if there is none: `from /a/ to /b/`.
pub fn range((start, end): &(bytes::Bytes, bytes::Bytes)) -> String {
    let named =
        |bound: &[u8], otherwise: &str| if bound.is_empty() { otherwise.to_owned() } else { key(bound) };
    format!("from {} to {}", named(start, "the first key"), named(end, "the last key"))
}

/// A key as it is typed, or in quotes if it has spaces or characters that need an escape.
pub fn key(key: &[u8]) -> String {
    let quoted = quote(key);
    let inner = &quoted[1..quoted.len() - 1];
    match key {
        [] => "(the first key)".to_owned(),
        _ if inner.as_bytes() == key && !inner.contains(' ') => inner.to_owned(),
        _ => quoted,
    }
}
