//! The operator follows the advice of the status and of the logs to the letter.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use synod_api::etcdserverpb as wire;
use synod_check::specification::key_value::Span;
use synod_test_cluster::Origin;
use tokio::time::sleep;

use super::advice::{self, Advice};
use super::judges::advice::{Outcome, judge};
use super::judges::last_copy::{Content, judge_forced};
use super::keys::fresh_keys;
use super::losses::{self, Sides};
use super::site::{RETRY, STEP_MAX, Site, run};
use super::watching::Sight;

/// How long advice must stand before it is followed. A member's first guess may be outdated soon.
const ADVICE_MIN: Duration = Duration::from_secs(6);
/// More pieces of advice in a row go in a circle.
const STEPS_MAX: usize = 6;
/// How often a command is tried, since an election can fail it.
const ATTEMPTS_MAX: usize = 3;
/// The commands that ask before they act.
const ASKING: [&str; 6] =
    ["shard rebalance", "shard copies", "shard move", "shard split", "shard merge", "shard abandon"];

/// The words of a refusal, if there was one.
type Refusal = Option<String>;

/// The state in which a cluster stays if nobody acts.
enum Rest {
    Well,
    Advised(Offer),
    /// With the status.
    Ill(String),
}

/// A piece of advice, with the text in which it stands and which names its losses.
#[derive(Clone, Debug)]
pub struct Offer {
    advice: Advice,
    text: String,
}

impl Site {
    /// Follows advice until the cluster is as healthy as the machines that are not lost allow.
    pub async fn follow_advice(&mut self, first: Option<Offer>) -> anyhow::Result<()> {
        let mut rest = match first {
            Some(offer) => Rest::Advised(offer),
            None => self.wait_for_rest(None).await?,
        };
        for _ in 0..STEPS_MAX {
            if matches!(rest, Rest::Well) {
                return Ok(());
            }
            // What is gone already is not the fault of the advice.
            self.judge_last_copy().await?;
            let Offer { advice, text } = match rest {
                Rest::Advised(offer) => offer,
                Rest::Ill(status) => {
                    bail!("the cluster stays ill, and there is no advice to follow: {status}")
                }
                Rest::Well => return Ok(()),
            };
            let words = advice.to_string();
            self.note(format!("as advised, {words}"));
            self.shared.count("advice: pieces followed");
            if let Some(refusal) = self.obey(&advice, &text).await? {
                judge(&words, &Outcome::Refused(refusal))?;
            }
            if let Some(copies) = self.census().await? {
                judge(&words, &Outcome::Lost(self.ledger.missing_from(&copies)))?;
            }
            rest = match &advice {
                Advice::Force(name) | Advice::StopOthersAndForce(name)
                    if let Some(next) = self.advice_after_force(self.index_of(name)?) =>
                {
                    Rest::Advised(next)
                }
                _ => self.wait_for_rest(Some(&advice)).await?,
            };
            let outcome = match &rest {
                Rest::Well => Outcome::Health,
                Rest::Advised(next) if next.advice == advice => Outcome::SameAdvice,
                Rest::Advised(_) => Outcome::OtherAdvice,
                Rest::Ill(status) => Outcome::NoAdvice(status.clone()),
            };
            judge(&words, &outcome)?;
        }
        ensure!(matches!(rest, Rest::Well), "{STEPS_MAX} pieces of advice have not led to health");
        Ok(())
    }

    /// What the log of a member says to do after its forced start.
    pub fn advice_after_force(&self, one: usize) -> Option<Offer> {
        let member = &self.cluster.members[one];
        let mut found = offers(&member.output(), Some(&member.name)).into_iter();
        found.find(|offer| matches!(offer.advice, Advice::AddOthersAgain(_)))
    }

