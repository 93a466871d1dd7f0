//! Snapshots: the scripts and the extreme messages of both algorithms.

use std::time::Duration;

use synod_machine::*;
use synod_protocols::snapshot::chandy_lamport::{Command, Event, Reply};
use synod_protocols::snapshot::lai_yang::{Body, Message};
use synod_protocols::snapshot::transfers::{Account, Pay, Transfer};
use synod_protocols::snapshot::{Setup, WithColours, WithMarkers, money, stable_property};

use crate::extremes::{Trial, Wire, World};
use crate::steered::{Stage, run_scripts};

/// Prints what the short texts only count: the content of reports and of global states.
#[derive(Default)]
struct InFull;

fn event_text(event: &Event<Never, Account, Transfer>) -> String {
    let Event::Completed(state) = event else { return format!("{event:?}") };
    let balances: Vec<_> = state.states().map(|(node, account)| format!("{node} {account:?}")).collect();
    let in_transit: Vec<_> =
        state.in_transit().map(|(from, to, one)| format!("{from}→{to} {}", one.amount)).collect();
    let (balances, in_transit, (kept, sent)) = (balances.join(", "), in_transit.join(", "), money(state));
    format!("completed {}: {balances}; in transit [{in_transit}]; together {}", state.id, kept + sent)
}

impl Stage<WithMarkers> for InFull {
    const NOTES: Option<&[&str]> = Some(&["snapshot.nonsense"]);

    fn reply(reply: &Reply<u64, Account, Transfer>) -> String {
        if *reply == Reply::Busy { "busy".into() } else { String::new() }
    }

    fn event(node: &WithMarkers, event: &<WithMarkers as Machine>::Event) -> String {
        match event {
            stable_property::Event::Snapshot(Event::Recorded(id)) => {
                format!("recorded {} for {id}", node.summary())
            }
            stable_property::Event::Snapshot(event) => event_text(event),
            stable_property::Event::Detected(_) => String::new(),
        }
    }
}

impl Stage<WithColours> for InFull {
    const NOTES: Option<&[&str]> = Some(&["snapshot.nonsense"]);

    fn message(message: &Message<Transfer, Account>) -> String {
        match &message.body {
            Body::Application { number, .. } => format!("{message:?}, number {number}"),
            Body::Announcement => format!("announcement colour {}", message.colour),
            Body::Report(part) => {
                format!("part {:?}, sent {:?}, received {:?}", part.state, part.sent, part.received)
            }
        }
    }

    fn reply(reply: &Reply<u64, Account, Transfer>) -> String {
        <InFull as Stage<WithMarkers>>::reply(reply)
    }

    fn event(_: &WithColours, event: &Event<Never, Account, Transfer>) -> String {
        event_text(event)
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<WithMarkers, InFull>("snapshot/scripts", 4);
    run_scripts::<WithColours, InFull>("snapshot/lai_yang_scripts", 3);
}

/// Three nodes pay each other and take snapshots in turn, until one of them has all three parts.
fn snapshots<M>(options: &str) -> Trial<M>
where
    M: Describe<Config = Setup, Command = Command<Pay>, Reply = Reply<u64, Account, Transfer>> + Clone,
    M::Message: Wire,
{
    let begin =
        |world: &mut World<M>, number: u64| _ = world.command(NodeId(1 + number % 3), Command::Snapshot);
    let mut trial = Trial::new(3, options, begin, |world, since| {
        let is_whole = |reply: &_| matches!(reply, Reply::Snapshot(state) if state.parts.len() == 3);
        world.replies.iter().any(|(at, _, _, reply)| *at > since && is_whole(reply))
    });
    let transfers = &mut trial.config.transfers;
    (transfers.tasks, transfers.logged_one_in) = (vec![20; 3], 3);
    transfers.pace = Duration::from_millis(10)..=Duration::from_millis(50);
    trial
}

crate::trials! { "snapshot/stable_property" => with_markers: snapshots::<WithMarkers>("period=1s"); }
crate::trials! { "snapshot/lai_yang" => with_colours: snapshots::<WithColours>(""); }
