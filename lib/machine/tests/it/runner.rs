//! The runner's rules: when messages, replies and deletions leave, and which timers are armed.

use std::time::Duration;

use synod_machine::*;

/// A machine without rules of its own: each test writes the effects.
struct Puppet;

impl Machine for Puppet {
    type Message = char;
    type Timer = char;
    type Command = Never;
    type Reply = char;
    type Event = Never;
    type Write = ();
    type Job = Never;
    type Done = Never;
    const NEEDS: Needs = Needs::NONE;

    fn step(&mut self, _: &Context<'_>, _: Input<Self>, _: &mut Effects<'_, Self>) {}
    fn inspect(&self, _: &mut View) {}
}

const PEER: NodeId = NodeId(2);

/// The messages, replies and deletions among the actions.
fn departures(actions: impl IntoIterator<Item = Action<Puppet>>) -> String {
    let text = |action: Action<Puppet>| match action {
        Action::Send { message: letter, .. } | Action::Reply(_, letter) => letter.to_string(),
        Action::Forget(before) => format!("<{}", before.0),
        _ => String::new(),
    };
    actions.into_iter().map(text).collect()
}

fn act<D>(runner: &mut Runner<Puppet, D>, method: impl FnOnce(&mut Effects<'_, Puppet>)) -> String {
    let mut effects = Vec::new();
    runner.call(&mut FirstChoice, &mut effects, method);
    departures(effects.into_iter().filter_map(|effect| runner.admit(effect)))
}

// Guarantee (simulator): The core of all drivers releases no held message or reply before its write
// is durable.
#[test]
fn nothing_leaves_before_its_write_is_durable() {
    let mut runner: Runner<Puppet> = Runner::new(Ticket(4));
    let at_once = act(&mut runner, |fx| {
        let (first, second) = (fx.write(()), fx.write(()));
        fx.hold(second, |fx| fx.send(PEER, 'a'));
        fx.hold(first, |fx| fx.reply(RequestId(1), 'b'));
        fx.hold(Ticket(4), |fx| fx.send(PEER, 'c'));
        fx.forget(first);
        fx.hold(first, |fx| fx.send(PEER, 'd'));
        fx.send(PEER, 'e');
    });
    assert_eq!(at_once, "ce");
    assert_eq!(runner.held_sends().collect::<Vec<_>>(), [(SendId(0), PEER), (SendId(2), PEER)]);
    assert_eq!(departures(runner.synced(Ticket(5))), "bd");
    assert_eq!(departures(runner.synced(Ticket(6))), "a<5");
    assert_eq!(act(&mut runner, |fx| fx.forget(Ticket(6))), "<6", "no write is in progress");
}

#[test]
#[should_panic(expected = "expected a durable ticket")]
fn a_sync_of_a_write_that_was_never_made_is_refused() {
    drop(Runner::<Puppet>::new(Ticket(0)).synced(Ticket(1)));
}

#[test]
fn a_timer_has_one_deadline_until_it_is_disarmed() {
    let mut runner = Runner::new(Ticket(0));
    for (timer, seconds) in [('a', 1), ('b', 2), ('c', 3), ('a', 4)] {
        runner.arm(timer, Duration::from_secs(seconds));
    }
    assert_eq!(runner.next_timer(), Some(&('b', Duration::from_secs(2))));
    act(&mut runner, |fx| fx.disarm('b'));
    assert_eq!(runner.disarm(&'c'), Some(Duration::from_secs(3)));
    assert_eq!(runner.timers(), [('a', Duration::from_secs(4))]);
}
