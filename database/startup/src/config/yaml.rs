//! The configuration file in YAML, read by etcd's rules.
//!
//! The keys are the names of flags, in any case. Certificates and socket options are in sections.
//! Unknown keys are ignored, and of a repeated key the last one counts; both get a note. A key
//! without a value counts as not given, and a number for a duration is in nanoseconds.

mod tree;

use std::collections::BTreeMap;
use std::path::Path;

use synod_cli_support::go_syntax::parse_integer;

use super::catalogue::{self, Kind, Name};
use super::settings::{ConfigError, Origin, Setting, Settings};
use tree::{Entry, Node};

/// The most notes about one file. The others are counted.
const NOTES_MAX: usize = 100;
/// How much of an ignored key a note repeats.
const KEY_CHARACTERS_MAX: usize = 100;

/// The keys of a section, each with the flag that it stands for.
type Keys = &'static [(&'static str, &'static str)];

/// The sections of etcd's file, each with its name and its keys.
const SECTIONS: [(&str, Keys); 3] = [
    (
        "client-transport-security",
        &[
            ("cert-file", "cert-file"),
            ("key-file", "key-file"),
            ("client-cert-file", "client-cert-file"),
            ("client-key-file", "client-key-file"),
            ("client-cert-auth", "client-cert-auth"),
            ("trusted-ca-file", "trusted-ca-file"),
            ("auto-tls", "auto-tls"),
            ("allowed-cn", "client-cert-allowed-cn"),
            ("allowed-hostname", "client-cert-allowed-hostname"),
            // etcd has these as flags only.
            ("client-cert-allowed-hostname", "client-cert-allowed-hostname"),
            ("client-crl-file", "client-crl-file"),
        ],
    ),
    (
        "peer-transport-security",
        &[
            ("cert-file", "peer-cert-file"),
            ("key-file", "peer-key-file"),
            ("client-cert-file", "peer-client-cert-file"),
            ("client-key-file", "peer-client-key-file"),
            ("client-cert-auth", "peer-client-cert-auth"),
            ("trusted-ca-file", "peer-trusted-ca-file"),
            ("auto-tls", "peer-auto-tls"),
            ("allowed-cn", "peer-cert-allowed-cn"),
            ("allowed-hostname", "peer-cert-allowed-hostname"),
            ("skip-client-san-verification", "peer-skip-client-san-verification"),
            // etcd has these as flags only.
            ("cert-allowed-cn", "peer-cert-allowed-cn"),
            ("cert-allowed-hostname", "peer-cert-allowed-hostname"),
            ("crl-file", "peer-crl-file"),
        ],
    ),
    ("socket-options", &[("reuse-port", "socket-reuse-port"), ("reuse-address", "socket-reuse-address")]),
];

/// Whether a file is in YAML: its name decides, or else its first line with a setting.
pub fn is_yaml(path: &Path, text: &str) -> bool {
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("yml" | "yaml" | "json") => return true,
        Some("toml") => return false,
        _ => {}
    }
    let is_setting = |line: &&str| !line.is_empty() && !line.starts_with('#');
    let Some(first) = text.lines().map(str::trim).find(is_setting) else { return false };
    // TOML begins with `[table]`, or has `=` before any colon.
    !first.starts_with('[') && first.chars().find(|c| [':', '='].contains(c)) != Some('=')
}

