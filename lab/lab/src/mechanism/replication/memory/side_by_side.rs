//! [`SideBySide`]: replicas of several stores in one node, which get the same operations at the
//! same moment. So one run compares the levels.

use std::collections::VecDeque;
use std::fmt;

use synod_machine::{
    Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, RequestId, Scope, Sentence, Ticket, View,
};
use synod_protocols::replication::shared_memory::{self as memory, Command, Config, Level, Replica, Reply};

/// The operations that a client keeps for a store that has not answered the one before. It issues
/// no more than that.
pub(super) const BACKLOG_MAX: usize = 4;

/// A node of all stores.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SideBySide {
    stores: Vec<Store>,
}

/// A replica, and the operations that its client has yet to send. A client has one operation at a
/// time.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Store {
    replica: Replica,
    backlog: VecDeque<(RequestId, Command)>,
    is_busy: bool,
}

/// A message of one of the stores.
#[derive(Clone, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub struct Message {
    /// The store; `None` if there is only one.
    store: Option<Level>,
    pub(super) message: memory::Message,
}

/// A timer of one of the stores.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timer {
    store: Option<Level>,
    timer: memory::Timer,
}

/// The answer of the stores of these levels to an operation.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Answer {
    /// The levels; empty if there is only one store.
    stores: Vec<Level>,
    /// Whether the message or the timer that led to it names the store already.
    is_evident: bool,
    pub(super) reply: Reply,
}

impl SideBySide {
    /// The node `me` of `nodes`, with a replica of each configuration.
    pub fn new(me: NodeId, nodes: u64, configs: &[Config]) -> Self {
        let store = |config: &Config| Store {
            replica: Replica::new(me, (1..=nodes).map(NodeId), config.clone()),
            backlog: VecDeque::new(),
            is_busy: false,
        };
        SideBySide { stores: configs.iter().map(store).collect() }
    }

    /// The replica of a level.
    pub fn replica(&self, level: Level) -> Option<&Replica> {
        self.stores.iter().map(|store| &store.replica).find(|replica| replica.level() == level)
    }

    fn index(&self, store: Option<Level>) -> Option<usize> {
        match store {
            None => (!self.stores.is_empty()).then_some(0),
            Some(level) => self.stores.iter().position(|store| store.replica.level() == level),
        }
    }
}

impl Answer {
    /// Whether the store of that level gives it.
    pub(super) fn is_from(&self, level: Level) -> bool {
        self.stores.is_empty() || self.stores.contains(&level)
    }
}

impl Store {
    fn step(
        &mut self,
        cx: &Context<'_>,
        input: Input<Replica>,
        part: &mut Part<'_>,
        fx: &mut Effects<'_, SideBySide>,
    ) {
        part.is_answered = false;
        fx.scope(part, |fx| self.replica.step(cx, input, fx));
        self.is_busy &= !part.is_answered;
        while !self.is_busy
            && let Some((id, command)) = self.backlog.pop_front()
        {
            part.is_answered = false;
            fx.scope(part, |fx| self.replica.step(cx, Input::Command { id, command }, fx));
            self.is_busy = !part.is_answered;
        }
    }
}

/// The effects of one replica as those of its node.
struct Part<'a> {
    store: Option<Level>,
    is_evident: bool,
    is_answered: bool,
    answers: &'a mut Vec<(RequestId, Answer)>,
}

