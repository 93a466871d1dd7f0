//! The pictures that the laboratory draws of a run of Raft, and the sentences that narrate its
//! steps. Each sentence has a condition on a step, and a text that the condition's `{placeholders}`
//! fill. `docs/teach/pictures.md` explains both.

use synod_machine::{Picture, Sentence, Tone};

pub(crate) const PICTURES: &[Picture] = &[
    Picture::table("The logs").log("log", "commit"),
    Picture::curve("Committed entries").value("commit"),
    Picture::marks("The votes")
        .chip("sends voted yes*", Tone::Focus, "yes")
        .chip("becomes leader", Tone::Settled, "leads")
        .chip("becomes candidate", Tone::Waiting, "stands"),
];

pub(crate) const SENTENCES: &[Sentence] = &[
    Sentence::turning("becomes leader", "{node} leads term {term}."),
    Sentence::turning("becomes candidate", "{node} asks for votes in term {term}."),
    Sentence::turning("becomes pre-candidate", "{node} hears no leader, and asks whether it could win."),
    Sentence::turning("was leader & becomes follower", "{node} steps down in term {term}."),
    Sentence::turning("becomes follower", "{node} follows in term {term}."),
    Sentence::turning("becomes {role}", "{node} changes its role to {role}."),
    Sentence::new("sends pre-vote *", "{node} asks again whether it could win."),
    Sentence::new("sends vote *", "{node} has no majority, and asks again in term {term}."),
    Sentence::new("sends pre-voted yes*", "{node} hears no leader either, and would vote for {from}."),
    Sentence::new(
        "sends pre-voted no*",
        "{node} hears a leader or has a newer log, and would not vote for {from}.",
    ),
    Sentence::new("sends voted yes*", "{node} gives its vote of term {term} to {from}."),
    Sentence::new("sends voted no*", "{node} refuses {from}: it has voted, or its log is newer."),
    Sentence::new("sends outdated*", "{node} is in the later term {term}, and refuses {from}."),
    Sentence::new("gets *voted {answer}, *", "{from} has answered {answer}."),
    Sentence::new(
        "is leader & gets appended * & sets commit=*",
        "A majority has entry {commit}, so {node} commits it.",
    ),
    Sentence::new(
        "gets appended to {index}, *",
        "{node} learns that {from} has the log up to entry {index}.",
    ),
    Sentence::new(
        "sends rejected {index}, *",
        "The log of {node} does not match at entry {index}, so it rejects the append.",
    ),
    Sentence::new("gets rejected * & sends *", "{node} goes back to where the log of {from} may match."),
    Sentence::new("gets append nothing *", "{node} checks that its log matches that of {from}."),
    Sentence::new(
        "gets append {first}..{last}, * & sets log=*",
        "{node} logs entries {first} to {last}, and answers once they are on disk.",
    ),
    Sentence::new(
        "gets append {index}, * & sets log=*",
        "{node} logs entry {index}, and answers once it is on disk.",
    ),
    Sentence::new("gets append *", "The append of {from} does not lengthen the log of {node}."),
    Sentence::new("gets committed {index}, *", "{node} learns that entry {index} is committed."),
    Sentence::new(
        "command propose {value} & is leader & not answers refused* & sends append *",
        "{node} appends {value} to its log, and sends it to {to}.",
    ),
    Sentence::new(
        "command propose {value} & is leader & not answers refused*",
        "{node} appends {value} to its log.",
    ),
    Sentence::new("answers refused, *lead*", "{node} does not lead, and refuses the client."),
    Sentence::new("answers read at {index}", "The leader is confirmed, so the read may see entry {index}."),
    Sentence::new("command read index", "Before it reads, {node} must know that the leader still leads."),
    Sentence::new("gets read request*", "{from} asks {node} how far the log is committed."),
    Sentence::new("gets read answer {index}, *", "{node} may read once it has applied entry {index}."),
    Sentence::new("gets forward *", "{node} takes the proposals that {from} has passed on."),
    Sentence::new("gets heartbeat *", "{node} hears its leader, and restarts its election timeout."),
    Sentence::new("gets alive *", "{node} hears that {from} still follows it."),
    Sentence::new("timer heartbeat & sends *", "{node} tells its followers that it still leads."),
    Sentence::new("gets snapshot progress *", "{node} learns how much of the snapshot {from} has."),
    Sentence::new(
        "gets snapshot *",
        "The log of {from} no longer reaches back far enough, so {node} gets a snapshot.",
    ),
];
