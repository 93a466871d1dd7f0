//! Golden scripts of the Berkeley algorithm. Run the tests with `UPDATE_GOLDENFILES=1` to write
//! their output anew, and read what changed.

use std::collections::BTreeMap;

use goldenscript::ArgumentConsumer;
use synod_machine::{Machine, Never, NodeId};
use synod_protocols::time_sync::berkeley::*;
use synod_protocols::time_sync::ntp::Offset;

use crate::steered::{Outcome, Script, Stage, parse, run_all};
use crate::time_sync::times;

#[derive(Default)]
struct Group {
    config: Config,
    /// How far each clock is ahead at the beginning.
    ahead: BTreeMap<NodeId, Offset>,
}

impl Stage for Group {
    type Machine = Berkeley;

    const NOTES: Option<&'static [&'static str]> = Some(&["berkeley.late corrections"]);

    /// `clocks n1="3:00" n2="3:25" n3="2:50" gamma=1h`: what they show in the first round, if the
    /// first master is elected at once.
    fn found(
        &mut self,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Outcome<Option<Vec<(NodeId, Berkeley)>>> {
        if name != "clocks" {
            return Ok(None);
        }
        if let Some(gamma) = args.take_key("gamma") {
            self.config.gamma = times::duration(gamma)?;
        }
        while let Some((id, time)) = args.next_key() {
            let first_round = self.config.election_timeout * 2 + self.config.round_trip_max;
            let first_round = Offset::from_seconds(first_round.as_secs_f64());
            self.ahead.insert(parse(id)?, times::ahead(times::parse(time)?) - first_round);
        }
        self.config.members = self.ahead.keys().copied().collect();
        Ok(Some(self.config.members.clone().into_iter().map(|node| (node, self.again(node))).collect()))
    }

    fn again(&mut self, node: NodeId) -> Berkeley {
        Berkeley::new(node, self.config.clone()).starting_at(self.ahead[&node])
    }

    fn command(&mut self, name: &str, _: &mut ArgumentConsumer<'_>) -> Outcome<Never> {
        Err(format!("no such command: {name}").into())
    }

    fn timer(&mut self, text: &str) -> Outcome<Timer> {
        match text {
            "round" => Ok(Timer::Round),
            "average" => Ok(Timer::Average),
            "election" => Ok(Timer::Election),
            "elected" => Ok(Timer::Elected),
            other => Err(format!("no such timer: {other}").into()),
        }
    }

    fn message(&self, message: &Message) -> (String, String) {
        let (kind, text) = match message {
            Message::Ask { .. } => ("ask", String::new()),
            Message::Clock { time, .. } => ("clock", times::show(*time)),
            Message::Correct { by, .. } => ("correct", times::shift(*by)),
            Message::Candidate => ("candidate", String::new()),
            Message::Accept => ("accept", String::new()),
            Message::Refuse => ("refuse", String::new()),
            Message::Quit => ("quit", String::new()),
        };
        (kind.to_owned(), text)
    }

    fn reply(&self, reply: &<Berkeley as Machine>::Reply) -> String {
        match *reply {}
    }

    fn event(&self, event: &Event) -> String {
        match event {
            Event::Master => "is the master".to_owned(),
            Event::Quit => "is the master no more".to_owned(),
            Event::Set(by) => format!("sets its clock by {}", times::shift(*by)),
            Event::Corrected(by) => format!("corrects its clock by {}", times::shift(*by)),
        }
    }

    fn status(&self, clock: &Berkeley) -> String {
        format!("{} {}", times::show(clock.time()), format!("{:?}", clock.role()).to_lowercase())
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Group>>("time_sync/berkeley_scripts", 4);
}
