//! Each mechanism as a node that a person starts. Where the times of its library suit only a
//! simulation, presets make it bear round trips of 50 ms, and keep an idle group quiet.

use synod_machine::NodeId;
use synod_protocols::commit::{self, Accounts};
use synod_protocols::consensus::{ben_or, flp, multi_paxos, paxos, raft, two_generals};
use synod_protocols::failure::{heartbeat, phi_accrual, swim};
use synod_protocols::mutex::{central, lamport, maekawa, ricart_agrawala, token_ring};
use synod_protocols::replication::{quorum, shared_memory, view_service};
use synod_protocols::time_sync::{berkeley, cristian, ntp};
use synod_protocols::{gossip, kerberos, routing, rpc, snapshot};
use synod_sim::Standalone;
use synod_sim::live::Launch;

use crate::entry::Entry;
use crate::mechanism::consensus::raft::NoSnapshots;

type Examples = &'static [&'static str];

const BIT: Examples = &["propose 1"];
const MUTEX: Examples = &["enter", "leave"];
const TRANSFERS: Examples = &["pay n2 10", "snapshot"];
const COMMIT: Examples = &["commit 1 n1=a+5 n2=b+5,b?"];
const SERVERS: Examples = &["put colour blue", "get colour"];

/// The standalone form of an entry. The database has none, because `synod serve` runs it.
pub fn of(entry: &'static dyn Entry) -> Option<Standalone> {
    let name = entry.name();
    let mut standalone = agreement(name).or_else(|| exclusion(name)).or_else(|| data(name));
    standalone =
        standalone.or_else(|| time_and_failure(name)).or_else(|| calls(name)).or_else(|| clocks(entry));
    standalone.map(|mut standalone| {
        standalone.nodes = if name == "two-generals" { 2 } else { standalone.nodes };
        standalone
    })
}

fn agreement(name: &'static str) -> Option<Standalone> {
    Some(match name {
        "flp" => Standalone::of::<flp::Process>(name).examples(BIT, &[]),
        "ben-or" => Standalone::of::<ben_or::Process>(name).examples(BIT, &["faults=1", "common-coin=7"]),
        "two-generals" => Standalone::of::<two_generals::General>(name)
            .preset(&[("dawn", "30s")])
            .unanswered("attack")
            .examples(&["attack"], &["messages=3", "dawn=30s"]),
        "paxos" => Standalone::of::<paxos::Paxos<String>>(name).examples(
            &["propose blue", "learn"],
            &["proposers=n1,n2", "acceptors=n1..n3", "learners=n1..n3", "announce=acceptors", "retry=200ms"],
        ),
        "multi-paxos" => Standalone::of::<multi_paxos::MultiPaxos>(name).examples(
            &["propose blue", "read", "members n1..n4"],
            &["members=n1..n3", "retry=200ms", "window=16"],
        ),
        "raft" => Standalone::with_worker::<raft::Raft, NoSnapshots>(name).examples(
            &["propose blue", "read", "transfer n2", "configure voters=n1..n3 learners=n4"],
            &["members=n1..n3", "heartbeat=50ms", "pre-vote=true", "check-quorum=true"],
        ),
        "two-phase-commit" => Standalone::of::<commit::two_phase::TwoPhase<Accounts>>(name)
            .examples(COMMIT, &["presumption=abort", "cooperative=yes"]),
        "three-phase-commit" => Standalone::of::<commit::three_phase::ThreePhase<Accounts>>(name)
            .preset(&[("answers-within", "1s"), ("patience", "2s")])
            .examples(COMMIT, &["answers-within=1s"]),
        "paxos-commit" => Standalone::of::<commit::paxos_commit::PaxosCommit<Accounts>>(name)
            .examples(COMMIT, &["acceptors=n1..n3", "faster=yes"]),
        _ => return None,
    })
}

fn exclusion(name: &'static str) -> Option<Standalone> {
    let standalone = match name {
        "central" => Standalone::of::<central::Process>(name).examples(MUTEX, &[]),
        "lamport-mutex" => Standalone::of::<lamport::Process>(name).examples(MUTEX, &[]),
        "token-ring" => Standalone::of::<token_ring::Process>(name)
            .preset(&[("delay-max", "100ms"), ("round-max", "1s"), ("rest", "50ms")])
            .examples(MUTEX, &["rest=100ms", "delay-max=100ms", "attempts=5", "regeneration=never"]),
        "ricart-agrawala" => Standalone::of::<ricart_agrawala::Process>(name)
            .examples(MUTEX, &["permissions=kept", "detector-delay=1s"]),
        "maekawa" => Standalone::of::<maekawa::Maekawa>(name).examples(MUTEX, &["coterie=grid"]),
        _ => return None,
    };
    Some(standalone.unanswered("leave"))
}

