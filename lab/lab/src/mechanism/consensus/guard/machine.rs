//! Single-decree Paxos behind the guard, which this machine drives as the runtime does.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_guard::{Greeting, Guard, Ledger, Meeting, Options, Refusal, Start};
use synod_machine::*;
use synod_protocols::consensus::paxos::{self, Paxos};

use super::disks::{Disk, Disks, Mount, Write};
use super::pictures::{PICTURES, SENTENCES};

/// The node that returns on a wrong disk.
pub const FAULTY: NodeId = NodeId(2);

#[derive(Clone)]
pub struct Config {
    pub paxos: Arc<paxos::Config>,
    /// What [`FAULTY`] returns with.
    pub fault: Mount,
    pub flaws: synod_guard::Flaws,
}

#[derive(Clone, Hash, Serialize, Deserialize)]
pub enum Message {
    /// The sender's life and greeting, which are repeated until it is welcome.
    Greeting(u64, Greeting),
    /// The same in return, with the receiver's life if that is admitted.
    Answer(u64, Greeting, Option<u64>),
    /// A message with the life of its sender, and the number of its durable records.
    Paxos(paxos::Message<u64>, u64, u64),
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    Greet,
    Paxos(paxos::Timer),
}

#[derive(Clone, Hash)]
pub enum Event {
    Met(NodeId),
    Refused(NodeId),
    Ignored(NodeId),
    TookOver,
    Stopped(Refusal),
    Learned(u64),
}

pub struct Guarded {
    me: NodeId,
    config: Config,
    pub paxos: Paxos<u64>,
    pub mount: Mount,
    /// None once the node has stopped.
    pub guard: Option<Guard>,
    pub stamp: Stamp,
    /// The ledgers that are written but not yet durable.
    unsynced: VecDeque<(Ticket, Ledger)>,
    /// The accepted lives that get their answer when they are admitted.
    unanswered: BTreeMap<NodeId, u64>,
    /// The peers that have admitted this life. The runtime has an open connection to them.
    pub welcome: BTreeSet<NodeId>,
    /// The sender and its life, if Paxos has taken a message in this step.
    pub taken: Option<(NodeId, u64)>,
}

/// Stamps the messages of Paxos, and counts its records.
#[derive(Default)]
pub struct Stamp {
    pub life: u64,
    durable: u64,
    unsynced: VecDeque<Ticket>,
}

type Fx<'a> = Effects<'a, Guarded>;

impl Guarded {
    pub fn new(me: NodeId, config: Config) -> Guarded {
        let (paxos, mount) = (Paxos::new(me, config.paxos.clone()), Mount::Own);
        let (stamp, unsynced, unanswered, welcome) = Default::default();
        Guarded { me, config, paxos, mount, guard: None, stamp, unsynced, unanswered, welcome, taken: None }
    }

    fn start(&mut self, cx: &Context<'_>, log: Vec<Write>, fx: &mut Fx<'_>) {
        let mut options = Options::default();
        options.members = self.paxos.fixed_members();
        (options.is_unanimous, options.flaws) = (true, self.config.flaws);
        options.takes_over = self.config.fault == Mount::Replaced;
        let fault = if self.me == FAULTY { self.config.fault } else { Mount::Own };
        let (mount, disk) =
            Disks::read(log).mount(fault, || Disk::foreign(self.me, &options, || fx.entropy()));
        if mount == Mount::OtherList {
            self.paxos = Paxos::new(self.me, Arc::new(paxos::Config::colocated([self.me])));
            options.members = self.paxos.fixed_members();
        }
        fx.write(Write::Mount(mount));
        (self.mount, self.stamp.life, self.stamp.durable) = (mount, fx.entropy(), disk.records);
        let start = Start::new(disk.records, self.stamp.life, cx.wall.since_epoch.as_secs());
        match Guard::new(self.me, &options, disk.ledger, start) {
            Ok(guard) => self.guard = Some(guard),
            Err(refusal) => return self.stop(refusal, fx),
        }
        self.step_paxos(cx, Input::Start { saved: disk.votes }, fx);
        self.save(fx);
        self.greet(fx);
    }

