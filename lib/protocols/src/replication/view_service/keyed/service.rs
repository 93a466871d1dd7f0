//! The view service: one node that decides which servers keep the data.
//!
//! It collects the servers' heartbeats. After each one, and on each tick, it begins a new view if a
//! server has fallen silent, restarted or come back. Its answer to a heartbeat renews the server's
//! lease.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use synod_machine::{Context, Input, Mono, NodeId, Ticket};

use super::{Command, Config, Datum, Fx, Lsn, Message, Node, Record, Reply, Tick, View};

/// The view service.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Service {
    config: Config,
    view: View,
    /// The write of `view`, which is announced only once it is durable.
    written: Ticket,
    heard: BTreeMap<NodeId, LastWord>,
}

/// The last heartbeat of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct LastWord {
    /// When it arrived, by the clock of the view service.
    at: Mono,
    /// The last update in the server's log.
    last: Lsn,
}

impl Service {
    /// The view service before its start.
    pub fn new(config: Config) -> Self {
        Service { config, view: View::default(), written: Ticket(0), heard: BTreeMap::new() }
    }

    /// The current view.
    pub fn view(&self) -> &View {
        &self.view
    }

    pub(crate) fn step<K: Datum, V: Datum>(
        &mut self,
        cx: &Context<'_>,
        input: Input<Node<K, V>>,
        fx: &mut Fx<'_, K, V>,
    ) {
        match input {
            Input::Start { saved } => self.start(cx.now, saved, fx),
            Input::Fire(Tick) => {
                self.arm(fx);
                let cannot_go_on = false;
                self.review(cx.now, cannot_go_on, fx);
            }
            Input::Receive { from, message: Message::Alive { view, restarted, last, at } }
                if self.config.servers.contains(&from) =>
            {
                self.heard.insert(from, LastWord { at: cx.now, last });
                // A restarted server may have lost updates that it had passed on, so it needs a new
                // view, in which the logs are aligned again.
                let cannot_go_on = restarted && view == self.view.number && self.view.contains(from);
                self.review(cx.now, cannot_go_on, fx);
                self.announce(from, Some(at), fx);
            }
            Input::Receive { from, message: Message::Ready { view, node } }
                if view == self.view.number
                    && self.view.servers.contains(&from)
                    && self.view.joining == Some(node) =>
            {
                let mut next = self.view.clone();
                next.joining = None;
                next.servers.push(node);
                self.begin(next, fx);
            }
            Input::Receive { .. } => fx.note("view_service.ignored", 1),
            // The view service has no data, so it refers the client to a server.
            Input::Command { id, command } => {
                let server = match command {
                    Command::Read(_) => self.config.arrangement.answering(&self.view),
                    Command::Write(..) => self.view.servers.first().copied(),
                };
                fx.reply(id, Reply::NotHere(server));
            }
            Input::Durable(_) | Input::Done(_) | Input::Link { .. } => {}
        }
    }

    fn start<K: Datum, V: Datum>(&mut self, now: Mono, saved: Vec<Record<K, V>>, fx: &mut Fx<'_, K, V>) {
        // Leases may have been granted just before the restart, so all servers count as alive.
        let word = LastWord { at: now, last: Lsn::default() };
        self.heard = self.config.servers.iter().map(|server| (*server, word)).collect();
        let newest = saved.into_iter().rev().find_map(|record| match record {
            Record::View(view) => Some(view),
            _ => None,
        });
        match newest {
            Some(view) => self.view = view,
            None => self.begin(View { servers: self.config.servers.clone(), ..View::default() }, fx),
        }
        self.arm(fx);
    }

    fn arm<K: Datum, V: Datum>(&self, fx: &mut Fx<'_, K, V>) {
        fx.arm(Tick, self.config.alive_every..=self.config.alive_every);
    }

    /// Begins another view if a server fell silent or came back, or if a server of this one
    /// `cannot_go_on` in it.
    fn review<K: Datum, V: Datum>(&mut self, now: Mono, cannot_go_on: bool, fx: &mut Fx<'_, K, V>) {
        let is_alive = |node: &NodeId| {
            self.heard.get(node).is_some_and(|word| now.since(word.at) < self.config.dead_after)
        };
        let mut next = self.view.clone();

        // If all are silent they all stay, because no other server has the data.
        if next.servers.iter().any(is_alive) {
            next.servers.retain(is_alive);
        }
        if next.servers.first() != self.view.servers.first() {
            // The first server is gone, and the one with the longest log moves to the front. That
            // is usually the next in line, but the backups of an asynchronous primary can differ.
            let last = |node: &NodeId| self.heard.get(node).map(|word| word.last);
            let most = next.servers.iter().map(last).max().flatten();
            if let Some(place) = next.servers.iter().position(|node| last(node) == most) {
                next.servers[..=place].rotate_right(1);
            }
        }
        if !next.joining.as_ref().is_some_and(is_alive) {
            let has_come_back = |node: &NodeId| !next.servers.contains(node) && is_alive(node);
            next.joining = self.config.servers.iter().copied().find(has_come_back);
        }

        if next != self.view || cannot_go_on {
            self.begin(next, fx);
        }
    }

    /// Begins a view. It is sent to all servers at once, so that none waits for its next heartbeat.
    fn begin<K: Datum, V: Datum>(&mut self, view: View, fx: &mut Fx<'_, K, V>) {
        self.view = View { number: self.view.number + 1, ..view };
        fx.note("view_service.views", 1);
        self.written = fx.write(Record::View(self.view.clone()));
        fx.forget(self.written);
        for server in self.config.servers.clone() {
            self.announce(server, None, fx);
        }
    }

    /// Sends the view once it is durable. `at` is the time in the heartbeat that this answers, if
    /// any.
    fn announce<K: Datum, V: Datum>(&self, to: NodeId, at: Option<Mono>, fx: &mut Fx<'_, K, V>) {
        let view = self.view.clone();
        fx.hold(self.written, |fx| fx.send(to, Message::View { view, at }));
    }
}
