//! The help text of `synod serve`, generated from the catalogue of flags. It begins with examples
//! and is at most 80 columns wide.

use std::fmt::Write as _;

use super::catalogue;

const COLUMNS: usize = 80;
const INDENT: &str = "      ";

pub const ABOUT: &str = "\
Serve one member of a cluster. Flags, ETCD_ variables and defaults are those
of etcd 3.5, so that a unit file needs another program name and nothing else.

--flag value, --flag=value and -flag value mean the same; a switch takes
=true or =false. --data-dir is also ETCD_DATA_DIR, and so on for all: a flag
wins over its variable. With --config-file only the file is read.
";

pub const EXAMPLES: &str = "\
Examples:
  A cluster of one, on http://localhost:2379:
      synod serve --data-dir /var/lib/synod

  The first of three:
      synod serve --name n1 --data-dir /var/lib/synod \\
        --listen-client-urls http://10.0.0.1:2379 \\
        --advertise-client-urls http://10.0.0.1:2379 \\
        --listen-peer-urls http://10.0.0.1:2380 \\
        --initial-advertise-peer-urls http://10.0.0.1:2380 \\
        --initial-cluster n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,\\
n3=http://10.0.0.3:2380

  The same from a file, in etcd's YAML or in TOML:
      synod serve --config-file /etc/etcd/etcd.conf.yml
";

pub fn text() -> String {
    let mut text = format!("{ABOUT}\n{EXAMPLES}\nUsage: synod serve [flags]\n");
    for (topic, flags) in catalogue::groups() {
        write!(text, "\n{topic}:\n").expect("writing to a string does not fail");
        for flag in flags {
            let shown = match (flag.default, flag.kind) {
                ("", _) | ("false", catalogue::Kind::Switch) => format!("  --{}", flag.name),
                (default, _) => format!("  --{} [{default}]", flag.name),
            };
            writeln!(text, "{shown}").expect("writing to a string does not fail");
            push_wrapped(&mut text, flag.help);
        }
    }
    text.push_str("\nThe other flags of etcd 3.4 to 3.6 are known. They have no effect or are\nrefused, and the reason is given.\n");
    text
}

fn push_wrapped(text: &mut String, sentence: &str) {
    let mut line = INDENT.to_owned();
    for word in sentence.split(' ') {
        if line.len() + 1 + word.len() > COLUMNS {
            writeln!(text, "{}", line.trim_end()).expect("writing to a string does not fail");
            line = INDENT.to_owned();
        }
        line.push_str(word);
        line.push(' ');
    }
    writeln!(text, "{}", line.trim_end()).expect("writing to a string does not fail");
}

#[cfg(test)]
mod tests {
    #[test]
    fn fits_into_eighty_columns_and_names_every_flag() {
        let text = super::text();
        for line in text.lines() {
            assert!(line.chars().count() <= super::COLUMNS, "{line}");
        }
        for (_, flags) in super::catalogue::groups() {
            assert!(flags.iter().all(|flag| text.contains(&format!("  --{}", flag.name))));
        }
    }
}
