//! The dependency edges that follow from the facts: ww, wr, rw, sessions and real time. Each kind
//! takes linear time.

use super::anomaly::Dependency;
use super::facts::{Facts, NONE};
use super::graph::{Graph, GraphBuilder, Label};
use super::history::{History, NEVER};
use super::operation::Status;

/// The graph of all dependencies that are certain.
pub(super) fn graph(history: &History, facts: &Facts) -> Graph {
    builder(history, facts).finish()
}

/// The same, as a builder to which more edges can be added.
pub(super) fn builder(history: &History, facts: &Facts) -> GraphBuilder {
    let mut builder = GraphBuilder::new(history.len() as u32);
    let overwriting = versions(facts, &mut builder);
    reads(facts, &overwriting, &mut builder);
    sessions(history, facts, &mut builder);
    real_time(history, facts, &mut builder);
    builder
}

/// Junctions that lead to all unordered writers of a key, or to all but one, with a linear number
/// of edges.
struct Overwriting {
    /// `first[i]` leads to the first i writers.
    first: Vec<u32>,
    /// `rest[i]` leads to those from i on.
    rest: Vec<u32>,
}

impl Overwriting {
    fn new(writers: &[u32], builder: &mut GraphBuilder) -> Self {
        let count = writers.len();
        let (mut first, mut rest) = (vec![NONE; count + 1], vec![NONE; count + 1]);
        for index in 0..count {
            let (forward, backward) = (builder.junction(), builder.junction());
            builder.edge(forward, writers[index], Label::onward());
            builder.edge(forward, first[index], Label::onward());
            first[index + 1] = forward;
            let mirrored = count - 1 - index;
            builder.edge(backward, writers[mirrored], Label::onward());
            builder.edge(backward, rest[mirrored + 1], Label::onward());
            rest[mirrored] = backward;
        }
        Self { first, rest }
    }

    /// Adds edges from a transaction to all unordered writers except itself.
    fn lead(&self, from: u32, label: Label, writers: &[u32], builder: &mut GraphBuilder) {
        match writers.binary_search(&from) {
            Ok(own) => {
                builder.edge(from, self.first[own], label);
                builder.edge(from, self.rest[own + 1], label);
            }
            Err(_) => builder.edge(from, self.rest[0], label),
        }
    }
}

/// The ww edges: each version replaced the previous one.
fn versions(facts: &Facts, builder: &mut GraphBuilder) -> Vec<Option<Overwriting>> {
    let mut all = Vec::new();
    for (key, chain) in facts.chains.iter() {
        let label = Label::new(Dependency::WriteWrite, key);
        let mut last = NONE;
        for &writer in chain.iter().filter(|&&writer| writer != NONE) {
            builder.edge(std::mem::replace(&mut last, writer), writer, label);
        }
        let writers = facts.unordered.get(key);
        let overwriting = (!writers.is_empty()).then(|| Overwriting::new(writers, builder));
        if let Some(overwriting) = &overwriting
            && last != NONE
        {
            overwriting.lead(last, label, writers, builder);
        }
        all.push(overwriting);
    }
    all
}

/// The wr and rw edges: a reader depends on the writer of its version, and the writer of the next
/// version depends on the reader.
fn reads(facts: &Facts, overwriting: &[Option<Overwriting>], builder: &mut GraphBuilder) {
    for read in facts.reads.items() {
        let reader = read.transaction;
        if let Some(writer) = facts.writer_of(read) {
            builder.edge(writer, reader, Label::new(Dependency::WriteRead, read.key));
        }
        let label = Label::new(Dependency::ReadWrite, read.key);
        let Some(mut later) = facts.chain_after(read) else { continue };
        // If the reader itself wrote the next version, the transaction after it replaced more than
        // what was read.
        match (later.next(), &overwriting[read.key as usize]) {
            (Some(writer), _) => builder.edge(reader, writer, label),
            (None, Some(overwriting)) => {
                overwriting.lead(reader, label, facts.unordered.get(read.key), builder)
            }
            (None, None) => {}
        }
    }
}

/// The session edges. A transaction of unknown outcome may take effect after its session went on,
/// so nothing depends on it.
fn sessions(history: &History, facts: &Facts, builder: &mut GraphBuilder) {
    let mut last = vec![NONE; history.sessions_count()];
    for (number, record) in history.records().iter().enumerate().filter(|(number, _)| facts.counts[*number]) {
        let last = &mut last[record.session as usize];
        builder.edge(*last, number as u32, Label::new(Dependency::Process, 0));
        if record.status == Status::Committed {
            *last = number as u32;
        }
    }
}

/// The real-time edges, over one junction for each point where transactions complete and others are
/// invoked afterwards. At equal times invocations come first, since simultaneous events prove no
/// order.
fn real_time(history: &History, facts: &Facts, builder: &mut GraphBuilder) {
    let mut events = Vec::new();
    for (number, record) in history.records().iter().enumerate().filter(|(number, _)| facts.counts[*number]) {
        if record.invoked != NEVER {
            events.push((record.invoked, false, number as u32));
        }
        // A transaction of unknown outcome never completes.
        if record.status == Status::Committed && record.completed != NEVER {
            events.push((record.completed, true, number as u32));
        }
    }
    events.sort_unstable();
    let label = Label::new(Dependency::RealTime, 0);
    let (mut gathering, mut passed) = (NONE, NONE);
    for (_, is_completion, transaction) in events {
        if is_completion {
            if gathering == NONE {
                gathering = builder.junction();
                builder.edge(passed, gathering, Label::onward());
            }
            builder.edge(transaction, gathering, label);
        } else {
            passed = if gathering == NONE { passed } else { gathering };
            gathering = NONE;
            builder.edge(passed, transaction, Label::onward());
        }
    }
}
