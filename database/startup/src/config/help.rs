//! The help text of `synod serve`, generated from the catalogue of flags. It begins with examples
//! and is at most 80 columns wide.

use super::catalogue;

const COLUMNS: usize = 80;
const INDENT: &str = "      ";

/// The description of the command, which its manual shows too.
pub const ABOUT: &str = "\
Run one member of a cluster. The flags, ETCD_ variables and defaults are those
of etcd 3.5, so in a unit file for etcd you change only the program name.

You can write --flag value, --flag=value or -flag value. A boolean flag takes
=true or =false. Every flag has a variable, such as ETCD_DATA_DIR for
--data-dir, and the flag overrides the variable. Defaults are in brackets.
";

/// The examples of the help, which the manual shows too.
pub const EXAMPLES: &str = "\
Examples:
  Run a cluster with one member, on http://localhost:2379:
      synod serve --data-dir /var/lib/synod

  Run the first of three members:
      synod serve --name n1 --data-dir /var/lib/synod \\
        --listen-client-urls http://10.0.0.1:2379 \\
        --advertise-client-urls http://10.0.0.1:2379 \\
        --listen-peer-urls http://10.0.0.1:2380 \\
        --initial-advertise-peer-urls http://10.0.0.1:2380 \\
        --initial-cluster n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,\\
n3=http://10.0.0.3:2380

  Read the settings from a file, in etcd's YAML format or in TOML:
      synod serve --config-file /etc/etcd/etcd.conf.yml
";

/// The output of `synod serve --help`.
pub fn text() -> String {
    let mut text = format!("{ABOUT}\n{EXAMPLES}\nUsage: synod serve [flags]\n");
    for (topic, flags) in catalogue::groups() {
        text += &format!("\n{topic}:\n");
        for flag in flags {
            text += &match (flag.default, flag.kind) {
                ("", _) | ("false", catalogue::Kind::Switch) => format!("  --{}\n", flag.name),
                (default, _) => format!("  --{} [{default}]\n", flag.name),
            };
            push_wrapped(&mut text, flag.help);
        }
    }
    text.push_str(
        "\nSynod recognizes the other flags of etcd 3.4 to 3.7. It either ignores or\nrejects each of them, \
     and prints the reason.\n",
    );
    text
}

fn push_wrapped(text: &mut String, sentence: &str) {
    let mut line = INDENT.to_owned();
    for word in sentence.split(' ') {
        if line.len() + 1 + word.len() > COLUMNS {
            *text += &format!("{}\n", line.trim_end());
            line = INDENT.to_owned();
        }
        line.push_str(word);
        line.push(' ');
    }
    *text += &format!("{}\n", line.trim_end());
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
