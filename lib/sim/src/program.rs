//! [`Program`]: any machine with its worker, behind one type whose values are bytes and texts.
//!
//! A runtime for real processes is then compiled once, and not for each mechanism.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::hash::{Hash, Hasher};

use serde::de::{DeserializeOwned, SeqAccess, Visitor};
use serde::ser::SerializeTuple;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use synod_machine::{
    Choices, Context, Effect, Effects, Fingerprint, Input, Machine, Needs, Never, NodeId, Output, Runner,
    Ticket, View, Worker,
};

/// A value in the runtime's encoding, which is postcard. With postcard it has exactly the bytes of
/// that value, so a [`Program`] talks to nodes that run its machine directly, and reads their logs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Encoded(pub(crate) Vec<u8>);

impl Encoded {
    /// Encodes a value.
    pub fn of<T: Serialize>(value: &T) -> Encoded {
        Encoded(postcard::to_vec(value).expect("expected a value that postcard can encode"))
    }

    /// Decodes a value that fills the bytes.
    pub fn decode<T: DeserializeOwned>(&self) -> Option<T> {
        postcard::from_bytes_exact(&self.0).ok()
    }

    /// The bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }
}

impl From<Vec<u8>> for Encoded {
    fn from(bytes: Vec<u8>) -> Self {
        Encoded(bytes)
    }
}

impl Serialize for Encoded {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut tuple = serializer.serialize_tuple(self.0.len())?;
        self.0.iter().try_for_each(|byte| tuple.serialize_element(byte))?;
        tuple.end()
    }
}

/// It takes the rest of the input, so it must be the last field.
impl<'de> Deserialize<'de> for Encoded {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Rest;

        impl<'de> Visitor<'de> for Rest {
            type Value = Encoded;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut bytes: A) -> Result<Encoded, A::Error> {
                // Reading a byte fails only at the end of the input.
                Ok(Encoded(std::iter::from_fn(|| bytes.next_element::<u8>().ok().flatten()).collect()))
            }
        }

        deserializer.deserialize_tuple(usize::MAX, Rest)
    }
}

/// A machine whose messages, writes and commands have serde's derives.
pub trait Portable:
    Machine<
        Message: Serialize + DeserializeOwned + Send,
        Write: Serialize + DeserializeOwned,
        Command: Serialize + DeserializeOwned,
        Timer: Send,
        Reply: Send,
        Done: Send,
    > + Send
    + 'static
{
}

impl<M> Portable for M where
    M: Machine<
            Message: Serialize + DeserializeOwned + Send,
            Write: Serialize + DeserializeOwned,
            Command: Serialize + DeserializeOwned,
            Timer: Send,
            Reply: Send,
            Done: Send,
        > + Send
        + 'static
{
}

/// The encoder and the decoder of one type.
pub(crate) struct Coder<T> {
    pub encode: fn(&T) -> Encoded,
    pub decode: fn(&Encoded) -> Option<T>,
}

impl<T: Serialize + DeserializeOwned> Coder<T> {
    const DERIVED: Self = Coder { encode: Encoded::of, decode: Encoded::decode };
}

/// The encoding of a machine's messages, writes and commands. With it, the simulator checks that
/// they can leave a process, and the machine can [run live](crate::live).
pub struct Codec<M: Machine, W> {
    pub(crate) message: Coder<M::Message>,
    pub(crate) write: Coder<M::Write>,
    pub(crate) command: Coder<M::Command>,
    erase: fn(M, W, Self) -> Box<dyn Erased>,
}

impl<M: Machine, W> Codec<M, W> {
    /// The encoding that serde's derives give.
    pub fn derived() -> Self
    where
        M: Portable,
        W: Worker<M> + Send + 'static,
    {
        let erase = |machine, worker, codec| -> Box<dyn Erased> {
            let (runner, timers, done) = (Runner::new(Ticket(0)), BTreeMap::new(), VecDeque::new());
            Box::new(Typed { machine, worker, codec, runner, timers, done })
        };
        Codec { message: Coder::DERIVED, write: Coder::DERIVED, command: Coder::DERIVED, erase }
    }

    /// The program of a machine that has not started yet.
    pub fn program(self, machine: M, worker: W) -> Program {
        Program {
            members: machine.fixed_members(),
            typed: (self.erase)(machine, worker, self),
            needs: M::NEEDS,
            ticket_base: None,
            unanswered: Vec::new(),
        }
    }
}

