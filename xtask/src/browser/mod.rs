//! `cargo xtask browser`: checks the web pages and the reports of `synod check --html` in headless
//! Chromium. `cargo xtask picture`: takes the README's pictures.
//!
//! The checks of the pages are the files `xtask/browser/*.test.js`, which Node.js runs with
//! Playwright. TypeScript checks the JSDoc types of the pages first. Missing programs are
//! installed, and the screenshots are in `target/browser`.

mod report;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, ensure};
use synod_test_cluster::{Program, ServerKind, command, repository};

/// The files that check only the static site.
const ONLY_SITE_CHECKS: [&str; 2] = ["manual", "site"];
/// The files that can check the static site. The others call the API of a server.
const SITE_CHECKS: [&str; 3] = ["course", "manual", "site"];

/// Check the web pages in headless Chromium
#[derive(clap::Args)]
pub struct Arguments {
    /// Only these files of xtask/browser, such as `run` or `cluster`
    #[arg(value_name = "PAGE")]
    pages: Vec<String>,
    /// Only check the types of the scripts, which needs no program
    #[arg(long, conflicts_with_all = ["pages", "program", "site"])]
    types: bool,
    /// Check the static site instead, by default with the files `course`, `manual` and `site`
    #[arg(long)]
    site: bool,
    /// The program; by default it is built from this tree
    #[arg(long, value_name = "PROGRAM")]
    program: Option<PathBuf>,
}

/// Take the README's pictures of the Run page
#[derive(clap::Args)]
pub struct Picture {
    /// The program; by default it is built from this tree
    #[arg(long, value_name = "PROGRAM")]
    program: Option<PathBuf>,
}

/// The programs that the checks need.
struct Tools {
    synod: PathBuf,
    chromium: PathBuf,
    /// The folder for screenshots and npm's packages.
    folder: PathBuf,
}

impl Arguments {
    /// Runs the command.
    pub fn run(&self) -> anyhow::Result<()> {
        let mut known = Vec::new();
        for entry in fs::read_dir(repository::root().join("xtask/browser"))? {
            known.extend(entry?.file_name().to_string_lossy().strip_suffix(".test.js").map(str::to_owned));
        }
        if self.site {
            known.retain(|page| SITE_CHECKS.contains(&page.as_str()));
        } else {
            known.retain(|page| !ONLY_SITE_CHECKS.contains(&page.as_str()));
        }
        known.sort();
        for page in &self.pages {
            ensure!(known.contains(page), "expected one of {}, found `{page}`", known.join(", "));
        }
        let compiler = install_packages()?.join("node_modules/typescript/bin/tsc");
        let mut check = Command::new("node");
        command::run(
            check.arg(compiler).args(["--project", "lib/web/tsconfig.json"]).current_dir(repository::root()),
        )?;
        if self.types {
            println!("The scripts of the pages match their types.");
            return Ok(());
        }
        let tools = Tools::install(self.program.clone())?;
        let pages = if self.pages.is_empty() { &known } else { &self.pages };
        let files = pages.iter().map(|page| format!("xtask/browser/{page}.test.js"));
        let mut node = tools.node();
        if self.site {
            command::install("python3", "python3")?;
            let site = tools.folder.join("site");
            crate::site::write(&site)?;
            // One file at a time, because the checks of the site measure its time to load.
            node.env("SITE", site).arg("--test-concurrency=1");
        }
        command::run(node.args(["--test", "--test-reporter=spec"]).args(files))?;
        if self.pages.is_empty() && !self.site {
            report::check_all(&tools.chromium, &tools.synod, &tools.folder)?;
        }
        println!("All checks pass. Screenshots: {}", tools.folder.display());
        Ok(())
    }
}

impl Picture {
    /// Runs the command.
    pub fn run(&self) -> anyhow::Result<()> {
        command::run(Tools::install(self.program.clone())?.node().arg("xtask/browser/picture.js"))
    }
}

/// Installs npm's packages, and returns their folder.
pub fn install_packages() -> anyhow::Result<PathBuf> {
    let npm = command::find("npm").context("npm is missing: install Node.js 26 or later")?;
    let folder = repository::target().join("browser");
    fs::create_dir_all(&folder)?;
    let packages = fs::read(repository::root().join("xtask/browser/package.json"))?;
    let stamp = folder.join("installed.json");
    if fs::read(&stamp).ok().as_ref() != Some(&packages) {
        fs::write(folder.join("package.json"), &packages)?;
        let flags =
            ["install", "--engine-strict", "--include=dev", "--ignore-scripts", "--no-audit", "--no-fund"];
        command::run(Command::new(npm).args(flags).current_dir(&folder))?;
        fs::write(stamp, packages)?;
    }
    Ok(folder)
}

impl Tools {
    fn install(program: Option<PathBuf>) -> anyhow::Result<Tools> {
        let installed = ["chromium-browser", "google-chrome"].into_iter().find_map(command::find);
        let chromium = installed.map_or_else(|| command::install("chromium", "chromium"), Ok)?;
        let folder = install_packages()?;
        Ok(Tools { synod: Program::find_or_build(ServerKind::Synod, program, "")?.path, chromium, folder })
    }

    /// A command of Node.js with the variables that `xtask/browser/support.js` reads.
    fn node(&self) -> Command {
        let mut node = Command::new("node");
        node.current_dir(repository::root())
            .env("SYNOD", &self.synod)
            .env("CHROMIUM", &self.chromium)
            .env("SCREENSHOTS", &self.folder)
            .env("NODE_PATH", self.folder.join("node_modules"));
        node
    }
}