/// Parses a configuration file, and returns notes about ignored keys too. `path` is for messages.
pub fn parse(path: &Path, text: &str) -> Result<(Settings, Vec<String>), ConfigError> {
    let mut file = File { path, settings: Settings::default(), notes: Vec::new() };
    // The parser takes only a space between a key and its value, where etcd takes a tab too.
    let without_tabs = || tree::parse(&text.replace(":\t", ": "));
    match tree::parse(text).or_else(|error| without_tabs().map_err(|_| error)) {
        Ok((Node::Null, _)) => {}
        Ok((Node::Table(entries), _)) => file.read_top(&entries)?,
        Ok((_, line)) => {
            return Err(file.syntax_error(
                text,
                line,
                "expected the names of flags with their values, as `name: n1`",
            ));
        }
        Err((line, problem)) => return Err(file.syntax_error(text, line, &problem)),
    }

    file.notes.sort();
    if let Some(&(line, _)) = file.notes.get(NOTES_MAX) {
        let more = file.notes.drain(NOTES_MAX..).count();
        file.notes.push((line, format!("further keys are ignored from here on, {more} in all")));
    }
    let notes = file.notes.iter().map(|(line, note)| format!("{}:{line}: {note}", path.display()));
    Ok((file.settings, notes.collect()))
}

struct File<'p> {
    path: &'p Path,
    settings: Settings,
    /// The notes, each with its line.
    notes: Vec<(usize, String)>,
}

impl File<'_> {
    fn error(&self, line: usize, problem: &str) -> ConfigError {
        ConfigError::general(format!("{}:{line}: {problem}", self.path.display()))
    }

    /// The error for a text that is not a table. A no-break space after a key looks like a space,
    /// and the parser may stumble only some lines later.
    fn syntax_error(&self, text: &str, line: usize, problem: &str) -> ConfigError {
        let is_cause = |text: &str| {
            let after_key = text.split_once(':').map_or("", |(_, rest)| rest);
            !text.trim_start().starts_with('#') && after_key.starts_with('\u{a0}')
        };
        match text.lines().take(line).position(is_cause) {
            Some(index) => {
                self.error(index + 1, "expected a space after the key, found a no-break space: replace it")
            }
            None => self.error(line, problem),
        }
    }

    fn read_top(&mut self, entries: &[Entry]) -> Result<(), ConfigError> {
        let mut entries = self.last_of_each(entries);
        let sections = SECTIONS.map(|(section, keys)| (entries.remove(section), keys));
        for (key, entry) in entries {
            match catalogue::name(&key) {
                Some(Name { flag: "config-file" | "version", .. }) => {
                    self.notes.push((entry.line, format!("{key} has no meaning in a file and is ignored")));
                }
                Some(name) => self.set(name, entry)?,
                None => self.ignore(entry, || hint_at_top(&key)),
            }
        }
        // The sections come last, so that they win: if a setting is both at the top and in a
        // section, etcd reads only the section.
        for (section, keys) in sections {
            match section {
                Some(Entry { value: Node::Table(entries), .. }) => self.read_section(entries, keys)?,
                None | Some(Entry { value: Node::Null, .. }) => {}
                Some(Entry { key, line, .. }) => {
                    let (example, _) = keys[0];
                    return Err(
                        self.error(*line, &format!("{key}: expected indented keys, such as {example}"))
                    );
                }
            }
        }
        Ok(())
    }

    fn read_section(&mut self, entries: &[Entry], keys: Keys) -> Result<(), ConfigError> {
        for (key, entry) in self.last_of_each(entries) {
            match keys.iter().find(|(known, _)| *known == key) {
                Some(&(written, flag)) => {
                    let name = catalogue::name(flag).expect("the sections name flags of the catalogue");
                    self.set(Name { written, ..name }, entry)?;
                }
                None => self.ignore(entry, || hint_in_section(&key, keys)),
            }
        }
        Ok(())
    }

    /// The entries by their keys in lower case. Of a repeated key the last entry stays, and each
    /// earlier one gets a note.
    fn last_of_each<'e>(&mut self, entries: &'e [Entry]) -> BTreeMap<String, &'e Entry> {
        let mut last = BTreeMap::new();
        for entry in entries {
            if let Some(Entry { key, line, .. }) = last.insert(entry.key.to_ascii_lowercase(), entry) {
                self.notes
                    .push((*line, format!("{} is ignored: line {} repeats it", shown(key), entry.line)));
            }
        }
        last
    }

    fn set(&mut self, name: Name, Entry { key, line, value }: &Entry) -> Result<(), ConfigError> {
        let text = match value {
            Node::Null => return Ok(()),
            Node::Scalar(text) => Some(flag_value(name, text)),
            Node::List(items) => joined(items),
            Node::Table(_) => None,
        };
        let expected = || format!("{key}: expected a string, a number, true or false, or a list of strings");
        let text = text.ok_or_else(|| self.error(*line, &expected()))?;
        self.settings.set(Setting::named(
            name,
            text,
            Origin::File { path: self.path.to_owned(), line: *line },
        ));
        Ok(())
    }

    /// Notes an unknown key, with a hint at what was meant.
    fn ignore(&mut self, Entry { key, line, .. }: &Entry, hint: impl FnOnce() -> Option<String>) {
        // A hint compares the key with every flag, which is too costly for a flood of unknown keys.
        let hint = if self.notes.len() < NOTES_MAX { hint() } else { None };
        let key = shown(key);
        let hint = hint.map(|hint| format!(": {hint}")).unwrap_or_default();
        self.notes.push((*line, format!("{key} is not a setting here and is ignored{hint}")));
    }
}

