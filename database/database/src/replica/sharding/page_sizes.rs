//! The size of the pages that this member requests from each other member.
//!
//! A *page* is the part of a long transfer that fits one response, such as some keys of a shard
//! that is being copied, or some events for a watch.
//!
//! A page has to arrive before its call times out. Otherwise it is requested again and again, which
//! fills the link and never ends. So the size follows the link, like TCP's congestion window: it
//! begins small, doubles after a full page that came quickly, and shrinks after a late one.
//!
//! A page has at least one value, however large. So when even the smallest page times out, the wait
//! for the next one doubles.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::NodeId;
use synod_storage::kv::Kv;

use crate::ShardingConfig;
use crate::replica::state::State;
use crate::shard_map::messages::Request;

/// The size of the first page from a member, in bytes.
const FIRST_BYTES: usize = 64 << 10;
/// The least size, in bytes, unless the configured pages are smaller.
const LEAST_BYTES: usize = 16 << 10;
/// The wait for a page doubles up to this many times.
const DOUBLINGS_MAX: u32 = 4;
/// A page of a copy has at most the bytes that the quota has left, divided by this.
const ROOM_DIVISOR: u64 = 8;

/// A watch that is far behind gets pages of this multiple of the usual size. Each round trip has to
/// bring more events than the writers add meanwhile.
pub(super) const LAGGING_PAGES: usize = 4;

/// The most bytes of the page for a request, however fast the link is.
pub(super) fn limit(request: &Request, config: &ShardingConfig) -> usize {
    let usual = config.page_bytes;
    match request {
        Request::Events(events) => {
            (events.bytes_max as usize).clamp(usual, usual.saturating_mul(LAGGING_PAGES))
        }
        _ => usual,
    }
}

/// The most bytes of a page of a copy that the quota allows; `usize::MAX` for other requests, and
/// if the quota sets no bound. Under a small quota, the last pages before copying stops could
/// otherwise fill the member.
///
/// There is no bound either once the member lacks room for copies. It then goes on only with those
/// that it has to make however full it is.
pub(super) fn room<K: Kv>(request: &Request, state: &State<K>) -> usize {
    let quota = state.config.quota_bytes_max;
    if quota == 0 || !matches!(request, Request::Copy { .. }) || state.lacks_room_for_copies() {
        return usize::MAX;
    }
    quota.saturating_sub(state.usage().bytes).div_ceil(ROOM_DIVISOR) as usize
}

/// A request for a page: to whom it went, when, and for how many bytes.
#[derive(Clone, Copy, Default)]
pub(super) struct Asked {
    pub member: NodeId,
    pub at: Duration,
    pub bytes: usize,
}

/// What this member has learned about its links. A new size is computed from that of the request,
/// not from the present size, so concurrent pages change it only once.
#[derive(Default)]
pub(super) struct PageSizes {
    /// The size of the next page from each member.
    bytes: BTreeMap<NodeId, usize>,
    /// How often the wait for each member's pages has been doubled.
    doublings: BTreeMap<NodeId, u32>,
}

impl PageSizes {
    /// The bytes to request from a member.
    pub fn of(&self, member: NodeId, limit: usize) -> usize {
        self.bytes.get(&member).map_or(FIRST_BYTES, |bytes| LEAST_BYTES.max(*bytes)).min(limit)
    }

    /// The multiple of the usual wait that a member gets for a page.
    pub fn patience(&self, member: NodeId) -> u32 {
        1 << self.doublings.get(&member).copied().unwrap_or(0)
    }

    /// Takes note of a response. Only a full page shows that the link has room for more.
    pub fn note_response(&mut self, asked: Asked, is_full: bool, now: Duration, config: &ShardingConfig) {
        let took = now - asked.at;
        if took > config.call_timeout {
            self.shrink(asked.member, asked.bytes / 2);
        } else if is_full && took <= config.call_timeout / 2 {
            if let Some(doublings) = self.doublings.get_mut(&asked.member) {
                *doublings = doublings.saturating_sub(1);
            }
            let present = self.of(asked.member, usize::MAX);
            self.bytes.insert(asked.member, present.max(asked.bytes.saturating_mul(2)));
        }
    }

    /// Takes note of a request that has timed out.
    pub fn note_timeout(&mut self, asked: Asked) {
        self.shrink(asked.member, asked.bytes / 4);
        if asked.bytes <= LEAST_BYTES {
            let doublings = self.doublings.entry(asked.member).or_default();
            *doublings = DOUBLINGS_MAX.min(*doublings + 1);
        }
    }

    fn shrink(&mut self, member: NodeId, bytes: usize) {
        let size = self.bytes.entry(member).or_insert(bytes);
        *size = bytes.min(*size);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_follows_the_link_to_each_member() {
        let config = ShardingConfig::default();
        let mut sizes = PageSizes::default();
        let member = NodeId(1);
        let mut after = |pages: usize, is_full, millis: Option<u64>| {
            let asked = Asked { member, at: Duration::ZERO, bytes: sizes.of(member, config.page_bytes) };
            (0..pages).for_each(|_| match millis {
                Some(millis) => sizes.note_response(asked, is_full, Duration::from_millis(millis), &config),
                None => sizes.note_timeout(asked),
            });
            assert_eq!(sizes.of(NodeId(2), config.page_bytes), FIRST_BYTES);
            sizes.of(member, config.page_bytes) >> 10
        };
        assert_eq!([after(1, false, Some(0)), after(1, true, Some(400))], [64, 64]);
        assert_eq!([0; 5].map(|_| after(8, true, Some(200))), [128, 256, 512, 1_024, 1_024]);
        assert_eq!(after(8, true, Some(600)), 512);
        assert_eq!([0; 4].map(|_| after(8, true, None)), [128, 32, 16, 16]);
        assert_eq!(after(1, true, Some(0)), 32);
    }

    #[test]
    fn the_wait_doubles_only_when_the_page_cannot_shrink() {
        let config = ShardingConfig::default();
        let mut sizes = PageSizes::default();
        let member = NodeId(2);
        let time_out = |_| {
            sizes.note_timeout(Asked {
                member,
                at: Duration::ZERO,
                bytes: sizes.of(member, config.page_bytes),
            });
            sizes.patience(member)
        };
        assert_eq!([(); 6].map(time_out), [1, 2, 4, 8, 16, 16]);
    }
}
