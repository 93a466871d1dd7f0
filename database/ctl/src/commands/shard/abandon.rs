//! `synod shard abandon`: gives up a shard that no running member holds.
//!
//! The shard's range begins again without keys, at members that this module chooses. A shard's
//! *rank* is its position in the map, from 0; users count from 1.

use std::collections::BTreeMap;

use synod_api::shards::AbandonRequest;
use synod_cli_support::Failure;
use synod_client::json::Object;
use synod_client::survey::Survey;
use synod_client::words::{self, listed};
use synod_database::shard_map::placement::{Load, NodeId, place};

use crate::format::{Answer, Format, Printer};

const CONSEQUENCES: &str = "\
This cannot be undone, even if one of its members returns. Watches of these keys are cancelled, and \
the history of all keys is compacted.";

/// The order to give up a shard.
#[derive(Debug)]
pub struct Abandonment<'s> {
    survey: &'s Survey,
    pub request: AbandonRequest,
}

impl<'s> Abandonment<'s> {
    /// Chooses the members for the empty shard. It refuses a shard that some running member holds.
    pub fn new(survey: &'s Survey, rank: usize) -> Result<Self, Failure> {
        if !survey.is_lost(rank) {
            return Err(Failure::refused(format!(
                "shard {} is not lost: a running member holds it, as `synod shard list` shows. To replace its \
                 other replicas, run `synod shard rebalance`",
                rank + 1
            )));
        }

        let running = survey.peers.iter().filter(|peer| peer.answer.is_ok() && !peer.member.is_learner);
        // The members that can take the shard. Those that are leaving or away are left out if
        // enough others remain.
        let mut able = Vec::from_iter(running.map(|peer| peer.member.id));
        let stays = |id: &u64| !survey.intents.leaving.contains(id) && survey.away_seconds(*id).is_none();
        if able.iter().filter(|id| stays(id)).count() >= survey.map.copies as usize {
            able.retain(stays);
        }
        let zones: BTreeMap<NodeId, String> =
            able.into_iter().map(|id| (NodeId(id), survey.zone(id).to_owned())).collect();

        // All shards are placed together, so that the members' other shards count. Only the result
        // for the lost one is used.
        let load = |other: usize| {
            // The lost shard is placed as if it had no holders.
            let holders: &[u64] = if other == rank { &[] } else { &survey.map.shards[other].target };
            let bytes = survey.figures(other).unwrap_or_default().bytes;
            Load::new(bytes, 0, holders.iter().copied().map(NodeId).collect())
        };
        let loads: Vec<Load> = (0..survey.map.shards.len()).map(load).collect();
        let targets = place(&loads, &zones, survey.map.copies as usize, None);
        let replicas = targets[rank].iter().map(|id| id.0).collect();
        // With `after`, the cluster refuses the order if another plan has come first.
        Ok(Abandonment {
            survey,
            request: AbandonRequest { after: survey.map.planned, rank: rank as u32, replicas },
        })
    }

    pub fn text(&self) -> String {
        let survey = self.survey;
        let rank = self.request.rank as usize;
        format!(
            "All keys of shard {}, {}, will be given up. {} held it. It begins again without keys, on {}.\n{CONSEQUENCES}",
            rank + 1,
            words::range(&survey.range(rank)),
            listed(&survey.names(&survey.map.shards[rank].replicas)),
            listed(&survey.names(&self.request.replicas)),
        )
    }
}

impl Answer for Abandonment<'_> {
    fn write(&self, out: &mut Printer<'_>) -> Result<(), Failure> {
        if out.format != Format::Json {
            return out.line(self.text());
        }
        let order = Object::new().text("schema", "synod.abandon/1").text("text", &self.text());
        let order = order.number("shard", self.request.rank + 1);
        out.line(order.texts("target", &self.survey.names(&self.request.replicas)).finish())
    }
}
