//! Measures one transaction of any protocol: its costs where nothing fails, and the behaviour of
//! the others when some nodes lose power for a while.

use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::commit::Operation;
use synod_sim::{ALL_STARTED, Fault, FaultKind, Plan, Run};

use super::bank::{Bank, Node, Work};
use crate::entry::*;
use crate::mechanism::shorthand::*;

/// The delay of a message, compared with which disks and clients are fast.
pub(super) const DELAY: Duration = ms(100);

parameters! {
    /// Participants (n), other than the coordinator.
    pub(super) const PARTICIPANTS = integer("participants", 3, 1..=62);
    /// How long the crashed nodes are down.
    pub(super) const AWAY = duration("away", secs(10), secs(1)..=secs(3_600));
}

pub(super) const MESSAGES: &str = "messages without acknowledgements";

/// The expected number of message delays until all participants have decided.
pub(super) const fn rounds(source: &'static str, value: fn(&Settings) -> f64) -> Expected {
    Expected::of("rounds until participants decide", value, Tolerance::Relative(0.02), source)
}

/// The participants of the settings.
pub(super) fn n(settings: &Settings) -> f64 {
    settings.integer("participants") as f64
}

/// Each of these nodes adds 1 to an account.
pub(super) fn work(nodes: impl IntoIterator<Item = u64>) -> Work {
    nodes.into_iter().map(|id| (NodeId(id), vec![Operation::Add('a', 1)])).collect()
}

/// A world in which only messages take time.
pub(super) fn calm(seed: u64, nodes: u64) -> Plan {
    Plan { safety: DELAY * 20, ..constant_delay(seed, nodes, DELAY) }
}

/// Makes a single transaction through `n1`, and measures its costs.
pub(super) fn costs<N: Node>(
    plan: Plan,
    config: impl Into<N::Config>,
    work: Work,
) -> Result<Vec<Measured>, String> {
    let run = simulate_clean(plan, Bank::<N>::single(config, work))?;
    let count = |name: &str| run.exercised.count(name) as f64;
    let rounds = |name: &str| count(name) / DELAY.as_micros() as f64;
    let (messages, acknowledgements) = (count("commit.messages"), count("commit.acknowledgements"));
    let (coordinator, participants) = (count("commit.forced at n1"), count("commit.forced at others"));
    Ok(vec![
        Measured::exact(MESSAGES, messages),
        Measured::exact("acknowledgements", acknowledgements),
        Measured::exact("messages with acknowledgements", messages + acknowledgements),
        Measured::exact("forced writes of the coordinator", coordinator),
        Measured::exact("forced writes of the participants", participants),
        Measured::exact("forced writes", coordinator + participants),
        Measured::exact("rounds until the client knows", rounds("commit.answered after us")),
        Measured::exact(
            "rounds until participants decide",
            rounds("commit.last participant decided after us"),
        ),
    ])
}

/// These nodes lose power at once, `delays` message delays after the client's request, and are down
/// for a while. The others count as participants.
pub(super) struct Outage {
    pub nodes: u64,
    pub crashed: Vec<u64>,
    pub delays: u32,
    pub away: Duration,
}

/// How many participants decide while those nodes are down, and when.
pub(super) fn outage<N: Node>(
    seed: u64,
    outage: &Outage,
    config: impl Into<N::Config> + Clone,
    work: &Work,
) -> Result<Vec<Measured>, String> {
    // Clients send once all nodes have started.
    let crash = ALL_STARTED + DELAY * outage.delays + DELAY / 2;
    let mut plan = calm(seed, outage.nodes);
    plan.safety = crash + outage.away + secs(10);
    for node in &outage.crashed {
        let what = FaultKind::Crash(NodeId(*node));
        plan.faults.faults.push(Fault { at: crash, what, lasts: Some(outage.away) });
    }
    let mut cut = plan.clone();
    cut.safety = crash + outage.away;
    let before = simulate_clean(cut, Bank::<N>::single(config.clone(), work.clone()))?;
    let after = simulate_clean(plan, Bank::<N>::single(config, work.clone()))?;
    let decided = |run: &Run| run.exercised.count("commit.participants decided") as f64;
    let in_doubt = |figure: &str, name: &str, has_ended: bool| match has_ended {
        // Measured from the client's request, but participants are in doubt from their votes on.
        true => Measured::exact(figure, after.exercised.count(name) as f64 / 1e6 - DELAY.as_secs_f64()),
        false => Measured::cut_off(figure, (after.simulated - ALL_STARTED - DELAY).as_secs_f64()),
    };
    let (some, all) = (decided(&after) > 0.0, decided(&after) >= work.len() as f64);
    Ok(vec![
        Measured::exact("decided while it was away", decided(&before)),
        Measured::exact("decided when it was back", decided(&after)),
        in_doubt("least time in doubt, s", "commit.first participant decided after us", some),
        in_doubt("most time in doubt, s", "commit.last participant decided after us", all),
    ])
}
