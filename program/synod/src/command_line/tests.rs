//! Command lines as etcdctl's users write them, and the help.

use std::any::TypeId;
use std::os::unix::ffi::OsStringExt as _;
use std::time::Duration;

use synod_client::moment::Moment;

use super::*;
use crate::commands::Command;

fn words(line: &str) -> Vec<OsString> {
    line.split(' ').map(Into::into).collect()
}

fn parsed(line: &str) -> CommandLine {
    parse(words(line), |_| None).expect(line)
}

/// The line that clap gets, without the program's name.
fn rewritten(line: &str, variables: &[(&str, &str)]) -> String {
    let variable = |name: &str| variables.iter().find(|pair| pair.0 == name).map(|pair| pair.1.into());
    let mut words = words(line);
    let program = Program::at(&words.remove(0));
    let (_, words) = rewrite(program, &CommandLine::of(program), words, variable).expect(line);
    words.join(" ".as_ref()).into_string().expect("text")
}

fn assert_rewritten(table: &[(&str, &str)]) {
    for (line, expected) in table {
        assert_eq!(rewritten(line, &[]), *expected, "{line}");
    }
}

#[test]
fn the_command_line_is_consistent() {
    for program in [Program::Synod, Program::Etcdctl, Program::Etcdutl] {
        CommandLine::of(program).debug_assert();
    }
}

#[test]
fn every_argument_for_a_revision_takes_a_time() {
    let (mut commands, mut others) = (vec![CommandLine::of(Program::Synod)], Vec::new());
    while let Some(command) = commands.pop() {
        for argument in command.get_arguments().filter(|it| it.get_action().takes_values()) {
            let names = format!("{} {:?}", argument.get_id(), argument.get_value_names()).to_lowercase();
            if names.split([' ', '_', '"']).any(|word| matches!(word, "rev" | "revision" | "moment"))
                && argument.get_value_parser().type_id() != TypeId::of::<Moment>()
            {
                others.push(format!("{} {}", command.get_name(), argument.get_id()));
            }
        }
        commands.extend(command.get_subcommands().cloned());
    }
    assert_eq!(others, ["restore bump_revision"], "only a number of revisions is no moment");
}

#[test]
fn switches_may_be_given_a_value() {
    assert_rewritten(&[
        ("synod get --prefix=true a", "get --prefix a"),
        ("synod get --prefix=F a", "get a"),
        ("synod get --limit=1 a", "get --limit=1 a"),
        ("synod txn -i=false", "txn"),
        ("synod user add ann --interactive=false", "user add --interactive=false ann"),
        ("synod put k -- --prev-kv=true", "put k -- --prev-kv=true"),
    ]);
}

#[test]
fn the_last_of_a_repeated_flag_wins_and_endpoints_add_up() {
    assert_rewritten(&[
        ("synod -wjson get a --write-out table", "get --write-out=table a"),
        ("synod get --prefix a --prefix=false", "get a"),
        ("synod --endpoints a:1 get k --endpoints=b:2", "get --endpoints=a:1 --endpoints=b:2 k"),
    ]);
}

#[test]
fn flags_stand_anywhere_and_their_values_are_free() {
    assert_rewritten(&[
        ("synod --limit 1 --prefix get a", "get --limit=1 --prefix a"),
        ("synod --user get --password -x put a b", "put --user=get --password=-x a b"),
        ("synod member --peer-urls http://a:1 add n", "member add --peer-urls=http://a:1 n"),
        ("synod check --endpoints a:1 perf", "check perf --endpoints=a:1"),
        ("synod get a --order=", "get a"),
    ]);
    let restore = rewritten("etcdutl --name n snapshot restore f --endpoints a:1", &[]);
    assert!(restore.starts_with("snapshot restore ") && restore.contains("--name"), "{restore}");
}

#[test]
fn only_etcdctl_takes_flags_from_the_command_of_a_lock() {
    assert_rewritten(&[
        ("synod lock --ttl 5 l run --debug=true -w", "lock --ttl=5 l run --debug=true -w"),
        ("etcdctl lock l run --ttl 5", "lock --ttl=5 l run"),
        ("etcdctl lock l sh -- -c --ttl", "lock -- l sh -c --ttl"),
    ]);
}

#[test]
fn commands_may_be_abbreviated_as_in_etcdctl() {
    assert_rewritten(&[
        ("synod mem l", "member list"),
        ("synod role grant r read a", "role grant-permission r read a"),
        ("synod g a", "get a"),
        ("etcdctl t", "txn"),
        ("etcdctl u l", "user list"),
        ("etcdctl mo 1", "move-leader 1"),
        ("synod compacti 3", "compact 3"),
        ("synod de a", "de a"),
        ("synod check d", "check d"),
        ("etcdctl check d", "check datascale"),
        ("etcdutl d", "defrag"),
        ("synod help mem add", "member add --help"),
    ]);
}

#[test]
fn surplus_arguments_are_dropped_where_etcdctl_ignores_them() {
    assert_rewritten(&[
        ("synod get a b c", "get a b"),
        ("synod put a -- -b c", "put a -- -b"),
        ("synod endpoint health a:1", "endpoint health"),
        ("synod del a b c", "del a b c"),
        ("synod get a b --limt 1", "get a b --limt 1"),
    ]);
}

