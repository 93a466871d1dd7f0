//! `synod lab new`: creates a project that runs the user's own machine in the simulator.

use std::path::{Path, PathBuf};
use std::{fs, io};

use synod_cli_support::{Exit, Failure};
use synod_external::Language;
use synod_lab::template::{Crates, create};

use super::external::quoted;
use super::{assignment, output};

const EXAMPLES: &str = "\
Examples:
  synod lab new my-machine && cd my-machine && cargo run
  synod lab new my-node --language python
";

/// The files of the libraries, by their paths in a checkout.
const SOURCES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/sources.rs"));

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The directory to create; the package gets its name
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// The `lib` directory of a checkout of Synod to depend on
    /// [default: the checkout you are in, or else a copy in the project]
    #[arg(long, value_name = "DIR")]
    crates: Option<PathBuf>,
    /// The language. In Python and JavaScript the project is a node for `synod lab test`
    #[arg(long, default_value = "rust", value_parser = ["rust", "python", "javascript"])]
    language: String,
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    match arguments.language.as_str() {
        "python" => node(&arguments.folder, Language::Python),
        "javascript" => node(&arguments.folder, Language::JavaScript),
        _ => machine(arguments),
    }
}

fn node(folder: &Path, language: Language) -> Result<Exit, Failure> {
    let names = assignment::create(folder, &[language.example(), language.library()])?;
    let (folder, (file, _)) = (quoted(&folder.display().to_string()), language.example());
    output::print(&format!(
        "{names}\nThe node gives out unique ids, and has a deliberate bug. Find it:\n  cd {folder} && synod lab test unique-ids {file}\n"
    ))?;
    Ok(Exit::Fine)
}

fn machine(arguments: &Arguments) -> Result<Exit, Failure> {
    let (folder, copy) = (&arguments.folder, arguments.folder.join("synod"));
    let found =
        arguments.crates.clone().map_or_else(Crates::found, |it| Crates::Checkout(renamed(it, folder)));
    let is_copied = found == Crates::Registry && !SOURCES.is_empty();
    let crates = if is_copied { Crates::Checkout("synod/lib".into()) } else { found };
    let files = create(folder, &crates).map_err(|error| Failure::usage(error.to_string()))?;
    let mut names: String = files.iter().map(|file| format!("  {}\n", file.display())).collect();
    if is_copied {
        let failed = |error| Failure::internal(format!("cannot write {}: {error}", copy.display()));
        write_sources(folder, &copy).map_err(failed)?;
        names += &format!("  {}/ (a copy of the libraries that it uses)\n", copy.display());
    }
    output::print(&format!(
        "{names}\nThe project has a counter, a client, a property and a deliberate bug. Find it:\n  cd {} && cargo run\n\n\
         Then run the same machine as three real processes:\n  cargo run --features real -- live\n",
        folder.display()
    ))?;
    Ok(Exit::Fine)
}

/// Up to 0.1.3, a checkout had its libraries in `crates`. Scripts may still name that folder.
fn renamed(folder: PathBuf, project: &Path) -> PathBuf {
    // Cargo reads a relative path from the project, which does not exist yet.
    let seen = folder.strip_prefix("..").map_or_else(|_| folder.clone(), |rest| project.with_file_name(rest));
    let has_moved = folder.ends_with("crates") && seen.with_file_name("lib").join("sim").is_dir();
    if has_moved { folder.with_file_name("lib") } else { folder }
}

fn write_sources(project: &Path, copy: &Path) -> io::Result<()> {
    for (name, content) in SOURCES {
        // The project gets the versions of other crates with which the libraries were tested.
        let file = if *name == "Cargo.lock" { project } else { copy }.join(name);
        file.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(file, content)?;
    }
    Ok(())
}