// Derives would ask for the same of the types.
impl<T> Copy for Coder<T> {}
impl<T> Clone for Coder<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M: Machine, W> Copy for Codec<M, W> {}
impl<M: Machine, W> Clone for Codec<M, W> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M: Machine, W> fmt::Debug for Codec<M, W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Codec").finish_non_exhaustive()
    }
}

pub(crate) fn fingerprint<T: Hash + ?Sized>(value: &T) -> u64 {
    let mut fingerprint = Fingerprint::default();
    value.hash(&mut fingerprint);
    fingerprint.finish()
}

/// Any machine with its worker; see [`Codec::program`]. Its replies and events are their `Debug`
/// texts. The worker does each job at once, gets no idle time, and has no storage.
pub struct Program {
    typed: Box<dyn Erased>,
    needs: Needs,
    members: Option<BTreeSet<NodeId>>,
    /// The machine's tickets count from 1 in each process, and the driver's are this much higher.
    ticket_base: Option<u64>,
    /// The commands to which the machine replies only if it refuses them.
    pub(crate) unanswered: Vec<Encoded>,
}

/// The effects of a step, and the fingerprint that they had in the machine's own types.
pub(crate) type Stepped = (Vec<Effect<Program>>, u64);

impl Program {
    /// The needs of the machine. `Program::NEEDS` cannot state them.
    pub fn needs(&self) -> Needs {
        self.needs
    }

    /// Steps the machine, unless the input cannot be decoded. `Done` is the worker's next result,
    /// if there is one.
    pub(crate) fn try_step(
        &mut self,
        cx: &Context<'_>,
        input: Input<Program>,
        choices: &mut dyn Choices,
    ) -> Option<Stepped> {
        self.typed.step(cx, input, choices)
    }

    /// The machine's ticket for one of the driver.
    pub(crate) fn own_ticket(&self, ticket: Ticket) -> Ticket {
        Ticket(ticket.0 - self.ticket_base.unwrap_or(ticket.0))
    }

    /// Passes an effect on to the driver.
    pub(crate) fn forward<M>(&mut self, effect: Effect<Program>, fx: &mut Effects<'_, M>)
    where
        M: Machine<Message = Encoded, Timer = u64, Reply = String, Event = String, Write = Encoded>,
    {
        let base = self.ticket_base;
        let outer = |ticket: Ticket| base.map(|base| Ticket(base + ticket.0));
        match effect {
            Effect::Send { to, message, after } => match after.and_then(outer) {
                Some(ticket) => fx.hold(ticket, |fx| fx.send(to, message)),
                None => fx.send(to, message),
            },
            Effect::Reply { id, reply, after } => match after.and_then(outer) {
                Some(ticket) => fx.hold(ticket, |fx| fx.reply(id, reply)),
                None => fx.reply(id, reply),
            },
            Effect::Emit(event) => fx.emit(event),
            Effect::Arm { timer, least, most } => fx.arm(timer, least..=most),
            Effect::Disarm(timer) => fx.disarm(timer),
            Effect::Write { ticket, write } => self.ticket_base = Some(fx.write(write).0 - ticket.0),
            Effect::Forget { before } => outer(before).into_iter().for_each(|before| fx.forget(before)),
            Effect::Work(never) => match never {},
            Effect::Note { name, value } => fx.note(name, value),
        }
    }
}

impl Machine for Program {
    type Message = Encoded;
    /// The fingerprint of the machine's timer.
    type Timer = u64;
    type Command = Encoded;
    type Reply = String;
    type Event = String;
    type Write = Encoded;
    type Job = Never;
    type Done = ();
    const NEEDS: Needs = Needs::NONE;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        let input = match input {
            Input::Durable(ticket) => Input::Durable(self.own_ticket(ticket)),
            input => input,
        };
        let unanswered = match &input {
            Input::Command { id, command } if self.unanswered.contains(command) => Some(*id),
            _ => None,
        };
        let mut stepped = self.try_step(cx, input, &mut Drawn(fx, Vec::new()));
        if let (Some(id), Some((effects, _))) = (unanswered, &mut stepped)
            && !effects.iter().any(|effect| matches!(effect, Effect::Reply { id: to, .. } if *to == id))
        {
            effects.push(Effect::Reply { id, reply: "ok".to_owned(), after: None });
        }
        if stepped.is_none() {
            fx.note("inputs not understood", 1);
        }
        while let Some((effects, _)) = stepped {
            effects.into_iter().for_each(|effect| self.forward(effect, fx));
            stepped = self.try_step(cx, Input::Done(()), &mut Drawn(fx, Vec::new()));
        }
    }