    /// Watches until the cluster is well or advice stands. The advice that was `followed` gets all
    /// the time to go away. Any of several pieces may be chosen, since each must work.
    async fn wait_for_rest(&mut self, followed: Option<&Advice>) -> anyhow::Result<Rest> {
        let began = Instant::now();
        let mut standing = Vec::new();
        let mut since = began;
        loop {
            let sight = self.look().await?;
            if sight.is_well() {
                return Ok(Rest::Well);
            }
            let mut possible = self.possible_advice(&sight);
            let advice: Vec<Advice> = possible.iter().map(|offer| offer.advice.clone()).collect();
            if advice != standing {
                standing = advice;
                since = Instant::now();
            }
            let has_stood = since.elapsed() > ADVICE_MIN;
            let is_late = began.elapsed() > STEP_MAX;
            let lacks_only_machines = !self.lost.is_empty() && sight.failure.is_none();
            if let Some(again) = possible.iter().position(|offer| Some(&offer.advice) == followed) {
                if is_late {
                    return Ok(Rest::Advised(possible.swap_remove(again)));
                }
            } else if !possible.is_empty() {
                if has_stood || is_late {
                    return Ok(Rest::Advised(possible.swap_remove(self.rng.index(possible.len()))));
                }
            } else if has_stood && lacks_only_machines {
                return Ok(Rest::Well);
            } else if is_late {
                return Ok(Rest::Ill(sight.status.sentence));
            }
        }
    }

    fn possible_advice(&self, sight: &Sight) -> Vec<Offer> {
        let mut found = offers(&sight.status.sentence, None);
        for (&one, words) in &self.last_words {
            found.extend(offers(words, Some(&self.name(one))));
        }
        let can_start = |name: &String| {
            self.index_of(name)
                .is_ok_and(|one| self.cluster.down().contains(&one) && !self.lost.contains(&one))
        };
        found.retain(|offer| match &offer.advice {
            Advice::Start(names) => names.iter().all(can_start),
            Advice::AddMemberAndRun(_) | Advice::Replace(_) => !self.cluster.members[self.spare()].is_member,
            // The status does not say which of several members to salvage.
            Advice::Salvage => self.layout.members == 1,
            _ => true,
        });
        found
    }

    async fn obey(&mut self, advice: &Advice, text: &str) -> anyhow::Result<Refusal> {
        match advice {
            Advice::Start(names) => {
                for name in names {
                    self.start(self.index_of(name)?).await?;
                }
                Ok(None)
            }
            Advice::Run(line) => self.run_advised(line).await,
            Advice::AddMemberAndRun(line) => match self.add(self.spare(), &self.cluster.running()).await? {
                None => self.run_advised(line).await,
                refusal => Ok(refusal),
            },
            Advice::Replace(names) => self.replace_lost(&names[0]).await,
            Advice::Compact => self.compact().await.map(|()| None),
            Advice::Force(name) | Advice::StopOthersAndForce(name) => {
                self.force(self.index_of(name)?, advice, text).await
            }
            Advice::AddOthersAgain(name) => self.add_others_again(self.index_of(name)?).await,
            Advice::KeepOneCluster => self.keep_one_cluster(text).await,
            Advice::Salvage => self.salvage().await,
        }
    }

    async fn force(&mut self, one: usize, advice: &Advice, text: &str) -> anyhow::Result<Refusal> {
        let sides = self.sides(&[one]);
        if matches!(advice, Advice::StopOthersAndForce(_)) {
            self.stop(&self.cluster.running()).await?;
        }
        self.stop(&[one]).await?;
        self.start_forced(one).await?;
        if let Some(refusal) = self.refusal(one, STEP_MAX).await? {
            return Ok(Some(refusal));
        }
        let content = self.judge_forced_start(one).await?;
        self.accept_losses(advice, text, &sides, &content)?;
        Ok(None)
    }

    fn sides(&self, kept: &[usize]) -> Sides {
        let answering = self.cluster.running().into_iter().filter(|one| !self.last_words.contains_key(one));
        Sides {
            kept: kept.iter().copied().collect(),
            answering: answering.collect(),
            split_at: self.split_at,
        }
    }

    /// Fails if a forced member lacks writes that its start has not named. Returns its keys.
    pub async fn judge_forced_start(&mut self, one: usize) -> anyhow::Result<Content> {
        self.collect_writes().await;
        let content = self.demand_list(one).await?;
        let machines = Vec::from_iter(self.cluster.members.iter().map(|machine| machine.name.clone()));
        let named = losses::of_forced_start(&self.cluster.members[one].output(), one, &machines);
        judge_forced(&self.ledger, &self.name(one), &content, &named)?;
        self.shared.count("last copy: forced starts compared with what they said");
        Ok(content)
    }

