//! Reads which writes a command or a piece of advice says may be lost. Words that are not
//! understood name nothing, so they excuse nothing.

use std::collections::BTreeSet;

use super::judges::last_copy::{Loss, Moment};

/// The words with which advice gives up the writes since a split.
const OF_SECOND_CLUSTER: [&str; 2] = [
    "gives up the writes that the cluster has accepted without",
    "includes the writes that were accepted after the loss",
];

/// The members of which a piece of advice speaks.
#[derive(Clone, Debug, Default)]
pub struct Sides {
    /// Those that go on.
    pub kept: BTreeSet<usize>,
    /// Those that answered when the advice was given.
    pub answering: BTreeSet<usize>,
    /// Since when there may have been two clusters.
    pub split_at: Option<Moment>,
}

/// What a piece of advice names.
pub fn of_advice(text: &str, sides: &Sides) -> Vec<Loss> {
    let mut named = Vec::new();
    if text.contains("each may have writes that the other lacks") {
        named.push(Loss::NotAt(sides.kept.clone()));
    }
    if text.contains("the writes that it lacks are lost") {
        // The advice also says that no member that answers has newer data.
        named.push(Loss::NotAt(&sides.kept | &sides.answering));
    }
    if OF_SECOND_CLUSTER.iter().any(|words| text.contains(words)) {
        named.extend(sides.split_at.map(|moment| Loss::LaterAndNotAt(moment, sides.kept.clone())));
    }
    named
}

/// What the log of a forced start names. `machines` has the names of all, in their order.
pub fn of_forced_start(log: &str, forced: usize, machines: &[String]) -> Vec<Loss> {
    if log.contains("This member has lost data before, so it may lack acknowledged writes") {
        return vec![Loss::NotAt([forced].into())];
    }
    let silent =
        between(log, "Nothing is known about the logs of ", ": any writes that only they have are given up");
    let diverged = between(log, "The writes that ", " accepted after a loss of data are given up");
    let given_up: BTreeSet<&str> = silent.into_iter().chain(diverged).flat_map(|it| it.split(", ")).collect();
    if given_up.is_empty() {
        return Vec::new();
    }
    let others = (0..machines.len()).filter(|&one| !given_up.contains(machines[one].as_str()));
    vec![Loss::NotAt(others.collect())]
}

/// What the report of `synod salvage` names.
pub fn of_salvage(report: &str) -> Vec<Loss> {
    report.lines().filter_map(|line| left_out(line.strip_prefix("Left out: ")?)).collect()
}

fn left_out(part: &str) -> Option<Loss> {
    if let Some(key) = between(part, "the value of \"", "\"") {
        return Some(Loss::Key(key.to_owned()));
    }
    if let Some(start) = between(part, "the keys from \"", "\"") {
        let end = between(part, "to before \"", "\"");
        return Some(Loss::Keys { start: unescape(start), end: end.map(unescape) });
    }
    let (_, rest) = part.split_once("changes after revision ")?;
    Some(Loss::AfterRevision(rest.split(' ').next()?.parse().ok()?))
}

/// A bound just after a key ends with a zero byte.
fn unescape(bound: &str) -> String {
    bound.replace("\\x00", "\0")
}

fn between<'t>(text: &'t str, before: &str, after: &str) -> Option<&'t str> {
    let (_, rest) = text.split_once(before)?;
    rest.split_once(after).map(|(found, _)| found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_to_force_names_only_writes_of_silent_members_or_of_a_second_cluster() {
        let split_at = Moment::default();
        let sides = Sides { kept: [0].into(), answering: [1].into(), split_at: Some(split_at) };
        let advice = "Restart m1 once with --force-new-cluster.";
        assert_eq!(of_advice(advice, &sides), []);
        let warning = format!("{advice} It has the newest data, and the writes that it lacks are lost.");
        assert_eq!(of_advice(&warning, &sides), [Loss::NotAt([0, 1].into())]);
        let warning = format!("{advice} That gives up the writes that the cluster has accepted without m1.");
        assert_eq!(of_advice(&warning, &sides), [Loss::LaterAndNotAt(split_at, [0].into())]);
    }

    #[test]
    fn a_forced_start_names_the_silent_and_the_diverged_members() {
        let machines = ["m1", "m2", "m3", "m4"].map(str::to_owned);
        let mut log = "the cluster goes on from this member's log, which ends at entry 9".to_owned();
        assert_eq!(of_forced_start(&log, 0, &machines), []);
        log += ". Nothing is known about the logs of m2, m4: any writes that only they have are given up";
        assert_eq!(of_forced_start(&log, 0, &machines), [Loss::NotAt([0, 2].into())]);
        log += ". The writes that m3 accepted after a loss of data are given up";
        assert_eq!(of_forced_start(&log, 0, &machines), [Loss::NotAt([0].into())]);
    }

    #[test]
    fn a_salvage_names_keys_and_revisions_but_history_is_no_write() {
        let report = r#"Saved 9 keys at revision 20 to salvaged.db
Left out: the value of "v1"
Left out: some of the keys from "k1\x00" to before "k5"
Left out: the history before revision 7
Left out: all changes after revision 20 (3 in the log), because of lost data"#;
        let keys = Loss::Keys { start: "k1\0".into(), end: Some("k5".into()) };
        assert_eq!(of_salvage(report), [Loss::Key("v1".into()), keys, Loss::AfterRevision(20)]);
    }
}
