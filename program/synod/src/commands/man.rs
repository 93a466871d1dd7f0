//! `synod man`: writes the manual pages, one for each command.

use std::io;
use std::path::PathBuf;

use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use synod_cli_support::{Exit, Failure};
use synod_ctl::cli::go_flags::HELP;
use synod_ctl::cli::{example, hide_unused};

use super::completions::with_flags_of_serve;

#[derive(Debug, clap::Args)]
#[command(before_help = example("man ~/.local/share/man/man1 && man synod-serve"))]
pub struct Arguments {
    /// Directory for the pages. It is created if it does not exist
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let folder = &arguments.folder;
    let written = std::fs::create_dir_all(folder).and_then(|()| {
        pages()?.into_iter().try_for_each(|(name, page)| std::fs::write(folder.join(name), page))
    });
    written.map_err(|error| Failure::internal(format!("{}: {error}", folder.display())))?;
    Ok(Exit::Fine)
}

/// The name and the text of every page.
fn pages() -> io::Result<Vec<(String, Vec<u8>)>> {
    let mut unread = vec![with_all_options(with_flags_of_serve())];
    unread[0].build();
    let mut pages = Vec::new();
    while let Some(command) = unread.pop() {
        unread.extend(command.get_subcommands().filter(|command| command.get_name() != HELP).cloned());
        let name = command.get_bin_name().and_then(|name| name.split_once(' ')).map_or("", |(_, name)| name);
        pages.push(page(hide_unused(command.clone(), name))?);
    }
    Ok(pages)
}

/// Shows all options. Otherwise the pages would hide the same ones as the short help.
fn with_all_options(command: clap::Command) -> clap::Command {
    command.mut_args(|argument| argument.hide_short_help(false)).mut_subcommands(with_all_options)
}

fn page(mut command: clap::Command) -> io::Result<(String, Vec<u8>)> {
    let usage = command.render_usage().to_string();
    let usage = usage.trim_start_matches("Usage:").trim().to_owned();
    let examples = command.get_before_help().map(ToString::to_string).unwrap_or_default();
    let (is_described, has_commands) = (command.get_long_about().is_some(), command.has_subcommands());
    let man = Man::new(command.override_usage(usage)).source(concat!("Synod ", env!("CARGO_PKG_VERSION")));
    let mut page = Vec::new();
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    if is_described {
        man.render_description_section(&mut page)?;
    }
    if has_commands {
        man.render_subcommands_section(&mut page)?;
    }
    // The examples are taken as the help prints them: the first line is their heading.
    if let Some((_, examples)) = examples.split_once('\n') {
        let mut section = Roff::new();
        section.control("SH", ["EXAMPLES"]).control("nf", []);
        for line in examples.lines() {
            section.text([roman(line)]);
        }
        section.control("fi", []).to_writer(&mut page)?;
    }
    man.render_options_section(&mut page)?;
    Ok((man.get_filename(), page))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_a_page_with_its_options_and_examples() {
        let pages = pages().expect("written to memory");
        let page = |name: &str| {
            let (_, page) =
                pages.iter().find(|(page, _)| page == name).unwrap_or_else(|| panic!("no {name}"));
            String::from_utf8(page.clone()).expect("text").replace('\\', "")
        };
        assert!(page("synod.1").contains("synod-lease(1)"));
        let get = page("synod-get.1");
        assert!(get.contains("synod get --prefix") && get.contains("--cacert"), "{get}");
        assert!(get.contains("Private key of --cert"), "{get}");
        assert!(page("synod-lease-grant.1").contains("synod lease grant 60"));
        assert!(!page("synod-completions.1").contains("--cacert"));
        let serve = page("synod-serve.1");
        assert!(serve.contains("--initial-cluster-token") && serve.contains("CLUSTER"), "{serve}");
    }
}
