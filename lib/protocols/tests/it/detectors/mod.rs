//! The failure detectors with heartbeats: scripts, extreme messages, and the values that the papers
//! and their implementations give.

mod levels;
mod quality;

use std::time::Duration;

use synod_machine::{Arguments, Mono, NodeId};
use synod_protocols::failure::heartbeat::{Detector as Heartbeats, State};
use synod_protocols::failure::phi_accrual::Detector as Accrual;

use crate::extremes::{Trial, World};
use crate::steered::{self, Outcome, Stage, run_scripts};

/// Processes that send a heartbeat every second.
#[derive(Default)]
struct EverySecond;

impl Stage<Heartbeats> for EverySecond {
    // The origin is the time at which scripts begin, so that the first heartbeat has the number 1.
    const OPTIONS: &str = "interval=1s shift=1s origin=1000000s";
    const NOTES: Option<&[&str]> = Some(&["failure.stale", "failure.nonsense"]);
}

impl Stage<Accrual> for EverySecond {
    const OPTIONS: &str = "interval=1s deviation-min=100ms";
    const COMMANDS: &[&str] = &["phi"];

    /// `phi n1 n2`: the level that n1 has for n2.
    fn run(world: &mut steered::World<Accrual, Self>, _: &str, args: &Arguments<'_>) -> Outcome<String> {
        let detector = world.machine(args.at(0)?).ok_or("the node is down")?;
        Ok(format!("{:.1}\n", detector.phi(args.at(1)?, world.now).ok_or("the node is not watched")?))
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<Heartbeats, EverySecond>("detectors/heartbeat_scripts", 5);
    run_scripts::<Accrual, EverySecond>("detectors/phi_accrual_scripts", 4);
}

/// A process that never starts, so that the others have a process to suspect.
const ABSENT: NodeId = NodeId(4);

fn heartbeats(freshness: &str) -> Trial<Heartbeats> {
    let is_done = |world: &World<Heartbeats>, since: Mono| {
        let is_right = |detector: &Heartbeats| {
            [State::Suspected, State::Failed]
                .into_iter()
                .flat_map(|state| detector.in_state(state))
                .eq([ABSENT])
        };
        world.now > since + Duration::from_secs(1) && world.machines().all(|(_, detector)| is_right(detector))
    };
    let options = format!("origin={}s {freshness}", synod_sim::EPOCH.as_secs());
    Trial { nodes: ABSENT.0 - 1, ..Trial::new(ABSENT.0, &options, |_, _| {}, is_done) }
}

fn suspect_the_absent(world: &World<Accrual>, since: Mono) -> bool {
    let is_right = |detector: &Accrual| {
        (1..=ABSENT.0).map(NodeId).filter(|node| detector.reached(*node).is_some()).eq([ABSENT])
    };
    world.now > since + Duration::from_secs(1) && world.machines().all(|(_, detector)| is_right(detector))
}

crate::trials! { "failure/heartbeat" =>
    synchronized: heartbeats("freshness=nfd-s");
    estimated: heartbeats("window=5");
}

crate::trials! { "failure/phi_accrual" =>
    phi_accrual: Trial { nodes: ABSENT.0 - 1, ..Trial::new(ABSENT.0, "", |_, _| {}, suspect_the_absent) };
}