    fn inspect(&self, view: &mut View) {
        self.typed.inspect(view);
    }

    fn fixed_members(&self) -> Option<BTreeSet<NodeId>> {
        self.members.clone()
    }
}

impl fmt::Debug for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Program").finish_non_exhaustive()
    }
}

/// The driver's choices, and the values that it has given.
pub(crate) struct Drawn<'a, 'b, M: Machine>(pub &'a mut Effects<'b, M>, pub Vec<u64>);

impl<M: Machine> Choices for Drawn<'_, '_, M> {
    fn choose(&mut self, label: &'static str, options: u32) -> u32 {
        let choice = self.0.choose(label, options);
        self.1.push(choice.into());
        choice
    }

    fn entropy(&mut self) -> u64 {
        let entropy = self.0.entropy();
        self.1.push(entropy);
        entropy
    }
}

trait Erased: Send {
    fn step(&mut self, cx: &Context<'_>, input: Input<Program>, choices: &mut dyn Choices)
    -> Option<Stepped>;
    fn inspect(&self, view: &mut View);
}

struct Typed<M: Machine, W> {
    machine: M,
    worker: W,
    codec: Codec<M, W>,
    /// It only collects the effects, and numbers the writes.
    runner: Runner<M>,
    timers: BTreeMap<u64, M::Timer>,
    done: VecDeque<M::Done>,
}

impl<M: Machine, W: Worker<M>> Erased for Typed<M, W>
where
    Self: Send,
{
    fn step(
        &mut self,
        cx: &Context<'_>,
        input: Input<Program>,
        choices: &mut dyn Choices,
    ) -> Option<Stepped> {
        let Typed { machine, worker, codec, runner, timers, done } = self;
        let input = match input {
            Input::Start { saved: encoded } => {
                let mut saved = Vec::new();
                for write in &encoded {
                    saved.push(
                        (codec.write.decode)(write).expect("expected a log that this machine has written"),
                    );
                }
                Input::Start { saved }
            }
            Input::Receive { from, message } => {
                Input::Receive { from, message: (codec.message.decode)(&message)? }
            }
            Input::Fire(timer) => Input::Fire(timers.remove(&timer)?),
            Input::Command { id, command } => {
                Input::Command { id, command: (codec.command.decode)(&command)? }
            }
            Input::Durable(ticket) => Input::Durable(ticket),
            Input::Done(()) => Input::Done(done.pop_front()?),
            Input::Link { peer, up } => Input::Link { peer, up },
        };
        let (mut typed, mut effects, mut output) = (Vec::new(), Vec::new(), Output::default());
        runner.call(choices, &mut typed, |fx| machine.step(cx, input, fx));
        let hash = fingerprint(&typed);
        for effect in typed {
            effects.push(match effect {
                Effect::Send { to, message, after } => {
                    Effect::Send { to, message: (codec.message.encode)(&message), after }
                }
                Effect::Reply { id, reply, after } => {
                    Effect::Reply { id, reply: format!("{reply:?}"), after }
                }
                Effect::Emit(event) => Effect::Emit(format!("{event:?}")),
                Effect::Arm { timer, least, most } => {
                    let name = fingerprint(&timer);
                    timers.insert(name, timer);
                    Effect::Arm { timer: name, least, most }
                }
                Effect::Disarm(timer) => {
                    let name = fingerprint(&timer);
                    timers.remove(&name);
                    Effect::Disarm(name)
                }
                Effect::Write { ticket, write } => {
                    Effect::Write { ticket, write: (codec.write.encode)(&write) }
                }
                Effect::Forget { before } => Effect::Forget { before },
                Effect::Work(job) => {
                    worker.work(cx.now, job, &mut output);
                    continue;
                }
                Effect::Note { name, value } => Effect::Note { name, value },
            });
        }
        done.extend(output.done);
        for (id, reply) in output.replies {
            effects.push(Effect::Reply { id, reply: format!("{reply:?}"), after: None });
        }
        Some((effects, hash))
    }

    fn inspect(&self, view: &mut View) {
        self.machine.inspect(view);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_encoded_value_has_the_bytes_of_the_value() {
        let value = (7_u64, "text".to_owned(), vec![0_u8, 255]);
        let encoded = Encoded::of(&value);
        assert_eq!(Encoded::of(&encoded), encoded);
        assert_eq!(encoded.decode::<Encoded>(), Some(encoded.clone()));
        assert_eq!(encoded.decode(), Some(value));
        assert_eq!(encoded.decode::<u64>(), None);
    }
}
