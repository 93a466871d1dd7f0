//! The experiment of a development cluster: the leader crashes, a put is sent while no member
//! leads, and the visitor learns what became of it.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use synod_api::etcdserverpb::{Member, PutRequest};
use synod_client as client;
use synod_client::words::name;
use synod_server::member_api::MemberApi as _;
use synod_startup::serving::local::DOWNTIME;
use synod_web::Error;
use tokio::time::{sleep, timeout};

use super::{Cluster, in_words};
use crate::errors::of_status;
use crate::keys::read_key;
use crate::login::Visitor;

/// The longest experiment.
pub const TIME_MAX: Duration = Duration::from_secs(20);
/// The longest wait for the put and for the election. A cluster of two has no majority until its
/// leader is back.
const OUTCOME_TIME_MAX: Duration = Duration::from_secs(12);
/// The recording lasts beyond the restart, to show how the stopped member catches up.
const RECORDING_LENGTH: Duration = DOWNTIME.saturating_add(Duration::from_secs(3));
/// How often the members of this process are checked for a new leader.
const ELECTION_POLL: Duration = Duration::from_millis(1);

/// The visitor's put.
pub struct Put(PutRequest);

impl Put {
    pub fn read(body: &Value) -> Result<Put, Error> {
        let key = read_key(body["key"].as_str())?.into();
        let value =
            body["value"].as_str().ok_or_else(|| Error::bad("expected a value, which may be empty"))?;
        Ok(Put(PutRequest { key, value: value.to_owned().into(), ..PutRequest::default() }))
    }
}

/// A put that was sent.
struct Sent {
    /// The member that received it.
    through: String,
    sent: Instant,
    answered: Instant,
    /// The revision at which it was stored, or its error.
    result: Result<i64, Error>,
}

/// A new leader, with the time at which this process has noticed it.
struct Election {
    leader: String,
    term: u64,
    at: Instant,
}

/// The members of this process that have a vote.
struct LocalVoters {
    /// The one that leads in the newest term, with that term.
    leader: Option<(Member, u64)>,
    others: Vec<Member>,
}

impl Cluster {
    async fn local_voters(&self) -> LocalVoters {
        let listed = self.members.list().await;
        let backends = self.members.local.backends();
        let observers = self.members.observers();
        let has_vote = |member: &Member| !member.is_learner && !observers.contains(&member.id);

        let mut leader: Option<(Member, u64)> = None;
        let mut others = Vec::new();
        for member in listed.into_iter().filter(has_vote) {
            let backend = backends.iter().find(|backend| backend.identity().member_id == member.id);
            let Some(position) = backend.map(|backend| backend.position()) else { continue };
            let is_newest = leader.as_ref().is_none_or(|(_, term)| position.term > *term);
            if position.leader == Some(member.id) && is_newest {
                if let Some((deposed, _)) = leader {
                    others.push(deposed);
                }
                leader = Some((member, position.term));
            } else {
                others.push(member);
            }
        }
        LocalVoters { leader, others }
    }

    async fn send(&self, member: &Member, visitor: &Visitor, Put(request): Put) -> Sent {
        let mut client = client::kv(self.members.connections.to(member, &visitor.token));
        let sent = Instant::now();
        let result = match timeout(OUTCOME_TIME_MAX, client.put(request)).await {
            Ok(Ok(response)) => Ok(response.into_inner().header.map_or(0, |header| header.revision)),
            Ok(Err(status)) => Err(of_status(status)),
            Err(_) => Err(Error::new(503, "request timed out")),
        };
        Sent { through: name(member), sent, answered: Instant::now(), result }
    }

    /// Sends the visitor's put to a follower, so that it takes the same way as in the experiment.
    pub(super) async fn put(&self, visitor: &Visitor, put: Put) -> Result<Value, Error> {
        let LocalVoters { leader, others } = self.local_voters().await;
        let member = others.first().or(leader.as_ref().map(|(leader, _)| leader));
        let member = member.ok_or_else(|| Error::new(503, "no member runs at the moment"))?;
        let Sent { through, sent, answered, result } = self.send(member, visitor, put).await;
        let revision = result?;
        let took = in_words(answered - sent);
        let sentence =
            format!("Your put went to {through} and was stored at revision {revision} after {took}.");
        Ok(json!({"sentence": sentence, "revision": revision, "steps": []}))
    }

    /// Runs the experiment, and returns its story for the page.
    pub(super) async fn stop_leader(&self, visitor: &Visitor, put: Put) -> Result<Value, Error> {
        let crasher = self.crasher.as_ref().expect("only a development cluster has the route");
        let busy = || Error::new(409, "a member is stopped already, and restarts in a few seconds");
        // Only one member may be down at a time. The turn is the right to crash one.
        let turn = crasher.turn().ok_or_else(busy)?;
        let no_leader = || Error::new(409, "no member of this process leads at the moment");
        self.local_voters().await.leader.ok_or_else(no_leader)?;

        let recording = self.recorder.start(visitor, RECORDING_LENGTH, DOWNTIME).await;
        let note = |text: String| {
            if let Ok(recording) = &recording {
                recording.note(text);
            }
        };
        // The leader is looked up again, since it may have changed while the recording began.
        let LocalVoters { leader, others } = self.local_voters().await;
        let (leader, term) = leader.ok_or_else(no_leader)?;
        let stopped = name(&leader);
        {
            // A handle keeps its member's files open, so none may outlive this block.
            let mut backends = self.members.local.backends().into_iter();
            let backend = backends.find(|backend| backend.identity().member_id == leader.id);
            drop(backends);
            let backend = backend.ok_or_else(no_leader)?;
            note(format!("You stop {stopped}, the leader"));
            if !crasher.crash(leader.id, turn) {
                return Err(Error::new(503, "the cluster is shutting down"));
            }
            backend.stopped().await;
        }
        let began = Instant::now();
        self.history().stopped(leader.id, &stopped, began);
        self.has_changed.store(true, Ordering::Relaxed);

        let sending = async {
            let member = others.first()?;
            note(format!("Your put is sent to {}", name(member)));
            Some(self.send(member, visitor, put).await)
        };
        let electing = async {
            let election = timeout(OUTCOME_TIME_MAX, self.election_after(term)).await.ok()?;
            self.history().elected(&election.leader, election.term, election.at, election.at - began);
            self.has_changed.store(true, Ordering::Relaxed);
            Some(election)
        };
        let (sent, election) = tokio::join!(sending, electing);

        let mut story = tell(&stopped, began, sent.as_ref(), election.as_ref());
        match &recording {
            Ok(recording) => story["run"] = json!(recording.id()),
            Err(error) => story["not_recorded"] = json!(error.message),
        }
        Ok(story)
    }

