//! [`Recording`]: the steps of one real node as a trace, with a lane for each of its peers.
//!
//! A *lane* is the line of one node in the diagram of a trace. The peers are other programs, whose
//! steps are not known. So a step is made up for each message: one in which the peer sends it, or
//! one in which it receives it.

use std::fmt;
use std::fs::File;
use std::hash::Hasher as _;
use std::io::{self, Write as _};
use std::marker::PhantomData;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use synod_machine::{
    Context, Data, Effect, Effects, Fate, Fingerprint, Input, Kinds, Machine, Mono, Needs, Never, NodeId,
    Picture, SendId, Sentence, TraceHeader, TraceInput, TraceStep, TraceWriter, View,
};

/// A recording takes no more steps when it has this many bytes.
const BYTES_MAX: usize = 16 << 20;
/// Further peers share one lane.
const LANES_MAX: usize = 12;
const IN_MEMORY: &str = "a string takes every line";

/// The trace of a [`Stepper`](crate::Stepper), which the Run page opens. It has the `Debug` texts
/// of messages and commands, so these must leave out all secrets.
pub struct Recording {
    file: File,
    machine: String,
    pictures: &'static [Picture],
    sentences: &'static [Sentence],
    /// The name of each lane. Their ids begin with [`Recording::ME`].
    lanes: Vec<String>,
    /// The steps so far. The header is written at the end, when all lanes are known.
    lines: TraceWriter<String>,
    /// The number of steps so far, which is also the number of the next one.
    steps: u64,
    /// The number of messages so far, which is also the id of the next one.
    sends: u64,
}

impl Recording {
    pub(crate) const ME: NodeId = NodeId(1);

    /// Creates the file, which is empty until [`Recording::finish`]. The node's lane is `me`.
    ///
    /// # Errors
    /// When the file cannot be created.
    pub fn create(path: &Path, machine: &str, me: &str) -> io::Result<Recording> {
        Ok(Recording {
            file: File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?,
            machine: machine.to_owned(),
            pictures: &[],
            sentences: &[],
            lanes: vec![me.to_owned()],
            lines: TraceWriter::without_header(String::new()),
            steps: 0,
            sends: 0,
        })
    }

    /// Sets the pictures and the sentences of the trace. They are about all lanes, and not only
    /// about the recorded machine.
    #[must_use]
    pub fn with_pictures(self, pictures: &'static [Picture], sentences: &'static [Sentence]) -> Recording {
        Recording { pictures, sentences, ..self }
    }

    /// Adds the lane of a known peer. The ids begin with 2.
    pub fn add_lane(&mut self, name: &str) -> NodeId {
        self.lanes.push(name.to_owned());
        NodeId(self.lanes.len() as u64)
    }

    /// The lane of a stranger, which is added at its first message.
    pub fn lane(&mut self, name: &str) -> NodeId {
        let known = |name: &str| self.lanes.iter().rposition(|lane| lane == name);
        let name = if known(name).is_none() && self.lanes.len() >= LANES_MAX { "others" } else { name };
        match known(name) {
            Some(index) => NodeId(index as u64 + 1),
            None => self.add_lane(name),
        }
    }

    /// Writes the trace.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn finish(mut self) -> io::Result<()> {
        let names: Vec<_> = (1..).map(NodeId).zip(self.lanes.iter().map(String::as_str)).collect();
        let nodes: Vec<_> = names.iter().map(|(node, _)| *node).collect();
        let header =
            TraceHeader { machine: &self.machine, nodes: &nodes, names: &names, ..Default::default() };
        let mut trace =
            TraceWriter::begin_with_pictures(String::new(), &header, self.pictures, self.sentences)
                .expect(IN_MEMORY);

        let me = &self.lanes[0];
        let remark = format!(
            "Only {me} was recorded. The other lanes show what it sent and received, at its own times. \
             Whether a message arrived there is not known."
        );
        trace.remark(&remark).expect(IN_MEMORY);
        let lines = self.lines.sink();
        if lines.len() >= BYTES_MAX {
            trace.remark(&format!("The recording ended at {} MiB.", BYTES_MAX >> 20)).expect(IN_MEMORY);
        }

