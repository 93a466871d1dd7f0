//! Golden scripts of Cristian's algorithm. Run the tests with `UPDATE_GOLDENFILES=1` to write their
//! output anew, and read what changed.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use goldenscript::ArgumentConsumer;
use synod_machine::{Machine, Never, NodeId};
use synod_protocols::time_sync::cristian::*;
use synod_protocols::time_sync::ntp::{Offset, Reading};

use crate::steered::{Outcome, Script, Stage, World, node, parse, run_all};
use crate::time_sync::times;

/// The clients with their servers, and how far their clocks are ahead.
#[derive(Default)]
struct Clocks(BTreeMap<NodeId, (Option<NodeId>, Config, Offset)>);

impl Stage for Clocks {
    type Machine = Cristian;

    const NOTES: Option<&'static [&'static str]> = Some(&["cristian.discarded", "cristian.strange answer"]);

    /// `server n1`, and `client n2 of=n1 at=13:45` with `min`, `error` and `deviation`.
    fn found(
        &mut self,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Outcome<Option<Vec<(NodeId, Cristian)>>> {
        let mut config = Config::default();
        if !matches!(name, "server" | "client") {
            return Ok(None);
        }
        let (mut server, mut ahead) = (None, Offset::ZERO);
        while let Some((key, value)) = args.next_key() {
            match key {
                "of" => server = Some(parse(value)?),
                "at" => ahead = times::ahead(times::parse(value)?),
                "min" => config.delay_min = times::duration(value)?,
                "error" => config.error_max = times::duration(value)?,
                "deviation" => config.deviation_max = times::duration(value)?,
                "attempts" => config.attempts_max = value.parse()?,
                other => return Err(format!("no such option: {other}").into()),
            }
        }
        let id = node(args)?;
        self.0.insert(id, (server, config, ahead));
        Ok(Some(vec![(id, self.again(id))]))
    }

    fn again(&mut self, node: NodeId) -> Cristian {
        match self.0[&node] {
            (Some(server), config, ahead) => Cristian::client(server, config).starting_at(ahead),
            (None, ..) => Cristian::server(),
        }
    }

    fn command(&mut self, name: &str, _: &mut ArgumentConsumer<'_>) -> Outcome<Never> {
        Err(format!("no such command: {name}").into())
    }

    fn timer(&mut self, _: &str) -> Outcome<Timer> {
        Ok(Timer::Attempt)
    }

    fn message(&self, message: &Message) -> (String, String) {
        match message {
            Message::Ask { .. } => ("ask".to_owned(), "time=?".to_owned()),
            Message::Time { time, .. } => ("time".to_owned(), format!("time= {}", times::show(*time))),
        }
    }

    fn reply(&self, reply: &<Cristian as Machine>::Reply) -> String {
        match *reply {}
    }

    fn event(&self, event: &Event) -> String {
        match event {
            Event::Rapport => "is in rapport with its server".to_owned(),
            Event::Lost => "has lost its server".to_owned(),
            Event::Set(by) => format!("sets its clock by {}", times::shift(*by)),
        }
    }

    fn status(&self, clock: &Cristian) -> String {
        let Reading { time, error, .. } = clock.reading();
        let error = error.map_or("nobody knows by how much it is off".to_owned(), |error| {
            format!("off by at most {:.3} ms", error.as_secs_f64() * 1e3)
        });
        format!("{}, {error}", times::show(time))
    }

    /// `reading 10:54:28.342 20ms min=8ms`: what an answer after that round trip tells.
    fn steer(
        _: &mut World<Self>,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
        out: &mut String,
    ) -> Outcome<bool> {
        if name != "reading" {
            return Ok(false);
        }
        let delay_min = args.take_key("min").map(times::duration).transpose()?.unwrap_or_default();
        let answer = times::parse(args.next_pos().ok_or("expected the answer")?)?;
        let round_trip = times::duration(args.next_pos().ok_or("expected a round trip")?)?;
        let read = estimate(answer, round_trip, delay_min, 0);
        writeln!(out, "{} ± {:.1} ms", times::show(read.time), read.error.as_secs_f64() * 1e3)?;
        Ok(true)
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Clocks>>("time_sync/cristian_scripts", 3);
}