/// A key as a note shows it, cut to [`KEY_CHARACTERS_MAX`].
fn shown(key: &str) -> String {
    match key.char_indices().nth(KEY_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}…", &key[..end]),
        None => key.to_owned(),
    }
}

fn hint_at_top(key: &str) -> Option<String> {
    let has_key = |(_, keys): &&(&str, Keys)| keys.iter().any(|(known, _)| *known == key);
    if let Some((section, _)) = SECTIONS.iter().rev().find(has_key) {
        return Some(format!("indent it below a section, such as {section}"));
    }
    let names = catalogue::names().chain(SECTIONS.map(|(section, _)| section));
    catalogue::nearest_of(key, names).map(|near| format!("did you mean {near}?"))
}

fn hint_in_section(key: &str, keys: Keys) -> Option<String> {
    // The user may have written the name of a flag where the section has a shorter key for it.
    let of_flag = keys.iter().find(|(_, flag)| *flag == key).map(|(known, _)| *known);
    if of_flag.is_none() && catalogue::name(key).is_some() {
        return Some("it belongs at the top level, without indentation".to_owned());
    }
    let near = of_flag.or_else(|| catalogue::nearest_of(key, keys.iter().map(|(known, _)| *known)));
    near.map(|near| format!("did you mean {near}?"))
}

/// A scalar as the flag would have it. etcd's YAML is of version 1.1, where `yes` is true.
fn flag_value(name: Name, text: &str) -> String {
    if name.kind == Kind::Switch {
        return match text.to_ascii_lowercase().as_str() {
            "y" | "yes" | "on" => "true".to_owned(),
            "n" | "no" | "off" => "false".to_owned(),
            _ => text.to_owned(),
        };
    }
    // Generators write large numbers as `8.589934592e+09`.
    let whole = || {
        text.parse::<f64>().ok().filter(|number| number.fract() == 0.0).map(|number| format!("{number:.0}"))
    };
    match parse_integer::<i128>(text).map(|number| number.to_string()).or_else(whole) {
        Some(number) if catalogue::is_duration(name.flag) => format!("{number}ns"),
        Some(number) if catalogue::is_number(name.flag) => number,
        _ => text.to_owned(),
    }
}