    /// Gives up the writes that the kept members lack. The `text` of the advice must have named
    /// all of them.
    fn accept_losses(
        &mut self,
        advice: &Advice,
        text: &str,
        sides: &Sides,
        content: &Content,
    ) -> anyhow::Result<()> {
        let named = losses::of_advice(text, sides);
        let lost = Outcome::Lost(self.ledger.lost_unnamed(content, &named));
        judge(&advice.to_string(), &lost).with_context(|| format!("the advice was {text:?}"))?;
        let given_up = self.ledger.lost_unnamed(content, &[]).len();
        self.timeline.push(format!("that gives up {given_up} writes"));
        self.ledger.give_up(content, &named);
        self.shared.count("advice: losses compared with the named ones");
        Ok(())
    }

    /// Removes a member whose machine is lost, and adds the spare machine.
    async fn replace_lost(&mut self, name: &str) -> anyhow::Result<Refusal> {
        let one = self.index_of(name)?;
        let running = self.cluster.running();
        let id = self.id_among(&self.listed_by(running[0]).await?, one).context("it is a member")?;
        if let Some(refusal) = self.change_members(&format!("member remove {id:x}"), &running).await? {
            return Ok(Some(refusal));
        }
        self.cluster.members[one].is_member = false;
        self.lost.remove(&one);
        self.add(self.spare(), &running).await
    }

    async fn run_advised(&mut self, line: &str) -> anyhow::Result<Refusal> {
        let asks = ASKING.iter().any(|command| line.starts_with(command));
        let line = if asks { format!("{line} --yes") } else { line.to_owned() };
        let mut refusal = None;
        for _ in 0..ATTEMPTS_MAX {
            let reply = self.ask(&line).await?;
            if reply.is_success() {
                return Ok(None);
            }
            refusal = Some(reply.errors);
            sleep(RETRY * 2).await;
        }
        Ok(refusal)
    }

    /// Deletes the data of the members that a forced one does not list, and adds them to it.
    async fn add_others_again(&mut self, forced: usize) -> anyhow::Result<Refusal> {
        let listed = self.listed_by(forced).await?;
        let mut kept = self.cluster.present();
        let mut others = kept.clone();
        kept.retain(|&one| self.id_among(&listed, one).is_some());
        others.retain(|one| !kept.contains(one));
        self.replace(&others, kept).await
    }

    /// Keeps the cluster that has most of the acknowledged writes, among those that serve.
    async fn keep_one_cluster(&mut self, text: &str) -> anyhow::Result<Refusal> {
        let mut lacking = BTreeMap::new();
        for one in self.cluster.running() {
            if let Ok(content) = self.read(one, &Span::everything()).await {
                lacking.insert(one, self.ledger.missing_from(&[content]).len());
            }
        }
        let best = lacking.keys().copied().min_by_key(|one| lacking[one]);
        let chosen = best.context("none of the separate clusters serves")?;
        // Only the members of the same cluster show a new write.
        self.write_fresh(chosen).await?;
        let newest = fresh_keys(self.fresh_writes).swap_remove(0);
        let mut kept = Vec::new();
        for one in lacking.into_keys() {
            if self.demand_list(one).await?.contains_key(&newest) {
                kept.push(one);
            }
        }
        let mut others = self.cluster.present();
        others.retain(|one| !kept.contains(one));
        self.stop(&others).await?;
        self.collect_writes().await;
        let content = self.demand_list(chosen).await?;
        self.accept_losses(&Advice::KeepOneCluster, text, &self.sides(&kept), &content)?;
        self.replace(&others, kept).await
    }

    /// Deletes the data of some members, and adds them to the cluster of the `kept` ones.
    async fn replace(&mut self, members: &[usize], mut kept: Vec<usize>) -> anyhow::Result<Refusal> {
        for &one in members {
            self.wipe(one).await?;
        }
        self.split_at = None;
        for &one in members {
            if let Some(id) = self.id_among(&self.listed_by(kept[0]).await?, one)
                && let Some(refusal) = self.change_members(&format!("member remove {id:x}"), &kept).await?
            {
                return Ok(Some(refusal));
            }
        }
        for &one in members {
            if let Some(refusal) = self.add(one, &kept).await? {
                return Ok(Some(refusal));
            }
            kept.push(one);
        }
        Ok(None)
    }

