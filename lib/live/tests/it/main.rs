//! Live runs of a machine with planted bugs. The processes are copies of this test program.

use std::time::Duration;

use synod_live::Processes;
use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, RequestId, View};
use synod_sim::live::{Error, HOST_FAILED};
use synod_sim::{Boot, Clients, Ensemble, EnsembleSubject, Nodes, Plan, Run, Violation, World};

const GUEST: [&str; 3] = ["--exact", "--quiet", "guest"];

/// Saves each number of a client, and then passes it on to n2. A number has a long text with it, so
/// that reports have several parts.
struct Relay {
    bug: String,
    saved: u64,
    heard: u64,
}

impl Machine for Relay {
    type Message = (u64, String);
    type Timer = ();
    type Command = u64;
    type Reply = u64;
    type Event = u64;
    type Write = u64;
    type Job = Never;
    type Done = Never;
    const NEEDS: Needs = Needs { stable_storage: true, ..Needs::NONE };

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Start { saved } => {
                self.saved = saved.into_iter().max().unwrap_or(0);
                fx.arm((), Duration::ZERO..=Duration::from_millis(5));
            }
            // The timer is due at once, but its process is busy for some milliseconds.
            Input::Fire(()) if self.bug == "late" => {
                assert!(std::mem::replace(&mut self.heard, 1) == 0, "as planted");
                fx.arm((), Duration::ZERO..=Duration::ZERO);
                fx.emit((0..10_000_000_u64).map(std::hint::black_box).sum());
            }
            Input::Fire(()) => {
                let drawn = fx.entropy() ^ u64::from(fx.choose("test", 1000));
                fx.emit(drawn ^ cx.wall.since_epoch.as_nanos() as u64 ^ cx.credit.bytes(NodeId(2)) as u64);
            }
            Input::Command { .. } if self.bug == "slow" => {
                fx.emit((0..1_000_000_u64).map(std::hint::black_box).sum());
            }
            Input::Command { .. } if self.bug == "impure" => fx.emit(std::process::id().into()),
            Input::Command { .. } if self.bug == "panic" => panic!("as planted"),
            Input::Command { .. } if self.bug == "exit" => std::process::exit(3),
            Input::Command { id, command } => {
                self.saved = self.saved.max(command);
                let ticket = fx.write(if self.bug == "forgetful" { 0 } else { command });
                fx.hold(ticket, |fx| {
                    fx.send(NodeId(2), (command, "a".repeat(if command % 2 == 0 { 5000 } else { 5 })));
                    fx.reply(id, command);
                });
            }
            Input::Receive { message, .. } => self.heard = self.heard.max(message.0),
            _ => {}
        }
    }

    fn inspect(&self, _: &mut View) {}
}

#[derive(Default)]
struct Client {
    bug: String,
    sent: u64,
    acknowledged: u64,
    sent_before_heal: u64,
    /// Whether a step was reported after the world had gone past its beginning.
    has_late_report: bool,
}

impl Ensemble for Client {
    type Machine = Relay;

    fn boot(&mut self, _: &Boot<()>) -> Relay {
        Relay { bug: self.bug.clone(), saved: 0, heard: 0 }
    }

    fn begin(&mut self, clients: &mut Clients<Relay>) {
        clients.after(Duration::from_millis(15), 0);
    }

    fn on_timer(&mut self, _: u64, clients: &mut Clients<Relay>) -> Result<(), Violation> {
        self.sent += 1;
        clients.send(0, NodeId(1), self.sent);
        clients.after(Duration::from_millis(10), 0);
        Ok(())
    }

    fn on_reply(
        &mut self,
        _: NodeId,
        _: RequestId,
        number: u64,
        _: &mut Clients<Relay>,
    ) -> Result<(), Violation> {
        self.acknowledged = self.acknowledged.max(number);
        Ok(())
    }

    fn observe(
        &mut self,
        nodes: &Nodes<'_, Self>,
        step: &synod_sim::Step<'_, Relay>,
    ) -> Result<(), Violation> {
        assert_eq!(step.time, nodes.now());
        self.has_late_report |= nodes.stepped_at(step.node) < step.time;
        match nodes.machine(NodeId(1)) {
            Some(relay) if relay.saved < self.acknowledged => {
                Err(Violation::new("durability", [], "a number is lost"))
            }
            _ => Ok(()),
        }
    }

    fn heal(&mut self, _: &Nodes<'_, Self>, _: &[NodeId], _: &mut Clients<Relay>) -> Result<(), Violation> {
        self.sent_before_heal = self.sent;
        Ok(())
    }

    fn progressed(&mut self, nodes: &Nodes<'_, Self>, _: &[NodeId]) -> bool {
        nodes.machine(NodeId(2)).is_some_and(|relay| relay.heard > self.sent_before_heal)
    }
}

