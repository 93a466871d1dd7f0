//! A figure as a trace, with its paragraphs as notes.
//!
//! The tests of `synod-protocols` run the scripts, and write the steps of their driver to the
//! folder `figures` beside them. In those files, a line `{"command":3}` begins the steps of a
//! command.

use serde_json::{Value, json};
use synod_machine::picture_fields;

use super::Lesson;
use super::sketch::{self, Lines};

macro_rules! recorded {
    ($($script:literal),* $(,)?) => {
        &[$((
            $script,
            include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/", $script)),
            include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/figures/", $script, ".jsonl")),
        )),*]
    };
}

/// The scripts that a driver runs: the name, the text and the steps of each.
static RECORDED: &[(&str, &str, &str)] = recorded![
    "chord/scripts/figure_8_1",
    "detectors/heartbeat_scripts/figure_9_1",
    "detectors/phi_accrual_scripts/figure_9_1",
    "gossip/scripts/death",
    "gossip/scripts/rumor",
    "kerberos/scripts/figure",
    "lrpc/scripts/figure",
    "lrpc/scripts/overwritten",
    "maekawa/scripts/figure",
    "multi_paxos/scripts/paper_section_3",
    "ntp/scripts/figure_10_2",
    "pacelc/levels/figure",
    "pacelc/quorum/figure",
    "paxos/scripts/figure_4_2",
    "quorum/scripts/figure_7_3",
    "raft/scripts/figure_4_3",
    "ricart_agrawala/scripts/figure_5_2",
    "rpc/scripts/figure",
    "shared_memory/scripts/effect_before_cause",
    "shared_memory/scripts/never_agree",
    "shared_memory/scripts/partition_refused",
    "shared_memory/scripts/partition_stale",
    "shared_memory/scripts/stale_read",
    "shared_memory/scripts/two_orders",
    "snapshot/lai_yang_scripts/figure",
    "snapshot/scripts/figure",
    "swim/scripts/figure_9_2",
    "three_phase/scripts/figure_6_3",
    "time_sync/berkeley_scripts/figure",
    "token_ring/scripts/figure_5_1",
    "two_phase/scripts/figure_6_2",
    "view_service/chain/update",
    "view_service/primary_backup/figure_7_2",
];

impl Lesson {
    fn recorded(&self) -> Option<&'static str> {
        RECORDED.iter().find(|(_, script, _)| *script == self.figure.script).map(|(.., steps)| *steps)
    }

    pub(super) fn recorded_name(&self) -> Option<&'static str> {
        RECORDED.iter().find(|(_, script, _)| *script == self.figure.script).map(|(name, ..)| *name)
    }

    /// Whether the steps come from the driver that runs the script, and not from the script's text.
    pub fn is_recorded(&self) -> bool {
        self.recorded().is_some()
    }

    pub(super) fn lines(&self) -> Lines {
        let Some(recorded) = self.recorded() else {
            let paragraphs = self.figure.paragraphs();
            let steps: Vec<_> = paragraphs.iter().flat_map(|paragraph| &paragraph.steps).collect();
            return sketch::lines(&steps, self.entry.name());
        };
        let parse = |line| serde_json::from_str::<Value>(line).expect("a test has written JSON");
        let mut lines = recorded.lines().map(parse);
        let (header, mut of_commands) = (lines.next().unwrap_or_default(), Vec::new());
        for line in lines {
            match of_commands.last_mut().filter(|_| line.get("command").is_none()) {
                None => of_commands.push(Vec::new()),
                Some(lines) => lines.push(line),
            }
        }
        Lines { header, of_commands }
    }

    /// The nodes with their names, in the order of their columns.
    pub fn nodes(&self) -> Vec<(u64, String)> {
        let header = self.lines().header;
        let ids = header["nodes"].as_array().into_iter().flatten().filter_map(Value::as_u64);
        let name =
            |id: u64| header["names"][id.to_string()].as_str().map_or(format!("n{id}"), ToOwned::to_owned);
        ids.map(|id| (id, name(id))).collect()
    }

    /// The figure as the lines of a trace.
    pub fn trace(&self) -> String {
        let Lines { mut header, of_commands } = self.lines();
        (header["machine"], header["title"]) = (json!(self.entry.name()), json!(self.figure.title()));
        let omitted = header.as_object_mut().and_then(|header| header.remove("omitted"));
        // The version comes first, as in every trace.
        let has_times = header.as_object_mut().and_then(|header| header.remove("has_times")).is_some();
        let ((pictures, sentences), header) = (self.pictures(), header.to_string());
        let (fields, declared) = (&header[1..header.len() - 1], picture_fields(pictures, &sentences));
        let mut text = format!("{{\"synod_trace\":1,{fields}{declared}}}\n");
        let mut add = |line: &Value| text += &format!("{line}\n");
        if !has_times {
            add(&json!({"remark": "A figure has no times, so each step is shown as one millisecond."}));
        }
        if !self.is_recorded() && self.figure.script.contains("$ deliver") {
            let remark =
                "This figure gives the order of receipts. A message may have left earlier than it is drawn.";
            add(&json!({ "remark": remark }));
        }
        if let Some(omitted) = omitted {
            let remark = format!(
                "{omitted} steps that the figure does not print are left out, with their causes and effects."
            );
            add(&json!({"remark": remark}));
        }
        let (mut of_commands, mut steps, mut time) = (of_commands.iter(), 0, 0);
        for paragraph in self.figure.paragraphs() {
            if !paragraph.text.is_empty() {
                let next = of_commands.clone().flatten().find_map(|line| line["t"].as_u64());
                add(&json!({"w": "note", "t": next.unwrap_or(time), "what": paragraph.text}));
            }
            for line in of_commands.by_ref().take(paragraph.steps.len()).flatten() {
                steps += u64::from(line.get("in").is_some());
                time = time.max(line["t"].as_u64().unwrap_or(0));
                add(line);
            }
        }
        add(&json!({"end": steps}));
        text
    }
}
