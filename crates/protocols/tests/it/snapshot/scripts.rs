//! Golden scripts: money that moves, snapshots steered by hand. Run the tests with
//! `UPDATE_GOLDENFILES=1` to write their output anew, and read what changed.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::time::Duration;

use goldenscript::ArgumentConsumer;
use synod_machine::*;
use synod_protocols::snapshot::chandy_lamport::*;
use synod_protocols::snapshot::lai_yang::{self, Body, LaiYang};
use synod_protocols::snapshot::transfers::{Account, Config, Pay, Transfer, Transfers};

use crate::steered::{Outcome, Script, Stage, node, parse, run_all};

/// A mechanism that takes snapshots of transfers.
pub trait Snapshots:
    Machine<
        Command = Command<Pay>,
        Reply = Reply<u64, Account, Transfer>,
        Event = Event<Never, Account, Transfer>,
    > + Sized
{
    fn start(me: NodeId, topology: Topology, application: Transfers) -> Self;
    fn balance(&self) -> u64;
    /// What it recorded in a step, if that is still its balance after it.
    fn recorded(&self) -> Option<u64>;
    /// A message: its kind, and what it says.
    fn read(message: &Self::Message) -> (&'static str, String);
}

impl Snapshots for ChandyLamport<Transfers> {
    fn start(me: NodeId, topology: Topology, application: Transfers) -> Self {
        ChandyLamport::new(me, topology, application)
    }

    fn balance(&self) -> u64 {
        self.application().balance()
    }

    fn recorded(&self) -> Option<u64> {
        Some(self.balance())
    }

    fn read(message: &Message<Transfer, Account>) -> (&'static str, String) {
        match message {
            Message::Application(transfer) => ("money", transfer.amount.to_string()),
            Message::Marker(id) => ("marker", id.to_string()),
            Message::Part { part, .. } => {
                let channels = part.channels.iter().map(|(from, transfers)| {
                    format!("from {from} [{}]", list(transfers.iter().map(|transfer| transfer.amount)))
                });
                let channels: Vec<String> = channels.collect();
                ("part", format!("{} and {}", part.state.balance, channels.join(", ")))
            }
        }
    }
}

impl Snapshots for LaiYang<Transfers> {
    /// The first node is the collector.
    fn start(me: NodeId, topology: Topology, application: Transfers) -> Self {
        let collector = *topology.members.first().expect("this node at least");
        LaiYang::new(me, topology, collector, application)
    }

    fn balance(&self) -> u64 {
        self.application().balance()
    }

    /// It may have recorded because of money that it got in the same step: the report says.
    fn recorded(&self) -> Option<u64> {
        None
    }

    fn read(message: &lai_yang::Message<Transfer, Account>) -> (&'static str, String) {
        let colour = message.colour;
        match &message.body {
            Body::Application { number, message } => {
                ("money", format!("{} (#{number}, colour {colour})", message.amount))
            }
            Body::Announcement => ("announcement", format!("colour {colour}")),
            Body::Report(report) => {
                let sent = report.sent.iter().map(|(to, sent)| {
                    let amounts =
                        sent.iter().map(|(number, transfer)| format!("#{number} {}", transfer.amount));
                    format!("; sent to {to} [{}]", list(amounts))
                });
                let received = report.received.iter().map(|(from, numbers)| {
                    format!(
                        "; received from {from} [{}]",
                        list(numbers.iter().map(|number| format!("#{number}")))
                    )
                });
                let history: String = sent.chain(received).collect();
                ("report", format!("{}{history}", report.state.balance))
            }
        }
    }
}

fn list(items: impl Iterator<Item = impl ToString>) -> String {
    items.map(|item| item.to_string()).collect::<Vec<_>>().join(" ")
}

/// What each node has at the beginning.
struct Bank<M>(BTreeMap<NodeId, u64>, PhantomData<M>);

impl<M> Default for Bank<M> {
    fn default() -> Self {
        Bank(BTreeMap::new(), PhantomData)
    }
}

impl<M: Snapshots> Stage for Bank<M> {
    type Machine = M;

    const NOTES: Option<&'static [&'static str]> = Some(&["snapshot.nonsense"]);

    /// `nodes n1=100 n2=100`
    fn found(
        &mut self,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Outcome<Option<Vec<(NodeId, Self::Machine)>>> {
        if name != "nodes" {
            return Ok(None);
        }
        while let Some((id, balance)) = args.next_key() {
            self.0.insert(parse(id)?, balance.parse()?);
        }
        let nodes: Vec<NodeId> = self.0.keys().copied().collect();
        Ok(Some(nodes.into_iter().map(|node| (node, self.again(node))).collect()))
    }

    fn again(&mut self, node: NodeId) -> Self::Machine {
        let topology = Topology::complete(node, self.0.keys().copied());
        let peers = topology.outgoing.iter().copied().collect();
        let pace = Duration::ZERO..=Duration::ZERO;
        let config = Config { peers, balance: self.0[&node], tasks: Vec::new(), pace, logged_one_in: 0 };
        M::start(node, topology, Transfers::new(config))
    }

    /// `pay n1 n2 40 logged`, `snapshot n1`, `join n3 n1 1`.
    fn command(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Command<Pay>> {
        match name {
            "pay" => {
                let to = node(args)?;
                let amount = args.next_pos().ok_or("expected an amount")?.parse()?;
                let logged = args.next_pos() == Some("logged");
                Ok(Command::Application(Pay { to, amount, logged }))
            }
            "snapshot" => Ok(Command::Snapshot),
            "join" => {
                let collector = node(args)?;
                let sequence = args.next_pos().ok_or("expected a number")?.parse()?;
                Ok(Command::Join(SnapshotId { collector, sequence }))
            }
            other => Err(format!("no such command: {other}").into()),
        }
    }

    fn timer(&mut self, text: &str) -> Outcome<<Self::Machine as Machine>::Timer> {
        Err(format!("no such timer: {text}").into())
    }

    fn message(&self, message: &M::Message) -> (String, String) {
        let (kind, text) = M::read(message);
        (kind.to_owned(), text)
    }

    fn reply(&self, reply: &<Self::Machine as Machine>::Reply) -> String {
        if matches!(reply, Reply::Busy) { "busy".to_owned() } else { String::new() }
    }

    fn event(&self, event: &<Self::Machine as Machine>::Event) -> String {
        match event {
            Event::Completed(state) => format!("completes {}: {}", state.id, whole(state)),
            _ => String::new(),
        }
    }

    fn event_of(&self, bank: &Self::Machine, event: &<Self::Machine as Machine>::Event) -> String {
        match event {
            Event::Recorded(id) => match bank.recorded() {
                Some(balance) => format!("records {balance} for {id}"),
                None => format!("records for {id}"),
            },
            other => self.event(other),
        }
    }

    fn status(&self, bank: &Self::Machine) -> String {
        bank.balance().to_string()
    }
}

fn whole(state: &GlobalState<Account, Transfer>) -> String {
    let balances: Vec<String> =
        state.states().map(|(id, account)| format!("{id} {}", account.balance)).collect();
    let under_way: Vec<String> =
        state.in_transit().map(|(from, to, transfer)| format!("{from}→{to} {}", transfer.amount)).collect();
    let sum = state.states().map(|(_, a)| a.balance).sum::<u64>()
        + state.in_transit().map(|(_, _, t)| t.amount).sum::<u64>();
    format!("{}; under way [{}]; together {sum}", balances.join(", "), under_way.join(", "))
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Bank<ChandyLamport<Transfers>>>>("snapshot/scripts", 4);
    run_all::<Script<Bank<LaiYang<Transfers>>>>("snapshot/lai_yang_scripts", 3);
}