fn subject(bug: &str) -> EnsembleSubject<Client> {
    EnsembleSubject::portable(Client { bug: bug.to_owned(), ..Client::default() })
}

/// A world that lasts longer than any test. `real_bug` is that of the processes.
fn world(bug: &str, real_bug: &str) -> World<EnsembleSubject<Client>> {
    let plan = Plan { safety: Duration::from_secs(60), ..Plan::calm(1, 2) };
    World::live(plan, subject(bug), host(real_bug), 1.0).unwrap()
}

fn host(bug: &str) -> Box<Processes> {
    Box::new(Processes::new(&GUEST, bug.to_owned()).unwrap())
}

/// Kills and restarts n1 five times, each time while it writes and after some replies.
fn with_kills(bug: &str) -> Run {
    let mut world = world(bug, bug);
    for kill in 0..=5 {
        let wanted = world.subject().ensemble().sent + 3;
        while world.subject().ensemble().acknowledged < wanted && world.advance() {}
        if kill < 5 {
            world.inject(synod_sim::FaultKind::Kill(NodeId(1)), Some(Duration::from_millis(1)));
        }
    }
    world.report()
}

fn violated(run: Run) -> (String, String) {
    let violation = run.found.expect("a violation").violation;
    (violation.property, violation.sentence)
}

/// The other tests start this one as their processes, and then it never returns. By itself it
/// checks that a process without a host is refused.
#[test]
fn guest() {
    if std::env::args().skip(1).eq(GUEST) {
        synod_live::guest(|launch, bug| Ok(launch.program(subject(bug)).expect("it is portable"))).unwrap();
    }
    let mut alone = std::process::Command::new(std::env::current_exe().unwrap());
    let output = alone.args(GUEST).stdin(std::process::Stdio::null()).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("only a live run can start this command"));
}

// Guarantee (runtime): A process that is killed loses no write whose reply has left, and a live run
// notices a machine that does.
#[test]
fn a_killed_process_keeps_what_it_has_acknowledged() {
    let run = with_kills("");
    assert_eq!((run.exercised.count("node.restart"), run.found), (5, None));
    assert_eq!(violated(with_kills("forgetful")).0, "durability");
}

// Guarantee (runtime): A live run notices a real step whose effects do not follow from its inputs.
#[test]
fn an_impure_machine_is_found() {
    assert_eq!(violated(world("impure", "impure").run()).0, "determinism");
}

#[test]
fn a_panic_is_a_violation_and_a_lost_process_is_a_failure_of_the_host() {
    let (property, sentence) = violated(world("panic", "panic").run());
    assert!(property == "no panic" && sentence.contains("as planted"), "{sentence}");
    let (property, sentence) = violated(world("", "exit").run());
    assert!(property == HOST_FAILED && sentence.contains("n1 has ended by itself"), "{sentence}");
}

#[test]
fn a_blocked_link_delivers_nothing_until_the_faults_end() {
    let faults = "at 0s block n1 -> n2\nat 20ms pause n2 for 20ms\nat 50ms jump n1 +1s".parse().unwrap();
    let (safety, heal) = (Duration::from_millis(100), Duration::from_secs(60));
    let plan = Plan { faults, safety, heal, ..Plan::calm(1, 2) };
    let mut world = World::live(plan, subject(""), host(""), 1.0).unwrap();
    while world.view().now().since_start() < safety {
        assert_eq!(world.view().machine(NodeId(2)).map_or(0, |relay| relay.heard), 0);
        assert!(world.advance(), "{:?}", world.report());
    }
    let run = world.run();
    assert_eq!(run.found, None);
    assert!(run.exercised.count("message.delivered") > 0 && run.exercised.count("fault.block") == 1);
}

#[test]
fn a_violation_after_a_late_timer_says_so() {
    let mut plan = Plan { safety: Duration::from_secs(60), ..Plan::calm(1, 2) };
    plan.network.delay_bound = Some(Duration::from_millis(1));
    let mut world = World::live(plan, subject("late"), host("late"), 1.0).unwrap();
    let run = world.run();
    assert!(run.broken_needs.iter().any(|text| text.contains("a real timer was")), "{run:?}");
}

// Guarantee (runtime): The time of a live run's steps never goes back, however late a report is.
#[test]
fn a_step_that_is_reported_late_has_the_time_of_the_world() {
    let mut world = world("slow", "slow");
    while !world.subject().ensemble().has_late_report {
        assert!(world.advance(), "{:?}", world.report());
    }
}

#[test]
fn a_fault_of_the_simulator_alone_is_refused() {
    let plan = Plan { faults: "at 1s rot n1".parse().unwrap(), ..Plan::calm(1, 2) };
    assert!(matches!(World::live(plan, subject(""), host(""), 1.0), Err(Error::Fault(_))));
}