/// The items, separated by commas; `None` if one is a list or a table, or if YAML's aliases make
/// them longer than a file may be.
fn joined(items: &[Node]) -> Option<String> {
    let mut texts = Vec::new();
    for item in items {
        match item {
            Node::Null => {}
            Node::Scalar(text) => texts.push(&**text),
            Node::List(_) | Node::Table(_) => return None,
        }
    }
    let bytes: u64 = texts.iter().map(|text| text.len() as u64).sum();
    (bytes <= super::FILE_BYTES_MAX).then(|| texts.join(","))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The settings as `name=value`, and the notes.
    fn read(text: &str) -> Result<(Vec<String>, Vec<String>), String> {
        let (settings, notes) = parse(Path::new("etcd.yml"), text).map_err(|error| error.to_string())?;
        Ok((settings.iter().map(|setting| format!("{}={}", setting.name(), setting.value)).collect(), notes))
    }

    #[test]
    fn a_file_of_etcd_is_read() {
        let text = "# This is the configuration file for the etcd server.\n\n\
            name: 'default'\ndata-dir:\nsnapshot-count: 10000\nheartbeat-interval: 100\n\
            listen-client-urls: http://localhost:2379\ninitial-cluster: \"a=http://a:1,b=http://b:1\"\n\
            strict-reconfig-check: false\nauto-compaction-retention: \"1\"\nlog-outputs: [stderr]\n\
            client-transport-security:\n  cert-file: c\n  key-file: k\n  client-cert-auth: true\n\
            peer-transport-security:\n  # Path to the peer server TLS cert file.\n  cert-file:\n  trusted-ca-file: p\n\
            \x20 allowed-cn:\n  allowed-hostname: h\n";
        let (found, notes) = read(text).expect("it is etcd's");
        let expected = [
            "auto-compaction-retention=1",
            "cert-file=c",
            "client-cert-auth=true",
            "heartbeat-interval=100",
            "initial-cluster=a=http://a:1,b=http://b:1",
            "key-file=k",
            "listen-client-urls=http://localhost:2379",
            "log-outputs=stderr",
            "name=default",
            "peer-cert-allowed-hostname=h",
            "peer-trusted-ca-file=p",
            "snapshot-count=10000",
            "strict-reconfig-check=false",
        ];
        assert_eq!((found, notes), (expected.map(String::from).to_vec(), Vec::new()));
    }

    #[test]
    fn values_mean_the_same_as_to_etcd() {
        for (text, expected) in [
            (
                "watch-progress-notify-interval: 5000000000",
                "experimental-watch-progress-notify-interval=5000000000ns",
            ),
            ("grpc-keepalive-timeout: 2e10", "grpc-keepalive-timeout=20000000000ns"),
            ("grpc-keepalive-timeout: 20s", "grpc-keepalive-timeout=20s"),
            ("quota-backend-bytes: 8.589934592e+09", "quota-backend-bytes=8589934592"),
            ("snapshot-count: 10_000", "snapshot-count=10000"),
            ("experimental-snapshot-catch-up-entries: 7", "experimental-snapshot-catchup-entries=7"),
            ("name: 1e3", "name=1e3"),
            ("name:\tn1", "name=n1"),
            ("Name: on", "name=on"),
            ("force-new-cluster: No", "force-new-cluster=false"),
            ("socket-options: {reuse-port: yes}", "socket-reuse-port=true"),
            ("client-transport-security:\n  allowed-cn: [a, b]", "client-cert-allowed-cn=a,b"),
            ("client-transport-security: {cert-file: a}\ncert-file: b", "cert-file=a"),
            ("x: &shared {cert-file: a}\npeer-transport-security:\n  <<: *shared", "peer-cert-file=a"),
            ("x: &shared {name: a}\nname: b\n<<: [*shared]", "name=b"),
            ("name: a\n---\nname: b", "name=a"),
            ("{\n\t\"name\": \"a\"\n}", "name=a"),
        ] {
            assert_eq!(read(text).map(|(settings, _)| settings), Ok(vec![expected.to_owned()]), "{text}");
        }
    }

    #[test]
    fn unknown_and_repeated_keys_are_ignored_with_a_note() {
        let text = "name: a\nheartbeat-intervall: 1\nname: b\nversion: 3\nreuse-port: true\nlabels: {a: [1]}\n\
            client-transport-security:\n  ca-file: x\n  log-level: debug\n\
            peer-transport-security:\n  peer-client-cert-auth: true\n  ca-file: x\nsocket-option: {}\n";
        let (settings, notes) = read(text).expect("etcd starts with it");
        assert_eq!(settings, ["name=b"]);
        let ignored = "is not a setting here and is ignored";
        let expected = [
            "1: name is ignored: line 3 repeats it".to_owned(),
            format!("2: heartbeat-intervall {ignored}: did you mean heartbeat-interval?"),
            "4: version has no meaning in a file and is ignored".to_owned(),
            format!("5: reuse-port {ignored}: indent it below a section, such as socket-options"),
            format!("6: labels {ignored}"),
            format!("8: ca-file {ignored}: did you mean trusted-ca-file?"),
            format!("9: log-level {ignored}: it belongs at the top level, without indentation"),
            format!("11: peer-client-cert-auth {ignored}: did you mean client-cert-auth?"),
            format!("12: ca-file {ignored}: did you mean trusted-ca-file?"),
            format!("13: socket-option {ignored}: did you mean socket-options?"),
        ];
        assert_eq!(notes, expected.map(|note| format!("etcd.yml:{note}")));
    }

    #[test]
    fn notes_are_few_and_short() {
        let (_, notes) =
            read(&String::from_iter((0..1_000).map(|number| format!("key{number}: 1\n")))).expect("valid");
        assert_eq!(notes[NOTES_MAX..], ["etcd.yml:101: further keys are ignored from here on, 900 in all"]);
        let (_, notes) = read(&format!("? {}\n: 1\n", "k".repeat(900_000))).expect("valid");
        assert_eq!(notes, [format!("etcd.yml:1: {}… is not a setting here and is ignored", "k".repeat(100))]);
    }

    #[test]
    fn every_key_of_a_section_has_a_flag() {
        for (key, flag) in SECTIONS.iter().flat_map(|(_, keys)| *keys) {
            assert!(catalogue::name(flag).is_some(), "{key}");
        }
    }

    #[test]
    fn errors_name_the_line() {
        let deep = format!("a:\n{}x", "- ".repeat(100_000));
        let keys = String::from_iter((0..400).map(|number| format!("k{number}: 1, ")));
        let merged = format!("a: &a {{{keys}}}\n<<: [{}]", "*a, ".repeat(400));
        let table = [
            ("\nname: {a: 1}\n", "etcd.yml:2: name: expected a string"),
            ("client-transport-security:\n  key-file: [[a]]\n", "etcd.yml:2: key-file: expected a string"),
            ("socket-options: true\n", "etcd.yml:1: socket-options: expected indented keys"),
            ("name: \"n1\n", "etcd.yml:"),
            ("- a\n", "etcd.yml:1: expected the names of flags"),
            ("# a\n\n- a\n", "etcd.yml:3: expected the names of flags"),
            ("# a\nname:\u{a0}n1\n", "etcd.yml:2: expected a space after the key, found a no-break space"),
            ("# a\nname:\u{a0} n1\nzone: z\n", "etcd.yml:2: expected a space after the key"),
            (&merged, "etcd.yml:2: <<: expected at most 100000 keys"),
            (&deep, "etcd.yml:2: expected at most 16 levels"),
        ];
        for (text, part) in table {
            let error = read(text).expect_err(part);
            assert!(error.contains(part), "{part}: {error}");
        }
    }

    #[test]
    fn yaml_is_told_from_toml() {
        let told = |name: &str, text: &str| is_yaml(Path::new(name), text);
        assert!(told("etcd.conf", "# Of etcd\n---\nname: n1\n"));
        assert!(told("config", "{\n\"name\": \"a=b\"}") && told("config", "\"my_key\": a=b"));
        assert!(told("etcd.yml", "") && told("etcd.conf.yaml", "name = 'n1'"));
        assert!(!told("synod.toml", "name: n1") && !told("synod.conf", "name = 'a:b'\n"));
        assert!(!told("synod.conf", "[initial-cluster]\n") && !told("synod.conf", ""));
    }

    proptest! {
        #[test]
        fn no_text_panics(text in "(name|socket-options|<<|&a|\\*a|[-:,\\[\\]{}'\"?|\n\t 1]){0,24}") {
            let _ = read(&text);
        }
    }
}
