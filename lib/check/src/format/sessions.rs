//! Splits processes that run several operations at once into sessions.
//!
//! Checkers expect clients that run one operation at a time. So such a process becomes several
//! sessions, and a new operation goes to the first session that is free. If none is, an operation
//! without a response counts as given up. It may still take effect later, which checkers assume of
//! it anyway.

use std::collections::BTreeMap;

use super::log::{Ending, Log};
use crate::history::Client;

/// Additional sessions are numbered from here, below those of operations without a process.
const FURTHER_FROM: u64 = (1 << 62) + (1 << 61);

/// Assigns the operations of these processes to sessions.
pub(super) fn divide(log: &mut Log, processes: &[Client]) {
    if processes.is_empty() {
        return;
    }
    let mut ends_later = vec![false; log.operations.len()];
    for &(operation, is_invocation) in &log.order {
        ends_later[operation] |= !is_invocation;
    }
    // By process, its sessions, each with its operation in flight.
    let mut sessions: BTreeMap<Client, Vec<(Client, Option<usize>)>> =
        processes.iter().map(|&process| (process, vec![(process, None)])).collect();
    let mut further =
        log.clients.keys().map(|client| client.0.saturating_sub(FURTHER_FROM)).max().unwrap_or_default();
    let mut order = Vec::with_capacity(log.order.len());
    // The process that each operation belongs to, whatever its session.
    let owners: Vec<Client> = log.operations.iter().map(|operation| operation.client).collect();
    for (operation, is_invocation) in std::mem::take(&mut log.order) {
        let Some(own) = sessions.get_mut(&owners[operation]) else {
            order.push((operation, is_invocation));
            continue;
        };
        if !is_invocation {
            own.iter_mut()
                .filter(|(_, waits)| *waits == Some(operation))
                .for_each(|(_, waits)| *waits = None);
            order.push((operation, false));
            continue;
        }
        let is_free = |(_, waits): &(Client, Option<usize>)| waits.is_none_or(|other| !ends_later[other]);
        let place = own.iter().position(is_free).unwrap_or_else(|| {
            further += 1;
            own.push((Client(FURTHER_FROM + further), None));
            own.len() - 1
        });
        let (session, waits) = &mut own[place];
        let at = log.operations[operation].invoked;
        if let Some(given_up) = waits.replace(operation) {
            log.operations[given_up].ending = Ending::Unknown { at: Some(at), error: None };
            order.push((given_up, false));
        }
        log.operations[operation].client = *session;
        if *session != owners[operation] {
            let name = log.client_name(owners[operation]);
            log.clients.insert(*session, name);
        }
        order.push((operation, true));
    }
    log.order = order;
}
