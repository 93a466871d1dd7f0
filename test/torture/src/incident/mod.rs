//! Incidents: a disk gets sick or an operator makes a mistake, and three judges watch what the
//! cluster and its advice make of that.
//!
//! Each incident has a small cluster of its own. It may end in a split or in a loss that was
//! announced, after which the windows of a run could not go on, and the judges must know every
//! acknowledged write and every byte that a fault has harmed.
//!
//! 1. The cluster is filled (`keys.rs`).
//! 2. A disk gets a fault (`sick_disks.rs`), or the operator makes a mistake (`mistakes.rs`)
//!    while clients keep writing (`writers.rs`). A fault that takes no effect fails the incident.
//! 3. The operator follows the advice of the status and the logs (`advice.rs`, `obedience.rs`).
//! 4. As many members are killed as the status then allows.
//!
//! # The judges
//! - *Last copy.* Every acknowledged write is still on some disk (`census.rs`), unless a fault has
//!   destroyed all its copies or a command has named its loss (`losses.rs`). No read omits one
//!   silently.
//! - *Truth.* All the time, the status is compared with a put, a linearizable read and a list at
//!   each member (`watching.rs`). The losses that it allows are survived, and it allows those that
//!   the votes and the copies promise.
//! - *Advice.* It is not refused, loses nothing that it did not name, and leads to health or to
//!   other advice.
//!
//! # Limits
//! The operator knows the wording of today's advice. If that changes, the incident fails with the
//! status that was not understood. Standbys and backups have no incidents.

mod advice;
mod census;
mod credentials;
mod disk_fault;
mod judges;
mod keys;
mod losses;
mod mistakes;
mod obedience;
mod requests;
mod sick_disks;
mod site;
mod status;
mod twin;
mod watching;
mod writers;

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{bail, ensure};
use synod_load::Rng;
use synod_test_cluster::{Place, Program};

use self::disk_fault::{DiskFault, Scope};
use self::mistakes::Mistake;
use self::site::{Layout, PLACES, Site};
use crate::disks::Disks;
use crate::journal::Shared;
use crate::read_errors;
use crate::stop_flag::StopFlag;

/// The counts of incidents that have passed.
pub const DISK_FAULTS_PASSED: &str = "incidents with a sick disk";
pub const MISTAKES_PASSED: &str = "incidents with a mistake";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Incident {
    Disk(DiskFault, Scope),
    Mistake(Mistake),
}

impl Incident {
    pub fn disk_faults(is_divided: bool) -> Vec<Self> {
        let mut all = Vec::new();
        for fault in DiskFault::all() {
            for &scope in fault.scopes() {
                if !is_divided || (fault.suits_shards() && scope != Scope::Single) {
                    all.push(Self::Disk(fault, scope));
                }
            }
        }
        all
    }

    pub fn mistakes(is_divided: bool) -> Vec<Self> {
        let all: &[Mistake] = if is_divided { &Mistake::WITH_SHARDS } else { &Mistake::WITHOUT_SHARDS };
        all.iter().copied().map(Self::Mistake).collect()
    }

    /// The incidents with these names, or else those whose names contain them.
    pub fn named(names: &[String], is_divided: bool) -> anyhow::Result<Vec<Self>> {
        let all = [Self::mistakes(is_divided), Self::disk_faults(is_divided)].concat();
        let mut chosen = Vec::new();
        for name in names {
            let mut found = all.clone();
            found.retain(|incident| incident.to_string().contains(name));
            if let Some(exact) = found.iter().find(|incident| incident.to_string() == *name) {
                found = vec![*exact];
            }
            let listed = || all.iter().map(Self::to_string).collect::<Vec<_>>().join(", ");
            ensure!(
                !found.is_empty(),
                "there is no incident {name:?}: expected a part of one of {}",
                listed()
            );
            chosen.extend(found);
        }
        Ok(chosen)
    }

    fn layout(self, is_divided: bool) -> Layout {
        match self {
            Self::Disk(_, Scope::Single) => Layout { members: 1, ..Layout::usual(false) },
            Self::Disk(..) => Layout::usual(is_divided),
            Self::Mistake(mistake) => mistake.layout(is_divided),
        }
    }
}

impl fmt::Display for Incident {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disk(fault, scope) => write!(f, "disk/{fault}/{scope}"),
            Self::Mistake(mistake) => write!(f, "operator/{mistake}"),
        }
    }
}

/// Runs incidents, one at a time.
#[derive(Debug)]
pub struct Incidents {
    program: Program,
    directory: PathBuf,
    places: Vec<Place>,
    /// It counts what the incidents have exercised.
    shared: Shared,
    is_divided: bool,
    /// Whether this process may mount disks.
    can_mount: bool,
    can_trace: bool,
    can_isolate: bool,
    /// The incidents that this machine does not allow, with the reasons.
    pub left_out: Vec<String>,
}

impl Incidents {
    pub fn new(
        program: &Program,
        directory: &Path,
        shared: &Shared,
        is_divided: bool,
        can_mount: bool,
    ) -> anyhow::Result<Self> {
        let mut left_out = Vec::new();
        let tracing = read_errors::check_possible();
        if let Err(error) = &tracing {
            left_out.push(format!("{error:#}"));
        }
        let isolation = twin::check_possible();
        if is_divided && let Err(error) = &isolation {
            left_out.push(format!("{error:#}"));
        }
        if !can_mount {
            left_out.push("incidents with read-only and full disks need root".to_owned());
        }
        Ok(Self {
            program: program.clone(),
            directory: directory.to_owned(),
            places: Place::on_loopback(PLACES)?,
            shared: shared.as_user(None),
            is_divided,
            can_mount,
            can_trace: tracing.is_ok(),
            can_isolate: isolation.is_ok(),
            left_out,
        })
    }