        let mut fingerprint = Fingerprint::default();
        fingerprint.write(lines.as_bytes());
        trace.sink().push_str(lines);
        self.file.write_all(trace.end(self.steps, fingerprint.finish()).expect(IN_MEMORY).as_bytes())
    }

    /// Describes an input before a step consumes it; `None` if the recording is full.
    pub(crate) fn input<M: Machine<Message: Kinds>>(&mut self, now: Mono, input: &Input<M>) -> Option<Cause> {
        if self.lines.sink().len() >= BYTES_MAX {
            return None;
        }
        let mut send = None;
        if let Input::Receive { from, message } = input {
            // A trace needs the sending of each message, so the peer gets a step that sends it.
            send = Some(SendId(self.sends));
            let effects = [Effect::Send { to: Self::ME, message: message.clone(), after: None }];
            let input = TraceInput::of::<Peer<M::Message>>(&Input::Fire(Unrecorded), None);
            self.write::<Peer<M::Message>>(*from, now, &Cause { input, send: None }, &effects, None);
        }
        Some(Cause { input: TraceInput::of(input, send), send })
    }

    /// Records a step of the machine, whose input [`Recording::input`] has described as `cause`.
    pub(crate) fn step<M>(&mut self, now: Mono, cause: &Cause, machine: &M, effects: &[Effect<M>])
    where
        M: Machine<Message: Kinds>,
    {
        let first_send = self.sends;
        let mut state = View::default();
        machine.inspect(&mut state);
        self.write(Self::ME, now, cause, effects, Some(state));

        // Each message is shown to arrive at once.
        for ((to, message), number) in sends(effects).zip(first_send..) {
            let send = Some(SendId(number));
            let input = Input::<Peer<M::Message>>::Receive { from: Self::ME, message: message.clone() };
            let cause = Cause { input: TraceInput::of(&input, send), send };
            self.write::<Peer<M::Message>>(to, now, &cause, &[], None);
        }
    }

    /// Writes one step of any lane, and the delivery of the message that has caused it.
    fn write<M: Machine<Message: Kinds>>(
        &mut self,
        node: NodeId,
        time: Mono,
        Cause { input, send }: &Cause,
        effects: &[Effect<M>],
        state: Option<View>,
    ) {
        let kinds: &Vec<_> = &sends(effects).map(|(_, message)| message.kind()).collect();
        let number = self.steps;
        let first_send = SendId(self.sends);
        let step = TraceStep {
            number,
            node,
            time,
            input,
            effects,
            first_send,
            kinds,
            role: None,
            state,
            stamp: None,
        };
        self.lines.step(step).expect(IN_MEMORY);
        if let Some(send) = send {
            self.lines.fate(*send, time, &Fate::Delivered(number)).expect(IN_MEMORY);
        }
        self.steps += 1;
        self.sends += kinds.len() as u64;
    }
}

/// An input, and the message that it delivers.
pub(crate) struct Cause {
    input: TraceInput,
    send: Option<SendId>,
}

fn sends<M: Machine>(effects: &[Effect<M>]) -> impl Iterator<Item = (NodeId, &M::Message)> {
    effects.iter().filter_map(|effect| match effect {
        Effect::Send { to, message, .. } => Some((*to, message)),
        _ => None,
    })
}

/// Stands for another program in the trace. It is never stepped.
struct Peer<Message>(PhantomData<Message>);

/// The cause of a peer's message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Unrecorded;

impl fmt::Debug for Unrecorded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not recorded")
    }
}

impl<Message: Data> Machine for Peer<Message> {
    type Message = Message;
    type Timer = Unrecorded;
    type Command = Never;
    type Reply = Never;
    type Event = Never;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs::NONE;

    fn step(&mut self, _: &Context<'_>, _: Input<Self>, _: &mut Effects<'_, Self>) {}

    fn inspect(&self, _: &mut View) {}
}
