//! The hooks for drivers: logs at a start, connections, held commands, and interventions.

use std::collections::VecDeque;
use std::time::Duration;

use Action::*;
use synod_machine::*;
use synod_sim::{
    Boot, Clients, ClusterView, Crash, Intervention, LogSource, Plan, Run, SavedLog, Stream, Subject,
    Violation, World,
};

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);
/// The command with which a node ends its own process.
const EXIT: u8 = 0;

/// Logs each command, and passes it on to the second node.
#[derive(Debug, Default)]
struct Journal {
    written: Vec<u8>,
    received: Vec<u8>,
}

impl Machine for Journal {
    type Message = u8;
    type Timer = Never;
    type Command = u8;
    type Reply = Never;
    type Event = Never;
    type Write = u8;
    type Job = Never;
    type Done = Never;
    const NEEDS: Needs = Needs::NONE;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Start { saved } => self.written = saved,
            Input::Command { command: EXIT, .. } => {
                std::panic::resume_unwind(Box::new("told to end".to_owned()))
            }
            Input::Command { command, .. } => {
                self.written.push(command);
                fx.write(command);
                fx.send(N2, command);
            }
            Input::Receive { message, .. } => self.received.push(message),
            _ => {}
        }
    }

    fn inspect(&self, _: &mut View) {}
}

enum Action {
    Send(u8),
    Intervene(Intervention),
    Hold(bool),
    Connect(bool),
    AppendAtStart(u8),
    RefuseStarts,
}

/// Takes one action every 50 ms.
#[derive(Default)]
struct Scripted {
    actions: VecDeque<Action>,
    due: Option<Intervention>,
    holds: bool,
    is_cut: bool,
    appends: Option<u8>,
    refuses: bool,
}

impl Subject for Scripted {
    type Machine = Journal;
    type Worker = NoWorker;
    type Persisted = ();

    fn boot(&mut self, _: Boot<()>) -> (Journal, NoWorker) {
        (Journal::default(), NoWorker)
    }

    fn open(&mut self, boot: Boot<()>, log: &mut SavedLog<u8>) -> Result<(Journal, NoWorker), String> {
        assert_eq!(log.records(), log.writes().len() as u64);
        if let Some(write) = self.appends.take() {
            log.append(write);
        }
        if self.refuses { Err("it is damaged".to_owned()) } else { Ok(self.boot(boot)) }
    }

    fn connects(&mut self, _: &ClusterView<'_, Self>, _: NodeId, _: NodeId, _: bool) -> bool {
        !self.is_cut
    }

    fn holds(&self, _: NodeId, _: RequestId) -> bool {
        self.holds
    }

    fn intervene(
        &mut self,
        _: &ClusterView<'_, Self>,
        _: &mut Clients<Journal>,
    ) -> Result<Option<Intervention>, Violation> {
        Ok(self.due.take())
    }

    fn crash_worker(&mut self, _: NodeId, _: NoWorker, _: Crash, _: &mut Stream) {}

    fn encode(&self, write: &u8, out: &mut Vec<u8>) {
        out.push(*write);
    }

    fn decode(&self, bytes: &[u8]) -> Result<u8, String> {
        bytes.first().copied().ok_or_else(|| "expected a byte, found none".to_owned())
    }

    fn begin(&mut self, clients: &mut Clients<Journal>) {
        (1..=self.actions.len() as u64).for_each(|step| clients.after(Duration::from_millis(50 * step), 0));
    }

    fn on_reply(
        &mut self,
        _: NodeId,
        _: RequestId,
        reply: Never,
        _: &mut Clients<Journal>,
    ) -> Result<(), Violation> {
        match reply {}
    }

    fn on_timer(&mut self, _: u64, clients: &mut Clients<Journal>) -> Result<(), Violation> {
        match self.actions.pop_front().expect("each action has one timer") {
            Action::Send(command) => _ = clients.send(0, N1, command),
            Action::Intervene(intervention) => self.due = Some(intervention),
            Action::Hold(holds) => self.holds = holds,
            Action::Connect(connects) => self.is_cut = !connects,
            Action::AppendAtStart(write) => self.appends = Some(write),
            Action::RefuseStarts => self.refuses = true,
        }
        Ok(())
    }
}

fn play(actions: impl Into<VecDeque<Action>>) -> (World<Scripted>, Run) {
    let plan = Plan { safety: Duration::from_secs(1), ..Plan::calm(1, 2) };
    let mut world = World::new(plan, Scripted { actions: actions.into(), ..Scripted::default() }).unwrap();
    let run = world.run();
    (world, run)
}

/// The log of the first node after these actions; `None` if it is down.
fn written(actions: impl Into<VecDeque<Action>>) -> Option<Vec<u8>> {
    let (world, run) = play(actions);
    assert_eq!(run.found, None);
    world.view().machine(N1).map(|journal| journal.written.clone())
}

fn restart(log: LogSource) -> Action {
    Intervene(Intervention::Restart(N1, log))
}

#[test]
fn a_node_restarts_on_the_log_that_is_asked_for() {
    for (log, expected) in
        [(LogSource::Own, &[1, 2, 3][..]), (LogSource::Copy, &[1, 3]), (LogSource::Empty, &[3])]
    {
        let actions = [Send(1), Intervene(Intervention::CopyLog(N1)), Send(2), restart(log), Send(3)];
        assert_eq!(written(actions).unwrap(), expected, "{log:?}");
    }
}

#[test]
fn a_write_that_is_appended_at_a_start_is_durable() {
    let actions = [Send(1), AppendAtStart(2), restart(LogSource::Own), restart(LogSource::Own), Send(3)];
    assert_eq!(written(actions).unwrap(), [1, 2, 3]);
}

#[test]
fn a_node_that_is_retired_or_refuses_to_start_stays_down() {
    assert_eq!(written([Intervene(Intervention::Retire(N1)), restart(LogSource::Own)]), None);
    assert_eq!(written([RefuseStarts, restart(LogSource::Own)]), None);
}

#[test]
fn held_commands_wait_for_their_release() {
    let held = || vec![Hold(true), Send(1), Send(2), Hold(false), Send(3)];
    assert_eq!(written(held()).unwrap(), [3]);
    let mut released = held();
    released.push(Intervene(Intervention::Release(N1)));
    assert_eq!(written(released).unwrap(), [3, 1, 2]);
}

#[test]
fn messages_need_a_connection() {
    let (world, run) = play([Send(1), Connect(false), Send(2), Connect(true), Send(3)]);
    assert_eq!(world.view().machine(N2).unwrap().received, [1, 3]);
    assert_eq!(run.exercised.count("message.dropped.link down"), 1);
}

#[test]
fn a_node_that_ends_itself_is_reported_with_its_sentence() {
    let violation = play([Send(EXIT)]).1.found.unwrap().violation;
    assert!(violation.sentence.ends_with("told to end"), "{violation}");
}