    /// Those of the incidents that this machine allows.
    pub fn possible(&self, mut incidents: Vec<Incident>) -> Vec<Incident> {
        incidents.retain(|incident| match incident {
            Incident::Disk(fault, _) if fault.needs_disks() => self.can_mount,
            Incident::Disk(fault, _) if fault.needs_strace() => self.can_trace,
            _ => true,
        });
        incidents
    }

    /// Runs all possible ones of these, also after one has failed, and prints what they exercised.
    pub async fn run_each(&self, incidents: Vec<Incident>, seed: u64, stop: &StopFlag) -> anyhow::Result<()> {
        let incidents = self.possible(incidents);
        let mut failed = Vec::new();
        let mut finished = 0;
        for &incident in incidents.iter().take_while(|_| !stop.is_set()) {
            if let Err(error) = self.run(incident, seed).await {
                println!("{error:#}\n");
                failed.push(incident.to_string());
            }
            finished += 1;
        }
        println!("\nevents");
        for (what, times) in &self.shared.journal().counts {
            println!("  {times:>10} {what}");
        }
        for message in &self.left_out {
            println!("\nLEFT OUT: {message}");
        }
        ensure!(!incidents.is_empty(), "this machine allows none of these incidents");
        ensure!(
            failed.is_empty(),
            "{} of {} incidents have failed: {}",
            failed.len(),
            incidents.len(),
            failed.join(", ")
        );
        ensure!(finished == incidents.len(), "interrupted after {finished} of {} incidents", incidents.len());
        Ok(())
    }

    /// Runs one incident, and removes its files if it has passed.
    pub async fn run(&self, incident: Incident, seed: u64) -> anyhow::Result<()> {
        let began = Instant::now();
        let directory = self.directory.join(format!("{}-{seed}", incident.to_string().replace('/', "-")));
        fs::create_dir(&directory)?;
        let layout = incident.layout(self.is_divided);
        // Each incident of a sweep makes choices of its own.
        let stream = incident.to_string().bytes().map(u64::from).sum();
        let rng = Rng::new(seed, stream);
        let mut site = Site::new(&self.program, &directory, &self.places, layout, self.shared.clone(), rng);
        site.can_isolate = self.can_isolate;
        let outcome = play(&mut site, incident).await;
        let timeline = site.timeline.join("; ");
        let closed = site.close().await;
        let shards = if self.is_divided { " --shards" } else { "" };
        if let Err(error) = outcome {
            bail!("FAILED --incident {incident} --seed {seed}{shards}\n           {timeline}\n{error:#}");
        }
        closed?;
        println!("{incident}: {:.1?}\n           {timeline}", began.elapsed());
        self.shared.count(match incident {
            Incident::Disk(..) => DISK_FAULTS_PASSED,
            Incident::Mistake(_) => MISTAKES_PASSED,
        });
        Ok(fs::remove_dir_all(directory)?)
    }
}

async fn play(site: &mut Site, incident: Incident) -> anyhow::Result<()> {
    let members = site.cluster.present();
    if matches!(incident, Incident::Disk(fault, _) if fault.needs_disks()) {
        let disks = Disks::make(&site.directory, members.len())?;
        for &one in &members {
            site.cluster.members[one].data = disks.data(one);
        }
        site.disks = Some(disks);
    }
    if incident == Incident::Mistake(Mistake::ChangeKey) {
        site.use_signed_tokens()?;
    }
    site.start_each(&members).await?;
    site.wait_until_ready(&members).await?;
    site.fill().await?;
    if site.layout.is_divided {
        site.insist("shard rebalance --yes").await?;
        site.insist(&format!("shard split {} --yes", keys::BOUNDARIES.join(" "))).await?;
        site.insist("shard rebalance --keep-boundaries --yes").await?;
        site.insist("shard unpin --all").await?;
    }
    site.wait_until_well().await?;
    match incident {
        Incident::Disk(fault, scope) => site.suffer(fault, scope).await?,
        Incident::Mistake(mistake) => {
            site.start_writers();
            site.make(mistake).await?;
            ensure!(site.steady_writes > 0, "no put of the steady writers was acknowledged");
        }
    }
    // A healthy cluster is one cluster, whose answers must have all writes again.
    site.split_at = None;
    site.try_allowed_loss().await?;
    site.wait_until_well().await?;
    site.judge_last_copy_at_end().await?;
    if site.writers.is_some() {
        site.shared.journal().add("puts of steady writers acknowledged", site.steady_writes);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_incident_is_found_by_its_name_and_fits_the_places() {
        for is_divided in [false, true] {
            let all = [Incident::mistakes(is_divided), Incident::disk_faults(is_divided)].concat();
            let names: BTreeSet<String> = all.iter().map(Incident::to_string).collect();
            assert_eq!(names.len(), all.len());
            for incident in all {
                assert_eq!(Incident::named(&[incident.to_string()], is_divided).unwrap(), [incident]);
                assert!(incident.layout(is_divided).members + 2 <= PLACES, "{incident}");
            }
        }
    }

    #[test]
    fn a_part_of_a_name_selects_all_incidents_with_it() {
        let names = |part: &str| Incident::named(&[part.to_owned()], false).map(|found| found.len());
        assert_eq!(names("hiccup-table").unwrap(), 3);
        assert!(names("flood").unwrap_err().to_string().contains("operator/wipe-two, "));
    }
}
