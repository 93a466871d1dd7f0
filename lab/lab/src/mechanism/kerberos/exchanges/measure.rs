//! Measures the messages of an access, and how services react to clock skew and copied
//! authenticators.

use synod_protocols::kerberos::exchanges::*;
use synod_sim::Plan;

use super::ensemble::{FIRST_CLIENT, Parties, Workload};
use crate::entry::*;
use crate::mechanism::shorthand::*;

pub(super) const MESSAGES: Experiment = Experiment {
    name: "kerberos-messages",
    sentence: "The messages that a new client needs for its accesses to one service, counted in the simulator.",
    parameters: parameters![
        /// Accesses, one after the other.
        integer("accesses", 1, 1..=1_000),
        /// Whether the service authenticates itself, too.
        switch("mutual", true),
    ],
    runs: 3,
    rows: &[row(
        &[ANY],
        &[exact("messages", "RFC 4120, sections 3.1 to 3.3", |settings| {
            let mutual = settings.switch("mutual");
            (cost::first_access(mutual) + (settings.integer("accesses") - 1) * cost::access(mutual)) as f64
        })],
    )],
    run: count_messages,
};

fn count_messages(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let (accesses, mutual) = (trial.settings.integer("accesses"), trial.settings.switch("mutual"));
    let results = trial.collect(|run, _| {
        let parties = Parties::new(trial.settings, FIRST_CLIENT, Workload::Counted { accesses, mutual });
        simulate_clean(Plan::calm(trial.seed_of(run), FIRST_CLIENT), parties)
    });
    let mut packets = Sample::default();
    for run in results {
        let run = run?;
        let found = run.exercised.count(if mutual { "client.authenticated" } else { "client.sent" });
        if found != accesses {
            return Err(format!("expected {accesses} accesses, found {found}"));
        }
        packets.add(run.exercised.count("kerberos.packets") as f64);
    }
    Ok(vec![packets.mean_as("messages")])
}

pub(super) const VERDICTS: Experiment = Experiment {
    name: "kerberos-verdict",
    sentence: "A service's answer to an authenticator from a wrong clock, and to a copy of it: 0 if it accepts, otherwise the error's number. Only the service's checks run, without a network.",
    parameters: parameters![
        /// How far the client's clock is ahead or behind.
        duration("offset", ms(0), ms(0)..=secs(86_400)),
        /// How far clocks may be apart.
        duration("skew", SKEW, secs(1)..=secs(86_400)),
        /// Whether the service remembers authenticators.
        word("cache", &["memory", "none"]),
    ],
    runs: 1,
    rows: &[
        row(&[], &[first(0.0), REPEAT]),
        row(&[("offset", "300s")], &[first(0.0), REPEAT]),
        row(&[("offset", "300.000001s")], &[SKEWED]),
        row(&[("offset", "301s")], &[SKEWED]),
        row(&[("cache", "none")], &[first(0.0), copy(0.0)]),
    ],
    run: judge,
};

const REPEAT: Expected = copy(ErrorCode::Repeat.number() as f64);
const SKEWED: Expected = first(ErrorCode::Skew.number() as f64);

const fn first(code: f64) -> Expected {
    Expected::is("verdict", code, Tolerance::Exact, "RFC 4120, sections 3.2.3 and 7.5.9")
}

const fn copy(code: f64) -> Expected {
    Expected { figure: "verdict on a copy", ..first(code) }
}

fn judge(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let (client, session) = (Principal(7), Key::Session(1));
    let noon = Stamp(43_200_000_000 + 86_400_000_000);
    let offset = settings.duration("offset");
    let ahead = noon.plus(offset);
    let verdicts = |time: Stamp, now: Stamp| {
        let mut acceptor = Acceptor::new(Principal(1));
        acceptor.skew = settings.duration("skew");
        if settings.word("cache") == "none" {
            acceptor.cache = ReplayCache::None;
        }
        let end = noon.plus(secs(864_000));
        let ticket = Ticket { client, server: acceptor.me, session, start: noon, end };
        let ticket = Sealed::seal(acceptor.key(), Usage::Ticket, ticket);
        let authenticator = Authenticator { client, time, request: None };
        let authenticator = Sealed::seal(session, Usage::ApAuthenticator, authenticator);
        [(); 2].map(|()| {
            let accepted = acceptor.accept(now, &ticket, &authenticator, Usage::ApAuthenticator);
            accepted.map_or_else(ErrorCode::number, |_| 0)
        })
    };
    // A fast and a slow clock must give the same verdict.
    let (fast, slow) = (verdicts(ahead, noon), verdicts(noon, ahead));
    if fast != slow {
        return Err(format!("expected the same for a fast and a slow clock, found {fast:?} and {slow:?}"));
    }
    Ok(vec![
        Measured::exact("verdict", f64::from(fast[0])),
        Measured::exact("verdict on a copy", f64::from(fast[1])),
    ])
}
