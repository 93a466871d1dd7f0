//! How the effects of an application become those of the snapshot algorithm around it.

use synod_machine::{Effects, Machine, NodeId, RequestId, Scope, Ticket};

use super::{Event, Recordable, Reply};

/// Passes the application's effects on, for both Chandy and Lamport's algorithm and Lai and Yang's.
/// They differ only in what they do with a message.
pub struct PassOn<F> {
    /// Turns a message of the application into one of the algorithm. It gets the receiver, the
    /// message, and the write that the message waits for, if any.
    pub wrap_message: F,
}

impl<M, Algorithm, F> Scope<M, Algorithm> for PassOn<F>
where
    M: Recordable,
    Algorithm: Machine<
            Timer = M::Timer,
            Write = M::Write,
            Job = M::Job,
            Reply = Reply<M::Reply, M::State, M::Message>,
            Event = Event<M::Event, M::State, M::Message>,
        >,
    F: FnMut(NodeId, M::Message, Option<Ticket>) -> Algorithm::Message,
{
    fn message(&mut self, to: NodeId, message: M::Message, after: Option<Ticket>) -> Algorithm::Message {
        (self.wrap_message)(to, message, after)
    }

    fn timer(&mut self, timer: M::Timer) -> M::Timer {
        timer
    }

    fn write(&mut self, write: M::Write) -> M::Write {
        write
    }

    fn work(&mut self, job: M::Job, fx: &mut Effects<'_, Algorithm>) {
        fx.work(job);
    }

    fn reply(&mut self, id: RequestId, reply: M::Reply, fx: &mut Effects<'_, Algorithm>) {
        fx.reply(id, Reply::Application(reply));
    }

    fn event(&mut self, event: M::Event, fx: &mut Effects<'_, Algorithm>) {
        fx.emit(Event::Application(event));
    }

    fn forget(&mut self, before: Ticket, fx: &mut Effects<'_, Algorithm>) {
        fx.forget(before);
    }
}