fn data(name: &'static str) -> Option<Standalone> {
    Some(match name {
        "chandy-lamport" => {
            Standalone::of::<snapshot::WithMarkers>(name).examples(TRANSFERS, &["channels=ring", "period=5s"])
        }
        "lai-yang" => Standalone::of::<snapshot::WithColours>(name).examples(TRANSFERS, &[]),
        "primary-backup" => Standalone::of::<view_service::keyed::Node>(name)
            .preset(&[("alive-every", "200ms")])
            .examples(SERVERS, &["acknowledge=at-once", "alive-every=200ms"]),
        "chain" => Standalone::of::<view_service::keyed::Node>(name)
            .preset(&[("reads", "tail"), ("alive-every", "200ms")])
            .examples(SERVERS, &["reads=everywhere", "alive-every=200ms"]),
        "consistency" | "cap" => Standalone::of::<shared_memory::Replica>(name)
            .preset(&[("exchange-every", "250ms")])
            .examples(&["write x=7", "read x"], &["level=causal", "fast-writes=true"]),
        "quorum" => Standalone::of::<quorum::keyed::Quorum>(name)
            .preset(&[("again-after", "250ms"), ("give-up-after", "3s"), ("offer-every", "1s")])
            .examples(
                &["put colour blue", "get colour", "put colour red after=n1:1,n2:1"],
                &["copies=3", "read=2", "write=2", "versions=tags", "read-repair=true", "sloppy=true"],
            ),
        "chord" => Standalone::of::<routing::chord::keyed::Node>(name)
            .preset(&[
                ("answer-timeout", "2s"),
                ("stabilize-every", "1s"),
                ("fix-finger-every", "1s"),
                ("retry-after", "250ms"),
            ])
            .examples(
                &["put colour blue", "get colour", "lookup colour", "leave", "join", "found"],
                &["founders=n1,n2", "successors=3", "answer-timeout=2s", "stabilize-every=1s"],
            ),
        "rumor" => Standalone::of::<gossip::epidemic::keyed::Site>(name)
            .preset(&[("rumor-cycle", "200ms"), ("anti-entropy-cycle", "1s")])
            .examples(
                &["put colour blue", "get colour", "delete colour"],
                &["direction=push", "k=3", "rumor-cycle=100ms", "anti-entropy-cycle=1s", "comparison=merkle"],
            ),
        _ => return None,
    })
}

fn time_and_failure(name: &'static str) -> Option<Standalone> {
    Some(match name {
        "heartbeat" => Standalone::of::<heartbeat::Detector>(name)
            .preset(&[("interval", "500ms"), ("shift", "1s")])
            .examples(&[], &["interval=1s", "shift=500ms", "freshness=nfd-e", "confirmations=1"]),
        "phi-accrual" => Standalone::of::<phi_accrual::Detector>(name)
            .preset(&[("interval", "500ms"), ("deviation-min", "100ms")])
            .examples(&[], &["interval=1s", "threshold=8", "fit=normal", "window=100", "pause=1s"]),
        "swim" => Standalone::of::<swim::Swim>(name).examples(
            &["members", "say hello", "leave"],
            &["period=1s", "helpers=3", "lifeguard=all", "sync=30s"],
        ),
        "cristian" => Standalone::of::<cristian::Cristian>(name)
            .preset(&[("error", "50ms"), ("deviation", "60ms")])
            .examples(&[], &["min=0s", "error=50ms", "deviation=100ms", "attempts=5"]),
        "berkeley" => Standalone::of::<berkeley::Berkeley>(name)
            .preset(&[("round-trip", "200ms"), ("gamma", "200ms")])
            .examples(&[], &["interval=10s", "round-trip=50ms"]),
        "ntp" => {
            Standalone::of::<ntp::Ntp>(name).examples(&["read"], &["primaries=1", "min-poll=4", "max-poll=6"])
        }
        _ => return None,
    })
}

fn calls(name: &'static str) -> Option<Standalone> {
    Some(match name {
        "rpc" => Standalone::of::<rpc::call::Party<rpc::call::ledger::Ledger>>(name)
            .examples(&["post at-most-once 5", "count at-least-once"], &["attempts=5", "retry=200ms"]),
        "lrpc" => Standalone::of::<rpc::lightweight::Domain>(name)
            .examples(&["call 7", "terminate"], &["transport=messages", "stacks=2"]),
        "kerberos" => Standalone::of::<kerberos::exchanges::Party>(name).examples(
            &["access n2", "destroy"],
            &["lifetime=60s", "skew=5s", "cache=durable", "password=wrong"],
        ),
        _ => return None,
    })
}

/// A clock needs an application, so these run the laboratory's, and take its parameters.
fn clocks(entry: &'static dyn Entry) -> Option<Standalone> {
    let boot = move |me: NodeId, nodes: &[NodeId], options: &[(&str, &str)]| {
        if !nodes.iter().copied().eq((1..=nodes.len() as u64).map(NodeId)) {
            return Err("expected the nodes n1, n2 and so on, without a gap".to_owned());
        }
        let (mut settings, size) = (entry.settings(), nodes.len().to_string());
        for (name, value) in [("nodes", size.as_str())].iter().chain(options) {
            settings.put(name, value).map_err(|error| error.to_string())?;
        }
        let program = entry.program(&entry.story(1, &settings), &settings, Launch::first(me));
        Ok(program.expect("the clocks have an encoding"))
    };
    (entry.about().family == crate::entry::Family::Clocks).then(|| {
        Standalone::without_commands(entry.name(), boot).examples(&[], &["pace=1s", "utterances=1000"])
    })
}
