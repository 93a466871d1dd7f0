//! `synod shard away`, `back` and `unpin`: they tell the planner what an operator intends, and
//! leave the map as it is.

use std::time::Duration;

use synod_api::shards::{Absence, IntendRequest, IntentList};
use synod_cli_support::Failure;
use synod_cli_support::go_syntax::duration;
use synod_client::json::Object;
use synod_client::survey::Survey;
use synod_client::words::{self, listed, verb};
use synod_database::shard_map::AWAY_SECONDS_MAX;

use crate::commands::stopping::{Roll, Verdict};
use crate::format::{Answer, Format, Printer};

/// Some members, or those of a zone.
#[derive(Debug, clap::Args)]
#[group(required = true)]
pub struct Members {
    /// The members, by name or ID
    #[arg(value_name = "MEMBER", value_delimiter = ',')]
    members: Vec<String>,
    /// All members of this zone
    #[arg(long, value_name = "NAME")]
    zone: Option<String>,
}

impl Members {
    /// Whether [`Members::find`] needs a survey that has the zones.
    pub fn has_zone(&self) -> bool {
        self.zone.is_some()
    }

    /// The ids of the named members, and of those in the zone.
    pub fn find(&self, survey: &Survey) -> Result<Vec<u64>, Failure> {
        let mut ids = self.members.iter().map(|name| survey.find(name)).collect::<Result<Vec<_>, _>>()?;
        let Some(zone) = &self.zone else { return Ok(ids) };
        let with_zone =
            || survey.peers.iter().map(|peer| peer.member.id).filter(|id| !survey.zone(*id).is_empty());
        if with_zone().all(|id| survey.zone(id) != zone) {
            return Err(Failure::usage(format!(
                "there is no zone {zone:?}: expected one that `synod shard list` shows"
            )));
        }
        ids.extend(with_zone().filter(|id| survey.zone(*id) == zone));
        Ok(ids)
    }
}

pub fn parse_absence(text: &str) -> Result<Duration, String> {
    let time = duration::parse(text)?;
    if !(1..=AWAY_SECONDS_MAX).contains(&time.as_secs()) {
        return Err(format!("expected a time from 1s to {}h, such as 30m", AWAY_SECONDS_MAX / 3_600));
    }
    Ok(time)
}

/// A change of the intents, with the sentences that say what it means. An empty request changes
/// nothing.
#[derive(Debug, Default)]
pub struct Announcement {
    pub request: IntendRequest,
    pub text: String,
    /// For an absence, whether the cluster can do without the members already.
    may_stop: Option<bool>,
}

impl Announcement {
    /// Announces that members may be down for `time`. It warns if, by the members' condition in
    /// `roll`, the cluster cannot do without them yet.
    pub fn away(roll: &Roll, ids: &[u64], time: Duration) -> Announcement {
        let mut announcement = Announcement::default();
        let is_divided = roll.survey.map.divided;
        if is_divided {
            let names = roll.survey.names(ids);
            announcement.text = format!(
                "{} may be away for {}, and {} not replaced until then.",
                listed(&names),
                words::time(time.as_secs()),
                verb(names.len(), "is", "are")
            );
            let away = absences(ids, time.as_secs());
            announcement.request.added = Some(IntentList { away, ..IntentList::default() });
        } else {
            announcement.text += "The keyspace is whole, so no absence makes the cluster copy anything.";
        }

        let verdict = Verdict::on_stop(roll, ids);
        announcement.may_stop = Some(verdict.is_yes());
        if !verdict.is_yes() {
            announcement.text += &format!("\nWarning: {}", verdict.reason());
            if is_divided {
                announcement.text += " The cluster now moves votes and replicas to other members if it can. \
                                      `synod member ok-to-stop` says whether that has helped.";
            }
        }
        announcement
    }

    /// Ends the absence of members, and their leaving.
    pub fn back(survey: &Survey, ids: &[u64]) -> Announcement {
        let names = survey.names(ids);
        let text =
            format!("{} {} now neither away nor leaving.", listed(&names), verb(names.len(), "is", "are"));
        Announcement::ending(
            IntentList { leaving: ids.to_vec(), away: absences(ids, 0), ..IntentList::default() },
            text,
        )
    }

    /// Unpins the shards at these positions of the map, and their first keys. An empty `ranks`
    /// stands for all shards.
    pub fn unpin(survey: &Survey, ranks: &[usize]) -> Announcement {
        let IntentList { boundaries, pinned, .. } = &survey.intents;
        let shards = &survey.map.shards;
        let is_named = |rank: &usize| ranks.is_empty() || ranks.contains(rank);
        // The intents name a shard, and the boundary before it, by its first key.
        let has_pin = |rank: &usize| {
            let start = &shards[*rank].start;
            boundaries.contains(start) || pinned.contains(start)
        };
        let ranks = Vec::from_iter((0..shards.len()).filter(is_named).filter(has_pin));
        if ranks.is_empty() {
            return Announcement { text: "There is nothing to unpin.".to_owned(), ..Announcement::default() };
        }
        let starts = Vec::from_iter(ranks.iter().map(|rank| shards[*rank].start.clone()));
        let text = format!("The planner may change {} again.", words::shards(&ranks));
        Announcement::ending(
            IntentList { boundaries: starts.clone(), pinned: starts, ..IntentList::default() },
            text,
        )
    }

    /// An announcement that removes these intents.
    fn ending(intents: IntentList, text: String) -> Announcement {
        let request = IntendRequest { removed: Some(intents), ..IntendRequest::default() };
        Announcement { request, text, may_stop: None }
    }
}

impl Answer for Announcement {
    fn write(&self, out: &mut Printer<'_>) -> Result<(), Failure> {
        if out.format != Format::Json {
            return out.line(&self.text);
        }
        let document = Object::new().text("schema", "synod.intent/1").text("text", &self.text);
        out.line(document.object("ok_to_stop", self.may_stop.map(|it| it.to_string())).finish())
    }
}

fn absences(ids: &[u64], seconds: u64) -> Vec<Absence> {
    ids.iter().map(|id| Absence { member_id: *id, seconds }).collect()
}
