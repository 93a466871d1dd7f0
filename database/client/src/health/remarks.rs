//! The sentences about the members' errors and warnings. Each is said once, however many members
//! report it.

use std::collections::BTreeSet;

use super::{MemberStatus, Report};
use crate::errors::NO_LEADER;
use crate::words::{listed, name, time, verb};

/// Prefix of errors about a stalled part of a member.
const STALLED: &str = "stalled: ";
/// Prefix of the error of a member that has lost data, and has no vote until it has caught up.
const RECOVERING: &str = "recovering:";
/// Prefix of the advice of a member whose cluster cannot repair itself.
const ADVICE: &str = "too few members have all their data";

/// The meaning of an error in a member's status.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Error<'e> {
    NoLeader,
    Stalled,
    Recovering,
    /// The member's advice for a cluster in which too few members have their data to elect a
    /// leader.
    Advice,
    /// Every member lists the alarms of the whole cluster.
    Alarm {
        member: u64,
        kind: &'e str,
    },
    /// An unknown error, which counts as much as an alarm.
    Other,
}

impl Error<'_> {
    fn of(text: &str) -> Error<'_> {
        let alarm = || {
            let (member, kind) = text.strip_prefix("memberID:")?.trim_end().split_once(" alarm:")?;
            Some(Error::Alarm { member: member.parse().ok()?, kind })
        };
        match text {
            NO_LEADER => Error::NoLeader,
            _ if text.starts_with(STALLED) => Error::Stalled,
            _ if text.starts_with(RECOVERING) => Error::Recovering,
            _ if text.starts_with(ADVICE) => Error::Advice,
            _ => alarm().unwrap_or(Error::Other),
        }
    }

    /// Whether the member does not count for a majority now.
    fn is_ailment(self) -> bool {
        matches!(self, Error::Stalled | Error::Recovering)
    }
}

impl MemberStatus {
    /// Whether it is stalled or recovering.
    pub(super) fn has_ailment(&self) -> bool {
        self.errors().any(|error| Error::of(error).is_ailment())
    }

    /// A word for each of its own errors, for its row in the table.
    pub(super) fn note(&self) -> String {
        let mut words = Vec::new();
        for error in self.errors() {
            let word = match Error::of(error) {
                Error::NoLeader => "no leader",
                Error::Stalled => "stalled",
                Error::Recovering => "recovering",
                Error::Alarm { member, kind } if member == self.member.id => kind,
                Error::Alarm { .. } | Error::Advice | Error::Other => continue,
            };
            if !words.contains(&word) {
                words.push(word);
            }
        }
        words.join(", ")
    }

    fn errors(&self) -> impl Iterator<Item = &str> {
        self.answer.iter().flat_map(|status| &status.errors).map(String::as_str)
    }
}

/// Texts, each with the names of the members that it is about.
#[derive(Debug, Default)]
pub(super) struct Grouped(Vec<(String, Vec<String>)>);

impl Grouped {
    pub fn add(&mut self, name: String, text: &str) {
        let text = text.trim_end().trim_end_matches('.');
        match self.0.iter_mut().find(|(known, _)| known == text) {
            Some((_, names)) => names.push(name),
            None => self.0.push((text.to_owned(), vec![name])),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A sentence for each text, which is the rest of a sentence about one member.
    pub fn sentences(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(text, names)| {
            // The text is in the singular, so several members need "Each of" before them.
            let each_of = verb(names.len(), "", "Each of ");
            format!("{each_of}{} {text}.", listed(names))
        })
    }
}

/// How new a member's log is. The fields are compared in their order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Recency {
    has_entries: bool,
    /// Whether the member has not diverged. For an earlier version, it says that the member is
    /// neither stalled nor recovering.
    is_sound: bool,
    term: u64,
    index: u64,
}

impl Report {
    /// Sentences about the members that are stalled, recovering, behind or cut off.
    pub(super) fn about_members(&self) -> Vec<String> {
        let mut remarks = Grouped::default();
        for member in &self.members {
            let mut say = |text: &str| remarks.add(name(&member.member), text);
            for ailment in member.errors().filter(|error| Error::of(error).is_ailment()) {
                say(&format!("is {ailment}"));
            }
            // An ailment explains the lag.
            if let Some(seconds) = self.diagnosis(member).lag_seconds
                && !member.has_ailment()
            {
                say(&format!("lacks entries that the leader had {} ago", time(seconds)));
            }
            if self.is_cut_off(member) && !self.views.is_split() {
                match member.answer.as_ref().map_or(0, |status| status.leader) {
                    0 => say("knows no leader"),
                    former => say(&format!("takes {} for the leader", self.name_of(former))),
                }
            }
        }
        remarks.sentences().collect()
    }

    /// The alarms, and the errors that are as bad, as parts of a sentence.
    pub(super) fn alarms(&self) -> Vec<String> {
        let mut raised = BTreeSet::new();
        let mut others = Grouped::default();
        for member in &self.members {
            for error in member.errors() {
                match Error::of(error) {
                    Error::Alarm { member, kind } => {
                        raised.insert((kind, member));
                    }
                    Error::Other => others.add(name(&member.member), error),
                    _ => {}
                }
            }
        }

        let mut alarms = Vec::new();
        for kind in raised.iter().map(|(kind, _)| *kind).collect::<BTreeSet<_>>() {
            let ids = raised.iter().filter(|(other, _)| *other == kind).map(|(_, id)| *id);
            alarms.push(self.describe_alarm(kind, &Vec::from_iter(ids)));
        }
        for (text, names) in &others.0 {
            alarms.push(format!("{} {} {text}", listed(names), verb(names.len(), "reports", "report")));
        }
        alarms
    }

