//! `--shards`: the same checks on a keyspace of ten shards, with one copy of each on three members.
//!
//! So every member lacks most keys. The boundaries cut through the keys of each script or suite.
//! Revisions skip numbers in a divided keyspace, and [`Revisions`] allows exactly that.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use synod_test_cluster::command;

/// The first keys of nine shards, separated by spaces. The first shard begins with the empty key.
pub type Boundaries = &'static str;

/// The shell commands that divide the keyspace of the cluster in `$ETCDCTL_ENDPOINTS`.
pub fn script(synod: &Path, boundaries: Boundaries) -> String {
    let shard = format!("'{}' shard --endpoints \"$ETCDCTL_ENDPOINTS\"", synod.display());
    format!("{shard} split --yes {boundaries} && {shard} copies --yes 1")
}

/// Divides the keyspace of a cluster, and waits until the shards are in their places.
pub fn divide(synod: &Path, endpoints: &str, boundaries: Boundaries) -> anyhow::Result<()> {
    let mut shell = Command::new("sh");
    command::output(shell.arg("-c").arg(script(synod, boundaries)).env("ETCDCTL_ENDPOINTS", endpoints))
        .map(drop)
}

/// Translates the revisions of a divided keyspace into those of etcd.
///
/// A request that changes nothing takes a revision here and none at etcd. So each revision must
/// always stand for the same one of etcd, the order must be the same, and the distance between the
/// two must never shrink.
#[derive(Default)]
pub struct Revisions(BTreeMap<u64, u64>);

impl Revisions {
    /// Replaces each revision in `found` by the one at its place in `expected`, if that is allowed.
    pub fn translate(&mut self, found: &str, expected: &str) -> String {
        let mut theirs = pieces(expected).filter_map(|(_, revision, _)| revision);
        let translate = |(before, revision, after): Piece<'_>| {
            let revision =
                revision.map(|own| theirs.next().filter(|it| self.allows(own, *it)).unwrap_or(own));
            format!("{before}{}{after}", revision.map(|it| it.to_string()).unwrap_or_default())
        };
        pieces(found).map(translate).collect()
    }

    fn allows(&mut self, own: u64, theirs: u64) -> bool {
        let ascends = |(own, theirs): (u64, u64), (later, their_later): (u64, u64)| {
            theirs <= their_later && their_later - theirs <= later - own
        };
        let below = self.0.range(..=own).next_back().map_or((0, 0), |(own, theirs)| (*own, *theirs));
        let above = self.0.range(own..).next().map(|(own, theirs)| (*own, *theirs));
        let fits = ascends(below, (own, theirs)) && above.is_none_or(|above| ascends((own, theirs), above));
        if fits {
            self.0.insert(own, theirs);
        }
        fits
    }
}

/// A piece of an output: the text before a revision, the revision, and the text after it.
type Piece<'t> = (&'t str, Option<u64>, &'t str);

/// Cuts an output after each name of a revision, in JSON or in `-w fields`.
fn pieces(output: &str) -> impl Iterator<Item = Piece<'_>> {
    output.split_inclusive("evision\"").map(|piece| {
        let rest = piece.trim_start_matches([' ', ':']);
        let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
        match rest[..digits].parse().ok().filter(|_| rest.len() < piece.len()) {
            Some(revision) => (&piece[..piece.len() - rest.len()], Some(revision), &rest[digits..]),
            None => (piece, None, ""),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_may_skip_numbers_and_must_keep_their_order() {
        let json =
            |header, key| format!("{{\"revision\":{header},\"mod_revision\":{key},\"version\":{key}}}");
        let mut revisions = Revisions::default();
        assert_eq!(revisions.translate(&json(7, 4), &json(5, 4)), json(5, 4));
        assert_eq!(
            revisions.translate("\"ModRevision\" : 8\n", "\"ModRevision\" : 6\n"),
            "\"ModRevision\" : 6\n"
        );
        // Another meaning of 7, a step backward, and a step that is shorter than etcd's.
        for (own, theirs) in [(7, 6), (9, 5), (9, 8)] {
            assert_eq!(revisions.translate(&json(own, 4), &json(theirs, 4)), json(own, 4));
        }
    }
}