    /// Waits until a member of this process knows the leader of a later term.
    async fn election_after(&self, term: u64) -> Election {
        let (leader, term) = loop {
            let positions = self.members.local.backends().into_iter().map(|backend| backend.position());
            let led = positions.filter_map(|position| Some((position.leader?, position.term)));
            if let Some(found) = led.filter(|(_, led_term)| *led_term > term).max_by_key(|(_, term)| *term) {
                break found;
            }
            sleep(ELECTION_POLL).await;
        };
        let at = Instant::now();
        let member = self.members.entry_of(leader).await;
        Election { leader: member.map_or_else(|_| format!("{leader:x}"), |member| name(&member)), term, at }
    }
}

impl Sent {
    /// The end of a sentence that begins with "Your put".
    fn outcome(&self) -> String {
        match &self.result {
            Ok(revision) => format!("is stored at revision {revision}"),
            Err(error) => format!("fails: {error}"),
        }
    }
}

/// One line of the experiment's story.
struct Step {
    at: Instant,
    kind: &'static str,
    text: String,
}

/// The outcome in a sentence, and the steps with their times since the crash at `began`. `put` is
/// `None` if no member was left to take it, and `election` if none was seen in time.
fn tell(stopped: &str, began: Instant, put: Option<&Sent>, election: Option<&Election>) -> Value {
    let mut steps = Vec::new();
    let mut add = |at, kind, text| steps.push(Step { at, kind, text });
    add(began, "stop", format!("{stopped}, the leader, stops without warning"));
    if let Some(put) = put {
        add(put.sent, "put", format!("Your put is sent to {}", put.through));
    }
    if let Some(Election { leader, term, at }) = election {
        // The election is noticed by polling, so a quick put can seem to overtake it.
        let at = put.filter(|put| put.result.is_ok()).map_or(*at, |put| put.answered.min(*at));
        add(at, "leader", format!("{leader} is elected, and leads term {term}"));
    }
    if let Some(put) = put {
        let kind = if put.result.is_ok() { "stored" } else { "failed" };
        add(put.answered, kind, format!("Your put {}", put.outcome()));
    }
    steps.sort_by_key(|step| step.at);

    let step = |Step { at, kind, text }| {
        let ms = (at - began).as_secs_f64() * 1000.0;
        json!({"ms": ms, "kind": kind, "text": text})
    };
    json!({
        "sentence": sentence(stopped, put, election),
        "revision": put.and_then(|put| put.result.as_ref().ok()),
        "steps": steps.into_iter().map(step).collect::<Value>(),
    })
}

fn sentence(stopped: &str, put: Option<&Sent>, election: Option<&Election>) -> String {
    let Some(Sent { sent, answered, result, .. }) = put else {
        return format!("Your put was not sent, because no member was left besides {stopped}.");
    };
    match (result, election) {
        (Ok(revision), Some(Election { leader, at, .. })) if at > sent => {
            let waited = in_words(*at.min(answered) - *sent);
            format!(
                "Your put waited {waited} for {leader} to be elected and was stored at revision {revision}."
            )
        }
        (Ok(revision), _) => format!("Your put was stored at revision {revision} without waiting."),
        (Err(error), _) if error.status == 503 => {
            let waited = in_words(*answered - *sent);
            format!("Your put had no answer after {waited} ({error}). It may still be stored.")
        }
        (Err(error), _) => format!("Your put was refused: {error}."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sentence_claims_only_what_was_seen() {
        let began = Instant::now();
        let after = |ms| began + Duration::from_millis(ms);
        let put = |result| Sent { through: "n2".into(), sent: after(5), answered: after(1300), result };
        let elected = |ms| Election { leader: "n3".into(), term: 2, at: after(ms) };
        let timed_out = Err(Error::new(503, "request timed out"));
        for (put, election, expected) in [
            (
                Some(put(Ok(7))),
                Some(elected(1205)),
                "waited 1.2 s for n3 to be elected and was stored at revision 7.",
            ),
            (Some(put(Ok(7))), Some(elected(4)), "was stored at revision 7 without waiting."),
            (
                Some(put(timed_out)),
                None,
                "had no answer after 1.3 s (request timed out). It may still be stored.",
            ),
            (Some(put(Err(Error::bad("too large")))), Some(elected(9)), "was refused: too large."),
            (None, Some(elected(5000)), "was not sent, because no member was left besides n1."),
        ] {
            assert_eq!(sentence("n1", put.as_ref(), election.as_ref()), format!("Your put {expected}"));
        }
    }
}
