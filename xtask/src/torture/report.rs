//! The report of a run, and whether enough happened in it.

use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::bail;

use super::campaign::Campaign;
use super::fault::FaultKind;
use super::nemesis::list;

/// Prints the report.
pub fn report(campaign: &Campaign, left_out: &[String]) {
    let done = &campaign.nemesis.fault_counts;
    let supervisor = &campaign.nemesis.supervisor;
    let journal = campaign.shared.journal();
    let counts = journal.counts;
    println!("\nexercised");
    for (kind, faults) in campaign.nemesis.kinds() {
        let count = |fault| {
            let (times, at_leader) = done.faults.get(fault).copied().unwrap_or_default();
            format!("{} {times} ({at_leader})", fault.name())
        };
        let counts: Vec<String> = faults.iter().map(count).collect();
        println!("  {:<12} {}", kind.name(), counts.join(", "));
    }
    println!("               (in brackets: how often the leader was concerned)");
    println!(
        "  members      {} killed, {} ended by themselves with a reason, {} replaced as they asked, {} started again",
        done.kills, supervisor.ended, supervisor.replaced, supervisor.restarts
    );
    let changes = &campaign.nemesis.changes;
    if !changes.done.is_empty() {
        let done: Vec<String> = changes.done.iter().map(|(what, times)| format!("{times} {what}")).collect();
        println!("  changes      {}", done.join(", "));
        println!("  refused      {}", list(&changes.refusals));
    }
    println!("  elections    {} terms passed", journal.terms_passed());
    println!(
        "  operations   {} answered, {} refused, {} unknown, {} attempts that reached nobody; {} judged",
        counts.answered, counts.refused, counts.unknown, counts.unreachable, campaign.checked
    );
    println!(
        "  large        {} values written; answers of up to {} MB",
        counts.large,
        campaign.largest >> 20
    );
    println!("  old reads    {}; compactions {}", counts.old_reads, counts.compactions);
    println!("  watches      {} streams, {} events", counts.watch_streams, counts.watch_events);
    println!("  leases       {} granted, {} renewals", counts.leases_granted, counts.leases_renewed);
    let background = &campaign.background.counts;
    let traffic = &campaign.traffic;
    println!(
        "  crowd        {} idle clients at once; {} streams cancelled, {} answers read in part, {} left without a word",
        of(&background.idle_most),
        of(&background.cancelled),
        of(&background.unread),
        of(&background.left)
    );
    if counts.guest_refused > 0 {
        println!("  guest        {} allowed, {} denied", counts.guest_allowed, counts.guest_refused);
        println!("  stranger     {} denied", counts.stranger_refused);
    }
    println!("  proxies      {} connections, {} MB", of(&traffic.connections), of(&traffic.bytes) >> 20);
    for message in left_out {
        println!("  LEFT OUT     {message}");
    }
}

/// Fails if too little happened for the run to prove anything.
pub fn check_coverage(campaign: &Campaign, kinds: &[FaultKind]) -> anyhow::Result<()> {
    let done = &campaign.nemesis.fault_counts;
    let journal = campaign.shared.journal();
    let counts = journal.counts;
    let (background, traffic) = (&campaign.background.counts, &campaign.traffic);
    let mut minimums = vec![
        ("operations answered", counts.answered, 500),
        ("large values written", counts.large, 10),
        ("old reads", counts.old_reads, 20),
        ("watch events", counts.watch_events, 100),
        ("watch streams", counts.watch_streams, 6),
        ("leases granted", counts.leases_granted, 2),
    ];
    for (kind, faults) in campaign.nemesis.kinds() {
        let times = faults.iter().filter_map(|fault| done.faults.get(fault)).map(|(times, _)| times);
        minimums.push((kind.name(), times.sum(), 1));
    }
    let changed = |what| campaign.nemesis.changes.done.get(what).copied().unwrap_or_default();
    let of_kind = [
        (FaultKind::Kill, "restarts", campaign.nemesis.supervisor.restarts, 2),
        (FaultKind::Kill, "terms passed", journal.terms_passed(), 1),
        (FaultKind::IdleClients, "idle clients", of(&background.idle_most), 1_000),
        (FaultKind::RudeClients, "streams cancelled", of(&background.cancelled), 100),
        (FaultKind::RudeClients, "answers read in part", of(&background.unread), 1),
        (FaultKind::RudeClients, "connections left without a word", of(&background.left), 10),
        (FaultKind::Users, "requests of the guest allowed", counts.guest_allowed, 5),
        (FaultKind::Users, "requests of the guest denied", counts.guest_refused, 50),
        (FaultKind::Users, "requests without a login denied", counts.stranger_refused, 20),
        (FaultKind::Restore, "clusters restored", changed("clusters restored"), 1),
        (FaultKind::LostDisk, "lost disks replaced", changed("lost disks replaced"), 1),
        (
            FaultKind::Members,
            "members removed or moved",
            changed("members removed") + changed("members moved"),
            1,
        ),
        (FaultKind::LostMajority, "majorities lost", changed("majorities lost"), 1),
        (FaultKind::Proxy, "connections through proxies", of(&traffic.connections), 10),
    ];
    minimums
        .extend(of_kind.into_iter().filter(|(kind, ..)| kinds.contains(kind)).map(|(_, a, b, c)| (a, b, c)));
    for (what, found, expected) in minimums {
        if found < expected {
            bail!("the run exercised too little: {found} {what}, expected at least {expected}");
        }
    }
    println!("\nEvery promise was kept.");
    Ok(())
}

fn of(count: &AtomicU64) -> u64 {
    count.load(Ordering::Relaxed)
}
