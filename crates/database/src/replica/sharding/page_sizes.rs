//! The size of the pages that this member requests from each other member.
//!
//! A page has to arrive before its call times out. Otherwise it is requested again and again, which
//! fills the link and never ends. It also delays the reports and heartbeats behind it. So the size
//! follows the link, like TCP's congestion window: it begins small, doubles after a full page that
//! came quickly, and shrinks after a late one.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::NodeId;

use super::ShardingConfig;

/// The size of the first page from a member, in bytes.
const FIRST_BYTES: usize = 64 << 10;
/// The least size, in bytes, unless the configured pages are smaller.
const LEAST_BYTES: usize = 16 << 10;

/// A request for a page.
#[derive(Clone, Copy, Default)]
pub(super) struct Asked {
    pub member: NodeId,
    pub at: Duration,
    pub bytes: usize,
}

/// The next size starts from that of the request, so concurrent pages change it only once.
#[derive(Default)]
pub(super) struct PageSizes(BTreeMap<NodeId, usize>);

impl PageSizes {
    /// The bytes to request from a member.
    pub fn of(&self, member: NodeId, config: &ShardingConfig) -> usize {
        self.0.get(&member).map_or(FIRST_BYTES, |bytes| LEAST_BYTES.max(*bytes)).min(config.page_bytes)
    }

    /// Takes note of a response. Only a full page shows that the link has room for more.
    pub fn note_response(&mut self, asked: Asked, is_full: bool, now: Duration, config: &ShardingConfig) {
        let took = now - asked.at;
        if took > config.call_timeout {
            self.shrink(asked.member, asked.bytes / 2);
        } else if is_full && took <= config.call_timeout / 2 {
            self.0.insert(asked.member, self.of(asked.member, config).max(asked.bytes.saturating_mul(2)));
        }
    }

    /// Takes note of a request that has timed out.
    pub fn note_timeout(&mut self, asked: Asked) {
        self.shrink(asked.member, asked.bytes / 4);
    }

    fn shrink(&mut self, member: NodeId, bytes: usize) {
        self.0.entry(member).and_modify(|size| *size = bytes.min(*size)).or_insert(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_follows_the_link_to_each_member() {
        let (config, mut sizes, member) = (ShardingConfig::default(), PageSizes::default(), NodeId(1));
        let mut after = |pages: usize, is_full, millis: Option<u64>| {
            let asked = Asked { member, at: Duration::ZERO, bytes: sizes.of(member, &config) };
            (0..pages).for_each(|_| match millis {
                Some(millis) => sizes.note_response(asked, is_full, Duration::from_millis(millis), &config),
                None => sizes.note_timeout(asked),
            });
            assert_eq!(sizes.of(NodeId(2), &config), FIRST_BYTES);
            sizes.of(member, &config) >> 10
        };
        assert_eq!([after(1, false, Some(0)), after(1, true, Some(400))], [64, 64]);
        assert_eq!([0; 5].map(|_| after(8, true, Some(200))), [128, 256, 512, 1_024, 1_024]);
        assert_eq!(after(8, true, Some(600)), 512);
        assert_eq!([0; 4].map(|_| after(8, true, None)), [128, 32, 16, 16]);
        assert_eq!(after(1, true, Some(0)), 32);
    }
}