    fn stop(&mut self, refusal: Refusal, fx: &mut Fx<'_>) {
        self.save(fx);
        self.guard = None;
        fx.note("guard.stopped", 1);
        fx.emit(Event::Stopped(refusal));
    }

    fn save(&mut self, fx: &mut Fx<'_>) {
        let is_written = |ledger: &&Ledger| self.unsynced.back().is_some_and(|(_, last)| last == *ledger);
        if let Some(ledger) = self.guard.as_ref().and_then(Guard::unsaved).filter(|it| !is_written(it)) {
            self.unsynced.push_back((fx.write(Write::Ledger(ledger.clone())), ledger.clone()));
        }
    }

    /// Sends a greeting once the ledger is durable.
    fn send(&self, to: NodeId, wrap: impl FnOnce(u64, Greeting) -> Message, fx: &mut Fx<'_>) {
        let Some(guard) = &self.guard else { return };
        let message = wrap(self.stamp.life, guard.greeting(to));
        match self.unsynced.back() {
            Some((ticket, _)) => fx.hold(*ticket, |fx| fx.send(to, message)),
            None => fx.send(to, message),
        }
    }

    /// The peers that have not admitted this life yet.
    fn strangers(&self) -> impl Iterator<Item = NodeId> {
        let members = self.paxos.config().acceptors.iter().copied();
        members.filter(|node| *node != self.me && !self.welcome.contains(node))
    }

    fn greet(&self, fx: &mut Fx<'_>) {
        self.strangers().for_each(|peer| self.send(peer, Message::Greeting, fx));
        fx.arm(Timer::Greet, self.config.paxos.retry..=self.config.paxos.retry);
    }

    /// Returns whether the peer is accepted.
    fn meet(&mut self, peer: NodeId, greeting: &Greeting, fx: &mut Fx<'_>) -> bool {
        let Some(guard) = &mut self.guard else { return false };
        let meeting = guard.meet(peer, greeting);
        match &meeting {
            Ok(Meeting::Accepted) => fx.emit(Event::Met(peer)),
            Ok(Meeting::TookOver) => fx.emit(Event::TookOver),
            Ok(_) => fx.emit(Event::Refused(peer)),
            Err(refusal) => self.stop(refusal.clone(), fx),
        }
        self.save(fx);
        meeting == Ok(Meeting::Accepted)
    }

    fn receive(&mut self, cx: &Context<'_>, from: NodeId, message: Message, fx: &mut Fx<'_>) {
        match message {
            Message::Greeting(life, greeting) if self.meet(from, &greeting, fx) => {
                self.unanswered.insert(from, life);
            }
            Message::Greeting(..) => self.send(from, |life, own| Message::Answer(life, own, None), fx),
            Message::Answer(_, greeting, admitted) => {
                let is_welcome = self.meet(from, &greeting, fx) && admitted == Some(self.stamp.life);
                if is_welcome && self.welcome.insert(from) && self.strangers().next().is_none() {
                    fx.write(Write::Known);
                    fx.disarm(Timer::Greet);
                }
            }
            Message::Paxos(message, life, records) => match &mut self.guard {
                Some(guard) if self.welcome.contains(&from) && guard.admits(from, life) => {
                    guard.observe(from, records);
                    self.taken = Some((from, life));
                    self.step_paxos(cx, Input::Receive { from, message }, fx);
                    self.save(fx);
                }
                _ => fx.emit(Event::Ignored(from)),
            },
        }
    }