    /// Adds a machine with an empty directory to the cluster of some members, and starts it.
    pub async fn add(&mut self, one: usize, through: &[usize]) -> anyhow::Result<Refusal> {
        let line = self.adding(one);
        let refusal = self.change_members(&line, &through[..1]).await?;
        // Until the new member runs, there may be no majority for a linearizable list.
        let listed = self.list_members(through[0], false).await?;
        if self.id_among(&listed, one).is_none() {
            return Ok(Some(refusal.context("the member was added, but is not listed")?));
        }
        self.join(one, &listed).await
    }

    /// The command that adds a machine.
    pub fn adding(&self, one: usize) -> String {
        format!("member add {} --peer-urls={}", self.name(one), self.cluster.members[one].place.peer_url())
    }

    /// Starts a machine that is among the listed members.
    pub async fn join(&mut self, one: usize, listed: &[wire::Member]) -> anyhow::Result<Refusal> {
        let mut entries = Vec::new();
        for (index, machine) in self.cluster.members.iter().enumerate() {
            if self.id_among(listed, index).is_some() {
                entries.push(format!("{}={}", machine.name, machine.place.peer_url()));
            }
        }
        let member = &mut self.cluster.members[one];
        member.origin = Some(Origin { initial_cluster: entries.join(","), joined: true });
        member.is_member = true;
        self.start(one).await?;
        self.refusal(one, STEP_MAX).await
    }

    /// Repeats a change of the members, which a cluster refuses for some seconds after another.
    async fn change_members(&self, line: &str, through: &[usize]) -> anyhow::Result<Refusal> {
        let began = Instant::now();
        loop {
            let reply = run(self.client(line, through)).await?;
            if reply.is_success() {
                return Ok(None);
            }
            if began.elapsed() > STEP_MAX {
                return Ok(Some(reply.errors));
            }
            sleep(RETRY * 2).await;
        }
    }

    pub async fn listed_by(&self, one: usize) -> anyhow::Result<Vec<wire::Member>> {
        self.list_members(one, true).await
    }

    async fn list_members(&self, one: usize, linearizable: bool) -> anyhow::Result<Vec<wire::Member>> {
        let request = wire::MemberListRequest { linearizable };
        let answer = self.demand(one, async |mut member| member.cluster.member_list(request).await).await?;
        Ok(answer.into_inner().members)
    }

    /// The id of the listed member on a machine.
    pub fn id_among(&self, listed: &[wire::Member], one: usize) -> Option<u64> {
        let url = self.cluster.members[one].place.peer_url();
        listed.iter().find(|member| member.peer_ur_ls.contains(&url)).map(|member| member.id)
    }

    /// Replaces the directory of a single member by what can be saved of it.
    async fn salvage(&mut self) -> anyhow::Result<Refusal> {
        self.stop(&[0]).await?;
        let snapshot = self.directory.join("salvaged.db");
        let mut salvage = self.program(["salvage"]);
        salvage.arg(&self.cluster.members[0].data);
        let reply = run(salvage).await?;
        if !snapshot.exists() {
            return Ok(Some(reply.errors));
        }
        let saved = self.read_snapshot(&snapshot).await?;
        self.ledger.give_up_destroyed(&saved, &losses::of_salvage(&reply.output));
        let lost = Outcome::Lost(self.ledger.missing_from(&[saved]));
        judge(&Advice::Salvage.to_string(), &lost).with_context(|| format!("it says {}", reply.output))?;
        self.wipe(0).await?;
        let reply = run(self.restore(&snapshot, 0)).await?;
        if !reply.is_success() {
            return Ok(Some(reply.errors));
        }
        fs::remove_file(snapshot)?;
        self.start(0).await?;
        self.refusal(0, STEP_MAX).await
    }
}

/// All advice in a text. `speaker` is the member whose log has the text, if any.
fn offers(text: &str, speaker: Option<&str>) -> Vec<Offer> {
    advice::read(text, speaker).into_iter().map(|advice| Offer { advice, text: text.to_owned() }).collect()
}
