//! Replaces the parts that differ between two clusters: ids, which each cluster chooses for itself,
//! and terms and remaining seconds, which depend on time.
//!
//! Numbers are recognized by their place in the output alone, so that a wrong revision, version or
//! count stays visible; ids in hexadecimal by their length.

use super::tables::rows;

/// The ids of one cluster, as far as they are needed.
#[derive(Debug, Default)]
pub struct Names {
    /// The lease that was granted last, in hexadecimal.
    lease: Option<String>,
    /// The member that was added last, likewise.
    member: Option<String>,
    /// A member that does not lead, likewise.
    follower: Option<String>,
    endpoint: String,
}

/// Fields of JSON and of `-w fields` whose numbers are replaced.
const OWN_FIELDS: [&str; 4] = ["cluster_id", "member_id", "raft_term", "lease"];
const OWN_FIELD_NAMES: [&str; 4] = ["ClusterID", "MemberID", "RaftTerm", "Lease"];

/// Fewest digits of an id in hexadecimal. One in a hundred million has fewer.
const ID_DIGITS_MIN: usize = 10;

impl Names {
    /// Creates a normalizer for a cluster with these endpoints.
    pub fn new(endpoints: &str) -> Self {
        Self { endpoint: endpoints.split(',').next().unwrap_or_default().to_owned(), ..Self::default() }
    }

    /// Replaces the placeholders in a word of a command.
    pub fn expand(&self, word: &str) -> String {
        let word = if word == "\"\"" { "" } else { word };
        let names = [("{lease}", &self.lease), ("{member}", &self.member), ("{follower}", &self.follower)];
        let word = word.replace("{endpoint}", &self.endpoint);
        names.iter().fold(word, |word, (name, id)| word.replace(name, id.as_deref().unwrap_or("0")))
    }

    /// Remembers a lease that was granted, a member that was added, and one that does not lead.
    pub fn note(&mut self, output: &str) {
        let words: Vec<&str> = output.split_whitespace().collect();
        match words.as_slice() {
            ["lease", id, "granted", "with", ..] if !output.contains("remaining") => {
                self.lease = Some((*id).to_owned());
            }
            ["Member", id, "added", ..] => self.member = Some((*id).to_owned()),
            _ => {}
        }
        for row in rows(output) {
            if let [_, id, _, _, leads, ..] = row.as_slice()
                && leads == "false"
            {
                self.follower = Some(id.clone());
            }
        }
    }

    /// Normalizes the output of a command.
    pub fn normalize(&self, output: &str) -> String {
        let mut output = output.to_owned();
        if let Some(lease) = &self.lease {
            output = output.replace(lease.as_str(), "LEASE");
        }
        for field in OWN_FIELDS {
            output = replace_numbers(&output, &format!("\"{field}\":"), "");
        }
        for field in OWN_FIELD_NAMES {
            output = replace_numbers(&output, &format!("\"{field}\" : "), "");
        }
        output = replace_numbers(&output, "remaining(", "s)");
        replace_ids(&without_time(&output))
    }
}

/// Replaces each number between the two texts by `N`. 0 stays: it means that there is none.
fn replace_numbers(text: &str, before: &str, after: &str) -> String {
    let mut parts = text.split(before);
    let mut replaced = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let digits = part.bytes().take_while(u8::is_ascii_digit).count();
        let is_own = digits > 0 && part[digits..].starts_with(after) && part[..digits] != *"0";
        replaced.push_str(before);
        replaced.push_str(if is_own { "N" } else { &part[..digits] });
        replaced.push_str(&part[digits..]);
    }
    replaced
}

/// Replaces each id in hexadecimal by `ID`, with the spaces that fill up a short one.
fn replace_ids(text: &str) -> String {
    let mut replaced = String::with_capacity(text.len());
    for word in text.split_inclusive(|c: char| !c.is_ascii_alphanumeric()) {
        let id = word.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
        let is_hexadecimal = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        if !(ID_DIGITS_MIN..=16).contains(&id.len()) || !id.bytes().all(is_hexadecimal) {
            replaced.push_str(word);
            continue;
        }
        while replaced.ends_with("  ") {
            replaced.pop();
        }
        replaced.push_str("ID");
        replaced.push_str(&word[id.len()..]);
    }
    replaced
}

/// etcdctl's own log lines begin with a time and name their target; only the error in them is
/// compared.
fn without_time(text: &str) -> String {
    if !text.starts_with("{\"level\"") {
        return text.to_owned();
    }
    text.split_once("\"error\":").map_or(text, |(_, error)| error).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_of_the_cluster_are_made_equal() {
        let mut names = Names::default();
        names.note("lease 694d81417acd4754 granted with TTL(600s)\n");
        assert_eq!(names.expand("--lease={lease}"), "--lease=694d81417acd4754");
        assert_eq!(
            names.normalize("lease 694d81417acd4754 granted with TTL(600s), remaining(599s)"),
            "lease LEASE granted with TTL(600s), remaining(Ns)"
        );
        let json =
            "{\"header\":{\"cluster_id\":12,\"member_id\":3,\"revision\":7,\"raft_term\":2},\"count\":4}";
        let equal =
            "{\"header\":{\"cluster_id\":N,\"member_id\":N,\"revision\":7,\"raft_term\":N},\"count\":4}";
        assert_eq!(names.normalize(json), equal);
        assert_eq!(names.normalize("\"Lease\" : 0\n\"Version\" : 3"), "\"Lease\" : 0\n\"Version\" : 3");
    }

    #[test]
    fn ids_are_made_equal_and_other_words_are_not() {
        let mut names = Names::new("a:1,b:1");
        names.note("Member  abcdef012345678 added to cluster 2f189111e6d7fa08\n");
        let table =
            "| ENDPOINT | ID |\n| a:1 | 12ab34cd56ef7890 | 3.5.16 | 20 kB | false | false | 2 | 9 | 9 |  |\n";
        names.note(table);
        assert_eq!(names.expand("{member} {follower} {endpoint}"), "abcdef012345678 12ab34cd56ef7890 a:1");
        assert_eq!(
            names.normalize("Member  abcdef012345678 removed from cluster 2f189111e6d7fa08\n"),
            "Member ID removed from cluster ID\n"
        );
        assert_eq!(names.normalize("l/2f189111e6d7fa08\n"), "l/ID\n");
        assert_eq!(names.normalize("deadbeef defragmented"), "deadbeef defragmented");
    }

    #[test]
    fn the_absence_of_a_lease_is_not_made_equal_to_a_lease() {
        let names = Names::default();
        assert_ne!(names.normalize("\"lease\":0"), names.normalize("\"lease\":7"));
    }
}
