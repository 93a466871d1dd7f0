//! `synod lab assignment`: lists the assignments, or writes the files of one.

use std::path::{Path, PathBuf};

use synod_cli_support::{Exit, Failure};
use synod_external::{ASSIGNMENTS, Assignment, Language};
use synod_lab::suggest;

use super::external::quoted;
use super::{common, output};

const EXAMPLES: &str = "\
Examples:
  synod lab assignment           list the assignments
  synod lab assignment clocks    write the first one to the directory clocks
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The assignment
    #[arg(value_name = "NAME")]
    name: Option<String>,
    /// The directory to create [default: NAME]
    #[arg(value_name = "DIR")]
    folder: Option<PathBuf>,
}

pub fn named(name: &str) -> Result<&'static Assignment, Failure> {
    let unknown =
        || Failure::usage(suggest::unknown("assignment", name, ASSIGNMENTS.iter().map(|it| it.name)));
    ASSIGNMENTS.iter().find(|assignment| assignment.name == name).ok_or_else(unknown)
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let Some(name) = &arguments.name else {
        let title = |page: &'static str| page.lines().next().unwrap_or_default().trim_start_matches("# ");
        let rows = ASSIGNMENTS
            .iter()
            .zip(1..)
            .map(|(it, number)| format!("{number}. {:<18}{}\n", it.name, title(it.page)));
        output::print(&format!(
            "{}\nBegin with: synod lab assignment {}\n",
            rows.collect::<String>(),
            ASSIGNMENTS[0].name
        ))?;
        return Ok(Exit::Fine);
    };
    let (assignment, folder) = (named(name)?, arguments.folder.as_deref().unwrap_or(name.as_ref()));
    let names = create(
        folder,
        &[("README.md", assignment.page), ("node.py", assignment.skeleton), Language::Python.library()],
    )?;
    let folder = quoted(&folder.display().to_string());
    output::print(&format!(
        "{names}\nRead README.md, complete node.py, and get your marks:\n  cd {folder} && synod lab grade {name} node.py\n"
    ))?;
    Ok(Exit::Fine)
}

/// Writes new files into a directory, and returns a line for each. It overwrites nobody's work.
pub fn create(folder: &Path, files: &[(&str, &str)]) -> Result<String, Failure> {
    if let Some(file) = files.iter().map(|(name, _)| folder.join(name)).find(|file| file.exists()) {
        return Err(Failure::usage(format!("{} exists already; name another directory", file.display())));
    }
    std::fs::create_dir_all(folder).map_err(common::invalid(folder.display()))?;
    let write = |(name, text): &(&str, &str)| {
        let file = folder.join(name);
        std::fs::write(&file, text).map_err(common::invalid(file.display()))?;
        Ok(format!("  {}\n", file.display()))
    };
    files.iter().map(write).collect()
}
