//! `cargo xtask mermaid`: checks the output of `synod lab run --export mermaid` with mermaid's
//! parser.
//!
//! The parser comes from npm, in the versions below, and runs in Node.js. The ordinary tests do
//! without both, so this is a command of its own. The diagrams show messages that are delivered,
//! dropped, blocked and in flight, and nodes that crash.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, ensure};
use clap::Args;
use synod_test_cluster::command::{output, words};
use synod_test_cluster::{Program, ServerKind, repository};

const INSTALL: &str = "npm install --no-audit --no-fund --silent mermaid@13 jsdom@31";

/// Parses a file and prints the kind of diagram.
const PARSE: &str = r#"import { readFileSync } from "node:fs";
import { JSDOM } from "jsdom";
const { window } = new JSDOM("");
Object.assign(globalThis, { window, document: window.document });
const { default: mermaid } = await import("mermaid");
const found = await mermaid.parse(readFileSync(process.argv[2], "utf8"));
console.log(found.diagramType);
"#;

/// The runs to export: arguments of `synod lab run`.
const RUNS: &[&[&str]] = &[
    &["lamport-mutex"],
    &["central", "--seed", "3"],
    &[
        "lamport-mutex",
        "--nodes",
        "4",
        "--fault",
        "at 20ms partition n1 n2 | n3 n4 for 10ms",
        "--fault",
        "at 35ms drop * n1 -> n2 x2",
        "--fault",
        "at 40ms crash n3 for 5ms",
        "--fault",
        "at 45ms pause n1 for 5ms",
    ],
];

/// Check the diagrams that the laboratory exports with mermaid's own parser
#[derive(Args)]
pub struct Mermaid {
    /// The program; by default it is built from this tree
    #[arg(long, value_name = "FILE")]
    synod: Option<PathBuf>,
}

impl Mermaid {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<()> {
        let folder = repository::target().join("mermaid");
        fs::create_dir_all(&folder)?;
        output(words(INSTALL).current_dir(&folder)).context("this needs Node.js with npm")?;
        let synod = Program::find_or_build(ServerKind::Synod, self.synod, "")?;
        fs::write(folder.join("parse.mjs"), PARSE)?;
        for (number, run) in RUNS.iter().enumerate() {
            let file = folder.join(format!("run-{number}.mmd"));
            let mut made = Command::new(&synod.path);
            made.args(["lab", "run"]).args(*run).args(["--export", "mermaid"]).arg(&file);
            let made = made.output().context("cannot run synod")?;
            // A run with faults may violate a property, which is no failure here.
            ensure!(matches!(made.status.code(), Some(0..=2)), "{run:?}: {made:?}");
            let kind = output(words("node parse.mjs").arg(&file).current_dir(&folder))?;
            ensure!(kind.trim() == "sequence", "{} is a diagram of the kind {kind}", file.display());
            println!("✓ {}", run.join(" "));
        }
        Ok(())
    }
}
