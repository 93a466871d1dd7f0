//! The report of a run, and whether enough happened in it.

use anyhow::ensure;

use crate::campaign::Campaign;
use crate::fault::FaultKind;
use crate::incident::{DISK_FAULTS_PASSED, MISTAKES_PASSED};
use crate::nemesis::list;

/// How often each thing must happen in a run, or in a run with this kind of faults.
const MINIMUMS: &[(Option<FaultKind>, &str, u64)] = &[
    (None, "operations answered", 500),
    (None, "large values written", 10),
    (None, "reads of old revisions", 20),
    (None, "watch events", 100),
    (None, "watch streams", 6),
    (None, "leases granted", 2),
    (None, "probes of /livez passed", 10),
    (None, "probes of /readyz passed", 10),
    (Some(FaultKind::BrokenLog), "members that served without a log", 1),
    (Some(FaultKind::Bursts), "values sent in bursts", 20),
    (Some(FaultKind::Bursts), "values of bursts acknowledged", 1),
    (Some(FaultKind::Quota), "full stores relieved", 1),
    (Some(FaultKind::Kill), "members started again", 2),
    (Some(FaultKind::Kill), "terms passed", 1),
    (Some(FaultKind::IdleClients), "idle clients at once", 1_000),
    (Some(FaultKind::RudeClients), "streams cancelled", 100),
    (Some(FaultKind::RudeClients), "answers read in part", 1),
    (Some(FaultKind::RudeClients), "connections abandoned", 10),
    (Some(FaultKind::Users), "requests of the guest allowed", 5),
    (Some(FaultKind::Users), "requests of the guest denied", 50),
    (Some(FaultKind::Users), "requests without a login denied", 20),
    (Some(FaultKind::Restore), "clusters restored", 1),
    (Some(FaultKind::LostDisk), "lost disks replaced", 1),
    (Some(FaultKind::Members), "members removed or moved", 1),
    (Some(FaultKind::LostMajority), "majorities lost", 1),
    (Some(FaultKind::Shards), "shards split", 1),
    (Some(FaultKind::Shards), "replicas copied", 1),
    (Some(FaultKind::LostVoters), "voters replaced by observers", 1),
    (Some(FaultKind::SickDisk), DISK_FAULTS_PASSED, 1),
    (Some(FaultKind::Operator), MISTAKES_PASSED, 1),
    (Some(FaultKind::Proxy), "connections through proxies", 10),
];

/// Prints the report.
pub fn report(campaign: &Campaign, left_out: &[String]) {
    let nemesis = &campaign.nemesis;
    println!("\nfaults, and in brackets how many of them hit the leader");
    for (kind, faults) in nemesis.kinds() {
        let count = |fault| {
            let (times, at_leader) = nemesis.injected.get(fault).copied().unwrap_or_default();
            format!("{fault} {times} ({at_leader})")
        };
        println!("  {kind:<19} {}", faults.iter().map(count).collect::<Vec<_>>().join(", "));
    }
    println!("\nevents");
    campaign.shared.journal().counts.iter().for_each(|(what, times)| println!("  {times:>10} {what}"));
    if !nemesis.changes.refusals.is_empty() {
        println!("\nrefused changes of members: {}", list(&nemesis.changes.refusals));
    }
    left_out.iter().for_each(|message| println!("\nLEFT OUT: {message}"));
}

/// Fails if too little happened for the run to prove anything.
pub fn check_coverage(campaign: &Campaign, kinds: &[FaultKind]) -> anyhow::Result<()> {
    ensure!(
        campaign.nemesis.has_injected_all_kinds(),
        "the run exercised too little: a kind of faults is missing"
    );
    for &(_, what, expected) in
        MINIMUMS.iter().filter(|(kind, ..)| kind.is_none_or(|kind| kinds.contains(&kind)))
    {
        let found = campaign.shared.journal().total(what);
        ensure!(
            found >= expected,
            "the run exercised too little: {found} {what}, expected at least {expected}"
        );
    }
    // A fault may keep one window from compacting, and a short run has few windows.
    let (found, expected) = (campaign.shared.journal().total("compactions"), campaign.windows / 4);
    ensure!(
        found >= expected,
        "the run exercised too little: {found} compactions, expected at least {expected}"
    );
    println!("\nEvery promise was kept.");
    Ok(())
}