    fn describe_alarm(&self, kind: &str, ids: &[u64]) -> String {
        // The alarm of member 0 binds all members.
        if ids.contains(&0) {
            return format!("the whole cluster has the alarm {kind}");
        }
        let mut names = Vec::from_iter(ids.iter().map(|id| self.name_of(*id)));
        names.sort();
        let subject = listed(&names);
        let are = verb(ids.len(), "is", "are");
        match kind {
            "NOSPACE" if self.shards.is_some() => {
                let their = verb(ids.len(), "its", "their");
                format!(
                    "{subject} {are} full (NOSPACE), so {their} shards take no puts{}",
                    self.cure_for_room()
                )
            }
            "NOSPACE" => format!("{subject} {are} full (NOSPACE), so no member takes puts"),
            _ => format!("{subject} {} the alarm {kind}", verb(ids.len(), "has", "have")),
        }
    }

    /// What to do if no member can become the leader. Each member bases its advice on the members
    /// that it hears, and so may overlook the newest log. The advice is therefore taken from the
    /// member that has that log.
    pub(super) fn advice_on_forcing(&self) -> Option<String> {
        if self.answering().any(|(_, status)| status.leader != 0) || self.views.is_split() {
            return None;
        }

        let answering = self.members.iter().filter(|member| member.answer.is_ok());
        let newest = answering.max_by_key(|member| self.recency(member))?;
        if let Some(advice) = newest.errors().find(|error| Error::of(error) == Error::Advice) {
            // The member's text begins with "too", which gets a capital here.
            let advice = format!("T{}.{}", &advice[1..], self.advice_on_older_versions(newest));
            return Some(self.with_overlooked_members(advice));
        }

        let chosen = self.diagnosis(newest).member_to_force?;
        let down = Vec::from_iter(self.silent().map(name));
        let chosen_answers = self.answering().any(|(member, _)| member.id == chosen);
        if down.is_empty() || self.failures_allowed().is_some() {
            return None;
        }
        let is_chosen_listed = self.members.iter().any(|member| member.member.id == chosen);
        let chosen = self.name_of(chosen);
        if !is_chosen_listed {
            return Some(format!(
                "Start {} again. If that is not possible, run `synod status` again with the endpoint of the member \
                 {chosen} as well. That member was added later, and has the newest data.",
                listed(&down)
            ));
        }
        if !chosen_answers {
            return None;
        }
        if self.shards.is_some() {
            // The sentences about the shards have the rest.
            let advice = format!("Of the members that answer, {chosen} has the newest data.");
            return Some(self.with_overlooked_members(advice));
        }
        let advice = format!(
            "Start {0} again. If that is not possible, leave {0} stopped, and restart {chosen} once with \
             --force-new-cluster. It has the newest data of the members that answer, and the writes that it lacks \
             are lost.{1}",
            listed(&down),
            self.advice_on_older_versions(newest)
        );
        Some(self.with_overlooked_members(advice))
    }

    /// Adds a warning about the members that answer, but are neither listed nor named in the
    /// `advice`. The listed members do not know them, so their advice has not compared those logs.
    fn with_overlooked_members(&self, advice: String) -> String {
        let mut overlooked = Vec::new();
        for MemberStatus { member, .. } in &self.unlisted {
            // A member's advice has such a sentence for each unlisted member that it has found.
            let is_located = |name: &str| advice.contains(&format!(" lacks {name}, whose peer URL is "));
            if !is_located(&name(member)) && !is_located(&format!("{:x}", member.id)) {
                overlooked.push(name(member));
            }
        }
        if overlooked.is_empty() {
            return advice;
        }
        format!(
            "{advice} This advice leaves out the data of {}, which the member list lacks. Unless you have removed \
             such a member, it may have writes that no other has: read its keys with `--consistency=s` before you \
             decide, and keep its data directory.",
            listed(&overlooked)
        )
    }

    fn recency(&self, member: &MemberStatus) -> Recency {
        if let Some(end) = self.diagnosis(member).log_end {
            return Recency {
                has_entries: end.index > 0,
                is_sound: !end.is_diverged,
                term: end.term,
                index: end.index,
            };
        }
        // An earlier version tells only its commit index.
        let status = member.answer.as_ref();
        let term = status.map_or(0, |status| status.raft_term);
        let index = status.map_or(0, |status| status.raft_index);
        Recency { has_entries: index > 0, is_sound: !member.has_ailment(), term, index }
    }

    /// A sentence that asks to stop the members of older versions first. A forced start is refused
    /// while they run, because they do not tell the ends of their logs. `newest` is the member with
    /// the newest log. The result is empty, or has a space before it.
    fn advice_on_older_versions(&self, newest: &MemberStatus) -> String {
        let diagnosis = self.diagnosis(newest);
        // In a divided keyspace, the older members must keep running, and are checked in another
        // way.
        if diagnosis.member_to_force.is_none() || self.shards.is_some() {
            return String::new();
        }

        let mut older = Vec::new();
        for member in &self.members {
            let is_recovering = member.errors().any(|error| Error::of(error) == Error::Recovering);
            if member.answer.is_ok() && self.diagnosis(member).log_end.is_none() && !is_recovering {
                older.push(member);
            }
        }

        // If the member to force is itself of an older version, it accepts the flag while others
        // run, as long as they have no leader.
        let is_older_forced = older.iter().any(|member| Some(member.member.id) == diagnosis.member_to_force);
        if older.is_empty() || is_older_forced {
            return String::new();
        }
        let names = Vec::from_iter(older.iter().map(|member| name(&member.member)));
        format!(" Before that, stop {}, because the flag is refused beside an older version.", listed(&names))
    }
}
