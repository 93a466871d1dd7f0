//! Steps a machine on behalf of another one, whose types convert to its own and back.
//!
//! A wrapper uses this to offer a mechanism under other types, as the former types in `released`
//! do. `Outer` is the wrapper that the driver steps, and `Inner` is the machine that does the work.

use synod_machine::{Effects, Input, Machine, Never, NodeId, RequestId, Scope, Ticket};

/// Converts an input of `Outer` for `step`, and the effects of `step` back.
pub(crate) fn step_as<Inner, Outer>(
    input: Input<Outer>,
    fx: &mut Effects<'_, Outer>,
    step: impl FnOnce(Input<Inner>, &mut Effects<'_, Inner>),
) where
    Inner: Machine<Timer = Outer::Timer, Job = Never, Done = Outer::Done>,
    Outer: Machine<
            Message: From<Inner::Message> + Into<Inner::Message>,
            Write: From<Inner::Write> + Into<Inner::Write>,
            Command: Into<Inner::Command>,
            Reply: From<Inner::Reply>,
            Event: From<Inner::Event>,
        >,
{
    let input = match input {
        Input::Start { saved } => Input::Start { saved: saved.into_iter().map(Into::into).collect() },
        Input::Receive { from, message } => Input::Receive { from, message: message.into() },
        Input::Fire(timer) => Input::Fire(timer),
        Input::Command { id, command } => Input::Command { id, command: command.into() },
        Input::Durable(ticket) => Input::Durable(ticket),
        Input::Done(done) => Input::Done(done),
        Input::Link { peer, up } => Input::Link { peer, up },
    };
    fx.scope(&mut Converted, |fx| step(input, fx));
}

/// The scope that converts each effect of `Inner` to one of `Outer`, with `From`.
pub(crate) struct Converted;

impl<Inner, Outer> Scope<Inner, Outer> for Converted
where
    Inner: Machine<Timer = Outer::Timer, Job = Never>,
    Outer: Machine<
            Message: From<Inner::Message>,
            Write: From<Inner::Write>,
            Reply: From<Inner::Reply>,
            Event: From<Inner::Event>,
        >,
{
    fn message(&mut self, _: NodeId, message: Inner::Message, _: Option<Ticket>) -> Outer::Message {
        message.into()
    }

    fn timer(&mut self, timer: Inner::Timer) -> Outer::Timer {
        timer
    }

    fn write(&mut self, write: Inner::Write) -> Outer::Write {
        write.into()
    }

    fn work(&mut self, job: Never, _: &mut Effects<'_, Outer>) {
        match job {}
    }

    fn reply(&mut self, id: RequestId, reply: Inner::Reply, fx: &mut Effects<'_, Outer>) {
        fx.reply(id, reply.into());
    }

    fn event(&mut self, event: Inner::Event, fx: &mut Effects<'_, Outer>) {
        fx.emit(event.into());
    }

    fn forget(&mut self, before: Ticket, fx: &mut Effects<'_, Outer>) {
        fx.forget(before);
    }
}