impl Scope<Replica, SideBySide> for Part<'_> {
    fn message(&mut self, _: NodeId, message: memory::Message, _: Option<Ticket>) -> Message {
        Message { store: self.store, message }
    }

    fn timer(&mut self, timer: memory::Timer) -> Timer {
        Timer { store: self.store, timer }
    }

    fn write(&mut self, write: Never) -> Never {
        write
    }

    fn work(&mut self, job: Never, _: &mut Effects<'_, SideBySide>) {
        match job {}
    }

    /// Answers are kept until all stores have made their step, and equal ones are merged.
    fn reply(&mut self, id: RequestId, reply: Reply, _: &mut Effects<'_, SideBySide>) {
        self.is_answered = true;
        let is_evident = self.is_evident;
        let Some(level) = self.store else {
            return self.answers.push((id, Answer { stores: Vec::new(), is_evident, reply }));
        };
        // After the store's own last answer, so that its answers keep their order.
        let last = self.answers.iter().rposition(|(_, answer)| answer.stores.contains(&level));
        let mut later = self.answers[last.map_or(0, |index| index + 1)..].iter_mut();
        match later.find(|(other, answer)| *other == id && answer.reply == reply) {
            Some((_, answer)) => answer.stores.push(level),
            None => self.answers.push((id, Answer { stores: vec![level], is_evident, reply })),
        }
    }

    fn event(&mut self, event: Never, _: &mut Effects<'_, SideBySide>) {
        match event {}
    }

    fn forget(&mut self, _: Ticket, _: &mut Effects<'_, SideBySide>) {}
}

impl Machine for SideBySide {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Answer;
    type Event = Never;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Replica::NEEDS;
    const PICTURES: &'static [Picture] = Replica::PICTURES;
    const SENTENCES: &'static [Sentence] = Replica::SENTENCES;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        let is_alone = self.stores.len() == 1;
        let is_evident = matches!(input, Input::Receive { .. } | Input::Fire(_));
        let mut answers = Vec::new();
        let mut step = |store: &mut Store, input| {
            let label = (!is_alone).then_some(store.replica.level());
            let mut part = Part { store: label, is_evident, is_answered: false, answers: &mut answers };
            store.step(cx, input, &mut part, fx);
        };
        match input {
            Input::Start { .. } => {
                self.stores.iter_mut().for_each(|store| step(store, Input::Start { saved: Vec::new() }));
            }
            Input::Command { id, command } => {
                for store in &mut self.stores {
                    if !store.is_busy {
                        store.is_busy = true;
                        step(store, Input::Command { id, command });
                    } else if store.backlog.len() < BACKLOG_MAX {
                        store.backlog.push_back((id, command));
                    }
                }
            }
            Input::Receive { from, message: Message { store, message } } => {
                if let Some(index) = self.index(store) {
                    step(&mut self.stores[index], Input::Receive { from, message });
                }
            }
            Input::Fire(Timer { store, timer }) => {
                if let Some(index) = self.index(store) {
                    step(&mut self.stores[index], Input::Fire(timer));
                }
            }
            Input::Durable(_) | Input::Link { .. } => {}
            Input::Done(never) => match never {},
        }
        answers.into_iter().for_each(|(id, answer)| fx.reply(id, answer));
    }

    fn inspect(&self, view: &mut View) {
        if let [only] = &self.stores[..] {
            return only.replica.inspect(view);
        }
        let (mut copies, mut awaited) = (Vec::new(), Vec::new());
        for Store { replica, .. } in &self.stores {
            let mut own = View::default();
            replica.inspect(&mut own);
            awaited.extend(own.awaited());
            copies.extend(
                own.entries
                    .iter()
                    .filter(|(name, pairs)| name == "_copies" && pairs != "none")
                    .map(|(_, pairs)| pairs.clone()),
            );
            view.scope(replica.level().name(), |view| view.entries.extend(own.listed().cloned()));
        }
        view.text("_copies", copies.join("; "));
        view.waits_for(awaited);
    }
}

synod_machine::words! {
    Message {
        Self { store: Some(level), message } => "{message:?}, {level}";
        Self { message, .. } => "{message:?}";
    }
    Timer { Self { store: Some(level), timer } => "{timer:?}, {level}"; Self { timer, .. } => "{timer:?}"; }
}

impl fmt::Debug for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.reply.fmt(f)?;
        match self.stores.len() {
            0 => Ok(()),
            _ if self.is_evident => Ok(()),
            count if count == Level::ALL.len() => f.write_str(" by all"),
            _ => {
                let levels: Vec<_> = self.stores.iter().map(|level| level.name()).collect();
                write!(f, " ({})", levels.join(", "))
            }
        }
    }
}