#[test]
fn every_global_flag_has_a_variable_that_yields_to_the_flag() {
    let variables = [
        ("ETCDCTL_HEX", "True"),
        ("ETCDCTL_CACERT", ""),
        ("ETCDCTL_DISCOVERY_SRV_NAME", "n"),
        ("ETCDCTL_LIMIT", "1"),
    ];
    assert_eq!(rewritten("synod get a", &variables), "get --discovery-srv-name=n --hex a");
    assert_eq!(
        rewritten("synod get a --hex=false --discovery-srv-name=m", &variables),
        "get --discovery-srv-name=m a"
    );
    assert_eq!(rewritten("synod serve", &variables), "serve --");
}

#[test]
fn keys_and_values_need_not_be_text() {
    let mut line = words("synod put");
    line.extend([OsString::from_vec(vec![0xff]), OsString::from_vec(vec![0xfe])]);
    let Command::Put(put) = parse(line, |_| None).expect("valid").command else { panic!("a put") };
    let request = put.request(|| unreachable!()).expect("valid");
    assert_eq!((&request.key[..], &request.value[..]), (&[0xff][..], &[0xfe][..]));
}

#[test]
fn missing_commands_are_refused_with_the_reason() {
    for line in ["etcdutl backup --data-dir d", "synod migrate", "etcdctl options", "etcdctl ls /"] {
        let refusal = parse(words(line), |_| None).expect_err(line);
        assert!(refusal.error.to_string().contains("is not supported: it "), "{line}");
    }
    let api_2 = |name: &str| (name == "ETCDCTL_API").then(|| "2".into());
    let refusal = parse(words("etcdctl get a"), api_2).expect_err("API 2");
    assert!(refusal.error.to_string().contains("ETCDCTL_API"));
}

#[test]
fn a_password_is_read_without_a_terminal_if_that_is_asked_for() {
    for (flag, expected) in [("--interactive=false", false), ("--interactive", true), ("-wjson", true)] {
        let command = format!("{:?}", parsed(&format!("synod user add ann {flag}")).command);
        assert!(command.contains(&format!("interactive: {expected}")), "{flag}: {command}");
    }
}

#[test]
fn what_follows_serve_is_left_alone() {
    for flags in ["-wal-dir=x --client-cert-auth=true", "--help", "--endpoints x", ""] {
        let Command::Serve(arguments) = parsed(format!("synod serve {flags}").trim_end()).command else {
            panic!("{flags} is for serve");
        };
        assert_eq!(arguments.flags().join(" "), flags);
    }
}

#[test]
fn under_the_name_etcd_it_is_a_server() {
    for line in ["/usr/local/bin/etcd --name n1", "etcd serve --name n1", "synod serve --name n1"] {
        let Command::Serve(flags) = parsed(line).command else { panic!("{line} serves") };
        assert_eq!(flags.flags(), ["--name", "n1"]);
    }
    let gateway = parsed("etcd gateway --endpoints=a:1 start");
    assert!(matches!(gateway.command, Command::Gateway(_)));
    assert_eq!(gateway.global.client_options(gateway.program).expect("valid").endpoints, ["a:1"]);
}

#[test]
fn global_options_stand_before_or_after_the_command() {
    for line in ["synod --endpoints=a:1,b:2 get k", "synod get k --endpoints a:1,b:2"] {
        let options = parsed(line).global.client_options(Program::Synod).expect("valid");
        assert_eq!(options.endpoints, ["a:1", "b:2"]);
        assert_eq!(options.dial_timeout, Duration::from_secs(2));
    }
}

#[test]
fn a_dial_timeout_of_zero_leaves_the_limit_to_the_command_timeout() {
    let line = parsed("synod get k --dial-timeout=0 --command-timeout=9s");
    assert_eq!(line.global.client_options(line.program).expect("valid").dial_timeout, Duration::from_secs(9));
}

#[test]
fn help_fits_into_eighty_columns_and_shows_examples_first() {
    let mut command = CommandLine::of(Program::Synod);
    command.build();
    check_help(&mut command);
}

fn check_help(command: &mut clap::Command) {
    let help = command.render_long_help().to_string();
    for line in help.lines() {
        assert!(line.chars().count() <= 80, "{}: {line}", command.get_name());
    }
    let is_group = command.has_subcommands() && command.get_name() != "synod";
    let is_left_out = matches!(command.get_name(), "help" | "guest")
        || command.get_name() == "lab" && !cfg!(feature = "lab");
    if !is_group && !is_left_out {
        let example = help.find("Example").unwrap_or_else(|| panic!("{} has no example", command.get_name()));
        assert!(example < help.find("Usage").unwrap_or(usize::MAX), "{}", command.get_name());
    }
    command.get_subcommands_mut().for_each(check_help);
}

#[test]
fn the_overview_names_every_command_on_one_screen() {
    let mut program = CommandLine::of(Program::default());
    let help = program.render_long_help().to_string();
    let (_, listed) = help.split_once("Commands:").expect("a list");
    for name in program.get_subcommands().filter(|it| !it.is_hide_set()).map(clap::Command::get_name) {
        assert!(listed.split([' ', ',', '\n']).any(|word| word == name), "{name} is in no group");
    }
    assert!(help.lines().count() <= 24, "{help}");
}

#[test]
fn only_commands_that_connect_show_the_flags_of_connections() {
    let help = |line: &str| parse(words(line), |_| None).expect_err("the help").error.to_string();
    for line in ["synod --help", "synod dev --help", "synod check --help", "synod help completions"] {
        assert!(!help(line).contains("--endpoints") && !help(line).contains("--cacert"), "{line}");
    }
    for line in ["synod get --help", "synod check perf --help"] {
        assert!(help(line).contains("--cacert"), "{line}");
    }
    assert!(matches!(parsed("synod version --endpoints=a:1").command, Command::Version(_)));
}