    fn confirm(&mut self, cx: &Context<'_>, ticket: Ticket, fx: &mut Fx<'_>) {
        while let Some((_, ledger)) = self.unsynced.pop_front_if(|(first, _)| *first <= ticket) {
            self.guard.iter_mut().for_each(|guard| guard.saved(&ledger));
        }
        while self.stamp.unsynced.pop_front_if(|first| *first <= ticket).is_some() {
            self.stamp.durable += 1;
        }
        self.step_paxos(cx, Input::Durable(ticket), fx);
    }

    fn answer_admitted(&mut self, fx: &mut Fx<'_>) {
        let Some(guard) = &self.guard else { return };
        let admitted: Vec<_> =
            self.unanswered.extract_if(.., |peer, life| guard.admits(*peer, *life)).collect();
        for (peer, theirs) in admitted {
            self.send(peer, |life, own| Message::Answer(life, own, Some(theirs)), fx);
        }
    }

    fn step_paxos(&mut self, cx: &Context<'_>, input: Input<Paxos<u64>>, fx: &mut Fx<'_>) {
        fx.scope(&mut self.stamp, |fx| self.paxos.step(cx, input, fx));
    }
}

impl Machine for Guarded {
    type Message = Message;
    type Timer = Timer;
    type Command = paxos::Command<u64>;
    type Reply = paxos::Reply<u64>;
    type Event = Event;
    type Write = Write;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Paxos::<u64>::NEEDS;
    const PICTURES: &'static [Picture] = PICTURES;
    const SENTENCES: &'static [Sentence] = SENTENCES;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        self.taken = None;
        match input {
            Input::Start { saved } => self.start(cx, saved, fx),
            _ if self.guard.is_none() => {}
            Input::Receive { from, message } => self.receive(cx, from, message, fx),
            Input::Fire(Timer::Greet) => self.greet(fx),
            Input::Fire(Timer::Paxos(timer)) => self.step_paxos(cx, Input::Fire(timer), fx),
            Input::Command { id, command } => self.step_paxos(cx, Input::Command { id, command }, fx),
            Input::Durable(ticket) => self.confirm(cx, ticket, fx),
            Input::Link { .. } => {}
        }
        self.answer_admitted(fx);
    }

    fn inspect(&self, view: &mut View) {
        view.show("started with", self.mount);
        view.flag("stopped", self.guard.is_none());
        view.list("welcome at", &self.welcome);
        if self.guard.is_some() {
            self.paxos.inspect(view);
        }
    }

    fn is_routine_message(message: &Message) -> bool {
        matches!(message, Message::Greeting(..) | Message::Answer(_, _, Some(_)))
    }

    fn is_routine_event(event: &Event) -> bool {
        matches!(event, Event::Met(_) | Event::Ignored(_))
    }
}

impl Scope<Paxos<u64>, Guarded> for Stamp {
    fn message(&mut self, _: NodeId, message: paxos::Message<u64>, after: Option<Ticket>) -> Message {
        let durable_by_then = self.unsynced.iter().filter(|ticket| Some(**ticket) <= after).count();
        Message::Paxos(message, self.life, self.durable + durable_by_then as u64)
    }

    fn timer(&mut self, timer: paxos::Timer) -> Timer {
        Timer::Paxos(timer)
    }

    fn write(&mut self, write: paxos::Write<u64>) -> Write {
        Write::Paxos(write)
    }

    fn written(&mut self, ticket: Ticket) {
        self.unsynced.push_back(ticket);
    }

    fn work(&mut self, job: Never, _: &mut Fx<'_>) {
        match job {}
    }

    fn reply(&mut self, id: RequestId, reply: paxos::Reply<u64>, fx: &mut Fx<'_>) {
        fx.reply(id, reply);
    }

    fn event(&mut self, paxos::Event::Chosen(value): paxos::Event<u64>, fx: &mut Fx<'_>) {
        fx.emit(Event::Learned(value));
    }

    /// The disks that were put aside need the old records.
    fn forget(&mut self, _: Ticket, _: &mut Fx<'_>) {}
}
