//! The listing of keys, a page at a time, in the order of their hashes.
//!
//! Each member scans a piece of its replica, and the page ends where the shortest piece does. It is
//! complete if R settled owners of each of its partitions have answered. While keys move, it takes
//! two answers of every member instead, for the reason that `reads.rs` gives.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_machine::{NodeId, RequestId};

use super::requests::{Answer, Client, Listing, Phase, Sweep, unavailable};
use super::{Fx, Store};
use crate::api::{Kind, Refusal, Reply};
use crate::config::KEY_BYTES_MAX;
use crate::jobs::Job;
use crate::messages::{Item, Piece, Scan};
use crate::placement::slot;
use crate::record::Record;

impl Store {
    pub(super) fn list(
        &mut self,
        id: RequestId,
        scan: Scan,
        r: Option<u8>,
        fx: &mut Fx,
    ) -> Result<(), Refusal> {
        if scan.prefix.len().max(scan.after.len()) > KEY_BYTES_MAX {
            return Err(Refusal::BadKey);
        }
        let (_, quorum) = self.admit(b"any key", r, fx)?;
        let number = self.open(Client::Local(id), Bytes::new(), 0, quorum);
        self.requests.weigh(number, self.config.batch_bytes);
        if let Some(request) = self.requests.get(number) {
            let listing = Listing { scan, records: BTreeMap::new(), end: None, settled: Vec::new() };
            request.phase = Phase::Listing(Box::new(listing));
        }
        self.scan_all(number, Sweep::Others, fx);
        Ok(())
    }

    fn scan_all(&mut self, number: u64, sweep: Sweep, fx: &mut Fx) {
        let asked: Vec<NodeId> = self.peers.keys().copied().filter(|peer| self.is_current(*peer)).collect();
        let is_new = |peer: &NodeId| self.life_of(*peer).is_none() && !self.is_gone(*peer);
        let has_new_member = self.peers.keys().any(is_new);
        let Some((number, request)) = self.renumber(number, sweep) else { return };
        let Phase::Listing(listing) = &mut request.phase else { return };
        listing.settled.clear();
        request.answers.clear();
        request.view = request.view.filter(|_| !has_new_member);
        let scan = listing.scan.clone();
        self.ask_nodes(number, asked);
        self.on_scan(self.me, number, scan, fx);
    }

    pub(super) fn on_scan(&mut self, node: NodeId, request: u64, scan: Scan, fx: &mut Fx) {
        if scan.after.len() <= KEY_BYTES_MAX && self.admits_peers(fx) {
            let job = Job::Scan { node, request, scan, settled: self.settled.clone() };
            self.work(job, self.config.batch_bytes, fx);
        }
    }

    pub(super) fn on_piece(&mut self, node: NodeId, request: u64, piece: Piece, fx: &mut Fx) {
        if node == self.me {
            self.on_scanned(node, request, piece, fx);
        } else {
            self.post(node, Item::Scanned { request, piece });
        }
    }

    pub(super) fn on_scanned(&mut self, node: NodeId, number: u64, piece: Piece, fx: &mut Fx) {
        let Some(request) = self.requests.get(number) else { return };
        if !matches!(request.phase, Phase::Listing(_)) || !request.stop_awaiting(node) {
            return;
        }
        request.answers.push(Answer::of(node));
        let Phase::Listing(listing) = &mut request.phase else { return };
        for entry in piece.outlines {
            let theirs = Record::decode(&entry.record).unwrap_or_default();
            listing.records.entry((slot(&entry.key), entry.key)).or_default().merge(theirs);
        }
        listing.end = listing.end.take().into_iter().chain(piece.last.map(|key| (slot(&key), key))).min();
        listing.settled.push(piece.settled);
        self.continue_listing(number, false, fx);
    }

    pub(super) fn continue_listing(&mut self, number: u64, is_retry: bool, fx: &mut Fx) {
        let Some(request) = self.requests.view(number) else { return };
        let Phase::Listing(listing) = &request.phase else { return };
        let first =
            if listing.scan.after.is_empty() { 0 } else { self.placement.partition(&listing.scan.after) };
        let last =
            listing.end.as_ref().map_or(self.settled.len() - 1, |(_, key)| self.placement.partition(key));
        let owners = |partition| listing.settled.iter().filter(|it| it.get(partition) == Some(&true)).count();
        let found = (first..=last).map(owners).min().unwrap_or(0);
        let is_whole = self.has_heard_all(request);
        if found >= request.quorum || is_whole && request.sweep == Sweep::Again {
            return self.finish(number, page(listing), fx);
        }
        if !self.is_stalled(request) {
            return;
        }
        if is_whole {
            self.scan_all(number, Sweep::Again, fx);
        } else if request.view == Some(self.view) {
            let outdated = self.peers.keys().find(|peer| self.is_up(**peer) && !self.is_current(**peer));
            let refusal =
                outdated.map_or(unavailable(request.quorum, found), |peer| Refusal::Outdated(*peer));
            self.finish(number, Reply::Refused(refusal), fx);
        } else if is_retry {
            self.scan_all(number, Sweep::Others, fx);
        }
    }
}

fn page(listing: &Listing) -> Reply {
    let records = listing.records.iter();
    let whole = records.take_while(|(place, _)| listing.end.as_ref().is_none_or(|end| *place <= end));
    let mut live = whole.filter(|(_, record)| record.values().next().is_some()).map(|((_, key), _)| key);
    let keys: Vec<&Bytes> = live.by_ref().take(listing.scan.limit.into()).collect();
    let last =
        if live.next().is_some() { keys.last().copied() } else { listing.end.as_ref().map(|(_, key)| key) };
    Reply::Keys {
        names: keys.iter().map(|key| key.slice_ref(Kind::of(key).1)).collect(),
        next: last.cloned(),
    }
}
